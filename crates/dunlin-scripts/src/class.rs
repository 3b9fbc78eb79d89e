//! [`Class`]: all that a node must know about a room class before it starts. A reload can't change it.

mod queues;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

pub(crate) use self::queues::QueueOptions;
use crate::limits::NAME_LEN_MAX;

/// The route that receives inputs, and the part that confirms them.
pub(crate) const INPUTS: &str = "inputs";
/// The route that lists rooms. Without `publicList`, a message can have this name.
pub(crate) const LIST: &str = "list";
/// Follows the class's name in its lobby's service. No class can have such a name.
pub(crate) const LOBBY_SUFFIX: &str = ":lobby";
/// The route for spectators. Without `maxSpectators`, a message can have this name.
pub(crate) const WATCH: &str = "watch";
/// The part of a class with `queues` that tells whether `onMatchStart` has run.
pub(crate) const HAS_STARTED: &str = "hasStarted";
/// The services that `queues` adds.
const QUEUE_SERVICES: [&str; 3] = ["Queue", "PartyRoom", "CurrentMatch"];
const BUILT_IN_ROUTES: [&str; 5] = ["join", "joinExisting", "create", "find", INPUTS];
const DEFAULT_TICK_RATE: f64 = 20.0;

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Class {
    pub(crate) name: String,
    pub(crate) options: Options,
    pub(crate) sync: Vec<String>,
    pub(crate) sync_private: Vec<String>,
    pub(crate) messages: Vec<String>,
    pub(crate) server_messages: Vec<String>,
    pub(crate) timers: Vec<String>,
    pub(crate) has_auth: bool,
    pub(crate) has_input: bool,
    pub(crate) has_dispose: bool,
    /// Whether it has `onDrop` or `onReconnect`.
    pub(crate) has_presence_hooks: bool,
    /// Whether `synced` has given any part a version.
    pub(crate) has_part_versions: bool,
    /// Whether it has `static ratingOf`.
    pub(crate) has_rating: bool,
    has_match_start: bool,
    has_migrate: bool,
    has_tick: bool,
}

/// `RoomOptions` of `js/dunlin.d.ts`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Options {
    pub(crate) max_clients: Option<usize>,
    tick_rate: Option<f64>,
    sync_every: Option<Millis>,
    pub(crate) ephemeral: bool,
    pub(crate) save_every: Option<Millis>,
    pub(crate) expires: Option<Millis>,
    pub(crate) rejoin: Option<Millis>,
    pub(crate) idle: Option<Millis>,
    pub(crate) lingers: Option<Millis>,
    pub(crate) gathers: bool,
    pub(crate) server_creates: bool,
    pub(crate) public_list: bool,
    pub(crate) max_spectators: usize,
    /// By mode.
    pub(crate) queues: BTreeMap<String, QueueOptions>,
    version: Option<u16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Millis(pub(crate) Duration);

impl<'de> Deserialize<'de> for Millis {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // The upper bound is over 30 years, and can still be added to any instant.
        match f64::deserialize(deserializer) {
            Ok(ms) if (0.0..=1e12).contains(&ms) => Ok(Self(Duration::from_secs_f64(ms / 1000.0))),
            _ => Err(serde::de::Error::custom("a time must be from 0 to 1e12 milliseconds")),
        }
    }
}

/// Each timer has its own route, so that a release that lacks its handler is noticed.
pub(crate) fn timer_method(handler: &str) -> String {
    format!("timer:{handler}")
}

impl Class {
    pub(crate) fn version(&self) -> u32 {
        self.options.version.unwrap_or(1).into()
    }

    pub(crate) fn tick_period(&self) -> Option<Duration> {
        let rate = self.options.tick_rate.unwrap_or(DEFAULT_TICK_RATE);
        if self.has_tick || self.has_input { Some(Duration::from_secs_f64(1.0 / rate)) } else { None }
    }

    pub(crate) fn sync_every(&self) -> Duration {
        let usual = Duration::from_secs_f64(1.0 / DEFAULT_TICK_RATE);
        self.options.sync_every.map_or_else(|| self.tick_period().unwrap_or(usual).min(usual), |time| time.0)
    }

