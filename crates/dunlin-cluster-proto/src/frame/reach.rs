//! Frames that reach groups, users and sessions on other nodes.
//!
//! The node that dialed a link is the *subscriber*, and the other one the *sender*. A *key* is the digest of
//! a group's name, a user ID or a session ID. A sender numbers its pushes from 1.

use bytes::Bytes;
use prost::Message;

/// Changes the groups whose broadcasts the subscriber wants.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Subscribe {
    /// The ID that [`Subscribed`] repeats; 0 if the frame needs no response.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Keys of the groups that have gained their first member.
    #[prost(fixed64, repeated, tag = "2")]
    pub added: Vec<u64>,
    /// Keys of the groups that have lost their last member.
    #[prost(fixed64, repeated, tag = "3")]
    pub removed: Vec<u64>,
    /// Whether this frame completes the list with which a link begins.
    #[prost(bool, tag = "4")]
    pub is_first: bool,
    /// The latest number that the subscriber has received from this sender, on any link.
    #[prost(uint64, optional, tag = "5")]
    pub after: Option<u64>,
}

/// Confirms a [`Subscribe`], and reports the pushes that the subscriber has missed.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Subscribed {
    /// The ID of the confirmed frame; 0 for none.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// No push up to this number follows.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The number of the latest push that was addressed to all gates instead of a group.
    #[prost(uint64, tag = "3")]
    pub direct_number: u64,
    /// Keys whose pushes the link has lost or rejected.
    #[prost(fixed64, repeated, tag = "4")]
    pub missed: Vec<u64>,
    /// Whether the sender no longer knows which keys those are.
    #[prost(bool, tag = "5")]
    pub misses_all: bool,
    /// The added keys that had broadcasts before the sender knew of them.
    #[prost(fixed64, repeated, tag = "6")]
    pub unsent: Vec<u64>,
    /// Whether the sender is shutting down, and some of its pushes may still be in flight.
    #[prost(bool, tag = "7")]
    pub is_stopping: bool,
}

/// A push whose recipients the subscriber looks up by name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Broadcast {
    /// Its position among the sender's pushes.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The ID for the [`ReachAnswer`] that counts its recipients; 0 if the sender doesn't wait.
    #[prost(uint64, tag = "2")]
    pub request: u64,
    /// The route of the push.
    #[prost(string, tag = "3")]
    pub route: String,
    /// The payload for all recipients.
    #[prost(bytes = "bytes", tag = "4")]
    pub body: Bytes,
    /// Whether the payload is JSON text.
    #[prost(bool, tag = "5")]
    pub is_text: bool,
    /// If set, the push replaces an unsent one with the same key.
    #[prost(uint64, optional, tag = "6")]
    pub coalesce_key: Option<u64>,
    /// The groups whose members receive it. A frame has only one kind of recipient.
    #[prost(string, repeated, tag = "7")]
    pub groups: Vec<String>,
    /// The users whose sessions receive it.
    #[prost(string, repeated, tag = "8")]
    pub users: Vec<String>,
    /// The session that receives it.
    #[prost(fixed64, optional, tag = "9")]
    pub session: Option<u64>,
    /// Whether all clients receive it.
    #[prost(bool, tag = "10")]
    pub is_for_all: bool,
    /// Sessions that are skipped.
    #[prost(fixed64, repeated, tag = "11")]
    pub except: Vec<u64>,
    /// A random ID for a push to several groups, which the holders pass on to their members' gates.
    #[prost(fixed64, optional, tag = "12")]
    pub dedup_id: Option<u64>,
}

/// Asks for the pushes that a session has missed while it moved to the subscriber.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CatchUp {
    /// The ID that [`CaughtUp`] repeats.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The session.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The number up to which it has all of its pushes.
    #[prost(uint64, tag = "3")]
    pub after: u64,
    /// The keys that address it.
    #[prost(fixed64, repeated, tag = "4")]
    pub keys: Vec<u64>,
}

/// The response to [`CatchUp`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CaughtUp {
    /// The request's ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The session.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The number of the sender's latest push.
    #[prost(uint64, tag = "3")]
    pub number: u64,
    /// Whether the sender no longer has some of the pushes.
    #[prost(bool, tag = "4")]
    pub has_gap: bool,
    /// The others, in order.
    #[prost(message, repeated, tag = "5")]
    pub pushes: Vec<Broadcast>,
}

/// Asks the subscriber to count, list, change or kick its clients. It keeps its order among the pushes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReachRequest {
    /// The ID that [`ReachAnswer`] repeats.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The operation, as the crate `dunlin` names it.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// Its parameters as JSON.
    #[prost(bytes = "bytes", tag = "3")]
    pub body: Bytes,
}

/// The response to a [`ReachRequest`] or a [`Broadcast`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReachAnswer {
    /// The request's ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The result as JSON.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
}

/// How far a moving session has received one sender's pushes.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SenderPosition {
    /// The sender's node ID.
    #[prost(fixed64, tag = "1")]
    pub sender: u64,
    /// The number up to which the session has all of its pushes, or a gap notice.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// Whether the session's previous gate had no link to the sender, and owes no notice for that.
    #[prost(bool, tag = "3")]
    pub is_unlinked: bool,
}
