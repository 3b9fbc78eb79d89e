//! The settings of the web app that a project on Node exports, and those that contradict it.

use dunlin_scripts::{WebApp, WebOptions};

use crate::config::{Config, Problem, ScriptsSection};

pub(super) fn options(section: &ScriptsSection) -> WebOptions {
    let mut options = WebOptions::default();
    options.body_len_max = section.app_body_max.map_or(options.body_len_max, |size| size.0);
    options.timeout = section.app_timeout.map_or(options.timeout, |time| time.0);
    options.is_https = section.app_https;
    options
}

pub(super) fn problems(config: &Config, app: WebApp) -> Vec<Problem> {
    let mut problems = Vec::new();
    if config.scripts.fallback.is_some() {
        let message = "would never be served, because the exported `app` receives all unknown paths; send the \
                       page from the app's last route instead";
        problems.push(Problem::error("scripts.fallback", message));
    }
    if config.scripts.app_timeout.is_some_and(|time| time.0.as_secs() == 0) {
        problems.push(Problem::error("scripts.app_timeout", "must be at least 1s"));
    }

    let clients = &config.clients;
    let logins = [
        ("clients.guests", clients.guests),
        ("clients.jwt", clients.jwt.is_some()),
        ("clients.login", clients.login.is_some()),
    ];
    for (key, is_set) in logins {
        if is_set && app.has_login {
            problems.push(Problem::error(key, "can't be combined with the web app's `login`; remove one"));
        }
    }
    problems
}
