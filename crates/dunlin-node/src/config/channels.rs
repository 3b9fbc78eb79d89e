//! `[channels.NAME]`: namespaces of channels. `allow = "application"` needs the feature `http-services`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use dunlin::App;
use dunlin_channels::{ChannelRules, WithChannels as _, check_namespace};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::Problem;
#[cfg(feature = "http-services")]
use super::endpoint::endpoint;
use super::endpoint::{http_timeout, requests_max, waiting_max};
use super::sections::{Config, TlsSection};
use super::units::Time;

const HOUR: Duration = Duration::from_secs(60 * 60);

/// A namespace of channels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ChannelSection {
    /// Who may subscribe to the channels `NAME:KEY`. Required. `application` asks `url`; `owner` is the user whose ID is the key.
    pub allow: Allow,
    /// Number of items that a channel keeps for clients that have missed them; 256 KiB at most.
    #[serde(default)]
    pub history: usize,
    /// Age at which items expire, also in the store.
    #[serde(default = "history_age")]
    pub history_age: Time,
    /// Whether items are kept in `[store]`.
    #[serde(default)]
    pub stored: bool,
    /// Whether members see the users of their channel.
    #[serde(default)]
    pub presence: bool,
    /// Time for which presence lists a user after a lost connection; at most 1h. 10s unless set.
    #[serde(default)]
    pub linger: Option<Time>,
    /// Whether users may publish, unless the application's reply says otherwise.
    #[serde(default)]
    pub may_send: bool,
    /// Maximum number of sessions in a channel. 100,000 unless set.
    #[serde(default)]
    pub members_max: Option<usize>,
    /// Maximum number of channels on one node. 1,000,000 unless set.
    #[serde(default)]
    pub channels_max: Option<usize>,
    /// Maximum number of subscriptions of a session. 128 unless set.
    #[serde(default)]
    pub subscriptions_max: Option<usize>,
    /// URL that is called, as it is, for each subscription with `allow = "application"`.
    #[serde(default)]
    pub url: Option<String>,
    /// As in `http_services`. Required with `url`.
    #[serde(default)]
    pub secret_file: Option<PathBuf>,
    /// As in `http_services`.
    #[serde(default)]
    pub unix_socket: Option<PathBuf>,
    /// As in `http_services`.
    #[serde(default)]
    pub fixed_headers: BTreeMap<String, String>,
    /// As in `http_services`.
    #[serde(default)]
    pub fixed_header_files: BTreeMap<String, PathBuf>,
    /// As in `http_services`.
    #[serde(default)]
    pub authority: Option<PathBuf>,
    /// Certificate and key that the node shows to the application, as PEM files.
    #[serde(default)]
    pub tls: Option<TlsSection>,
    /// As in `http_services`.
    #[serde(default = "http_timeout")]
    pub timeout: Time,
    /// As in `http_services`.
    #[serde(default = "requests_max")]
    pub requests_max: usize,
    /// As in `http_services`.
    #[serde(default = "waiting_max")]
    pub waiting_max: usize,
}

/// Who may subscribe to a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Allow {
    /// Clients that a web application permits.
    Application,
    /// All clients.
    Anyone,
    /// Clients that are logged in.
    Users,
    /// The user whose ID is the key of the channel.
    Owner,
}

const fn history_age() -> Time {
    Time(HOUR)
}

/// Returns what cannot work in the sections, or hardly as intended.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (name, section) in &config.channels {
        let invalid_name = check_namespace(name).err().map(|error| error.to_string());
        problems.extend(invalid_name.map(|message| Problem::error("channels", message)));
        for mut problem in section.problems(config) {
            problem.message = format!("{name}: {}", problem.message);
            problems.push(problem);
        }
    }
    problems
}

/// Adds the namespaces to an application, in the place of those with the same names.
pub(super) fn apply(app: App, config: &Config) -> anyhow::Result<App> {
    config.channels.iter().try_fold(app, |app, (name, section)| {
        let rules = section.rules(name).with_context(|| format!("cannot set up the channels of {name}"))?;
        Ok(app.channels(name, rules))
    })
}

