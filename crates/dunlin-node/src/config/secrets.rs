//! Redacts secrets from all output: `Secret` values, URL passwords and query strings, fixed header values,
//! and secrets mistakenly given instead of a file path.

use std::io::ErrorKind;
use std::path::Path;

use dunlin_net::masked_url;
use toml::Table;

use super::keys::visit_texts;
use super::sections::Config;
use super::sources::from_table;

/// Replaces a secret in output.
const MASK: &str = "***";

/// Replaces a value that should be a path but may be the secret itself. This path doesn't exist either, so
/// the setting behaves the same.
const NOT_A_PATH: &str =
    "<a value that is not shown, since it may be a secret instead of the path of its file>";

/// Extensions that identify a bare name as a file.
const EXTENSIONS: [&str; 11] =
    ["crt", "env", "json", "jwks", "key", "pem", "secret", "token", "toml", "txt", "url"];

/// Configured URLs that contain secrets, each with its redacted form.
pub(super) struct Hiding(Vec<(String, String)>);

impl Hiding {
    pub(super) fn of(config: &Config) -> Self {
        let mut urls = Vec::new();
        visit_texts(&mut Table::try_from(config).unwrap_or_default(), &mut |_, text| {
            urls.push((text.trim().to_owned(), masked_url(text.trim())));
        });
        urls.retain(|(url, masked)| url != masked);
        // One URL can be a prefix of another.
        urls.sort_by_key(|(url, _)| std::cmp::Reverse(url.len()));
        Self(urls)
    }

    /// Redacts the secrets in `text`.
    pub(super) fn apply(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (url, masked)| text.replace(url, masked))
    }
}

impl Config {
    /// The settings in TOML, without their secrets.
    pub(crate) fn shown(&self) -> anyhow::Result<String> {
        let mut settings = Table::try_from(self)?;
        visit_texts(&mut settings, &mut |key, text| {
            let is_secret = key.is_secret() || matches!(key.name(), "fixed_headers" | "postgres_url");
            *text = if is_secret { MASK.to_owned() } else { masked_url(text) };
        });
        // The struct serializes in documentation order, whereas a table is alphabetical.
        Ok(self.inherited.annotate(&toml::to_string(&from_table(settings)?)?))
    }
}

/// Redacts values that should be paths to secret files but may be the secrets themselves, because file errors
/// include the path.
pub(super) fn hide_misplaced(settings: &mut Table) {
    visit_texts(settings, &mut |key, text| {
        let is_url = key.name() == "keys" && text.contains("://") && !text.contains(['{', '"']);
        if key.names_secret_file() && !is_url && !is_path(text) {
            NOT_A_PATH.clone_into(text);
        }
    });
}

