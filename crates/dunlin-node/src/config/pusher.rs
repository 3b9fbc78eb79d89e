//! `[pusher]` and `[pusher_apps.NAME]`: Pusher applications.

use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::Problem;
use super::lists::list;
use super::secrets::{Secret, unless_empty};
use super::sections::Config;
use super::units::{Limit, Size, Time};

/// Maximum application name length, so that `pusher-presence_NAME` is a valid namespace.
const NAME_LEN_MAX: usize = 16;

/// Pusher's own delay.
const WEBHOOK_DELAY_MAX: Duration = Duration::from_secs(3);

/// A Pusher app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PusherSection {
    /// App ID, used in HTTP API paths. Required.
    #[serde(deserialize_with = "text_or_number")]
    #[schemars(with = "String")]
    pub app_id: String,
    /// Public app key, which your frontend also uses. Required.
    #[serde(deserialize_with = "text_or_number")]
    #[schemars(with = "String")]
    pub key: String,
    /// File containing the app secret, or a `.env` file. Read at startup. Secrets on additional lines are
    /// also accepted for signatures.
    #[serde(default)]
    pub secret_file: PathBuf,
    /// Inline app secret, or several separated by commas. Overrides `secret_file`. One of the two is
    /// required.
    #[serde(default, deserialize_with = "unless_empty")]
    pub secret: Option<Secret>,
    /// Let clients send `client-` events.
    #[serde(default = "yes")]
    pub client_events: bool,
    /// On shutdown, save each client's position as a bookmark, so the client can catch up on another gate.
    #[serde(default = "yes")]
    pub bookmarks: bool,
    /// Also save bookmarks when a connection drops, so that a client that does not track its position catches
    /// up too. Events that were in flight are then lost without a reset.
    #[serde(default)]
    pub bookmarks_after_breaks: bool,
    /// Browser origins that may connect. Default: all.
    #[serde(default, deserialize_with = "list")]
    pub origins: Vec<String>,
    /// Number of events that each channel keeps so clients can catch up.
    #[serde(default = "history")]
    pub history: usize,
    /// Persist the history in `[store]`.
    #[serde(default)]
    pub stored: bool,
    /// URL that receives Pusher webhooks about occupied channels and their members.
    #[serde(default)]
    pub webhook_url: Option<String>,
    /// Event types to send to the webhook. Default: `channel_occupied`, `channel_vacated`, `member_added` and
    /// `member_removed`. Also available: `dunlin:node_started` and `dunlin:node_lost`.
    #[serde(default, deserialize_with = "list")]
    pub webhook_events: Vec<String>,
    /// How long to delay `channel_vacated` and `member_removed`, so that a page navigation causes neither; at
    /// most Pusher's 3 s.
    #[serde(default = "webhook_delay")]
    pub webhook_delay: Time,
    /// Let Server-Sent Events and dunlin's own clients read the channels and their history. Private and
    /// presence channels require your app's signature.
    #[serde(default)]
    pub readers: bool,
    /// The app's limits.
    #[serde(default)]
    pub limits: PusherLimitsSection,
}

/// A Pusher app's limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PusherLimitsSection {
    /// Maximum event name length in bytes; at most 1,024.
    pub event_name_len_max: usize,
    /// Maximum size of an event's data as clients receive it; at most 128 KiB.
    pub event_data_len_max: Size,
    /// Maximum events per batch, or channels per event; at most 1,000.
    pub events_per_request_max: usize,
    /// Maximum `user_info` size; at most 16 KiB.
    pub user_info_len_max: Size,
    /// Maximum users per presence channel; at most 10,000.
    pub presence_users_max: usize,
    /// Maximum client events per second per connection; at most 1,000.
    pub client_events_per_second_max: usize,
    /// Maximum channels per connection; at most 10,000.
    pub subscriptions_max: usize,
    /// Maximum connections to this app per node.
    pub connections_max: Limit,
}

impl Default for PusherLimitsSection {
    fn default() -> Self {
        Self {
            event_name_len_max: 200,
            event_data_len_max: Size(64 << 10),
            events_per_request_max: 100,
            user_info_len_max: Size(1 << 10),
            presence_users_max: 1_000,
            client_events_per_second_max: 10,
            subscriptions_max: 1_000,
            connections_max: Limit(None),
        }
    }
}

const fn yes() -> bool {
    true
}

const fn webhook_delay() -> Time {
    Time(WEBHOOK_DELAY_MAX)
}

const fn history() -> usize {
    1_000
}

/// Pusher and Laravel use numeric IDs.
fn text_or_number<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::Number(number) => Ok(number.to_string()),
        other => String::deserialize(other).map_err(serde::de::Error::custom),
    }
}

pub(super) fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
}

