//! Events for clients.

use std::collections::BTreeSet;

use bytes::Bytes;
use dunlin::{Audience, ClusterPush, Delivery, Event as _, SessionGap, SessionId};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use crate::Request;
use crate::base64::Base64;
use crate::local::LocalClients;

/// An event for clients.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Push {
    /// Name of the event.
    pub event: String,
    /// Payload of the event.
    pub body: Box<RawValue>,
    /// Payload in place of `body`, for clients whose serializer is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body_base64: Option<Base64>,
    /// The clients that get it.
    pub to: Recipients,
    /// Ids of sessions that do not get it.
    pub except: BTreeSet<u64>,
}

/// The clients that get an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recipients {
    /// All members of a group.
    Group(String),
    /// All sessions of users.
    Users(Vec<String>),
    /// One session, by its id.
    Session(u64),
}

/// The payload of an event: `body_base64` if there is one, otherwise the text of `body`.
#[must_use]
pub fn payload(body: &RawValue, body_base64: Option<&Base64>) -> Bytes {
    match body_base64 {
        Some(Base64(bytes)) => bytes.clone(),
        None => Bytes::copy_from_slice(body.get().as_bytes()),
    }
}

impl Push {
    /// The payload as bytes.
    pub(crate) fn bytes(&self) -> Bytes {
        payload(&self.body, self.body_base64.as_ref())
    }
}

/// A [`Push`] on its way between nodes. Earlier versions neither send nor read the last three fields.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NumberedPush {
    event: String,
    body: Box<RawValue>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body_base64: Option<Base64>,
    to: Recipients,
    except: BTreeSet<u64>,
    /// See [`ClusterPush::id`].
    #[serde(default)]
    id: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_text: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    coalesce_key: Option<u64>,
}

impl NumberedPush {
    pub(crate) fn new(push: &Push) -> Self {
        let Push { event, body, body_base64, to, except } = push.clone();
        Self {
            event,
            body,
            body_base64,
            to,
            except,
            id: fastrand::u64(1..),
            is_text: false,
            coalesce_key: None,
        }
    }

    /// An encoded event for the members of a group.
    pub(crate) fn for_group(group: &str, push: ClusterPush) -> Self {
        let ClusterPush { id, route: event, body, is_text, coalesce_key, except, .. } = push;
        let (body, body_base64) = (RawValue::NULL.to_owned(), Some(Base64(body)));
        Self {
            event,
            body,
            body_base64,
            to: Recipients::Group(group.to_owned()),
            except,
            id,
            is_text,
            coalesce_key,
        }
    }
}

/// The result of a push on its way between nodes, see [`Delivery`].
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Sent {
    pub(crate) queued: usize,
    pub(crate) refused: usize,
}

impl From<Delivery> for Sent {
    fn from(Delivery { queued, refused }: Delivery) -> Self {
        Self { queued, refused }
    }
}

impl From<Sent> for Delivery {
    fn from(Sent { queued, refused }: Sent) -> Self {
        Self { queued, refused }
    }
}

impl Request for NumberedPush {
    const ROUTE: &'static str = "$http.push";
    type Answer = Sent;

    fn run(&self, local: &LocalClients) -> Sent {
        let to = match self.to.clone() {
            Recipients::Group(name) => Audience::Group(name),
            Recipients::Users(uids) => Audience::Users(uids),
            Recipients::Session(id) => Audience::Session(SessionId::of(id)),
        };
        let mut push =
            ClusterPush::raw(self.event.clone(), payload(&self.body, self.body_base64.as_ref()), to);
        (push.id, push.is_text, push.coalesce_key) = (self.id, self.is_text, self.coalesce_key);
        push.except.clone_from(&self.except);
        local.cluster.push_here(push, |id| local.sessions.find(id.get())).into()
    }

    /// `$session.gap` for the same clients. It has no ID, so that the notices of several pushes are equal.
    fn notice(&self) -> Option<Self> {
        Some(Self {
            event: SessionGap::ROUTE.to_owned(),
            body: to_raw_value(&json!({ "reason": SessionGap::LINK })).ok()?,
            body_base64: None,
            to: self.to.clone(),
            except: BTreeSet::new(),
            id: 0,
            is_text: false,
            coalesce_key: None,
        })
    }

    fn add(&self, sum: &mut Sent, other: Sent) {
        sum.queued += other.queued;
        sum.refused += other.refused;
    }
}
