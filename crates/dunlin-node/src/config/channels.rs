//! `[channels.NAME]`: namespaces of channels. `allow = "application"` needs the `http-services` feature.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use dunlin::App;
use dunlin_api::values::{Time, list, unless_empty};
use dunlin_api::{HttpService, endpoint_section};
use dunlin_channels::{ChannelRules, WithChannels as _, check_namespace};
use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::check::Problem;
use super::sections::Config;

const HOUR: Duration = Duration::from_secs(60 * 60);
/// A channel's memory limit can't hold more items than this, even at the minimum size.
const HISTORY_COUNT_MAX: usize = 50_000;
const CENTURY: Duration = Duration::from_secs(36_525 * 24 * 60 * 60);

endpoint_section! {
    /// A channel namespace.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    #[non_exhaustive]
    pub struct ChannelSection {
        /// Who may subscribe to `NAME:KEY` channels. Required. `application` asks your web app at `url`,
        /// `owner` allows the user whose ID is `KEY`, and `matching` uses `patterns`.
        pub(crate) allow: Allow,
        /// Channel names that a user may read with `allow = "matching"`, such as `org:{claims.org_id}/*` or
        /// `{claims.channels}`. A substituted value matches nothing if it contains the separator that follows
        /// it.
        #[serde(default, deserialize_with = "list")]
        pub(crate) patterns: Vec<String>,
        /// How long a removal denies a user the channel. Default: a day, or the tokens' lifetime if that is
        /// longer. With `allow = "application"` or `"anyone"`, the default is 0s.
        #[serde(default)]
        pub(crate) removal_lasts: Option<Time>,
        /// Take a final `*` in a removal literally, instead of as a wildcard. Set this if users choose
        /// channel keys, which may then end with `*`.
        #[serde(default)]
        pub(crate) literal_removals: bool,
        /// How often to recheck all permissions; at least 1s. By default, they are rechecked only when a
        /// login is renewed.
        #[serde(default)]
        pub(crate) recheck_every: Option<Time>,
        /// Call `url` again when a subscriber renews its login. Turn this off if `data` is a single-use
        /// ticket.
        #[serde(default = "yes")]
        pub(crate) recheck_at_renewal: bool,
        /// Token claims to show in presence, unless your web app's reply includes `info`.
        #[serde(default, deserialize_with = "list")]
        pub(crate) info_claims: Vec<String>,
        /// Number of items that each channel keeps in memory so clients can catch up, up to 2.5 MiB.
        #[serde(default)]
        pub(crate) history: usize,
        /// Age at which items expire, in memory and in the store. With `stored`, `none` keeps them for a
        /// century.
        #[serde(default = "history_age", deserialize_with = "age")]
        pub(crate) history_age: Time,
        /// Persist items in `[store]` before acknowledging them. With `store.directory`, also set `history`.
        #[serde(default)]
        pub(crate) stored: bool,
        /// Let subscribers see which users are in the channel.
        #[serde(default)]
        pub(crate) presence: bool,
        /// How long a user stays in presence after a disconnect; at most 1h. Default: 10s.
        #[serde(default)]
        pub(crate) linger: Option<Time>,
        /// Let users publish, unless your web app's reply says otherwise.
        #[serde(default)]
        pub(crate) may_send: bool,
        /// Let all users send ephemeral events, which are not kept in the history.
        #[serde(default)]
        pub(crate) may_pass: bool,
        /// Maximum sessions per channel. Default: 100,000.
        #[serde(default)]
        pub(crate) members_max: Option<usize>,
        /// Maximum channels per node. Default: 1,000,000.
        #[serde(default)]
        pub(crate) channels_max: Option<usize>,
        /// Maximum subscriptions per session. Default: 128.
        #[serde(default)]
        pub(crate) subscriptions_max: Option<usize>,
        /// Exact URL to call for each subscription with `allow = "application"`.
        #[serde(default)]
        pub(crate) url: Option<String>,
        /// Same as in `http_services`. If you set `url`, this or `secret` is required.
        #[serde(default)]
        pub(crate) secret_file: Option<PathBuf>,
        ..requests,
        ..tls,
        /// Same as in `http_services`.
        #[serde(default = "http_timeout")]
        pub(crate) timeout: Time,
        /// Same as in `http_services`.
        #[serde(default = "requests_max")]
        pub(crate) requests_max: usize,
        /// Same as in `http_services`.
        #[serde(default = "waiting_max")]
        pub(crate) waiting_max: usize,
    }
}

/// Who may subscribe to a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Allow {
    /// Clients that your web app authorizes.
    Application,
    /// All clients.
    Anyone,
    /// Clients that are logged in.
    Users,
    /// The user whose ID is the channel's key.
    Owner,
    /// Clients whose login matches the channel's name through `patterns`.
    Matching,
}

fn age<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Time, D::Error> {
    match Value::deserialize(deserializer)? {
        none if none == "none" => Ok(Time(CENTURY)),
        time => Time::deserialize(time).map_err(D::Error::custom),
    }
}