/// All applications and their names. The one in `[pusher]` is unnamed.
pub(super) fn sections(config: &Config) -> impl Iterator<Item = (Option<&str>, &PusherSection)> {
    let named = config.pusher_apps.iter().map(|(name, section)| (Some(name.as_str()), section));
    config.pusher.iter().map(|section| (None, section)).chain(named)
}

/// Validates these sections.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    #[cfg(feature = "pusher")]
    let mut loaded = Vec::new();
    for (index, (name, section)) in sections(config).enumerate() {
        let earlier: Vec<_> = sections(config).take(index).map(|(_, other)| other).collect();
        let errors = section.errors(config, &earlier);
        #[cfg(feature = "pusher")]
        let errors = errors.chain(section.load_errors(&mut loaded));
        problems.extend(errors.map(|(key, message)| match name {
            None => Problem::error(key, message),
            Some(name) => {
                let key = key.replacen("pusher", &format!("pusher_apps.{name}"), 1);
                Problem::error("pusher_apps", format!("{key}: {message}"))
            }
        }));
        let is_name = |name: &str| {
            (1..=NAME_LEN_MAX).contains(&name.len()) && is_plain(name) && !name.contains(['.', '~'])
        };
        if let Some(name) = name.filter(|name| !is_name(name)) {
            let message = format!("the name {name:?} must have 1 to {NAME_LEN_MAX} letters, digits, _ and -");
            problems.push(Problem::error("pusher_apps", message));
        }
        let suffix = name.map(|name| format!("_{name}")).unwrap_or_default();
        let plain = format!("pusher{suffix}");
        let presence = format!("pusher-presence{suffix}");
        if config.channels.contains_key(&plain) || config.channels.contains_key(&presence) {
            let owner = name.map_or_else(|| "pusher".to_owned(), |name| format!("pusher_apps.{name}"));
            let message = format!("the namespaces {plain} and {presence} are reserved for [{owner}]");
            problems.push(Problem::error("channels", message));
        }
    }
    problems
}

impl PusherSection {
    /// Returns this application's errors, keyed as in `[pusher]`. `others` are the preceding applications.
    fn errors(
        &self,
        config: &Config,
        others: &[&Self],
    ) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let is_origin = |origin: &String| origin == "*" || dunlin::OriginPolicy::is_valid_entry(origin);
        let signs = "may contain only letters, digits and the characters - . _ ~";
        let taken = "is already used by another application";
        let errors = [
            (self.app_id.is_empty() || !is_plain(&self.app_id), "pusher.app_id", signs),
            (self.key.is_empty() || !is_plain(&self.key), "pusher.key", signs),
            (others.iter().any(|other| other.app_id == self.app_id), "pusher.app_id", taken),
            (others.iter().any(|other| other.key == self.key), "pusher.key", taken),
            (
                !self.origins.iter().all(is_origin),
                "pusher.origins",
                "must be origins, such as https://shop.example",
            ),
            (
                self.history == 0,
                "pusher.history",
                "must be at least 1, because cache channels keep their last event",
            ),
            (self.webhook_delay.0 > WEBHOOK_DELAY_MAX, "pusher.webhook_delay", "must be at most 3s"),
            (
                self.stored && !config.store.is_set(),
                "pusher.stored",
                "needs store.directory on one node, or store.postgres_url_file",
            ),
        ];
        errors.into_iter().filter(|(is_so, ..)| *is_so).map(|(_, key, message)| (key, message.to_owned()))
    }
}

#[cfg(feature = "pusher")]
pub(super) mod with_pusher {
    use dunlin::OriginPolicy;
    use dunlin_api::{Pusher, PusherLimits, SetupError};
    use dunlin_files::{EnvFile, FileError, SecretFault, chain, read_text, trimmed};

    use super::{PusherLimitsSection, PusherSection};

    /// Laravel's variables, each with the one that holds the previous secret during a rotation.
    const VARIABLES: [[&str; 2]; 2] = [
        ["REVERB_APP_SECRET", "REVERB_APP_SECRET_PREVIOUS"],
        ["PUSHER_APP_SECRET", "PUSHER_APP_SECRET_PREVIOUS"],
    ];

    impl PusherLimitsSection {
        pub(in crate::config) fn limits(&self) -> PusherLimits {
            let mut limits = PusherLimits::default();
            limits.event_name_len_max = self.event_name_len_max;
            limits.event_data_len_max = self.event_data_len_max.len();
            limits.events_per_request_max = self.events_per_request_max;
            limits.user_info_len_max = self.user_info_len_max.len();
            limits.presence_users_max = self.presence_users_max;
            limits.client_events_per_second_max = self.client_events_per_second_max;
            limits.subscriptions_max = self.subscriptions_max;
            limits.connections_max = self.connections_max.0.and_then(|max| usize::try_from(max).ok());
            limits
        }
    }