impl ChannelSection {
    fn problems(&self, config: &Config) -> Vec<Problem> {
        let asks = self.allow == Allow::Application;
        let limits = [self.members_max, self.channels_max, self.subscriptions_max];
        let errors = [
            (
                asks && self.url.is_none(),
                "allow = \"application\" needs `url`, which decides each subscription",
            ),
            (
                asks && self.secret_file.is_none(),
                "allow = \"application\" needs `secret_file`, which `dunlin secret` creates",
            ),
            (
                !asks && self.url.is_some(),
                "`url` would not be asked; write allow = \"application\", or remove it",
            ),
            (
                asks && self.timeout.0 >= config.clients.request_timeout.0,
                "timeout must be shorter than clients.request_timeout",
            ),
            (
                self.stored && !config.store.is_set(),
                "`stored` needs store.directory on one node, or store.postgres_url_file",
            ),
            (
                self.history_age.0.is_zero(),
                "history_age must be longer than zero, such as 1h; history = 0 keeps no items",
            ),
            (self.linger.is_some_and(|linger| linger.0 > HOUR), "linger must be at most 1h"),
            (limits.contains(&Some(0)), "members_max, channels_max and subscriptions_max must be at least 1"),
        ];
        let warnings = [
            (self.linger.is_some() && !self.presence, "linger has no effect without presence = true"),
            (
                self.stored && self.history == 0,
                "clients recover no items without `history`, such as history = 100",
            ),
        ];
        let errors = errors.into_iter().filter(|(is_so, _)| *is_so);
        let warnings = warnings.into_iter().filter(|(is_so, _)| *is_so);
        let problems = errors.map(|(_, message)| Problem::error("channels", message));
        #[cfg(feature = "http-services")]
        let problems = problems.chain(self.service().filter(|_| asks).and_then(|service| {
            Some(Problem::error("channels", dunlin_files::chain(&service.check().err()?)))
        }));
        problems.chain(warnings.map(|(_, message)| Problem::warning("channels", message))).collect()
    }

    fn rules(&self, name: &str) -> anyhow::Result<ChannelRules> {
        let rules = match self.allow {
            Allow::Application => self.application(name)?,
            Allow::Anyone => ChannelRules::anyone(),
            Allow::Users => ChannelRules::users(),
            Allow::Owner => ChannelRules::owner(),
        };
        let mut rules = rules.history(self.history, self.history_age.0);
        rules = if self.stored { rules.stored() } else { rules };
        rules = if self.presence { rules.presence() } else { rules };
        rules = if self.may_send { rules.may_send() } else { rules };
        rules = self.linger.iter().fold(rules, |rules, linger| rules.linger(linger.0));
        rules = self.members_max.into_iter().fold(rules, ChannelRules::members_max);
        rules = self.channels_max.into_iter().fold(rules, ChannelRules::channels_max);
        Ok(self.subscriptions_max.into_iter().fold(rules, ChannelRules::subscriptions_max))
    }

    #[cfg(feature = "http-services")]
    fn service(&self) -> Option<dunlin_bridge::HttpService> {
        let service = endpoint!(self, self.url.as_ref()?, self.secret_file.as_ref()?);
        Some(service.requests_max(self.requests_max).waiting_max(self.waiting_max))
    }

    #[cfg(feature = "http-services")]
    fn application(&self, name: &str) -> anyhow::Result<ChannelRules> {
        Ok(self.service().context("`url` or `secret_file` is missing")?.channel_rules(name)?)
    }

    #[cfg(not(feature = "http-services"))]
    fn application(&self, _name: &str) -> anyhow::Result<ChannelRules> {
        anyhow::bail!("the feature `http-services` is off")
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Severity, from_text, problems};

    fn check(settings: &str) -> Vec<(Severity, String)> {
        let mut config = from_text(settings);
        config.clients.listen = vec!["127.0.0.1:0".to_owned()];
        problems(&config).iter().map(|problem| (problem.severity, problem.to_string())).collect()
    }

    #[test]
    fn settings_that_cannot_have_their_effect_are_reported_with_their_namespace() {
        for (settings, severity, text) in [
            ("history = 5, stored = true", Severity::Error, "`stored` needs store.directory"),
            ("url = 'http://a'", Severity::Error, "`url` would not be asked"),
            ("history_age = '0s'", Severity::Error, "history_age must be longer than zero"),
            ("presence = true, linger = '61m'", Severity::Error, "linger must be at most 1h"),
            ("subscriptions_max = 0", Severity::Error, "members_max, channels_max and"),
            ("linger = '5s'", Severity::Warning, "linger has no effect"),
        ] {
            let found = check(&format!("channels.chat = {{ allow = 'users', {settings} }}"));
            let start = format!("`channels`: chat: {text}");
            assert!(
                found.len() == 1 && found[0].0 == severity && found[0].1.starts_with(&start),
                "{found:?}"
            );
        }
        for name in ["", "chat:pond", "a.b", "$chat", "grüße"] {
            let found = check(&format!("channels.'{name}'.allow = 'anyone'"));
            assert!(found.len() == 1 && found[0].1.contains("invalid namespace"), "{found:?}");
        }
    }

    #[test]
    #[cfg(feature = "http-services")]
    fn an_application_needs_a_url_and_a_readable_secret() {
        for (settings, text) in [
            ("secret_file = '/no/such'", "needs `url`"),
            ("url = 'http://a'", "needs `secret_file`"),
            ("url = 'http://a', secret_file = '/no/such'", "/no/such"),
        ] {
            let found = check(&format!("channels.chat = {{ allow = 'application', {settings} }}"));
            assert!(found.len() == 1 && found[0].1.contains(text), "{found:?}");
        }
    }
}
