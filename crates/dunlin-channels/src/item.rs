//! Items, the messages in a channel, and their JSON form.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dunlin::serializer::SerializerKind;
use dunlin::{Error, Event, Result};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::limits::{AUTHOR_LEN_MAX, LABEL_LEN_MAX, Sizes};
use crate::name::check_label;
use crate::position::Position;
use crate::rejection;

/// The event name of an erased item, and of an erasure notice.
pub(crate) const ERASED: &str = "$erased";
/// The event name that replaces an item that was too large for `dunlin.enqueue`.
pub(crate) const TOO_LARGE: &str = "$too_large";

/// A message that you publish to a channel.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Item {
    /// The event name under which clients receive the item.
    pub event: String,
    /// The event's payload.
    pub body: Body,
    /// An idempotency key, hidden from clients. While an item with this ID is in the history, publishing a
    /// duplicate only returns the original's position, and publishing another event or body fails with 409.
    pub id: Option<String>,
    /// The user whose client sent the item, or `None` if the application published it.
    pub from: Option<String>,
    /// The user on whose behalf the application publishes the item, for [`Erase::User`](crate::Erase::User).
    /// Clients never see it. Ignored if `from` is set.
    pub author: Option<String>,
}

/// The payload of an [`Item`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Body {
    /// JSON, which clients receive as `body`.
    Json(Box<RawValue>),
    /// Binary data, which clients receive as `body_base64`.
    Bytes(Bytes),
}

/// An item with its position. It serializes to the JSON that clients receive.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Published {
    /// The item's position in the channel.
    pub position: Position,
    /// The item itself.
    pub item: Item,
}

impl Published {
    /// Pairs an item with its position, for a [`HistoryStore`](crate::HistoryStore) to return.
    #[must_use]
    pub const fn new(position: Position, item: Item) -> Self {
        Self { position, item }
    }
}

impl Item {
    /// Creates an item without an ID or author.
    pub fn new(event: impl Into<String>, body: Body) -> Self {
        Self { event: event.into(), body, id: None, from: None, author: None }
    }

    /// Converts an event to an item. The body is JSON whatever the serializer, or bytes for a protobuf event.
    ///
    /// # Errors
    ///
    /// 500 if the event can't be serialized.
    pub fn of<E: Event>(event: &E) -> Result<Self> {
        let mut bytes = Vec::new();
        // Only protobuf events encode with this serializer, apart from dunlin's own, which are always JSON.
        if !E::ROUTE.starts_with('$') && event.encode(&SerializerKind::Protobuf, &mut bytes).is_ok() {
            return Ok(Self::new(E::ROUTE, Body::Bytes(bytes.into())));
        }
        bytes.clear();
        event.encode(&SerializerKind::Json, &mut bytes)?;
        Ok(Self::new(E::ROUTE, Body::Json(serde_json::from_slice(&bytes).map_err(rejection::internal)?)))
    }

    /// Sets the ID, which makes it safe to retry publishing after an error.
    #[must_use]
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Sets the [`author`](field@Self::author), so that erasing this user's items also erases this one.
    #[must_use]
    pub fn author(mut self, uid: impl Into<String>) -> Self {
        self.author = Some(uid.into());
        self
    }

    pub(crate) fn check(&self, sizes: Sizes) -> Result<()> {
        self.author.iter().try_for_each(|uid| check_label("author of an item", uid, AUTHOR_LEN_MAX))?;
        check_label("event of an item", &self.event, sizes.event)?;
        if self.event == ERASED && self.from.is_none() {
            return Err(Error::bad_request("the event `$erased` is reserved for the notices of erasures"));
        }
        self.id.iter().try_for_each(|id| check_label("ID of an item", id, LABEL_LEN_MAX))?;
        match self.body.as_bytes().len() {
            len if len > sizes.body => Err(rejection::too_large("body of the item", len, sizes.body)),
            _ => Ok(()),
        }
    }

    /// Fails unless this is a retry of `original`, which has the same ID. An erased item matches any retry,
    /// because nothing is left to compare.
    pub(crate) fn check_duplicate_of(&self, original: &Self) -> Result<()> {
        let is_erased = original.event == ERASED && original.from.is_none();
        // A database doesn't return an item's author.
        let is_same_author = original.author.is_none() || self.author == original.author;
        let is_same_sender = is_same_author && self.from == original.from;
        let is_same = is_same_sender && self.event == original.event && self.body.is_same_as(&original.body);
        if is_erased || is_same { Ok(()) } else { Err(rejection::id_conflict()) }
    }

    fn fields(&self) -> Fields<'_> {
        let (body, body_base64) = match &self.body {
            Body::Json(json) => (Some(Cow::Borrowed(&**json)), None),
            Body::Bytes(bytes) => (None, Some(STANDARD.encode(bytes))),
        };
        let [id, author, from] =
            [&self.id, &self.author, &self.from].map(|text| text.as_deref().map(Cow::from));
        Fields { position: None, event: Cow::from(&*self.event), body, body_base64, id, author, from }
    }
}

impl Published {
    /// Creates the placeholder for an erased item: the event `$erased` with a `null` body.
    #[must_use]
    pub fn erased(position: Position) -> Self {
        Self { position, item: Item::new(ERASED, Body::Json(RawValue::NULL.to_owned())) }
    }
}

impl Body {
    /// Returns the JSON text or the binary data.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Json(json) => json.get().as_bytes(),
            Self::Bytes(bytes) => bytes,
        }
    }

    /// Compares JSON by value, because a retry may serialize the same map in another order.
    fn is_same_as(&self, other: &Self) -> bool {
        let parse = |json: &RawValue| serde_json::from_str::<Value>(json.get()).ok();
        match (self, other) {
            (Self::Json(one), Self::Json(other)) => {
                one.get() == other.get() || parse(one).is_some_and(|value| Some(value) == parse(other))
            }
            (Self::Bytes(one), Self::Bytes(other)) => one == other,
            _ => false,
        }
    }
}

/// An item's JSON form. Serde's `flatten` can't pass raw JSON through. `entry.rs` relies on the field order.
#[derive(Serialize, Deserialize)]
struct Fields<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<Position>,
    event: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<Cow<'a, RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<Cow<'a, str>>,
}

impl Fields<'_> {
    fn into_item<E: serde::de::Error>(self) -> Result<Item, E> {
        let body = match self.body_base64 {
            Some(text) => Body::Bytes(STANDARD.decode(text).map_err(E::custom)?.into()),
            None => Body::Json(self.body.unwrap_or(Cow::Borrowed(RawValue::NULL)).into_owned()),
        };
        Ok(Item {
            event: self.event.into(),
            body,
            id: self.id.map(Cow::into),
            from: self.from.map(Cow::into),
            author: self.author.map(Cow::into),
        })
    }
}

impl Serialize for Item {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.fields().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Item {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Fields::deserialize(deserializer)?.into_item()
    }
}

impl Serialize for Published {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Fields { position: Some(self.position), id: None, author: None, ..self.item.fields() }
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Published {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields = Fields::deserialize(deserializer)?;
        let position = fields.position.ok_or_else(|| D::Error::missing_field("position"))?;
        Ok(Self { position, item: fields.into_item()? })
    }
}