const fn yes() -> bool {
    true
}

fn http_timeout() -> Time {
    HttpService::new("").timeout
}

fn requests_max() -> usize {
    HttpService::new("").requests_max
}

fn waiting_max() -> usize {
    HttpService::new("").waiting_max
}

const fn history_age() -> Time {
    Time(HOUR)
}

/// Reports settings in these sections that are invalid or probably unintended.
pub(super) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (name, section) in &config.channels {
        let invalid_name = check_namespace(name).err().map(|error| error.to_string());
        problems.extend(invalid_name.map(|message| Problem::error("channels", message)));
        for mut problem in section.problems(config).into_iter().chain(section.pattern_problem(name)) {
            problem.message = format!("{name}: {}", problem.message);
            problems.push(problem);
        }
    }
    problems
}

/// Adds the namespaces to an application, replacing any with the same names.
pub(super) fn apply(app: App, config: &Config) -> anyhow::Result<App> {
    config.channels.iter().try_fold(app, |app, (name, section)| {
        let mut rules =
            section.rules(name).with_context(|| format!("cannot set up the channel namespace {name}"))?;
        if let Some(leeway) = config.clients.jwt.as_ref().and_then(|jwt| jwt.leeway) {
            rules = rules.leeway(leeway.0);
        }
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
                "allow = \"application\" needs `url`, the endpoint that authorizes subscriptions",
            ),
            (
                asks && !self.has_secret(),
                "allow = \"application\" needs `secret_file` or `secret`, which `dunlin secret` creates",
            ),
            (
                !asks && self.url.is_some(),
                "`url` would never be called; set allow = \"application\", or remove `url`",
            ),
            (
                (self.allow == Allow::Matching) == self.patterns.is_empty(),
                "allow = \"matching\" and `patterns` must be set together, such as patterns = \
                 [\"{claims.channels}\"]",
            ),
            (
                self.recheck_every.is_some_and(|time| time.0.as_secs() == 0),
                "recheck_every must be at least 1s",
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
                self.stored && self.history == 0 && config.store.directory.is_some(),
                "`stored` needs `history`, the number of items that store.directory keeps per channel, such as \
                 history = 100",
            ),
            (
                self.history_age.0.is_zero(),
                "history_age must be longer than zero, such as 1h; history = 0 keeps no items",
            ),
            (self.linger.is_some_and(|linger| linger.0 > HOUR), "linger must be at most 1h"),
            (limits.contains(&Some(0)), "members_max, channels_max and subscriptions_max must be at least 1"),
        ];

        let errors = errors.into_iter().filter(|(is_so, _)| *is_so);
        let mut problems: Vec<_> = errors.map(|(_, message)| Problem::error("channels", message)).collect();
        #[cfg(feature = "http-services")]
        if asks
            && let Some(service) = self.service()
            && let Err(error) = service.check()
        {
            problems.push(Problem::error("channels", dunlin_files::chain(&error)));
        }
        problems.extend(self.warnings(config));
        problems
    }

    fn warnings(&self, config: &Config) -> Vec<Problem> {
        let has_login = config.clients.jwt.is_some() || config.clients.login.is_some();
        let warnings = [
            (
                !has_login && self.patterns.iter().any(|pattern| pattern.contains("{claims.")),
                "no client has claims without [clients.jwt] or [clients.login], unless your program sets them",
            ),
            (
                self.allow == Allow::Matching
                    && config.clients.jwt.as_ref().is_some_and(|jwt| !jwt.ends_sessions),
                "clients keep access to channels after their token expires, because \
                 clients.jwt.ends_sessions is false",
            ),
            (self.linger.is_some() && !self.presence, "linger has no effect without presence = true"),
            (
                !self.info_claims.is_empty() && !self.presence,
                "info_claims has no effect without presence = true",
            ),
            (
                self.stored && self.history == 0 && config.store.directory.is_none(),
                "the channels keep no items in memory without `history`, such as history = 100",
            ),
            (
                self.history > HISTORY_COUNT_MAX,
                "`history` exceeds the 2.5 MiB that a channel keeps in memory; PostgreSQL keeps all items",
            ),
            (
                self.history_age.0 >= CENTURY && !self.stored,
                "in-memory channels are never freed with history_age = \"none\"; add stored = true",
            ),
        ];

        let warnings = warnings.into_iter().filter(|(is_so, _)| *is_so);
        warnings.map(|(_, message)| Problem::warning("channels", message)).collect()
    }

    const fn has_secret(&self) -> bool {
        self.secret_file.is_some() || self.secret.is_some()
    }

    fn pattern_problem(&self, name: &str) -> Option<Problem> {
        let is_foreign =
            |pattern: &&String| !pattern.starts_with('{') && !pattern.starts_with(&format!("{name}:"));
        let foreign = self.patterns.iter().find(is_foreign);
        let foreign = foreign.map(|pattern| {
            format!("the pattern {pattern:?} must begin with `{name}:` or with a placeholder")
        });
        let invalid = ChannelRules::matching(&texts(&self.patterns)).err().map(|error| error.to_string());
        invalid.or(foreign).map(|message| Problem::error("channels", message))
    }

    fn rules(&self, name: &str) -> anyhow::Result<ChannelRules> {
        let rules = match self.allow {
            Allow::Application => self.application(name)?,
            Allow::Anyone => ChannelRules::anyone(),
            Allow::Users => ChannelRules::users(),
            Allow::Owner => ChannelRules::owner(),
            Allow::Matching => ChannelRules::matching(&texts(&self.patterns))?,
        };

        let mut rules =
            rules.history(self.history, self.history_age.0).info_claims(&texts(&self.info_claims));
        rules = rules.recheck_at_renewal(self.recheck_at_renewal);

        if self.literal_removals {
            rules = rules.literal_removals();
        }
        if self.stored {
            rules = rules.stored();
        }
        if self.presence {
            rules = rules.presence();
        }
        if self.may_send {
            rules = rules.may_send();
        }
        if self.may_pass {
            rules = rules.may_pass();
        }

        if let Some(time) = &self.removal_lasts {
            rules = rules.removal_lasts(time.0);
        }
        if let Some(every) = &self.recheck_every {
            rules = rules.recheck_every(every.0);
        }
        if let Some(linger) = &self.linger {
            rules = rules.linger(linger.0);
        }

        if let Some(count) = self.members_max {
            rules = rules.members_max(count);
        }
        if let Some(count) = self.channels_max {
            rules = rules.channels_max(count);
        }
        if let Some(count) = self.subscriptions_max {
            rules = rules.subscriptions_max(count);
        }
        Ok(rules)
    }

    #[cfg(feature = "http-services")]
    fn service(&self) -> Option<HttpService> {
        if !self.has_secret() {
            return None;
        }
        let url = self.url.as_ref()?;

        Some(HttpService {
            secret_file: self.secret_file.clone().unwrap_or_default(),
            timeout: self.timeout,
            requests_max: self.requests_max,
            waiting_max: self.waiting_max,
            ..self.service_at(url)
        })
    }

    #[cfg(feature = "http-services")]
    fn application(&self, name: &str) -> anyhow::Result<ChannelRules> {
        Ok(self.service().context("`url` or `secret_file` is missing")?.channel_rules(name)?)
    }

    #[cfg(not(feature = "http-services"))]
    fn application(&self, _name: &str) -> anyhow::Result<ChannelRules> {
        anyhow::bail!("the `http-services` feature is disabled")
    }
}