/// Whether `text` is a file path, or clearly meant as one. A base64 secret can contain slashes too, but also
/// contains uppercase letters.
fn is_path(text: &str) -> bool {
    let path = Path::new(text);
    let exists = |path: &Path| {
        path.symlink_metadata().map_or_else(|error| error.kind() == ErrorKind::PermissionDenied, |_| true)
    };
    let is_plain =
        text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'/' | b'.' | b'_' | b'-' | b'~'));
    text.is_empty()
        || exists(path)
        || path.parent().is_some_and(|folder| folder != Path::new("/") && exists(folder))
        || (is_plain && text.contains('/'))
        || (!text.contains('=')
            && path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Sources, problems};

    /// Everything `check-config --show` prints for a gate with these extra settings, even if they are
    /// invalid.
    fn output(settings: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("clients.listen = '127.0.0.1:0'\n{settings}")).unwrap();
        match (Sources { file: Some(file.path().to_owned()), ..Sources::default() }).load() {
            Ok(config) => format!("{:#?}\n{}", problems(&config), config.shown().unwrap()),
            Err(error) => format!("{error} {error:?}"),
        }
    }

    #[test]
    fn no_setting_shows_the_password_or_the_query_of_a_url() {
        for setting in [
            "clients.resume_url = 'URL'",
            "clients.origins = ['URL']",
            "clients.jwt.keys = 'URL'",
            "clients.jwt = 'URL'",
            "clients.login = { url = 'URL', secret_file = '/no/such' }",
            "clients.linger = 'URL'",
            "http_services.Chat = { url = 'URL', secret_file = '/no/such' }",
            "http_services.Chat = 'URL'",
            "webhooks.app = { url = 'URL', secret_file = '/no/such' }",
            "cluster = { listen = '127.0.0.1:0', voters = { 1 = 'URL' }, advertise = 'URL' }",
            "cluster = { listen = '127.0.0.1:0', etcd.members = ['URL'] }",
            "channels.chat = { allow = 'application', url = 'URL', secret_file = '/no/such' }",
            "pusher = { app_id = 'a', key = 'a', secret_file = 'Cargo.toml', webhook_url = 'URL' }",
            "store = 'URL'",
            "store.directory = 'URL'",
            "admin.advertise = 'URL'",
            "log.traces = 'URL'",
            "log.format = 'URL'",
        ] {
            for url in [
                "http://u:hunter2@app/",
                "http://app/?key=hunter2",
                "u:hunter2@app",
                "https://u:a hunter2@a b/?k=hunter2",
                "http://app?key=hunter2",
                "u:hunter2@app/a",
            ] {
                let output = output(&setting.replace("URL", url));
                assert!(!output.contains("hunter2"), "{setting} with {url}: {output}");
            }
        }
    }

    #[test]
    fn a_secret_in_place_of_its_path_is_not_shown_and_a_wrong_path_is() {
        for setting in [
            "admin.token_file = 'VALUE'",
            "api.keys_file = 'VALUE'",
            "channels.chat = { allow = 'application', url = 'http://app/', secret_file = 'VALUE' }",
            "pusher = { app_id = 'a', key = 'a', secret_file = 'VALUE' }",
            "store.postgres_url_file = 'VALUE'",
            "clients.tls = { certificate = '/no/such', key = 'VALUE' }",
            "clients.jwt.keys = 'VALUE'",
            "clients.login = { url = 'http://app/', secret_file = 'VALUE' }",
            "webhooks.app = { url = 'http://app/', secret_file = 'VALUE' }",
            "cluster = { listen = '127.0.0.1:0', etcd = { members = 'http://a:1', user = 'a', password_file = 'VALUE' } }",
        ] {
            for secret in
                ["hunter2", "whsec_Ab/hunter2+c=", "/Ahunter2/b", "ey.hunter2.abc", r#"{"k":"hunter2"}"#]
            {
                let output = output(&setting.replace("VALUE", secret));
                assert!(!output.contains("hunter2") && output.contains(NOT_A_PATH), "{setting}: {output}");
            }
            for path in ["/run/no-such/token", "Missing.secret", "src/Missing"] {
                assert!(output(&setting.replace("VALUE", path)).contains(path), "{setting} with {path}");
            }
        }
    }

    #[test]
    fn a_secret_that_is_given_as_a_value_is_not_shown_whether_or_not_it_is_valid() {
        let settings = [
            "admin.token = VALUE",
            "api.key = VALUE",
            "channels.chat = { allow = 'application', url = 'http://app/', secret = VALUE }",
            "clients.jwt.secret = VALUE",
            "clients.login = { url = 'http://app/', secret = VALUE }",
            "cluster = { listen = '127.0.0.1:0', etcd = { members = 'http://a:1', user = 'a', password = VALUE } }",
            "http_services.Chat = { url = 'http://app/', secret = VALUE }",
            "pusher = { app_id = 'a', key = 'a', secret = VALUE }",
            "pusher_apps.a = { app_id = 'a', key = 'a', secret = VALUE }",
            "webhooks.app = { url = 'http://app/', secret = VALUE }",
        ];
        assert_eq!(crate::config::keys::keys().iter().filter(|key| key.is_secret()).count(), settings.len());
        let valid = format!("'whsec_{}'", "2002".repeat(10));
        for setting in settings {
            for secret in [&*valid, "'20022002'", "20022002", "['20022002']", "'é 20022002'"] {
                let output = output(&setting.replace("VALUE", secret));
                assert!(!output.contains("20022002"), "{setting}: {output}");
            }
            let settings = format!("clients.listen = '127.0.0.1:0'\n{}", setting.replace("VALUE", &valid));
            let config = crate::config::from_text(&settings);
            assert!(!format!("{config:?}").contains("20022002"), "{setting}");
            let mut found = problems(&config);
            found.retain(|problem| !problem.message.contains("feature"));
            assert_eq!(found, [], "{setting}");
        }
    }

    #[test]
    fn the_password_of_a_database_is_not_shown_in_any_notation() {
        for key in ["postgres_url", "postgres_url_file"] {
            for url in [
                "postgres://app:hunter2@db/shop",
                "postgres://db/shop?password=hunter2&sslrootcert=ca.pem",
                "host=db password=hunter2 sslrootcert=ca.pem",
            ] {
                let output = output(&format!("store.{key} = '{url}'"));
                assert!(!output.contains("hunter2"), "{output}");
            }
        }
    }

    #[test]
    fn values_of_fixed_headers_are_not_shown() {
        for section in ["http_services.Chat", "clients.login", "webhooks.app"] {
            for headers in [
                "{ x-key = 'hunter2' }",
                "{ x-key = \"hunter2\\n\" }",
                "'x-key: hunter2'",
                "{ x-key = 20022002 }",
            ] {
                let output = output(&format!(
                    "{section} = {{ url = 'http://app/', secret_file = '/no/such', fixed_headers = {headers} }}"
                ));
                assert!(!output.contains("hunter2") && !output.contains("20022002"), "{output}");
                assert!(output.contains("x-key = \"***\"") || output.contains("invalid type"), "{output}");
            }
        }
    }
}
