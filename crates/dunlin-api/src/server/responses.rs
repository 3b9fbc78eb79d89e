//! Response types. Their doc comments become the descriptions in `docs/openapi.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use dunlin::Error;
use dunlin_channels::{Position, Published};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::server::openapi::{ChannelItem, CommandResult};

/// The number of clients that receive an event.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Delivered {
    /// Sessions for which the event was queued; 0 for users who are offline.
    pub(crate) queued: usize,
    /// Sessions that rejected the event, for example because their queue was full.
    pub(crate) refused: usize,
    /// Nodes that did not respond. If there are any, the counts are lower bounds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// The number of sessions that were changed, or of items that were erased.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Changed {
    /// Sessions; for `erase`, items.
    pub(crate) count: usize,
    /// Nodes that did not respond. If there are any, the count is a lower bound.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
    /// `false` if a restart would undo a `recheck` or `leave`, because the server has no store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) durable: Option<bool>,
}

/// Session counts for users.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Presence {
    /// Number of sessions by user; 0 for users who are offline.
    pub(crate) users: BTreeMap<String, usize>,
    /// Nodes that did not respond. If there are any, the counts are lower bounds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// The open rooms in which a user is a member or is expected back.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct UserRooms {
    /// The rooms on all nodes.
    pub(crate) rooms: Vec<UserRoom>,
}

/// A room in which a user has a seat.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct UserRoom {
    /// The room's service.
    pub(crate) service: String,
    /// The room's key, for `call`.
    pub(crate) key: String,
    /// `false` while the room keeps the seat of a user who is away.
    pub(crate) connected: bool,
}

impl From<dunlin::UserRoom> for UserRoom {
    fn from(room: dunlin::UserRoom) -> Self {
        Self { service: room.service, key: room.key, connected: room.is_connected }
    }
}

/// A page of users.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct UserPage {
    /// User IDs in ascending order.
    pub(crate) users: BTreeSet<String>,
    /// The cursor for the next page, if there is one. Pass it as `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<String>,
    /// Nodes that did not respond. If there are any, the list is incomplete.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
    /// For a channel: each user's presence info.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, serde_json::Value>>")]
    pub(crate) info: Option<BTreeMap<String, Box<RawValue>>>,
    /// For a channel: the number of users in all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user_count: Option<usize>,
    /// For a channel: the number of subscriptions, including those hidden from presence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session_count: Option<usize>,
}

/// A position in a channel.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ChannelPosition {
    /// A client that subscribes with it as `since` gets all later items. Empty for `publish` with `channels`.
    pub(crate) position: String,
    /// For `publish` with `channels`: the item's position in each channel that accepted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) positions: Option<BTreeMap<String, String>>,
    /// For `publish` with `channels`: the error for each channel that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failed: Option<BTreeMap<String, Failure>>,
}

/// The result of sending an ephemeral event.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Passed {
    /// The error for each channel in `channels` that failed.
    pub(crate) failed: BTreeMap<String, Failure>,
}

/// A page of a channel's items.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ItemPage {
    /// The items, oldest first; 256 KiB at most.
    #[schemars(with = "Vec<ChannelItem>")]
    pub(crate) items: Vec<Published>,
    /// The cursor for the next page, if there is one. Pass it as `before`, or as `after` if you are paging
    /// forward. Even an empty page can have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(crate) next: Option<Position>,
    /// `true` on the oldest page if the channel no longer retains its older items.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) cut: bool,
}

/// A page of groups.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GroupPage {
    /// Session counts by group. Empty groups are omitted.
    pub(crate) groups: BTreeMap<String, usize>,
    /// The cursor for the next page, if there is one. Pass it as `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<String>,
    /// Nodes that did not respond. If there are any, the list is incomplete.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// A page of sessions.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SessionPage {
    /// The sessions, sorted by ID.
    pub(crate) sessions: Vec<ListedSession>,
    /// The cursor for the next page, if there is one. Pass it as `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<String>,
    /// Nodes that did not respond. If there are any, the list is incomplete.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// The results of several commands.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Results {
    /// Each command's response, or an object with `error`.
    #[schemars(with = "Vec<CommandResult>")]
    pub(crate) results: Vec<Box<RawValue>>,
}

/// The result of a failed command in a batch.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Failed {
    /// The error.
    #[schemars(with = "Failure")]
    pub(crate) error: Box<RawValue>,
}

/// An error, in the format that clients receive.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Failure {
    /// The HTTP status, or the called service's error code.
    pub(crate) code: u32,
    /// A human-readable description.
    pub(crate) message: String,
    /// Machine-readable details.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) details: Option<serde_json::Value>,
}

impl From<Position> for ChannelPosition {
    fn from(position: Position) -> Self {
        Self { position: position.to_string(), positions: None, failed: None }
    }
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Self {
        Self { code: error.code(), message: error.message().to_owned(), details: error.details().cloned() }
    }
}

/// A session in a list.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ListedSession {
    /// The session ID, as a string.
    session: String,
    /// The user ID, or `null` before login.
    uid: Option<String>,
    /// The ID of the node that the client is connected to.
    node: String,
    /// The client's IP address.
    address: Option<IpAddr>,
    /// Seconds since the client connected.
    age_s: u64,
}

impl From<dunlin::internal::reach::ListedSession> for ListedSession {
    fn from(listed: dunlin::internal::reach::ListedSession) -> Self {
        let dunlin::internal::reach::ListedSession { session, uid, node, address, age_s } = listed;
        Self { session, uid, node, address, age_s }
    }
}
