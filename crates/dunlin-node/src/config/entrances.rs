//! `[sse]` and `[pusher]`: other protocols on the clients' port, each with the feature of its name.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::Problem;
use super::lists::list;
use super::secrets::{Secret, unless_empty};
use super::sections::Config;

/// Server-Sent Events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SseSection {
    /// Path of the streams on the clients' port.
    pub path: String,
}

impl Default for SseSection {
    fn default() -> Self {
        Self { path: "/events".to_owned() }
    }
}

/// Pusher's protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PusherSection {
    /// ID of the application, in the paths of the HTTP API. Required.
    #[serde(deserialize_with = "text_or_number")]
    #[schemars(with = "String")]
    pub app_id: String,
    /// Key of the application, which pages have too. Required.
    #[serde(deserialize_with = "text_or_number")]
    #[schemars(with = "String")]
    pub key: String,
    /// File with the secret of the application, which is read at the start. Signatures by secrets on further
    /// lines are accepted too.
    #[serde(default)]
    pub secret_file: PathBuf,
    /// That secret as a value, or several with commas. Overrides `pusher.secret_file`; one of the two is
    /// required.
    #[serde(default, deserialize_with = "unless_empty")]
    pub secret: Option<Secret>,
    /// Whether clients may send `client-` events.
    #[serde(default = "yes")]
    pub client_events: bool,
    /// Whether a stopping gate leaves bookmarks, at which its clients continue on another one.
    #[serde(default = "yes")]
    pub bookmarks: bool,
    /// Whether a connection that breaks leaves bookmarks too, as when a balancer closes it before the node
    /// stops.
    #[serde(default)]
    pub bookmarks_after_breaks: bool,
    /// Origins of pages that may connect. All unless set.
    #[serde(default, deserialize_with = "list")]
    pub origins: Vec<String>,
    /// Number of events that a channel keeps for clients that have missed them.
    #[serde(default = "history")]
    pub history: usize,
    /// Whether those events are kept in `[store]`.
    #[serde(default)]
    pub stored: bool,
    /// URL that receives Pusher's webhooks about occupied channels and their members.
    #[serde(default)]
    pub webhook_url: Option<String>,
}

const fn yes() -> bool {
    true
}

const fn history() -> usize {
    1_000
}

/// The IDs of Pusher and of Laravel are numbers.
fn text_or_number<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::Number(number) => Ok(number.to_string()),
        other => String::deserialize(other).map_err(serde::de::Error::custom),
    }
}

/// Returns what cannot work in the sections.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let is_plain =
        |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte));
    let mut errors = Vec::new();
    if let Some(SseSection { path }) = &config.sse {
        let is_path = path.starts_with('/') && !path.ends_with('/') && path.split('/').all(is_plain);
        errors.push((!is_path, "sse.path", "must be a path without a slash at its end, such as /events"));
        let is_taken = config.clients.websocket_path.as_ref() == Some(path);
        errors.push((is_taken, "sse.path", "must differ from clients.websocket_path"));
        let is_taken = config.pusher.is_some() && (path.starts_with("/app/") || path.starts_with("/apps/"));
        errors.push((is_taken, "sse.path", "the paths below /app and /apps belong to [pusher]"));
    }
    if let Some(pusher) = &config.pusher {
        let is_origin = |origin: &String| origin == "*" || dunlin::OriginPolicy::is_valid_entry(origin);
        let is_taken = ["pusher", "pusher-presence"].iter().any(|name| config.channels.contains_key(*name));
        let signs = "must have only letters, digits and the signs - . _ ~";
        errors.extend([
            (pusher.app_id.is_empty() || !is_plain(&pusher.app_id), "pusher.app_id", signs),
            (pusher.key.is_empty() || !is_plain(&pusher.key), "pusher.key", signs),
            (
                !pusher.origins.iter().all(is_origin),
                "pusher.origins",
                "must be origins, such as https://shop.example",
            ),
            (pusher.history == 0, "pusher.history", "must be at least 1, for cache channels"),
            (
                pusher.stored && !config.store.is_set(),
                "pusher.stored",
                "needs store.directory on one node, or store.postgres_url_file",
            ),
            (is_taken, "channels", "the namespaces pusher and pusher-presence belong to [pusher]"),
        ]);
    }
    let errors =
        errors.into_iter().filter(|(is_so, ..)| *is_so).map(|(_, key, message)| Problem::error(key, message));
    #[cfg(feature = "pusher")]
    let errors = errors.chain(config.pusher.as_ref().and_then(PusherSection::problem));
    errors.collect()
}

