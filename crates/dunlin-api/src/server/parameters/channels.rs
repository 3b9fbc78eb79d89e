//! Parameters of the channel-only methods.

use dunlin::{Error, Result};
use dunlin_channels::{Body, Item};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{limit, name, null, page_len, required};
use crate::base64::Base64;
use crate::lenient;
use crate::server::openapi::OneOf;

/// Maximum channels per command. At this limit, the names and the response take a few hundred kilobytes.
const CHANNELS_MAX: usize = 10_000;

/// An item or an ephemeral event. Set either `channel` or `channels`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Publish {
    /// The channel name, such as `chat:pond`.
    #[serde(default, deserialize_with = "name", skip_serializing_if = "String::is_empty")]
    pub(crate) channel: String,
    /// Up to 10,000 channel names. A failure in one channel does not affect the others.
    #[serde(default, deserialize_with = "lenient::optional_ids", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 10_000))]
    pub(crate) channels: Option<Vec<String>>,
    /// The event name.
    #[serde(deserialize_with = "required")]
    event: String,
    /// The event's payload, up to 64 KiB.
    #[serde(default = "null")]
    #[schemars(with = "serde_json::Value")]
    body: Box<RawValue>,
    /// A binary payload, instead of `body`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body_base64: Option<Base64>,
    /// Only for `publish`: the item's ID. If the channel's history already contains this ID, the command
    /// only returns that item's position, or fails with 409 if the event or body differs.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    /// Only for `publish`: the item's author, for `erase`. It is not sent to clients.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    pub(crate) author: Option<String>,
}

/// Items to erase. Exactly one of `position`, `id`, `user` and `all` selects them.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = OneOf(&["position", "id", "user", "all"]))]
pub(crate) struct Erase {
    /// The channel name. Required unless `all_channels` is set.
    #[serde(default, deserialize_with = "lenient::text", skip_serializing_if = "Option::is_none")]
    pub(crate) channel: Option<String>,
    /// If `true`, erases the items of `user` in all channels.
    #[serde(default, deserialize_with = "lenient::or_default", skip_serializing_if = "std::ops::Not::not")]
    all_channels: bool,
    /// The item at this position.
    #[serde(default, deserialize_with = "lenient::text", skip_serializing_if = "Option::is_none")]
    position: Option<String>,
    /// The item that was published with this ID.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// The items that this user has sent, or that have the user as `author`.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// If `true`, erases the channel's entire history.
    #[serde(default, deserialize_with = "lenient::or_default", skip_serializing_if = "std::ops::Not::not")]
    all: bool,
}

/// A page of a channel's items.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct History {
    /// The channel name.
    #[serde(deserialize_with = "required")]
    pub(crate) channel: String,
    /// Only items before this position, such as the previous page's `next`. Default: the newest items.
    #[serde(default, deserialize_with = "lenient::text", skip_serializing_if = "Option::is_none")]
    before: Option<String>,
    /// Only items after this position. Use it instead of `before`.
    #[serde(default, deserialize_with = "lenient::text", skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    /// The page size. The default and the maximum are 1,000.
    #[serde(default, deserialize_with = "limit", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "usize", range(min = 1, max = 1000))]
    limit: Option<usize>,
}

/// The channel whose newest position is read.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Position {
    /// The channel name.
    #[serde(deserialize_with = "required")]
    pub(crate) channel: String,
}

/// A page's location in the history.
pub(crate) enum Range {
    /// Without a position, the newest items.
    Before(Option<dunlin_channels::Position>),
    After(dunlin_channels::Position),
}

/// The items that an `erase` command selects.
pub(crate) enum Erasure<'a> {
    InChannel(&'a str, dunlin_channels::Erase),
    OfUser(&'a str),
}

impl Publish {
    /// Checks that exactly one field names the channels. An empty list counts as unset if `channel` is set,
    /// and otherwise selects no channel.
    pub(crate) fn check(&mut self) -> Result<(), &'static str> {
        self.channels.take_if(|names| names.is_empty() && !self.channel.is_empty());
        match &self.channels {
            names if names.is_some() != self.channel.is_empty() => {
                Err("expected either field `channel` or `channels`")
            }
            Some(names) if names.len() > CHANNELS_MAX => Err("field `channels`: the maximum is 10000 items"),
            _ => Ok(()),
        }
    }

    /// The names of its channels.
    pub(crate) fn names(&self) -> &[String] {
        self.channels.as_deref().unwrap_or_else(|| std::slice::from_ref(&self.channel))
    }

    /// Splits the command into `channel`, `channels`, and the item.
    pub(crate) fn prepare(self) -> (String, Option<Vec<String>>, Item) {
        let bytes = lenient::body_base64(Some(&self.body), self.body_base64);
        let mut item =
            Item::new(self.event, bytes.map_or(Body::Json(self.body), |Base64(bytes)| Body::Bytes(bytes)));
        item.id = self.id;
        item.author = self.author;
        (self.channel, self.channels, item)
    }
}

impl Erase {
    /// Returns the selected items. A missing or empty field is an error, so it never widens the selection.
    pub(crate) fn erasure(&self) -> Result<Erasure<'_>> {
        use dunlin_channels::Erase::{All, At, Id, User};

        let what = match (position("position", self.position.as_deref())?, &self.id, &self.user, self.all) {
            (Some(position), None, None, false) => At(position),
            (None, Some(id), None, false) => Id(id.clone()),
            (None, None, Some(uid), false) => User(uid.clone()),
            (None, None, None, true) => All,
            _ => return Err(Error::bad_request("expected one of `position`, `id`, `user` and `all`")),
        };
        match (&self.channel, self.all_channels, &self.user) {
            (Some(channel), false, _) => Ok(Erasure::InChannel(channel, what)),
            (None, true, Some(uid)) => Ok(Erasure::OfUser(uid)),
            _ => Err(Error::bad_request("expected either `channel`, or `all_channels` with `user`")),
        }
    }

    /// Describes the selected items for the audit log.
    pub(crate) fn subject(&self) -> String {
        let fields = [("position", &self.position), ("id", &self.id), ("user", &self.user)];
        let named = fields.into_iter().find_map(|(name, value)| Some(format!("{name} {}", value.as_ref()?)));
        match (self.erasure(), named.as_deref().unwrap_or("all items")) {
            (Ok(Erasure::InChannel(channel, _)), items) => format!("{items} in channel {channel}"),
            (Ok(Erasure::OfUser(_)), items) => format!("{items} in all channels"),
            (Err(_), _) => "no items".to_owned(),
        }
    }
}

impl History {
    /// Returns the page's location and size.
    pub(crate) fn range(&self) -> Result<(Range, usize)> {
        let before = position("before", self.before.as_deref())?;
        let range = match (before, position("after", self.after.as_deref())?) {
            (before, None) => Range::Before(before),
            (None, Some(after)) => Range::After(after),
            (Some(_), Some(_)) => return Err(Error::bad_request("expected `before` or `after`, not both")),
        };
        Ok((range, page_len(self.limit)?))
    }
}

fn position(field: &str, text: Option<&str>) -> Result<Option<dunlin_channels::Position>> {
    text.map(str::parse).transpose().map_err(|error| Error::bad_request(format!("field `{field}`: {error}")))
}
