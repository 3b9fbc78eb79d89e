//! [`Entry`]: an item in a channel's history, kept as the JSON that clients receive.
//!
//! An erased item keeps its entry, so that positions stay valid. Clients learn of the erasure from a later
//! item, the [`Notice`]. Both use the event `$erased`, so they are stored and moved like any item.

use serde::{Deserialize, Serialize};
use serde_json::value::to_raw_value;

use crate::item::{Body, ERASED, Item, Published};
use crate::position::Position;

/// An entry's memory use, excluding its strings.
const ENTRY_OVERHEAD: usize = size_of::<Entry>() + 32;
/// An entry's serialized size, excluding its strings.
const PACKED_OVERHEAD: usize = 80;

/// Saved channels contain the serialized form, so keep it backward compatible.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<Box<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    author: Option<Box<str>>,
    pub(crate) json: Box<str>,
}

/// The body of the item that reports an erasure.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notice {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) positions: Vec<Position>,
    /// Whether all older items are erased.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) all: bool,
}

impl Notice {
    pub(crate) fn item(&self) -> Item {
        Item::new(ERASED, Body::Json(to_raw_value(self).expect("a notice has only texts")))
    }
}

impl Entry {
    pub(crate) fn new(published: &Published) -> Self {
        let Item { body, id, author, from, .. } = &published.item;
        // 80 bytes cover the field names, the position and a typical event name.
        let mut json = Vec::with_capacity(body.as_bytes().len() + 80);
        serde_json::to_writer(&mut json, published).expect("an item has only texts and valid JSON");

        Self {
            position: published.position,
            id: id.as_deref().map(Box::from),
            author: if from.is_none() { author.as_deref().map(Box::from) } else { None },
            json: String::from_utf8(json).expect("JSON is UTF-8").into(),
        }
    }

    /// Returns the item as clients receive it. A damaged entry counts as erased.
    pub(crate) fn to_published(&self) -> Published {
        serde_json::from_str(&self.json).unwrap_or_else(|_| Published::erased(self.position))
    }

    /// Drops everything but the position and the ID. The ID keeps a retried publish from restoring the item.
    pub(crate) fn erase(&mut self) {
        *self = Self { id: self.id.take(), ..Self::new(&Published::erased(self.position)) };
    }

    /// Counts the ID twice, because the history also indexes it.
    pub(crate) fn memory(&self) -> usize {
        let len = |text: &Option<Box<str>>| text.as_deref().map_or(0, str::len);
        let id = self.id.as_deref().map_or(0, |id| 2 * id.len() + 32);
        ENTRY_OVERHEAD + self.json.len() + id + len(&self.author)
    }

    /// An upper bound on the serialized size.
    pub(crate) fn packed_len(&self) -> usize {
        let escaped = |byte: u8| if matches!(byte, b'"' | b'\\' | ..b' ') { 2 } else { 1 };
        PACKED_OVERHEAD + self.texts().flat_map(str::bytes).map(escaped).sum::<usize>()
    }

    /// What [`packed_len`](Self::packed_len) would be if every byte needed an escape.
    pub(crate) fn packed_len_max(&self) -> usize {
        PACKED_OVERHEAD + 2 * self.texts().map(str::len).sum::<usize>()
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        [Some(&*self.json), self.id.as_deref(), self.author.as_deref()].into_iter().flatten()
    }

    /// Whether it is neither erased nor a notice.
    pub(crate) fn has_content(&self) -> bool {
        self.erasure_body().is_none()
    }

    pub(crate) fn is_erased(&self) -> bool {
        self.erasure_body() == Some("null")
    }

    pub(crate) fn notice(&self) -> Option<Notice> {
        match self.erasure_body()? {
            "null" => None,
            body => serde_json::from_str(body).ok(),
        }
    }

    /// Whether it is a notice that erases all older items.
    pub(crate) fn clears(&self) -> bool {
        self.notice().is_some_and(|notice| notice.all)
    }

    /// Returns a predicate for the entries that this user sent or authored.
    pub(crate) fn is_by(uid: &str) -> impl Fn(&Self) -> bool {
        // `from` is the last field, and no body can end like this: its quotes would be escaped.
        let end = format!(",\"from\":{}}}", serde_json::Value::from(uid));
        move |entry| entry.author.as_deref() == Some(uid) || entry.json.ends_with(&end)
    }

    /// Returns the user who sent or authored it.
    pub(crate) fn user(&self) -> Option<String> {
        // See `is_by`. If the body has such a field instead, the rest isn't one string.
        let sender = || serde_json::from_str(self.json.rsplit_once(",\"from\":")?.1.strip_suffix('}')?).ok();
        self.author.as_deref().map(str::to_owned).or_else(sender)
    }

    /// The body, if the event is `$erased`. Excludes items from clients, which end with the `from` string.
    fn erasure_body(&self) -> Option<&str> {
        let (_position, rest) = self.json.split_once(',')?;
        let body = rest.strip_prefix("\"event\":\"$erased\",\"body\":")?.strip_suffix('}')?;
        if body.ends_with('"') { None } else { Some(body) }
    }
}