/// Adds the protocols to an application.
#[cfg(any(feature = "pusher", feature = "sse"))]
pub(super) fn apply(mut app: dunlin::App, config: &Config) -> anyhow::Result<dunlin::App> {
    #[cfg(feature = "sse")]
    if let Some(SseSection { path }) = &config.sse {
        let token_at = config.clients.jwt.as_ref().and_then(|jwt| jwt.token_at.as_deref());
        app = token_at
            .into_iter()
            .fold(dunlin_entrances::Sse::new(path), dunlin_entrances::Sse::token_at)
            .add_to(app);
    }
    #[cfg(feature = "pusher")]
    if let Some(section) = &config.pusher {
        use anyhow::Context as _;
        let pusher = section.settings().context("cannot read the secret for Pusher's protocol")?;
        app = pusher.add_to(app).context("cannot set up Pusher's webhooks")?;
    }
    Ok(app)
}

#[cfg(feature = "pusher")]
mod with_pusher {
    use dunlin::OriginPolicy;
    use dunlin_entrances::Pusher;
    use dunlin_files::{chain, read_text, trimmed};

    use super::{Problem, PusherSection};

    /// Those of Laravel.
    const VARIABLES: [&str; 2] = ["REVERB_APP_SECRET", "PUSHER_APP_SECRET"];

    impl PusherSection {
        pub(super) fn settings(&self) -> anyhow::Result<Pusher> {
            let text;
            let secrets = if let Some(value) = &self.secret {
                let secrets: Vec<_> = value.expose().split([',', '\n']).map(trimmed).collect();
                anyhow::ensure!(!secrets.contains(&""), "pusher.secret has an empty entry");
                secrets
            } else {
                anyhow::ensure!(
                    !self.secret_file.as_os_str().is_empty(),
                    "is required; or set pusher.secret"
                );
                text = read_text(&self.secret_file)?;
                secrets_in(&text)
            };
            let Some((first, others)) = secrets.split_first() else {
                anyhow::bail!(
                    "{} has no secret: neither as a line, nor as the value of {}; `dunlin secret` creates one",
                    self.secret_file.display(),
                    VARIABLES.join(" or ")
                );
            };
            let mut pusher =
                others.iter().copied().fold(Pusher::new(&self.app_id, &self.key, first), Pusher::also_accept);
            if !self.origins.is_empty() && !self.origins.iter().any(|origin| origin == "*") {
                pusher = pusher.origin(OriginPolicy::List(self.origins.clone()));
            }
            pusher = self.webhook_url.iter().fold(pusher, Pusher::webhook);
            pusher = if self.stored { pusher.stored() } else { pusher };
            pusher = pusher.bookmarks_after_breaks(self.bookmarks_after_breaks);
            Ok(pusher.client_events(self.client_events).bookmarks(self.bookmarks).history(self.history))
        }

        pub(super) fn problem(&self) -> Option<Problem> {
            match self.settings() {
                Ok(pusher) => Some(Problem::error("pusher.webhook_url", chain(&pusher.check().err()?))),
                Err(error) => Some(Problem::error("pusher.secret_file", format!("{error:#}"))),
            }
        }
    }

