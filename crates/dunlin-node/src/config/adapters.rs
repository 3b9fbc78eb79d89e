//! Validates and applies `[sse]` and `[pusher]`: protocol adapters on the client port, each behind the
//! feature of the same name. `pusher.rs` validates the Pusher apps.

use dunlin_api::Sse;

use super::check::Problem;
use super::pusher::{self, is_plain};
use super::sections::Config;

/// Validates these sections.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut errors = Vec::new();
    if let Some(Sse { path, .. }) = &config.sse {
        let is_path = path.starts_with('/') && !path.ends_with('/') && path.split('/').all(is_plain);
        errors.push((!is_path, "sse.path", "must be a path without a trailing slash, such as /events"));
        let is_taken = config.clients.websocket_path.as_ref() == Some(path);
        errors.push((is_taken, "sse.path", "must differ from clients.websocket_path"));
        let is_taken = pusher::sections(config).next().is_some()
            && (path.starts_with("/app/") || path.starts_with("/apps/"));
        errors.push((is_taken, "sse.path", "paths under /app and /apps are reserved for [pusher]"));
    }
    let errors =
        errors.into_iter().filter(|(is_so, ..)| *is_so).map(|(_, key, message)| Problem::error(key, message));
    errors.chain(pusher::problems(config)).collect()
}

/// Adds the protocols to an application.
#[cfg(any(feature = "pusher", feature = "sse"))]
pub(super) fn apply(mut app: dunlin::App, config: &Config) -> anyhow::Result<dunlin::App> {
    #[cfg(feature = "sse")]
    if let Some(sse) = &config.sse {
        let mut sse = sse.clone();
        if let Some(token_at) = config.clients.jwt.as_ref().and_then(|jwt| jwt.token_at.as_ref()) {
            sse.token_at.clone_from(token_at);
        }
        app = sse.add_to(app);
    }
    #[cfg(feature = "pusher")]
    for (name, section) in pusher::sections(config) {
        use anyhow::Context as _;
        let pusher = dunlin_api::Pusher { name: name.map(str::to_owned), ..section.clone() };
        app = pusher.add_to(app).context("cannot set up the Pusher app")?;
    }
    Ok(app)
}

#[cfg(test)]
#[cfg(all(feature = "pusher", feature = "sse"))]
mod tests {
    use dunlin_api::PusherLimits;
    use dunlin_api::values::Limit;

    use crate::config::{Sources, problems};

    fn check(settings: &str) -> Vec<String> {
        let secret = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&secret, "\u{feff}hunter2-hunter2-hunter2\r\n").unwrap();
        let keys = format!("app_id = 7, key = 'shop', secret_file = {:?}", secret.path());
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("clients.listen = '127.0.0.1:0'\n{}", settings.replace("KEYS", &keys)))
            .unwrap();
        let config = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap();
        problems(&config).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn settings_that_cannot_work_are_reported_by_their_key() {
        assert_eq!(check("sse = {}\npusher = { KEYS, origins = 'https://a.example' }"), [""; 0]);
        for (settings, key) in [
            ("sse.path = 'events'", "sse.path"),
            ("sse.path = '/events/'", "sse.path"),
            ("sse.path = '/ws'\nclients.websocket_path = '/ws'", "sse.path"),
            ("pusher = { KEYS, origins = 'a.example' }", "pusher.origins"),
            ("pusher = { KEYS }\nsse.path = '/app/shop'", "sse.path"),
            ("pusher = { KEYS, history = 0 }", "pusher.history"),
            ("pusher = { KEYS, limits.event_data_len_max = '1MiB' }", "pusher.limits"),
            ("pusher_apps.blog = { KEYS, limits.client_events_per_second_max = 0 }", "pusher_apps"),
            ("pusher_apps.name-of-17-bytes_ = { KEYS }", "pusher_apps"),
            ("pusher_apps.blog = { KEYS }\nchannels.pusher_blog.allow = 'anyone'", "channels"),
            ("pusher = { KEYS, stored = true }", "pusher.stored"),
            ("pusher = { KEYS, webhook_events = 'channel.empty' }", "pusher.webhook_events"),
            ("pusher = { KEYS, webhook_delay = '4s' }", "pusher.webhook_delay"),
            ("pusher = { KEYS, webhook_url = 'a.example' }", "pusher.webhook_url"),
            ("pusher = { KEYS }\nchannels.pusher.allow = 'anyone'", "channels"),
            ("pusher = { app_id = 'a', key = 'a', secret = 'app-secret' }", "pusher.secret"),
            ("pusher = { app_id = 'a', key = 'a', secret_file = '/no/such' }", "pusher.secret_file"),
            ("pusher = { app_id = 'a', key = 'a', secret_file = '/dev/null' }", "pusher.secret_file"),
        ] {
            let found = check(settings);
            assert!(found.len() == 1 && found[0].starts_with(&format!("`{key}`")), "{settings}: {found:?}");
        }
    }

    #[test]
    fn applications_come_from_variables_too_and_need_their_own_ids_and_keys() {
        let variables = [("APP_ID", "8"), ("KEY", "Blog"), ("SECRET", "a"), ("LIMITS__CONNECTIONS_MAX", "5")];
        let environment =
            variables.map(|(name, value)| (format!("DUNLIN_PUSHER_APPS__BLOG__{name}"), value.to_owned()));
        let config = Sources { environment: environment.into(), ..Sources::default() }.load().unwrap();
        let blog = &config.pusher_apps["blog"];
        let limits = PusherLimits { connections_max: Limit(Some(5)), ..PusherLimits::default() };
        assert_eq!((&*blog.key, blog.limits), ("Blog", limits));
        let found = check(
            "pusher = { KEYS }\npusher_apps.blog = { app_id = 8, key = 'blog', secret = 'hunter2-hunter2-hunter2' }",
        );
        assert!(
            found.iter().any(|problem| problem.contains("shares a secret with another application")),
            "{found:?}"
        );
        let found = check("pusher = { KEYS }\npusher_apps.blog = { KEYS }");
        assert!(
            found.len() == 2 && found[1].contains("pusher_apps.blog.key: is already used by"),
            "{found:?}"
        );
    }

    #[test]
    fn a_list_of_applications_is_rejected_with_what_to_write() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "[[pusher]]\napp_id = 7").unwrap();
        let error = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
        assert!(error.to_string().contains("[pusher_apps.NAME]"), "{error}");
    }
}
