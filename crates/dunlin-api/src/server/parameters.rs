//! Method parameters, parsed with the [`lenient`] rules. Their doc comments become the descriptions in
//! `docs/openapi.json`.
//!
//! Invariants: unset fields are omitted when a command is forwarded to another node, whose version may not
//! know them; a lone empty recipient or filter selects no session.

mod channels;
mod push;

use std::collections::BTreeSet;

use dunlin::internal::reach::{self, Client, SessionFilter};
use dunlin::{Error, Result};
use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

pub(crate) use self::channels::{Erase, Erasure, History, Position, Publish, Range};
pub(crate) use self::push::Push;
use crate::lenient;
use crate::server::command::ITEMS_MAX;
use crate::server::openapi::OneOf;

/// Sessions to end. Either `user` or `session` selects them.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = OneOf(&["user", "session"]))]
pub(crate) struct Kick {
    /// All sessions of this user.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// One session.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<String>,
    /// The reason that the clients receive.
    #[serde(default, deserialize_with = "lenient::or_default", skip_serializing_if = "String::is_empty")]
    reason: String,
}

/// A user whose clients must prove their login again, after a logout, a ban or a change of role.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Recheck {
    /// The user's ID.
    #[serde(deserialize_with = "lenient::id")]
    #[schemars(with = "String")]
    pub(crate) user: Option<String>,
}

/// A user whose rooms are listed.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rooms {
    /// The user's ID.
    #[serde(deserialize_with = "lenient::id")]
    #[schemars(with = "String")]
    pub(crate) user: Option<String>,
}

/// Sessions, and a group or a channel. Either `user` or `session` selects the sessions.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = OneOf(&["user", "session"]))]
pub(crate) struct Membership {
    /// The group name. Required unless `channel` is set.
    #[serde(default, deserialize_with = "name", skip_serializing_if = "String::is_empty")]
    pub(crate) group: String,
    /// Only for `leave`, with `user`: the channel whose subscriptions end.
    #[serde(default, deserialize_with = "lenient::text", skip_serializing_if = "Option::is_none")]
    pub(crate) channel: Option<String>,
    /// All sessions of this user.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// One session.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<String>,
}

/// Attributes for sessions. Either `user` or `session` selects the sessions.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = OneOf(&["user", "session"]))]
pub(crate) struct Attributes {
    /// All sessions of this user.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// One session.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<String>,
    /// Values by name; `null` removes one. Other attributes are unchanged.
    #[serde(deserialize_with = "lenient::object")]
    attributes: Map<String, Value>,
}

/// Users whose sessions are counted.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Online {
    /// The users, 1,000 at most.
    #[serde(deserialize_with = "counted_users")]
    #[schemars(length(max = 1000))]
    users: Vec<String>,
}

/// A page of the users in `group`, or in the presence of `channel`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = OneOf(&["group", "channel"]))]
pub(crate) struct Members {
    /// The group name.
    #[serde(default, deserialize_with = "name", skip_serializing_if = "String::is_empty")]
    pub(crate) group: String,
    /// The channel name.
    #[serde(default, deserialize_with = "lenient::text", skip_serializing_if = "Option::is_none")]
    pub(crate) channel: Option<String>,
    /// The previous page's `next` cursor.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<String>,
    /// The page size. The default and the maximum are 1,000.
    #[serde(default, deserialize_with = "limit", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "usize", range(min = 1, max = 1000))]
    pub(crate) limit: Option<usize>,
}

/// A page of non-empty groups, sorted by name.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Groups {
    /// Only groups whose names have this prefix.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    /// The previous page's `next` cursor.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    /// The page size. The default and the maximum are 1,000.
    #[serde(default, deserialize_with = "limit", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "usize", range(min = 1, max = 1000))]
    limit: Option<usize>,
}

/// A page of sessions: those of `user`, the members of `group`, or all.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Sessions {
    /// Only sessions of this user.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Only members of this group.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    /// The previous page's `next` cursor.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    /// The page size. The default and the maximum are 1,000.
    #[serde(default, deserialize_with = "limit", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "usize", range(min = 1, max = 1000))]
    limit: Option<usize>,
}

/// A server-side call to a service.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Call {
    /// The route, such as `Shop.price`.
    #[serde(deserialize_with = "required")]
    pub(crate) route: String,
    /// The payload.
    #[serde(default = "null")]
    #[schemars(with = "Value")]
    pub(crate) body: Box<RawValue>,
    /// The room, for a service with rooms. Other services handle calls with the same key on the same node.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
}

impl Kick {
    /// Resolves a lone empty recipient to the user `""`, which matches no session.
    pub(crate) fn resolve_empty(&mut self) {
        if unset_empty([&mut self.user, &mut self.session]) {
            self.user = Some(String::new());
        }
    }

    pub(crate) fn prepare(self) -> Result<reach::Kick> {
        Ok(reach::Kick { client: client(self.user, self.session)?, reason: self.reason })
    }
}