    impl PusherSection {
        pub(in crate::config) fn settings(&self) -> anyhow::Result<Pusher> {
            let secrets = if let Some(value) = &self.secret {
                let secrets: Vec<_> =
                    value.expose().split([',', '\n']).map(trimmed).map(str::to_owned).collect();
                anyhow::ensure!(!secrets.contains(&String::new()), "pusher.secret has an empty entry");
                secrets
            } else {
                anyhow::ensure!(
                    !self.secret_file.as_os_str().is_empty(),
                    "is required; or set pusher.secret"
                );
                let text = read_text(&self.secret_file)?;
                secrets_in(&text).map_err(|fault| FileError::new(&self.secret_file, fault.into()))?
            };
            let (first, others) = secrets.split_first().ok_or(SecretFault::Empty)?;
            let pusher = Pusher::new(&self.app_id, &self.key, first);
            let mut pusher = others.iter().map(String::as_str).fold(pusher, Pusher::also_accept);
            if !self.origins.is_empty() && !self.origins.iter().any(|origin| origin == "*") {
                pusher = pusher.origin(OriginPolicy::List(self.origins.clone()));
            }
            pusher = self.webhook_url.iter().fold(pusher, Pusher::webhook);
            pusher = pusher.webhook_events(&self.webhook_events).webhook_delay(self.webhook_delay.0);
            pusher = if self.stored { pusher.stored() } else { pusher };
            pusher = pusher.bookmarks_after_breaks(self.bookmarks_after_breaks).readers(self.readers);
            pusher = pusher.limits(self.limits.limits());
            Ok(pusher.client_events(self.client_events).bookmarks(self.bookmarks).history(self.history))
        }

        /// Reads the secret, and adds the application to `loaded`: the preceding ones, with their keys.
        pub(super) fn load_errors(&self, loaded: &mut Vec<(String, Pusher)>) -> Vec<(&'static str, String)> {
            let settings = self.settings();
            let mut errors: Vec<_> = self.setup_error(&settings).into_iter().collect();
            let Ok(own) = settings else { return errors };
            // A signature does not cover the key, so only the secret ties it to one application.
            if loaded.iter().any(|(key, other)| *key != self.key && other.shares_secret_with(&own)) {
                errors.push((
                    "pusher.secret_file",
                    "shares a secret with another application; give each its own".to_owned(),
                ));
            }
            loaded.push((self.key.clone(), own));
            errors
        }

        fn setup_error(&self, settings: &anyhow::Result<Pusher>) -> Option<(&'static str, String)> {
            if let Some((name, max)) = self.limits.limits().out_of_range() {
                return Some(("pusher.limits", format!("{name} must be from 1 to {max}")));
            }
            match settings {
                Ok(pusher) => {
                    let error = pusher.check().err()?;
                    let key = match error {
                        SetupError::WeakSecret { .. } if self.secret.is_some() => "pusher.secret",
                        SetupError::WeakSecret { .. } => "pusher.secret_file",
                        SetupError::Event { .. } => "pusher.webhook_events",
                        _ => "pusher.webhook_url",
                    };
                    Some((key, chain(&error)))
                }
                Err(error) => Some(("pusher.secret_file", format!("{error:#}"))),
            }
        }
    }

    /// Extracts a file's secrets, one per line. For a `.env` file, returns the first of [`VARIABLES`] that is
    /// set, plus its `_PREVIOUS` counterpart.
    pub(in crate::config) fn secrets_in(text: &str) -> Result<Vec<String>, SecretFault> {
        let Some(file) = EnvFile::parse(text) else {
            return dunlin_files::secrets_in(text, VARIABLES[0][0]);
        };

        for [current, previous] in VARIABLES {
            if let Some(current) = secret_of(&file, current)? {
                return Ok([current].into_iter().chain(secret_of(&file, previous)?).collect());
            }
        }
        Err(SecretFault::Unset { variable: VARIABLES[0][0] })
    }

    /// Reads a variable, unless it has one of Laravel's words for no value, or defers to Pusher's variable.
    fn secret_of(file: &EnvFile<'_>, variable: &'static str) -> Result<Option<String>, SecretFault> {
        let is_unset = file.value(variable).is_some_and(|value| {
            let word = value.trim_matches(['(', ')']).to_lowercase();
            ["", "null", "empty", "true", "false"].contains(&&*word) || value == "${PUSHER_APP_SECRET}"
        });
        if is_unset { Ok(None) } else { Ok(file.secret(variable)?.map(str::to_owned)) }
    }
}

#[cfg(test)]
#[cfg(feature = "pusher")]
mod tests {
    use super::*;

    #[test]
    fn a_section_without_options_equals_a_new_app() {
        let section: PusherSection = toml::from_str("app_id = 1\nkey = 'key'\nsecret = 'secret'").unwrap();
        let expected = dunlin_api::Pusher::new("1", "key", "secret");
        assert_eq!(format!("{:?}", section.settings().unwrap()), format!("{expected:?}"));
    }
}
