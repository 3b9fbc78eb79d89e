//! `node.defaults`: the table of each release's recommended values. Read next: `inherit.rs`, which applies
//! it.
//!
//! To change a default, add a row here and the same value to its builder's `with_defaults`. Tests compare
//! this table with the builders and with `docs/reference/defaults.md`. Never edit a released row.

use dunlin::Defaults::{self, V0_1_4, V0_1_5};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

/// A changed default.
pub(super) struct Row {
    /// The first release that recommends it.
    pub(super) since: Defaults,
    /// The sections that have the setting. `NAME` stands for each name in the configuration.
    pub(super) sections: &'static [&'static str],
    pub(super) name: &'static str,
    /// The value, in environment variable syntax.
    pub(super) value: &'static str,
}

const WEB_APPS: &[&str] = &["http_services.NAME", "clients.login"];
const PUSHER_APPS: &[&str] = &["pusher", "pusher_apps.NAME"];

pub(super) const TABLE: &[Row] = &[
    Row { since: V0_1_4, sections: &["node"], name: "stop_delay", value: "2s" },
    Row { since: V0_1_4, sections: &["node"], name: "strict_stop", value: "true" },
    Row { since: V0_1_4, sections: &["node"], name: "stop_timeout", value: "20s" },
    Row { since: V0_1_4, sections: &["node"], name: "leaves_when_isolated", value: "true" },
    Row { since: V0_1_4, sections: &["node"], name: "checks_rooms", value: "true" },
    Row { since: V0_1_4, sections: &["cluster"], name: "balance", value: "true" },
    Row { since: V0_1_4, sections: &["clients"], name: "resume_grace", value: "60s" },
    Row { since: V0_1_4, sections: &["clients.jwt"], name: "ends_sessions", value: "true" },
    Row { since: V0_1_4, sections: &["channels.NAME"], name: "strict_patterns", value: "true" },
    Row { since: V0_1_4, sections: WEB_APPS, name: "null_uid", value: "ignore" },
    Row { since: V0_1_4, sections: WEB_APPS, name: "empty_values", value: "literal" },
    Row { since: V0_1_4, sections: PUSHER_APPS, name: "terminate_presence_users", value: "true" },
    Row { since: V0_1_4, sections: PUSHER_APPS, name: "resets_after_restart", value: "true" },
    Row { since: V0_1_4, sections: PUSHER_APPS, name: "webhook_defers_failures", value: "true" },
    Row { since: V0_1_4, sections: PUSHER_APPS, name: "webhook_delay", value: "3s" },
    Row { since: V0_1_5, sections: &["node"], name: "serves_in_even_split", value: "true" },
    Row { since: V0_1_5, sections: &["node"], name: "rejects_when_full", value: "true" },
];

/// Deserializes a release, which an empty variable unsets.
pub(super) fn release<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Defaults>, D::Error> {
    let text = String::deserialize(deserializer)?;
    (!text.is_empty()).then(|| text.parse().map_err(D::Error::custom)).transpose()
}

#[cfg(test)]
mod tests;
