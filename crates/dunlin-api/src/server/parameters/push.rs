//! The parameters of `push`.

use dunlin::internal::reach::{self, Recipients};
use dunlin::{Error, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{limited, null, required, session_id, unset_empty};
use crate::base64::{Base64, payload};
use crate::lenient;
use crate::server::openapi::OneOf;

/// An event for clients. Exactly one of `group`, `groups`, `user`, `users`, `session` and `all` selects them.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(transform = OneOf(&["group", "groups", "user", "users", "session", "all"]))]
pub(crate) struct Push {
    /// The event name.
    #[serde(deserialize_with = "required")]
    event: String,
    /// The event's payload.
    #[serde(default = "null")]
    #[schemars(with = "serde_json::Value")]
    body: Box<RawValue>,
    /// Replaces `body` for clients whose serializer is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body_base64: Option<Base64>,
    /// All members of this group, on any node.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<String>,
    /// All members of these groups, 1,000 at most. A member of several gets the event once.
    #[serde(default, deserialize_with = "lenient::optional_ids", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1000))]
    pub(crate) groups: Option<Vec<String>>,
    /// All sessions of this user.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// All sessions of these users, 1,000 at most.
    #[serde(default, deserialize_with = "lenient::optional_ids", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1000))]
    pub(crate) users: Option<Vec<String>>,
    /// One session.
    #[serde(default, deserialize_with = "lenient::id_or_empty", skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<String>,
    /// If `true`, all clients on all gates, including those that are not logged in.
    #[serde(default, deserialize_with = "lenient::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) all: bool,
    /// Up to 1,000 sessions to exclude.
    #[serde(default, deserialize_with = "lenient::ids", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    except: Vec<String>,
    /// The command's ID. A retry with the same ID within 5 minutes only returns the first response.
    #[serde(default, deserialize_with = "lenient::id", skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
}

impl Push {
    /// Replaces a lone empty recipient with an empty list, which selects no client.
    pub(crate) fn resolve_empty(&mut self) {
        let is_alone = unset_empty([&mut self.group, &mut self.user, &mut self.session]);
        if is_alone && !self.all && self.groups.is_none() {
            self.users.get_or_insert_default();
        }
    }

    /// Returns the selected clients. An empty list counts as unset if another field is set, and otherwise
    /// selects no client.
    pub(crate) fn selection(&self) -> Result<Recipients> {
        let filled = |field, list: &Option<Vec<String>>| match list {
            Some(list) if !list.is_empty() => limited(field, list.clone()).map(Some),
            _ => Ok(None),
        };
        let selections = [
            self.group.clone().map(Recipients::Group),
            filled("groups", &self.groups)?.map(Recipients::Groups),
            self.user.clone().map(|user| Recipients::Users(vec![user])),
            filled("users", &self.users)?.map(Recipients::Users),
            self.session.as_ref().map(|id| session_id("session", id)).transpose()?.map(Recipients::Session),
            if self.all { Some(Recipients::All) } else { None },
        ];

        let mut selections = selections.into_iter().flatten();
        match (selections.next(), selections.next()) {
            (Some(selection), None) => Ok(selection),
            (None, _) if self.users.is_some() || self.groups.is_some() => Ok(Recipients::Users(Vec::new())),
            _ => Err(Error::bad_request(
                "expected one of `group`, `groups`, `user`, `users`, `session` and `all`",
            )),
        }
    }

    pub(crate) fn prepare(self) -> Result<reach::Push> {
        let to = self.selection()?;
        let Self { event, body, body_base64, except, .. } = self;
        let except =
            limited("except", except)?.iter().map(|id| session_id("except", id)).collect::<Result<_>>()?;
        let body_base64 = lenient::body_base64(Some(&body), body_base64);
        Ok(reach::Push::raw(event, payload(&body, body_base64.as_ref()), to, except))
    }
}