impl Membership {
    /// Same as [`Kick::resolve_empty`]. A channel command then lacks its user and is rejected.
    pub(crate) fn resolve_empty(&mut self) {
        if unset_empty([&mut self.user, &mut self.session]) && self.channel.is_none() {
            self.user = Some(String::new());
        }
    }

    pub(crate) fn prepare(self, is_member: bool) -> Result<reach::Membership> {
        let client = client(self.user, self.session)?;
        Ok(reach::Membership { group: self.group, client, is_member })
    }
}

impl Attributes {
    pub(crate) fn prepare(self) -> Result<reach::Attributes> {
        Ok(reach::Attributes { client: client(self.user, self.session)?, values: self.attributes })
    }
}

impl Online {
    pub(crate) fn prepare(self) -> Result<reach::Online> {
        limited("users", self.users).map(reach::Online)
    }
}

impl Members {
    pub(crate) fn prepare(self) -> Result<reach::GroupMembers> {
        let after = self.after.unwrap_or_default();
        let limit = page_len(self.limit)?;
        Ok(reach::GroupMembers { group: self.group, after, limit })
    }
}

impl Groups {
    pub(crate) fn prepare(self) -> Result<reach::GroupList> {
        let prefix = self.prefix.unwrap_or_default();
        let after = self.after.unwrap_or_default();
        Ok(reach::GroupList::new(prefix, after, page_len(self.limit)?))
    }
}

impl Sessions {
    /// Replaces a lone empty filter with the page after the last session, so that it lists none.
    pub(crate) fn resolve_empty(&mut self) {
        let writes_unset_as_empty = unset_empty([&mut self.after]);
        if unset_empty([&mut self.user, &mut self.group]) && !writes_unset_as_empty {
            self.after = Some(u64::MAX.to_string());
        }
    }

    pub(crate) fn prepare(self) -> Result<reach::SessionList> {
        let filter = match (self.user, self.group) {
            (None, None) => SessionFilter::All,
            (Some(user), None) => SessionFilter::User(user),
            (None, Some(group)) => SessionFilter::Group(group),
            (Some(_), Some(_)) => return Err(Error::bad_request("expected `user` or `group`, not both")),
        };
        let after = self.after.map_or(Ok(0), |after| session_id("after", &after))?;
        Ok(reach::SessionList { filter, after, limit: page_len(self.limit)? })
    }
}

/// Unsets the fields that are `""`. Returns whether such a field was the only one given, with all others
/// missing or `null`.
fn unset_empty<const N: usize>(fields: [&mut Option<String>; N]) -> bool {
    let is_alone = fields.iter().filter_map(|field| field.as_deref()).eq([""]);
    for field in fields {
        field.take_if(|text| text.is_empty());
    }
    is_alone
}

/// Parses the users for `online`. Keeps `""`, because callers look up every user in the response.
fn counted_users<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let users: Vec<Option<lenient::Id>> = lenient::list(deserializer)?;
    Ok(Vec::from_iter(users.into_iter().flatten().map(String::from).collect::<BTreeSet<_>>()))
}

fn null() -> Box<RawValue> {
    RawValue::NULL.to_owned()
}

/// Parses a required name.
fn required<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    lenient::id(deserializer)?.ok_or_else(|| D::Error::custom("must not be empty"))
}

/// Parses a name that defaults to the empty string.
fn name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    lenient::id(deserializer).map(Option::unwrap_or_default)
}

/// Parses a page size. Go serializes an unset number as 0.
fn limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<usize>, D::Error> {
    Ok(Option::deserialize(deserializer)?.filter(|limit| *limit > 0))
}

fn client(user: Option<String>, session: Option<String>) -> Result<Client> {
    match (user, session) {
        (Some(user), None) => Ok(Client::User(user)),
        (None, Some(session)) => Ok(Client::Session(session_id("session", &session)?)),
        _ => Err(Error::bad_request("expected either `user` or `session`")),
    }
}

fn session_id(field: &str, text: &str) -> Result<u64> {
    let shown = text.escape_debug();
    text.parse()
        .map_err(|_| Error::bad_request(format!("field `{field}`: `{shown}` is not a valid session ID")))
}

pub(crate) fn page_len(limit: Option<usize>) -> Result<usize> {
    match limit.unwrap_or(ITEMS_MAX) {
        limit @ ..=ITEMS_MAX => Ok(limit),
        _ => Err(Error::bad_request(format!("field `limit`: expected a number from 1 to {ITEMS_MAX}"))),
    }
}

/// Returns a field's list, or an error if it is too long.
pub(crate) fn limited<T>(field: &str, items: Vec<T>) -> Result<Vec<T>> {
    match items.len() {
        ..=ITEMS_MAX => Ok(items),
        len => Err(Error::bad_request(format!(
            "field `{field}`: the list has {len} items; the maximum is {ITEMS_MAX}"
        ))),
    }
}
