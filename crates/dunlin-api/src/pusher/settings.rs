//! `[pusher]` and `[pusher_apps.NAME]`. The fields' docs become those in `docs/configuration.md`.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::{Limit, Secret, Size, Time, list, unless_empty};

/// A Pusher app. The fields are those of `[pusher]`, and must match across the cluster: a node with a
/// different ID or key won't start. To add more apps, see [`named`](Self::named).
///
/// ```
/// use dunlin_api::Pusher;
///
/// let pusher = Pusher { client_events: false, ..Pusher::new("shop", "shop-key", "the secret of the shop") };
/// let app = pusher.add_to(dunlin::App::new())?;
/// # drop(app);
/// # Ok::<(), dunlin_api::SetupError>(())
/// ```
///
/// The client port then serves sockets at `/app/KEY` and the HTTP API at `/apps/ID`, behind any prefix. The
/// channel `private-orders` is `pusher:private-orders` for `dunlin_channels::Channels`, and
/// `presence-room` is `pusher-presence:presence-room`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pusher {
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
    pub limits: PusherLimits,
    /// The name of an additional app, as in `[pusher_apps.NAME]`. See [`named`](Self::named).
    #[serde(skip)]
    pub name: Option<String>,
}

impl Pusher {
    /// The longest `webhook_delay`, which is Pusher's own. An empty channel stays open for longer.
    pub const WEBHOOK_DELAY_MAX: Duration = Duration::from_secs(3);

    /// Creates an application with these credentials. The key is shared with web pages; the secret is for
    /// servers only.
    pub fn new(app_id: impl Into<String>, key: impl Into<String>, secret: &str) -> Self {
        Self {
            app_id: app_id.into(),
            key: key.into(),
            secret_file: PathBuf::new(),
            secret: Some(secret.to_owned().into()),
            client_events: yes(),
            bookmarks: yes(),
            bookmarks_after_breaks: false,
            origins: Vec::new(),
            history: history(),
            stored: false,
            webhook_url: None,
            webhook_events: Vec::new(),
            webhook_delay: webhook_delay(),
            readers: false,
            limits: PusherLimits::default(),
            name: None,
        }
    }

    /// Makes this an additional application, with its own channels and users. Its namespaces are
    /// `pusher_NAME` and `pusher-presence_NAME`, and its user `7` is the cluster's user `pusher_NAME:7`. The
    /// name must be at most 16 ASCII letters, digits, `_` and `-`, or the node won't start.
    ///
    /// Give it its own secret: applications that share one accept each other's signatures. The node doesn't
    /// start if two do.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }
}

impl fmt::Debug for Pusher {
    // The webhook's URL may contain a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pusher").field("app_id", &self.app_id).field("key", &self.key).finish_non_exhaustive()
    }
}

/// A Pusher app's limits. Each is at least 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PusherLimits {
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

impl Default for PusherLimits {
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
    Time(Pusher::WEBHOOK_DELAY_MAX)
}

/// 30 events a second for the lifetime of a bookmark.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_without_options_equals_a_new_app() {
        let section = toml::from_str("app_id = 1\nkey = 'key'\nsecret = 'secret'");
        assert_eq!(section, Ok(Pusher::new("1", "key", "secret")));
    }

    #[test]
    fn a_section_cannot_set_its_own_name() {
        let error = toml::from_str::<Pusher>("app_id = 1\nkey = 'key'\nname = 'blog'").unwrap_err();
        assert!(error.message().contains("unknown field `name`"), "{error}");
    }
}