fn texts(list: &[String]) -> Vec<&str> {
    list.iter().map(String::as_str).collect()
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
            ("url = 'http://a'", Severity::Error, "`url` would never be called"),
            ("history_age = '0s'", Severity::Error, "history_age must be longer than zero"),
            ("presence = true, linger = '61m'", Severity::Error, "linger must be at most 1h"),
            ("subscriptions_max = 0", Severity::Error, "members_max, channels_max and"),
            ("linger = '5s'", Severity::Warning, "linger has no effect"),
            ("history = 100000000", Severity::Warning, "`history` exceeds the 2.5 MiB"),
            ("history_age = 'none'", Severity::Warning, "in-memory channels are never freed"),
            ("recheck_every = '10ms'", Severity::Error, "recheck_every must be"),
            ("patterns = '{uid}'", Severity::Error, "allow = \"matching\" and `patterns`"),
            ("allow = 'matching'", Severity::Error, "allow = \"matching\" and `patterns`"),
            ("allow = 'matching', patterns = 'org:{uid}'", Severity::Error, "the pattern \"org:{uid}\" must"),
            ("allow = 'matching', patterns = '{claims.channels}'", Severity::Warning, "no client has claims"),
            ("allow = 'matching', patterns = 'chat:{org}'", Severity::Error, "invalid channel pattern"),
        ] {
            let base = if settings.starts_with("allow") { "removal_lasts = '1h'" } else { "allow = 'users'" };
            let found = check(&format!("channels.chat = {{ {base}, {settings} }}"));
            let start = format!("`channels`: chat: {text}");
            assert!(
                found.len() == 1 && found[0].0 == severity && found[0].1.starts_with(&start),
                "{found:?}"
            );
        }
        for name in ["", "chat:pond", "a.b", "$chat", "grüße"] {
            let found = check(&format!("channels.'{name}'.allow = 'anyone'"));
            assert!(found.len() == 1 && found[0].1.contains("invalid channel namespace"), "{found:?}");
        }
    }

    #[test]
    fn a_namespace_in_a_directory_needs_a_history() {
        let found = check("store.directory = 'data'\nchannels.chat = { allow = 'users', stored = true }");
        let [(Severity::Error, message)] = &found[..] else { panic!("{found:?}") };
        assert!(message.contains("chat: `stored` needs `history`"), "{message}");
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
