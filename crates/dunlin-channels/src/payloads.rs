//! Payloads of a channel's routes and pushes. All are JSON, whatever the app's serializer.

use dunlin::serializer::{SerializeError, SerializerKind};
use dunlin::{Event, Room, Session, SessionId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::erasure::{Erase, Origin};
use crate::item::{Item, Published};
use crate::limits::{PAGE_COUNT_DEFAULT, PAGE_COUNT_MAX};
use crate::position::Position;

#[derive(Serialize, Deserialize)]
pub(crate) struct Key {
    pub(crate) key: String,
}

#[derive(Deserialize)]
pub(crate) struct ParkAt {
    pub(crate) key: String,
    pub(crate) position: Position,
}

#[derive(Deserialize)]
pub(crate) struct Subscribe {
    pub(crate) key: String,
    pub(crate) since: Option<Position>,
    pub(crate) last: Option<usize>,
    #[serde(default)]
    pub(crate) data: Value,
    /// Whether the client resubscribes after a response with `more`.
    #[serde(default)]
    pub(crate) pages: bool,
    /// Whether `since` refers to item 0, regardless of its time.
    #[serde(skip)]
    pub(crate) is_since_start: bool,
}

#[derive(Deserialize)]
pub(crate) struct Unsubscribe {
    pub(crate) key: String,
    /// Whether the user stays in presence for the linger time, as after a lost connection.
    #[serde(default)]
    pub(crate) linger: bool,
}

#[derive(Deserialize)]
pub(crate) struct SetInfo {
    pub(crate) key: String,
    pub(crate) info: Value,
}

#[derive(Deserialize)]
pub(crate) struct SendItem {
    pub(crate) key: String,
    pub(crate) event: String,
    pub(crate) body: Option<Box<RawValue>>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ReadHistory {
    pub(crate) key: String,
    pub(crate) before: Option<Position>,
    pub(crate) limit: Option<usize>,
    #[serde(default)]
    pub(crate) after: Option<Position>,
}

impl ReadHistory {
    /// Returns the item number to read below, and how many items to read.
    pub(crate) fn range(&self) -> (u64, usize) {
        (
            self.before.map_or(u64::MAX, |before| before.number),
            self.limit.unwrap_or(PAGE_COUNT_DEFAULT).clamp(1, PAGE_COUNT_MAX),
        )
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ReadMembers {
    pub(crate) key: String,
    pub(crate) after: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Publish<I = Item> {
    pub(crate) key: String,
    pub(crate) item: I,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct PublishMany<I = Item> {
    pub(crate) key: String,
    pub(crate) items: Vec<I>,
}

/// The tables whose triggers can publish to a channel.
#[derive(Serialize)]
pub(crate) struct LiveTables {
    /// Whether the channel's items are in a database.
    pub(crate) stored: bool,
    /// `None` without a database, or if it cannot tell.
    pub(crate) tables: Option<Vec<String>>,
}

/// An item that is already in the store.
#[derive(Serialize, Deserialize)]
pub(crate) struct Append {
    pub(crate) key: String,
    pub(crate) previous: Position,
    pub(crate) item: Published,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Remove {
    pub(crate) key: String,
    pub(crate) uid: String,
    /// Set for a wildcard removal, whose one record covers all of its channels.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_recorded: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct EraseItems {
    pub(crate) key: String,
    pub(crate) what: Erase,
    pub(crate) origin: Origin,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct OfMember {
    pub(crate) key: String,
    pub(crate) session: SessionId,
}

/// A member's granted presence info after a login renewal.
#[derive(Serialize, Deserialize)]
pub(crate) struct GrantInfo {
    pub(crate) key: String,
    pub(crate) session: SessionId,
    pub(crate) info: Value,
}

/// Reports that an older instance of the channel, with this token, accepted items.
#[derive(Serialize, Deserialize)]
pub(crate) struct Outdate {
    pub(crate) key: String,
    pub(crate) token: [u8; 16],
}

#[derive(Serialize, Deserialize)]
pub(crate) struct At {
    pub(crate) position: Position,
}

/// A channel's push: a JSON object without the `channel` field. Members detect a lost item by its position.
#[derive(Clone, Copy)]
pub(crate) enum Push<J> {
    /// An item, or only a position.
    Item(J),
    /// An ephemeral event, with the position of the newest item.
    Passing(J),
}

impl<J: AsRef<str>> Push<J> {
    pub(crate) fn boxed(&self) -> Push<Box<str>> {
        match self {
            Self::Item(json) => Push::Item(json.as_ref().into()),
            Self::Passing(json) => Push::Passing(json.as_ref().into()),
        }
    }

    pub(crate) fn len(&self) -> usize {
        let (Self::Item(json) | Self::Passing(json)) = self;
        json.as_ref().len()
    }

    pub(crate) fn broadcast(&self, room: &Room, channel: &str) {
        match self {
            Self::Item(json) => room.broadcast(&Named::<false> { channel, json: json.as_ref() }),
            Self::Passing(json) => room.broadcast(&Named::<true> { channel, json: json.as_ref() }),
        }
        .ok();
    }

    pub(crate) fn send(&self, session: &Session, channel: &str) {
        match self {
            Self::Item(json) => session.push(&Named::<false> { channel, json: json.as_ref() }),
            Self::Passing(json) => session.push(&Named::<true> { channel, json: json.as_ref() }),
        }
        .ok();
    }
}

struct Named<'a, const IS_PASSING: bool> {
    channel: &'a str,
    json: &'a str,
}

impl<const IS_PASSING: bool> Event for Named<'_, IS_PASSING> {
    const ROUTE: &'static str = if IS_PASSING { "$channel.event" } else { "$channel.item" };

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        out.reserve(self.channel.len() + self.json.len() + 16);
        out.extend_from_slice(b"{\"channel\":");
        SerializerKind::Json.serialize(self.channel, out)?;
        out.push(b',');
        out.extend_from_slice(self.json.strip_prefix('{').unwrap_or(self.json).as_bytes());
        Ok(())
    }
}

/// Tells a client that the application ended its subscription.
#[derive(Serialize)]
pub(crate) struct Removed<'a> {
    pub(crate) channel: &'a str,
}

impl Event for Removed<'_> {
    const ROUTE: &'static str = "$channel.removed";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}

/// Tells a protocol adapter that its subscription became a bookmark.
#[derive(Serialize)]
pub(crate) struct Bookmarked<'a> {
    pub(crate) channel: &'a str,
    pub(crate) position: Position,
}

impl Event for Bookmarked<'_> {
    const ROUTE: &'static str = "$channel.parked";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}

/// Tells a protocol adapter that a user joined or left.
#[derive(Serialize)]
pub(crate) struct MemberChange<'a> {
    pub(crate) channel: &'a str,
    pub(crate) uid: &'a str,
    pub(crate) has_left: bool,
    pub(crate) info: Option<&'a RawValue>,
}

impl Event for MemberChange<'_> {
    const ROUTE: &'static str = "$channel.member";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}
