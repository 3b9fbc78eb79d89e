//! Items of channels, and their form in JSON.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dunlin::serializer::SerializerKind;
use dunlin::{Error, Event, Result};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::limits::{AUTHOR_LEN_MAX, LABEL_LEN_MAX, Sizes};
use crate::name::check_label;
use crate::position::Position;
use crate::refusal;

/// Event of an erased item, and of the notice of an erasure.
pub(crate) const ERASED: &str = "$erased";
/// Event that replaces an item which was too large for `dunlin.enqueue`.
pub(crate) const TOO_LARGE: &str = "$too_large";

/// What is published to a channel.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Item {
    /// Name under which clients receive it.
    pub event: String,
    /// Payload of the event.
    pub body: Body,
    /// While an item with this ID is in the history, publishing another one only returns its position. Clients do not get it.
    pub id: Option<String>,
    /// The user whose client has sent it; `None` for an item of the application.
    pub from: Option<String>,
    /// The user on whose behalf the application publishes it, for [`Erase::User`](crate::Erase::User). Clients
    /// do not get it. It has no effect on an item with `from`.
    pub author: Option<String>,
}

/// The payload of an [`Item`].
#[derive(Debug, Clone)]
pub enum Body {
    /// Clients get it as `body`.
    Json(Box<RawValue>),
    /// Clients get them as `body_base64`.
    Bytes(Bytes),
}

/// An item in its channel. It is serialized as clients get it.
#[derive(Debug, Clone)]
pub struct Published {
    /// Its place in the channel.
    pub position: Position,
    /// Its content.
    pub item: Item,
}

impl Item {
    /// An item without an ID.
    pub fn new(event: impl Into<String>, body: Body) -> Self {
        Self { event: event.into(), body, id: None, from: None, author: None }
    }

    /// An event as an item: JSON with every serializer, or the bytes of a protobuf event.
    ///
    /// # Errors
    ///
    /// Code 500 if the event cannot be serialized.
    pub fn of<E: Event>(event: &E) -> Result<Self> {
        let mut bytes = Vec::new();
        // Only protobuf events succeed with this serializer, and those of the framework, which are always JSON.
        if !E::ROUTE.starts_with('$') && event.encode(&SerializerKind::Protobuf, &mut bytes).is_ok() {
            return Ok(Self::new(E::ROUTE, Body::Bytes(bytes.into())));
        }
        bytes.clear();
        event.encode(&SerializerKind::Json, &mut bytes)?;
        Ok(Self::new(E::ROUTE, Body::Json(serde_json::from_slice(&bytes).map_err(refusal::internal)?)))
    }

    /// Sets the ID, which makes it safe to publish the item again after an error.
    #[must_use]
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Sets the [`author`](field@Self::author), so that the item is erased with the other items of this user.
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
            len if len > sizes.body => Err(refusal::too_large("body of the item", len, sizes.body)),
            _ => Ok(()),
        }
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
    /// What remains of an erased item: the event `$erased` with the body `null`.
    #[must_use]
    pub fn erased(position: Position) -> Self {
        Self { position, item: Item::new(ERASED, Body::Json(RawValue::NULL.to_owned())) }
    }
}

impl Body {
    /// The JSON text, or the bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Json(json) => json.get().as_bytes(),
            Self::Bytes(bytes) => bytes,
        }
    }
}

/// An item in JSON. `flatten` cannot pass JSON text on. `entry.rs` relies on the order of the fields.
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
