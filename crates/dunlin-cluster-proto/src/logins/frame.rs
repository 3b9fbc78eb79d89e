//! Login frames, exchanged between a session's gate and the node that owns the user's logins.

use bytes::Bytes;
use prost::Message;

use crate::frame::Push;

/// A login request, or an existing login.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Login {
    /// The request ID, echoed in the result; 0 in a [`Report`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The gate's view; 0 in a [`Report`].
    #[prost(uint64, tag = "2")]
    pub view: u64,
    /// The user.
    #[prost(string, tag = "3")]
    pub uid: String,
    /// The device class.
    #[prost(string, tag = "4")]
    pub class: String,
    /// The session.
    #[prost(fixed64, tag = "5")]
    pub session: u64,
    /// Random id of the client object; 0 if the client did not send one.
    #[prost(fixed64, tag = "6")]
    pub client: u64,
    /// How many connections the client object has opened.
    #[prost(uint32, tag = "7")]
    pub connection: u32,
    /// How long ago the session asked to log in.
    #[prost(uint64, tag = "8")]
    pub age_ms: u64,
    /// How long the login has been delayed at the owner's request.
    #[prost(uint64, tag = "9")]
    pub delayed_ms: u64,
    /// Whether the result is sent without waiting for the displaced session to end.
    #[prost(bool, tag = "10")]
    pub is_hasty: bool,
    /// The session's token in a [`Report`]; empty without a login.
    #[prost(bytes = "bytes", tag = "11")]
    pub token: Bytes,
}

/// The outcome of a login.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LoginResult {
    /// The request ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The outcome. Unknown values are treated as unavailable.
    #[prost(enumeration = "LoginStatus", tag = "2")]
    pub status: i32,
    /// The session's token.
    #[prost(bytes = "bytes", tag = "3")]
    pub token: Bytes,
    /// The owner's view.
    #[prost(uint64, tag = "4")]
    pub view: u64,
    /// How long the gate must wait before it retries.
    #[prost(uint64, tag = "6")]
    pub delay_ms: u64,
}

/// The status code of a login.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum LoginStatus {
    /// The session is logged in.
    Ok = 0,
    /// Another of the user's sessions keeps the login.
    Replaced = 1,
    /// The owner has a newer view.
    NewerView = 2,
    /// The owner cannot decide.
    Unavailable = 3,
    /// The login must be retried later.
    Later = 4,
}

/// Declares frames that identify a session's login.
macro_rules! names_of_logins {
    ($($(#[doc = $text:literal])+ $name:ident,)+) => {
        $($(#[doc = $text])+
        #[derive(Clone, PartialEq, Eq, Message)]
        pub struct $name {
            /// The user.
            #[prost(string, tag = "1")]
            pub uid: String,
            /// The device class.
            #[prost(string, tag = "2")]
            pub class: String,
            /// The session.
            #[prost(fixed64, tag = "3")]
            pub session: u64,
        })+
    };
}

names_of_logins! {
    /// The receiver must end a session, because its user has logged in elsewhere.
    Displace,
    /// The response to [`Displace`]: the session has ended.
    Displaced,
    /// A session has ended, or its user has logged out.
    Logout,
}

/// The sender's logged-in sessions.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Report {
    /// The sender's view.
    #[prost(uint64, tag = "1")]
    pub view: u64,
    /// The sessions.
    #[prost(message, repeated, tag = "2")]
    pub entries: Vec<Login>,
    /// Whether this is the last part of the list.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
    /// In a repair, the partitions that this report covers in full.
    #[prost(uint32, repeated, tag = "4")]
    pub partitions: Vec<u32>,
}

/// Checksums of a gate's sessions in each partition of an owner. The owner sends the frame back with the
/// partitions that differ.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Check {
    /// The sender's view.
    #[prost(uint64, tag = "1")]
    pub view: u64,
    /// Sessions by partition.
    #[prost(message, repeated, tag = "2")]
    pub sums: Vec<PartitionSum>,
}

/// The sessions of a gate in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PartitionSum {
    /// The partition's index.
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// Number of sessions.
    #[prost(uint32, tag = "2")]
    pub count: u32,
    /// The XOR of the sessions' hashes.
    #[prost(fixed64, tag = "3")]
    pub xor: u64,
}