    /// The secrets of a file: its lines, or in a `.env` file the value of the first of [`VARIABLES`] that has
    /// one.
    pub(super) fn secrets_in(text: &str) -> Vec<&str> {
        let lines =
            text.split(['\r', '\n']).map(trimmed).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let assignments: Vec<_> = lines.clone().filter_map(assignment_of).collect();
        if assignments.is_empty() {
            return lines.collect();
        }
        // Anyone could guess a reference to another variable, or a word for no value.
        let is_secret = |value: &&str| {
            !value.starts_with('$')
                && !value.contains("${")
                && !["", "null", "empty", "true", "false"]
                    .contains(&&*value.trim_matches(['(', ')']).to_lowercase())
        };
        let value_of =
            |variable| assignments.iter().rfind(|(name, _)| *name == variable).map(|(_, value)| *value);
        VARIABLES.into_iter().filter_map(value_of).filter(is_secret).take(1).collect()
    }

    /// Name and value, without quotes and comment. A line of base64 that ends with `=` is no assignment.
    fn assignment_of(line: &str) -> Option<(&str, &str)> {
        let (name, value) = line.trim_start_matches("export ").split_once('=')?;
        let name = name.trim();
        let is_name = name.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
        let is_padding = !name.contains('_') && value.bytes().all(|byte| byte == b'=');
        let quoted =
            ['"', '\''].into_iter().find_map(|quote| value.trim().strip_prefix(quote)?.split(quote).next());
        let value = quoted.or_else(|| value.split('#').next())?;
        (is_name && !is_padding).then_some((name, value.trim()))
    }
}

#[cfg(test)]
#[cfg(all(feature = "pusher", feature = "sse"))]
mod tests {
    use super::with_pusher::secrets_in;
    use crate::config::{Sources, problems};

    fn check(settings: &str) -> Vec<String> {
        let secret = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&secret, "\u{feff}hunter2\r\n").unwrap();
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
            ("pusher = { KEYS, stored = true }", "pusher.stored"),
            ("pusher = { KEYS, webhook_url = 'a.example' }", "pusher.webhook_url"),
            ("pusher = { KEYS }\nchannels.pusher.allow = 'anyone'", "channels"),
            ("pusher = { app_id = 'a', key = 'a', secret_file = '/no/such' }", "pusher.secret_file"),
            ("pusher = { app_id = 'a', key = 'a', secret_file = '/dev/null' }", "pusher.secret_file"),
        ] {
            let found = check(settings);
            assert!(found.len() == 1 && found[0].starts_with(&format!("`{key}`")), "{settings}: {found:?}");
        }
    }

    #[test]
    fn a_secret_reads_the_same_however_its_file_was_written() {
        for text in [
            "AGK=",
            "\u{feff} AGK=\r\n\r\n",
            "# production\n'AGK='",
            "export PUSHER_APP_SECRET = \"AGK=\" # production",
            "REVERB_APP_SECRET=old\nREVERB_APP_SECRET=AGK= # production\nPUSHER_APP_SECRET=app-secret",
            "REVERB_APP_SECRET=\"${PUSHER_APP_SECRET}\"\nPUSHER_APP_SECRET=AGK=",
            "PORT=80\nS3_KEY=\"-----BEGIN\n-----END\"\nFACEBOOK_APP_SECRET=other\nREVERB_APP_SECRET=AGK=",
        ] {
            assert_eq!(secrets_in(text), ["AGK="], "{text}");
        }
        assert_eq!(secrets_in("one\ntwo\n"), ["one", "two"]);
        for text in [
            "",
            "PORT=80",
            "# REVERB_APP_SECRET=old",
            "REVERB_APP_KEY=public\nPUSHER_APP_SECRET=",
            "REVERB_APP_SECRET=null\nPUSHER_APP_SECRET=$SECRET",
        ] {
            assert_eq!(secrets_in(text), [""; 0], "{text}");
        }
    }
}
