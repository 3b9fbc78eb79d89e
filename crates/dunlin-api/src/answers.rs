//! The answers of the methods. Their docs are the descriptions in `docs/openapi.json`.

use std::collections::{BTreeMap, BTreeSet};

use dunlin::Error;
use dunlin_channels::{Position, Published};
use dunlin_reach::ListedSession;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::openapi::{ChannelItem, CommandResult};

/// The number of clients that get an event.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Delivered {
    /// Sessions for which the event was queued; 0 for users who are offline.
    pub(crate) queued: usize,
    /// Sessions that did not take the event, such as those with a full queue.
    pub(crate) refused: usize,
    /// Nodes that did not answer. The counts are lower bounds then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// The number of sessions that were changed, or of items that were erased.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Changed {
    /// Sessions; for `erase`, items.
    pub(crate) count: usize,
    /// Nodes that did not answer. The count is a lower bound then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// The sessions of users.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Presence {
    /// Number of sessions by user; 0 for users who are offline.
    pub(crate) users: BTreeMap<String, usize>,
    /// Nodes that did not answer. The counts are lower bounds then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// A page of users.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct UserPage {
    /// User IDs in ascending order.
    pub(crate) users: BTreeSet<String>,
    /// `after` of the next page, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<String>,
    /// Nodes that did not answer. The list is incomplete then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
    /// For a channel: what presence shows of each user.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, serde_json::Value>>")]
    pub(crate) info: Option<BTreeMap<String, Box<RawValue>>>,
    /// For a channel: the number of users in all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user_count: Option<usize>,
    /// For a channel: the number of subscriptions, also those that presence does not list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session_count: Option<usize>,
}

/// A position in a channel.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ChannelPosition {
    /// A client that subscribes with it as `since` gets all later items. Empty for `publish` with `channels`.
    pub(crate) position: String,
    /// For `publish` with `channels`: the position in each channel that has taken the item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) positions: Option<BTreeMap<String, String>>,
    /// For `publish` with `channels`: the error of each other channel.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failed: Option<BTreeMap<String, Failure>>,
}

/// The result of a passing event.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Passed {
    /// The error of each of `channels` that has not taken the event.
    pub(crate) failed: BTreeMap<String, Failure>,
}

/// A page of the items of a channel.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ItemPage {
    /// The items, oldest first; 256 KiB at most.
    #[schemars(with = "Vec<ChannelItem>")]
    pub(crate) items: Vec<Published>,
    /// `before` of the page with older items, if there is one; with `after`, `after` of the next page. A page
    /// without items can have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub(crate) next: Option<Position>,
    /// `true` on the oldest page if the channel had earlier items, which it no longer keeps.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) cut: bool,
}

/// A page of groups.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GroupPage {
    /// Number of sessions by group. Groups without members are left out.
    pub(crate) groups: BTreeMap<String, usize>,
    /// `after` of the next page, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<String>,
    /// Nodes that did not answer. The list is incomplete then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// A page of sessions.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SessionPage {
    /// The sessions in ascending order of their ids.
    pub(crate) sessions: Vec<ListedSession>,
    /// `after` of the next page, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<String>,
    /// Nodes that did not answer. The list is incomplete then.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) missing: Vec<String>,
}

/// The results of several commands.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Results {
    /// For each command its answer, or an object with `error`.
    #[schemars(with = "Vec<CommandResult>")]
    pub(crate) results: Vec<Box<RawValue>>,
}

/// The result of a command of a batch that has failed.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Failed {
    /// The error.
    #[schemars(with = "Failure")]
    pub(crate) error: Box<RawValue>,
}

/// An error, as clients know it.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Failure {
    /// The HTTP status, or a code of the service that was called.
    pub(crate) code: u32,
    /// Description for people.
    pub(crate) message: String,
    /// Details for programs.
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
