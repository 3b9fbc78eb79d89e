//! Validates and applies `[http_services.NAME]`, `[clients.login]` and `[webhooks.NAME]`. Their types and
//! behavior are in `http_services/` and `webhooks/` of `dunlin-api`.

use anyhow::Context as _;
use dunlin::App;
use dunlin_api::{HttpService, HttpServices as _, Webhooks as _};
use dunlin_files::chain;

use super::check::Problem;
use super::sections::Config;

/// Reports settings in these sections that are invalid or probably unintended.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    if let Some(login) = &config.clients.login
        && let Err(error) = login.check()
    {
        problems.push(Problem::error("clients.login", chain(&error)));
    }

    for (name, service) in &config.http_services {
        problems.extend(service_problems(name, service, config));
    }

    for (name, webhook) in &config.webhooks {
        if let Err(error) = webhook.check() {
            problems.push(Problem::error("webhooks", format!("{name}: {}", chain(&error))));
        }
    }
    problems
}

fn service_problems(name: &str, service: &HttpService, config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    for method in service.unmatched_methods() {
        let advice = "`concurrent` and `idempotent` list methods without their service, such as `history`";
        problems
            .push(Problem::warning("http_services", format!("{name}: `{method}` matches no call; {advice}")));
    }

    let mut add =
        |message: &str| problems.push(Problem::error("http_services", format!("{name}: {message}")));
    if name.is_empty() || name.contains(['.', '$']) {
        add("is not a valid service name");
    }
    if service.timeout.0 >= config.clients.request_timeout.0 {
        add("timeout must be shorter than clients.request_timeout");
    }
    if let Err(error) = service.check() {
        add(&chain(&error));
    }
    problems
}

/// Adds the login, the services and the webhooks to an application.
pub(super) fn apply(mut app: App, config: &Config) -> anyhow::Result<App> {
    if let Some(login) = &config.clients.login {
        app = app.http_login(login.clone()).context("cannot set up the clients.login endpoint")?;
    }

    for (name, service) in &config.http_services {
        let added = app.http_service(name, service.clone());
        app = added.with_context(|| format!("cannot set up the HTTP service {name}"))?;
    }

    if !config.webhooks.is_empty() {
        app = app.webhooks(&config.name(), config.webhooks.clone()).context("cannot set up the webhooks")?;
    }
    Ok(app)
}

#[cfg(test)]
mod tests {
    use crate::config::{Severity, from_text, problems};

    /// Validates settings, substituting a valid secrets file for `SECRET`.
    fn check(settings: &str) -> Vec<(Severity, String)> {
        let secret = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&secret, dunlin_api::new_secret().unwrap()).unwrap();
        let settings = settings.replace("SECRET", &format!("secret_file = {:?}", secret.path()));
        let mut config = from_text(&settings);
        config.clients.listen = vec!["127.0.0.1:0".to_owned()];
        let problems = problems(&config);
        problems.iter().map(|problem| (problem.severity, problem.to_string())).collect()
    }

    #[test]
    fn settings_that_cannot_have_their_effect_are_reported() {
        let route = "http_services.Chat = { url = 'http://a', SECRET, idempotent = 'look,Chat.history' }";
        for (settings, severity, text) in [
            (route, Severity::Warning, "`Chat.history` matches no call"),
            ("webhooks.app = { url = 'http://a:99999', SECRET }", Severity::Error, "1 to 65535"),
            ("clients.login = { url = 'http://a', SECRET, fixed_headers.te = 'x' }", Severity::Error, "`te`"),
            (
                "webhooks.app = { url = 'http://a', SECRET, fixed_header_files.a = '' }",
                Severity::Error,
                "`a`",
            ),
        ] {
            let found = check(settings);
            assert!(found.len() == 1 && found[0].0 == severity && found[0].1.contains(text), "{found:?}");
        }
    }

    #[test]
    fn usual_settings_of_frameworks_have_no_problem() {
        let settings = "
            clients = { origins = '*', login = { url = 'http://a/login/', SECRET } }
            http_services.Chat = { url = 'http://a/{method}/', SECRET, fixed_headers.host = 'shop.example' }
            webhooks.app = { url = 'http://a/?code=1', SECRET, events = 'session.logout,events.lost' }";
        assert_eq!(check(settings), []);
    }
}
