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

/// An event for the clients selected by [`Recipients`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Push {
    /// Name of the event.
    pub event: String,
    /// Payload of the event.
    pub body: Box<RawValue>,
    /// Payload in place of `body`, for clients whose serializer is not JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body_base64: Option<Base64>,
    /// The recipients.
    pub to: Recipients,
    /// IDs of sessions to exclude.
    pub except: BTreeSet<u64>,
}

/// The clients that receive an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recipients {
    /// All clients.
    All,
    /// All members of a group.
    Group(String),
    /// The members of these groups. A session receives the event once from each node where it belongs to any
    /// of them.
    Groups(Vec<String>),
    /// All sessions of these users.
    Users(Vec<String>),
    /// One session, by ID.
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

/// The wire format of a [`Push`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NumberedPush {
    event: String,
    body: Box<RawValue>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body_base64: Option<Base64>,
    to: Recipients,
    except: BTreeSet<u64>,
    /// See [`ClusterPush::id`].
    id: u64,
    /// See [`ClusterPush::sender`] and [`ClusterPush::number`].
    series: (u64, u64),
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_text: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    coalesce_key: Option<u64>,
}

impl NumberedPush {
    pub(crate) fn new(local: &LocalClients, push: &Push) -> Self {
        let Push { event, body, body_base64, to, except } = push.clone();
        Self {
            event,
            body,
            body_base64,
            to,
            except,
            id: fastrand::u64(1..),
            series: local.sessions.next_push(),
            is_text: false,
            coalesce_key: None,
        }
    }

    /// An encoded event for the members of a group.
    pub(crate) fn for_group(local: &LocalClients, group: &str, push: ClusterPush) -> Self {
        let ClusterPush { id, route: event, body, is_text, coalesce_key, except, .. } = push;
        let (body, body_base64) = (RawValue::NULL.to_owned(), Some(Base64(body)));
        Self {
            event,
            body,
            body_base64,
            to: Recipients::Group(group.to_owned()),
            except,
            id,
            series: local.sessions.next_push(),
            is_text,
            coalesce_key,
        }
    }

    /// The push for an audience, with this payload.
    fn for_audience(&self, to: Audience, body: Bytes) -> ClusterPush {
        let mut push = ClusterPush::raw(self.event.clone(), body, to);
        push.id = self.id;
        push.is_text = self.is_text;
        push.coalesce_key = self.coalesce_key;
        (push.sender, push.number) = self.series;
        push.except.clone_from(&self.except);
        push
    }

    /// Sends the event to all clients of this node.
    fn send_to_all(&self, local: &LocalClients, body: &Bytes) -> Sent {
        local.cluster.push_among(self.for_audience(Audience::All, body.clone()), &local.sessions.all()).into()
    }
}

/// The wire format of a push's result. See [`Delivery`].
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
        let body = payload(&self.body, self.body_base64.as_ref());
        let to = match &self.to {
            Recipients::Group(name) => Audience::Group(name.clone()),
            Recipients::Users(uids) => Audience::Users(uids.clone()),
            Recipients::Session(id) => Audience::Session(SessionId::of(*id)),
            Recipients::Groups(names) => Audience::Groups(names.clone()),
            Recipients::All => return self.send_to_all(local, &body),
        };
        local.cluster.push_here(self.for_audience(to, body), |id| local.sessions.find(id.get())).into()
    }

    /// `$session.gap` for the same clients. It has no ID or number, so that the notices of several pushes are
    /// equal.
    fn notice(&self) -> Option<Self> {
        Some(Self {
            event: SessionGap::ROUTE.to_owned(),
            body: to_raw_value(&json!({ "reason": SessionGap::LINK })).ok()?,
            body_base64: None,
            to: self.to.clone(),
            except: BTreeSet::new(),
            id: 0,
            series: (self.series.0, 0),
            is_text: false,
            coalesce_key: None,
        })
    }

    fn add(&self, sum: &mut Sent, other: Sent) {
        sum.queued += other.queued;
        sum.refused += other.refused;
    }
}
