//! The payloads of a channel's routes, and its pushes. All are JSON with every serializer.

use dunlin::serializer::{SerializeError, SerializerKind};
use dunlin::service::Reply;
use dunlin::{Event, SessionId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::history::Entry;
use crate::item::{Item, Published};
use crate::limits::{PAGE_COUNT_DEFAULT, PAGE_COUNT_MAX};
use crate::position::Position;

/// The payload of routes that need only the channel.
#[derive(Serialize, Deserialize)]
pub(crate) struct Key {
    pub(crate) key: String,
}

#[derive(Deserialize)]
pub(crate) struct Subscribe {
    pub(crate) key: String,
    pub(crate) since: Option<Position>,
    pub(crate) last: Option<usize>,
    #[serde(default)]
    pub(crate) data: Value,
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
}

impl ReadHistory {
    /// The number below which items are read, and how many.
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

/// An item that is in the store already.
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
}

/// The user of a member has logged out.
#[derive(Serialize, Deserialize)]
pub(crate) struct Logout {
    pub(crate) key: String,
    pub(crate) session: SessionId,
}

/// An earlier channel with this token has taken items.
#[derive(Serialize, Deserialize)]
pub(crate) struct Outdate {
    pub(crate) key: String,
    pub(crate) token: [u8; 16],
}

/// The answer with the position of an item.
#[derive(Serialize, Deserialize)]
pub(crate) struct At {
    pub(crate) position: Position,
}

/// An answer with `items`, behind the fields in `head`. Items are JSON already, and are only copied.
pub(crate) fn with_items<'a>(head: &str, entries: impl Iterator<Item = &'a Entry> + Clone) -> Reply {
    let len: usize = entries.clone().map(|entry| entry.json.len() + 1).sum();
    let mut text = String::with_capacity(head.len() + len + 12);
    text.extend(["{", head, "\"items\":["]);
    for (index, entry) in entries.enumerate() {
        text.extend([if index == 0 { "" } else { "," }, &entry.json]);
    }
    text.push_str("]}");
    Reply::text(text)
}

/// The answer of the route `history`.
pub(crate) fn history_page<'a>(entries: impl Iterator<Item = &'a Entry> + Clone, has_older: bool) -> Reply {
    let next = entries.clone().next().filter(|_| has_older);
    with_items(&next.map(|first| format!("\"next\":\"{}\",", first.position)).unwrap_or_default(), entries)
}

/// The push with an item, or with only a position.
pub(crate) struct ItemPush<'a> {
    pub(crate) channel: &'a str,
    /// An object with the other fields.
    pub(crate) json: &'a str,
}

impl Event for ItemPush<'_> {
    const ROUTE: &'static str = "$channel.item";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        out.reserve(self.channel.len() + self.json.len() + 16);
        out.extend_from_slice(b"{\"channel\":");
        SerializerKind::Json.serialize(self.channel, out)?;
        out.push(b',');
        out.extend_from_slice(self.json.strip_prefix('{').unwrap_or(self.json).as_bytes());
        Ok(())
    }
}

/// The application has ended a subscription.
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
