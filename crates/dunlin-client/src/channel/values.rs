//! Client-side channel types: positions, items and pages.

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

/// The event name of erasure notices, and of items erased before they were pushed.
const ERASED_EVENT: &str = "$erased";

/// An item's position in its channel, formatted as `77-1798223400123456`.
#[doc(alias = "Offset", alias = "Cursor")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ChannelPosition {
    /// The item's sequence number. It can be reused after a crash or a restore from backup, but never with
    /// the same timestamp.
    pub number: u64,
    /// Unix time in microseconds, always greater than the previous item's.
    pub time_us: u64,
}

/// The error returned when a string is not a valid [`ChannelPosition`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a position must be two numbers joined by a hyphen, such as 77-1798223400123456")]
#[non_exhaustive]
pub struct ChannelPositionError;

/// An entry of a subscription, from [`Subscription::next`](super::Subscription::next).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Received {
    /// The next item.
    Item(ChannelItem),
    /// Items were missed, or the channel lost some that it had delivered. Reload your data. The
    /// [`last`](super::SubscribeOptions::last) items follow, even if you have already received them.
    Reset,
}

/// An entry of a subscription, from [`Subscription::next_event`](super::Subscription::next_event).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriptionEvent {
    /// The next item.
    Item(ChannelItem),
    /// Same as [`Received::Reset`].
    Reset,
    /// Fewer than the [`last`](super::SubscribeOptions::last) items follow, because the channel has dropped
    /// earlier ones.
    Cut,
    /// The application erased items. Delete your copies of them.
    Erased(Erasure),
    /// An ephemeral event, which is not stored in the history and may be lost. It carries the preceding
    /// item's position.
    Passing(ChannelItem),
}

/// A notice that channel items were erased.
#[doc(alias = "Deletion")]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erasure {
    /// The notice's position in the channel.
    pub position: ChannelPosition,
    /// The erased items. Empty if `is_all` is set.
    pub positions: Vec<ChannelPosition>,
    /// Whether all items before the notice were erased.
    pub is_all: bool,
}

/// An item of a channel.
#[doc(alias = "Message", alias = "Publication")]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelItem {
    /// The item's position in the channel.
    pub position: ChannelPosition,
    /// The event name. A sending client can choose any name.
    pub event: String,
    /// JSON text, or the bytes of a binary item.
    pub body: Bytes,
    /// The user who sent the item, or `None` if the application published it.
    pub from: Option<String>,
}

/// Items of a channel, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ItemPage {
    /// The items: at most 1,000, and at most 256 KiB.
    #[serde(deserialize_with = "without_erasures")]
    pub items: Vec<ChannelItem>,
    /// The `before` or `after` argument for the next page, if any. May be set even on an empty page.
    pub next: Option<ChannelPosition>,
    /// Whether this is the oldest page, and the channel has dropped earlier items.
    #[serde(default, rename = "cut")]
    pub is_cut: bool,
}

/// A channel's users, each with info of type `I`.
#[doc(alias = "Presence")]
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(bound = "I: Deserialize<'de>")]
#[non_exhaustive]
pub struct Members<I = Value> {
    /// Each user's info, by user ID. In presence, this is empty when there are more than 1,000 users.
    #[serde(deserialize_with = "null_as_default")]
    pub members: BTreeMap<String, I>,
    /// The total number of users.
    #[serde(deserialize_with = "null_as_default")]
    pub count: usize,
    /// The `after` argument for the next page, if any. Always `None` in presence.
    pub next: Option<String>,
}

/// The `subscribe` response.
#[derive(Debug, Deserialize)]
pub(super) struct ChannelResponse {
    pub(super) position: ChannelPosition,
    pub(super) items: Vec<ChannelItem>,
    pub(super) recovered: Option<bool>,
    #[serde(default, rename = "more")]
    pub(super) has_more: bool,
    #[serde(default, rename = "cut")]
    pub(super) is_cut: bool,
}

/// The JSON form of an item or channel push. `$channel.item` may contain only `channel` and `position`.
#[derive(Deserialize)]
pub(super) struct ItemFields {
    #[serde(default)]
    pub(super) channel: String,
    pub(super) position: ChannelPosition,
    event: Option<String>,
    /// Left unparsed, so one client's body can't make a response unreadable for other clients.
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
    /// Returns `None` if the event is missing or the Base64 is invalid.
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

/// Gap detection rules, shared with `dunlin-api`.
#[doc(hidden)] // Hidden because only `dunlin-api` checks for gaps outside this crate.
impl ChannelPosition {
    /// Whether a subscriber at this position has already seen `other`.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        other == self || (other.number < self.number && other.time_us < self.time_us)
    }

    /// Whether this position immediately follows `other`.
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

/// A stored history can contain a client's item with this event, so only an item without a sender counts.
fn is_of_erasure(item: &ChannelItem) -> bool {
    item.from.is_none() && item.event == ERASED_EVENT
}

fn without_erasures<'de, D: Deserializer<'de>>(items: D) -> Result<Vec<ChannelItem>, D::Error> {
    let mut items = Vec::<ChannelItem>::deserialize(items)?;
    items.retain(|item| !is_of_erasure(item));
    Ok(items)
}

/// The presence parts are null in a namespace without presence.
fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    parts: D,
) -> Result<T, D::Error> {
    Option::deserialize(parts).map(Option::unwrap_or_default)
}