    /// Returns the class as a `Service` of `js/describe/document.js`.
    pub(crate) fn outline(&self) -> Value {
        let modes: Vec<&String> = self.options.queues.keys().collect();
        let mut parts: Vec<&str> = self.sync.iter().chain(&self.sync_private).map(String::as_str).collect();
        if self.has_input {
            parts.push(INPUTS);
        }
        if !modes.is_empty() {
            parts.push(HAS_STARTED);
        }

        json!({
            "name": self.name,
            "parts": parts,
            "messages": self.messages,
            "modes": modes,
            "serverCreates": self.options.server_creates,
        })
    }

    /// Returns the first mistake in the class's names and options.
    pub(crate) fn mistake(&self) -> Option<String> {
        let Self { name, options, sync, sync_private, messages, server_messages, timers, .. } = self;
        let is_valid = |name: &str| {
            (1..=NAME_LEN_MAX).contains(&name.len())
                && name.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
        };

        let mut names = [sync, sync_private, messages, server_messages, timers]
            .into_iter()
            .flatten()
            .chain([name])
            .chain(options.queues.keys());
        if let Some(name) = names.find(|name| !is_valid(name)) {
            return Some(format!(
                "the name `{name}` must be 1 to {NAME_LEN_MAX} letters, digits, `_` or `-`"
            ));
        }
        let is_built_in = |name: &str| {
            BUILT_IN_ROUTES.contains(&name)
                || (options.public_list && name == LIST)
                || (options.max_spectators > 0 && name == WATCH)
        };
        if let Some(name) = messages.iter().chain(server_messages).find(|name| is_built_in(name)) {
            return Some(format!("the message `{name}` has the name of a built-in route"));
        }
        if let Some(name) = messages.iter().find(|name| server_messages.contains(name)) {
            return Some(format!("the message `{name}` is in both `messages` and `serverMessages`"));
        }
        if let Some(name) = sync.iter().find(|name| sync_private.contains(name)) {
            return Some(format!("the part `{name}` is in both `sync` and `syncPrivate`"));
        }

        let shadows_inputs = self.has_input && sync.iter().chain(sync_private).any(|name| name == INPUTS);
        let has_valid_rate = options.tick_rate.is_none_or(|rate| (0.001..=1000.0).contains(&rate));
        let mistakes = [
            (shadows_inputs, "a room with `onInput` already has a part named `inputs`"),
            (!has_valid_rate, "`tickRate` must be from 0.001 to 1000"),
            (options.max_clients == Some(0), "`maxClients` must be at least 1"),
            (options.save_every == Some(Millis(Duration::ZERO)), "`saveEvery` must be more than 0"),
            (options.expires.is_some() && options.save_every.is_none(), "`expires` needs `saveEvery`"),
            (options.ephemeral && options.save_every.is_some(), "`saveEvery` can't save an `ephemeral` room"),
            (self.version() == 0, "`version` must be at least 1"),
            (self.version() > 1 && !self.has_migrate, "`version` needs `static migrate(state, from)`"),
        ];
        mistakes.into_iter().find(|(applies, _)| *applies).map(|(_, text)| text.to_owned())
    }

    /// Returns the first mistake in the class's `queues`, or in its name beside the classes before it.
    pub(crate) fn queue_mistake(&self, others: &[Self]) -> Option<String> {
        let classes = || others.iter().chain([self]);
        if classes().any(|class| !class.options.queues.is_empty())
            && let Some(Self { name, .. }) = classes().find(|class| QUEUE_SERVICES.contains(&&*class.name))
        {
            return Some(format!("`queues` adds a service named `{name}`: rename the class `{name}`"));
        }

        for (mode, queue) in &self.options.queues {
            if let Some(mistake) = queue.mistake(self.options.max_clients, self.has_rating) {
                return Some(format!("`queues.{mode}`: {mistake}"));
            }
            if !self.has_match_start {
                return Some(
                    "`queues` needs `onMatchStart({ mode, teams })`, which begins the game".to_owned(),
                );
            }
            if self.sync.iter().chain(&self.sync_private).any(|name| name == HAS_STARTED) {
                return Some("a room with `queues` already has a part named `hasStarted`".to_owned());
            }
        }
        None
    }
}
