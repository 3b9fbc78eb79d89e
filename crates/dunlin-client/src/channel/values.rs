//! The values of channels as a client receives them: positions, items, and pages.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

/// The event of the notice of an erasure, and of an item that was erased before it was pushed.
const ERASED_EVENT: &str = "$erased";

/// The place of an item in its channel, written as `77-1798223400123456`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ChannelPosition {
    /// Number of the item. After a crash or a restored backup it can come again, but not with the same time.
    pub number: u64,
    /// Unix time in microseconds; greater than that of the item before.
    pub time_us: u64,
}

/// A text is not a [`ChannelPosition`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a position must be two numbers joined by a hyphen, such as 77-1798223400123456")]
#[non_exhaustive]
pub struct ChannelPositionError;

/// An entry of a subscription, from [`Subscription::next`](super::Subscription::next).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Received {
    /// The next item.
    Item(ChannelItem),
    /// Items are missing, or the channel has lost some that were received: load the data again. The [`last`](super::SubscribeOptions::last) items
    /// follow, whether or not they were received before.
    Reset,
}

/// An entry of a subscription, from [`Subscription::next_event`](super::Subscription::next_event).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriptionEvent {
    /// The next item.
    Item(ChannelItem),
    /// As [`Received::Reset`].
    Reset,
    /// Fewer than the [`last`](super::SubscribeOptions::last) items follow, because the channel has dropped
    /// earlier ones.
    Cut,
    /// The application has erased items: delete the copies of them.
    Erased(Erasure),
    /// An event that is in no history, and may be lost. Its position is that of the item before it.
    Passing(ChannelItem),
}

/// The notice that items of a channel were erased.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erasure {
    /// The place of the notice in the channel.
    pub position: ChannelPosition,
    /// The erased items; empty with `is_all`.
    pub positions: Vec<ChannelPosition>,
    /// Whether all items before the notice were erased.
    pub is_all: bool,
}

/// An item of a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelItem {
    /// Its place in the channel.
    pub position: ChannelPosition,
    /// Name of the event. A client that sends can choose any name.
    pub event: String,
    /// JSON text, or the bytes of a binary item.
    pub body: Bytes,
    /// The user whose client has sent it; `None` for an item of the application.
    pub from: Option<String>,
}

/// Items of a channel, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ItemPage {
    /// At most 1,000, and 256 KiB.
    #[serde(deserialize_with = "without_erasures")]
    pub items: Vec<ChannelItem>,
    /// The argument `before` or `after` for the next page, if there is one. An empty page can have it too.
    pub next: Option<ChannelPosition>,
    /// Whether this is the oldest page, and the channel has dropped earlier items.
    #[serde(default, rename = "cut")]
    pub is_cut: bool,
    /// The argument `after`, if the node has applied it.
    pub(super) after: Option<ChannelPosition>,
}

/// Users of a channel, each with an info of the type `I`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(bound = "I: Deserialize<'de>")]
#[non_exhaustive]
pub struct Members<I = Value> {
    /// Infos by user ID. In presence it is empty above 1,000 users.
    #[serde(deserialize_with = "null_as_default")]
    pub members: BTreeMap<String, I>,
    /// Number of all users.
    #[serde(deserialize_with = "null_as_default")]
    pub count: usize,
    /// The argument `after` for the next page, if there is one; `None` in presence.
    pub next: Option<String>,
}

/// The answer of the route `subscribe`.
#[derive(Debug, Deserialize)]
pub(super) struct Answer {
    pub(super) position: ChannelPosition,
    pub(super) items: Vec<ChannelItem>,
    pub(super) recovered: Option<bool>,
    #[serde(default, rename = "more")]
    pub(super) has_more: bool,
    #[serde(default, rename = "cut")]
    pub(super) is_cut: bool,
}

