//! The parameters of the methods that only channels have.

use dunlin::{Error, Result};
use dunlin_channels::{Body, Item};
use dunlin_reach::{Base64, lenient};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{limit, null, page_len, required};

/// An item for a channel.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Publish {
    /// Name of the channel, such as `chat:pond`.
    #[serde(deserialize_with = "required")]
    pub(crate) channel: String,
    /// Name of the event.
    #[serde(deserialize_with = "required")]
    event: String,
    /// Payload of the event, 64 KiB at most.
    #[serde(default = "null")]
    #[schemars(with = "serde_json::Value")]
    body: Box<RawValue>,
    /// Bytes in place of `body`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body_base64: Option<Base64>,
    /// Id of the item. While the history of the channel has an item with this id, the command only returns its position.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
}

/// A page of the items of a channel.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct History {
    /// Name of the channel.
    #[serde(deserialize_with = "required")]
    pub(crate) channel: String,
    /// Only items before this position, such as `next` of the previous page. Without it the page has the newest items.
    #[serde(default, deserialize_with = "lenient::text", skip_serializing_if = "Option::is_none")]
    before: Option<String>,
    /// Length of the page. The default and the maximum are 1,000.
    #[serde(default, deserialize_with = "limit", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "usize", range(min = 1, max = 1000))]
    limit: Option<usize>,
}

/// The channel whose newest position is read.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Position {
    /// Name of the channel.
    #[serde(deserialize_with = "required")]
    pub(crate) channel: String,
}

impl Publish {
    /// The name of the channel, and the item.
    pub(crate) fn prepare(self) -> (String, Item) {
        let bytes = lenient::body_base64(Some(&self.body), self.body_base64);
        let mut item =
            Item::new(self.event, bytes.map_or(Body::Json(self.body), |Base64(bytes)| Body::Bytes(bytes)));
        item.id = self.id;
        (self.channel, item)
    }
}

impl History {
    /// The position before which items are read, and their number.
    pub(crate) fn range(&self) -> Result<(Option<dunlin_channels::Position>, usize)> {
        let before = self.before.as_deref().map(str::parse).transpose();
        Ok((
            before.map_err(|error| Error::bad_request(format!("field `before`: {error}")))?,
            page_len(self.limit)?,
        ))
    }
}