/// A handler's request to bind one of the receiver's sessions to a user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Bind {
    /// The request ID, echoed in the result.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The session.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The user.
    #[prost(string, tag = "3")]
    pub uid: String,
}

/// The response to [`Bind`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BindResult {
    /// The request ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The outcome. Unknown values are treated as unavailable.
    #[prost(enumeration = "BindStatus", tag = "2")]
    pub status: i32,
    /// The user that the session is already bound to.
    #[prost(string, tag = "4")]
    pub uid: String,
}

/// The status code of a [`Bind`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum BindStatus {
    /// The session is bound.
    Ok = 0,
    /// Another of the user's sessions keeps the login.
    Replaced = 1,
    /// The session has ended.
    Closed = 2,
    /// No owner could decide.
    Unavailable = 3,
    /// The session is bound to another user.
    AlreadyBound = 4,
    /// The uid is too long.
    TooLong = 5,
}

/// A push or kick for all of a user's sessions, sent as the payload of a call to the owner.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ToUser {
    /// The user.
    #[prost(string, tag = "3")]
    pub uid: String,
    /// A push, without its sessions.
    #[prost(message, optional, tag = "4")]
    pub push: Option<Push>,
    /// The reason for kicking the sessions.
    #[prost(string, optional, tag = "5")]
    pub kick: Option<String>,
}

/// The response to [`ToUser`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ToUserResult {
    /// Whether the node is the user's owner. If not, the call had no effect.
    #[prost(bool, tag = "1")]
    pub is_owner: bool,
    /// IDs of the user's sessions.
    #[prost(fixed64, repeated, tag = "3")]
    pub sessions: Vec<u64>,
    /// The number of sessions that rejected the push.
    #[prost(uint32, tag = "4")]
    pub refused: u32,
    /// Names of the gates that haven't confirmed the push. Their sessions count as `refused`.
    #[prost(string, repeated, tag = "5")]
    pub missing: Vec<String>,
}

/// A batch of pushes from a user's owner. The gate accepts it only if it holds the session.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UserPush {
    /// The batch's ID.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The receiving session.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The user that the session must have.
    #[prost(string, tag = "3")]
    pub uid: String,
    /// The pushes in order, without their sessions.
    #[prost(message, repeated, tag = "4")]
    pub pushes: Vec<Push>,
}

/// The response to [`UserPush`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UserPushed {
    /// The batch's ID.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// The receiving session.
    #[prost(fixed64, tag = "2")]
    pub session: u64,
    /// The user that the session must have.
    #[prost(string, tag = "3")]
    pub uid: String,
    /// After an unknown status, the owner doesn't retry.
    #[prost(enumeration = "UserPushStatus", tag = "4")]
    pub status: i32,
    /// The gate to which the session has moved.
    #[prost(fixed64, tag = "5")]
    pub gate: u64,
    /// For each push of an accepted batch, whether it fit the session's queue.
    #[prost(bool, repeated, tag = "6")]
    pub queued: Vec<bool>,
}

/// The gate's decision on a [`UserPush`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum UserPushStatus {
    /// The gate holds the session.
    Accepted = 0,
    /// Another gate has claimed the session, and hasn't confirmed that it has it.
    Frozen = 1,
    /// Another gate has the session.
    Moved = 2,
    /// The gate has no such session with this user.
    Absent = 3,
}

/// The nodes that own logins, stored under the registry key `directory/owners`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Owners {
    /// The view number.
    #[prost(uint64, tag = "1")]
    pub view: u64,
    /// IDs of the nodes.
    #[prost(fixed64, repeated, tag = "2")]
    pub nodes: Vec<u64>,
}