/// An item in JSON, or a push of a channel. `$channel.item` may have only `channel` and `position`.
#[derive(Deserialize)]
pub(super) struct ItemFields {
    #[serde(default)]
    pub(super) channel: String,
    pub(super) position: ChannelPosition,
    event: Option<String>,
    /// Not parsed, so that no client can send a body that makes the answers for others unreadable.
    body: Option<Box<RawValue>>,
    body_base64: Option<String>,
    from: Option<String>,
}

impl ChannelItem {
    /// Deserializes the body from JSON.
    ///
    /// # Errors
    ///
    /// If the body is not JSON, has 128 or more levels, or does not have the shape of `T`.
    pub fn json<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        dunlin_wire::sync::from_json(&self.body)
    }
}

impl SubscriptionEvent {
    /// The entry for a numbered item; `None` for one that was erased.
    pub(super) fn of_item(item: ChannelItem) -> Option<Self> {
        #[derive(Deserialize)]
        struct Notice {
            #[serde(default)]
            positions: Vec<ChannelPosition>,
            #[serde(default)]
            all: bool,
        }
        if !is_of_erasure(&item) {
            return Some(Self::Item(item));
        }
        let Notice { positions, all } = item.json().ok()?;
        Some(Self::Erased(Erasure { position: item.position, positions, is_all: all }))
    }
}

impl Erasure {
    /// Whether the item at this position was erased.
    #[must_use]
    pub fn covers(&self, position: ChannelPosition) -> bool {
        self.is_all && position.time_us < self.position.time_us || self.positions.contains(&position)
    }
}

impl ItemFields {
    /// `None` without an event, or with invalid Base64.
    pub(super) fn into_item(self) -> Option<ChannelItem> {
        let body = match self.body_base64 {
            Some(text) => STANDARD.decode(text).ok()?.into(),
            None => {
                self.body.map_or_else(|| "null".into(), |json| String::from(Box::<str>::from(json)).into())
            }
        };
        Some(ChannelItem { position: self.position, event: self.event?, body, from: self.from })
    }
}

impl<'de> Deserialize<'de> for ChannelItem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let item = ItemFields::deserialize(deserializer)?.into_item();
        item.ok_or_else(|| D::Error::custom("item without an event, or with invalid Base64"))
    }
}

/// The rules by which a subscriber notices a gap. Also for `dunlin-entrances`.
#[doc(hidden)] // Hidden because only `dunlin-entrances` checks for gaps outside this crate.
impl ChannelPosition {
    /// Whether a subscriber at this position has had the other one.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        other == self || (other.number < self.number && other.time_us < self.time_us)
    }

    /// Whether this is the position of the item after the other one.
    #[must_use]
    pub fn follows(self, other: Self) -> bool {
        self.number.checked_sub(1) == Some(other.number) && self.time_us > other.time_us
    }
}

impl fmt::Display for ChannelPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.number, self.time_us)
    }
}

impl FromStr for ChannelPosition {
    type Err = ChannelPositionError;

    fn from_str(text: &str) -> Result<Self, ChannelPositionError> {
        let (number, time_us) = text.split_once('-').ok_or(ChannelPositionError)?;
        let (number, time_us) = number.parse().ok().zip(time_us.parse().ok()).ok_or(ChannelPositionError)?;
        Ok(Self { number, time_us })
    }
}

impl Serialize for ChannelPosition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ChannelPosition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// Older nodes let clients send this event, so only an item without a sender counts.
fn is_of_erasure(item: &ChannelItem) -> bool {
    item.from.is_none() && item.event == ERASED_EVENT
}

fn without_erasures<'de, D: Deserializer<'de>>(items: D) -> Result<Vec<ChannelItem>, D::Error> {
    let mut items = Vec::<ChannelItem>::deserialize(items)?;
    items.retain(|item| !is_of_erasure(item));
    Ok(items)
}

/// The parts of presence are null in a namespace without it.
fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    parts: D,
) -> Result<T, D::Error> {
    Option::deserialize(parts).map(Option::unwrap_or_default)
}
