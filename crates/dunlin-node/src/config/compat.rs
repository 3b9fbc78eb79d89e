//! What older [`Defaults`] do differently: the only file of this crate that compares releases.
//!
//! An old behavior is either a setting's value, or a field of [`Legacy`]. To change a setting's default, add
//! a row to [`TABLE`], and the same value to its builder's `with_defaults`. Tests compare the table with the
//! builders and with `docs/reference/defaults.md`. Never edit a released row. Read next: `inherit.rs`, which
//! applies the rows.

use dunlin::Defaults::{self, V0_1_4, V0_1_5, V0_1_6};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

/// The defaults of `dunlin serve SCRIPT` without a settings file. They were the newest when that command
/// was released, and an upgrade must not change them.
#[cfg(feature = "scripts")]
pub(super) const SCRIPT_DEFAULTS: Defaults = V0_1_4;

/// The old behaviors that no setting selects. With the newest defaults, all are false.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Legacy {
    /// The settings' built-in defaults replace what the program's code has configured. Ended by 0.1.4.
    pub(crate) settings_replace_code: bool,
    /// A namespace with `allow = "matching"` may omit `removal_lasts`. Ended by 0.1.4.
    pub(crate) removal_time_is_optional: bool,

    /// `scripts.public` serves only the basic file types. Ended by 0.1.5.
    #[cfg(feature = "scripts")]
    pub(crate) serves_only_basic_types: bool,
    /// `scripts.public` serves project files such as `package.json`. Ended by 0.1.5.
    #[cfg(feature = "scripts")]
    pub(crate) serves_project_files: bool,
    /// `scripts.public` follows links to hidden files. Ended by 0.1.5.
    #[cfg(feature = "scripts")]
    pub(crate) follows_links_to_hidden_files: bool,
    /// `scripts.public` keeps inline source maps, with a warning. Ended by 0.1.5.
    #[cfg(feature = "scripts")]
    pub(crate) serves_inline_source_maps: bool,
    /// `scripts.public` serves no `.gz` or `.br` files, no `.well-known`, and few types of engines' exports.
    /// Ended by 0.1.6.
    #[cfg(feature = "scripts")]
    pub(crate) hides_export_files: bool,
    /// `check-config` fails if `scripts.public` hasn't been built. Ended by 0.1.6.
    pub(crate) check_needs_public: bool,
}

impl Legacy {
    pub(crate) fn of(defaults: Option<Defaults>) -> Self {
        let predates = |release| defaults < Some(release);
        Self {
            settings_replace_code: predates(V0_1_4),
            removal_time_is_optional: predates(V0_1_4),

            #[cfg(feature = "scripts")]
            serves_only_basic_types: predates(V0_1_5),
            #[cfg(feature = "scripts")]
            serves_project_files: predates(V0_1_5),
            #[cfg(feature = "scripts")]
            follows_links_to_hidden_files: predates(V0_1_5),
            #[cfg(feature = "scripts")]
            serves_inline_source_maps: predates(V0_1_5),
            #[cfg(feature = "scripts")]
            hides_export_files: predates(V0_1_6),
            check_needs_public: predates(V0_1_6),
        }
    }
}

/// A changed default.
pub(super) struct Row {
    /// The first release that recommends it.
    since: Defaults,
    /// The sections that have the setting. `NAME` stands for each name in the configuration.
    pub(super) sections: &'static [&'static str],
    pub(super) name: &'static str,
    /// The value, in environment variable syntax.
    pub(super) value: &'static str,
}

const WEB_APPS: &[&str] = &["http_services.NAME", "clients.login"];
const PUSHER_APPS: &[&str] = &["pusher", "pusher_apps.NAME"];

const TABLE: &[Row] = &[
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
    Row { since: V0_1_6, sections: &["clients"], name: "send_queue_packets_max", value: "16384" },
    Row { since: V0_1_6, sections: &["clients"], name: "rooms_per_address_max", value: "200" },
    Row { since: V0_1_6, sections: &["clients"], name: "pacing", value: "1ms" },
];

/// Returns the rows that a release includes, the newest first: a later row for the same key replaces an
/// earlier one.
pub(super) fn rows_of(defaults: Defaults) -> impl Iterator<Item = &'static Row> {
    TABLE.iter().rev().filter(move |row| row.since <= defaults)
}

/// Returns the value that the newest defaults give a key, such as `channels.NAME.strict_patterns`.
pub(super) fn recommended_value(path: &str) -> Option<&'static str> {
    let (section, name) = path.rsplit_once('.')?;
    let row = rows_of(Defaults::NEWEST).find(|row| row.name == name && row.sections.contains(&section))?;
    Some(row.value)
}

/// Deserializes a release, which an empty variable unsets.
pub(super) fn release<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Defaults>, D::Error> {
    let text = String::deserialize(deserializer)?;
    (!text.is_empty()).then(|| text.parse().map_err(D::Error::custom)).transpose()
}

#[cfg(test)]
mod tests;
