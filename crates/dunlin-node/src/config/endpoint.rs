//! The settings that `[http_services.NAME]`, `[clients.login]`, `[webhooks.NAME]` and `[channels.NAME]`
//! share.

use std::time::Duration;

use super::units::Time;

pub(super) const fn http_timeout() -> Time {
    Time(Duration::from_secs(5))
}

pub(super) const fn requests_max() -> usize {
    64
}

pub(super) const fn waiting_max() -> usize {
    1_024
}

/// Builds an `HttpService` from the shared settings.
#[cfg(feature = "http-services")]
macro_rules! endpoint {
    ($section:expr) => {
        endpoint!($section, &$section.url, Some(&$section.secret_file))
    };
    ($section:expr, $url:expr, $secret_file:expr) => {{
        let section = $section;
        let mut service = dunlin_api::HttpService::new($url);
        if let Some(secret) = &section.secret {
            service = service.secret(secret.expose());
        } else if let Some(path) = $secret_file.filter(|path| !path.as_os_str().is_empty()) {
            service = service.secret_file(path);
        }
        if let Some(path) = &section.unix_socket {
            service = service.unix_socket(path);
        }
        for (name, value) in &section.fixed_headers {
            service = service.fixed_header(name, value);
        }
        for (name, path) in &section.fixed_header_files {
            service = service.fixed_header_file(name, path);
        }
        if let Some(authority) = &section.authority {
            service = service.authority(authority);
        }
        if let Some(tls) = &section.tls {
            service = service.identity(&tls.certificate, &tls.key);
        }
        service.timeout(section.timeout.0)
    }};
}

#[cfg(feature = "http-services")]
pub(super) use endpoint;

#[cfg(test)]
#[cfg(feature = "http-services")]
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
