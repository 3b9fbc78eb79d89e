//! The gRPC service's requests and responses. Some fields reuse the store's types.

use bytes::Bytes;
pub use dunlin_rafthost::report::FoundLog;
use dunlin_rafthost::report::Report;
use prost::Message;

use crate::nodes::PROTOCOL;
use crate::store::{Answered, Directory, KeyRange, KeyValue, Member, Operation, Refusal, Revision};

/// Executes a command.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ExecuteRequest {
    /// ID of the client; 0 for a command that may be applied twice.
    #[prost(uint64, tag = "1")]
    pub client: u64,
    /// The client's sequence number for this command. Numbers are consecutive, starting at 1.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The operation.
    #[prost(oneof = "Operation", tags = "3, 4, 5, 6, 7, 8")]
    pub operation: Option<Operation>,
    /// Timeout in milliseconds; 0 for the member's default.
    #[prost(uint64, tag = "9")]
    pub timeout_ms: u64,
}

/// Result of a command.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ExecuteResponse {
    /// The result; `None` is invalid.
    #[prost(oneof = "Executed", tags = "1, 2")]
    pub executed: Option<Executed>,
}

/// Result of a command.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Executed {
    /// The command was applied.
    #[prost(message, tag = "1")]
    Answered(Answered),
    /// The store rejected the command.
    #[prost(message, tag = "2")]
    Refused(Refusal),
}

/// Reads a range of keys.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RangeRequest {
    /// Keys to read.
    #[prost(message, required, tag = "1")]
    pub range: KeyRange,
    /// Maximum number of keys; 0 for the store's limit.
    #[prost(uint64, tag = "2")]
    pub limit: u64,
    /// Whether to read this member's local state, which may be missing recent writes.
    #[prost(bool, tag = "3")]
    pub is_stale: bool,
    /// Timeout in milliseconds; 0 for the member's default.
    #[prost(uint64, tag = "4")]
    pub timeout_ms: u64,
    /// If nonzero, reads only keys created at or before this revision, newest first. `newest_max` then
    /// applies instead of `limit`.
    #[prost(uint64, tag = "5")]
    pub created_max: Revision,
    /// Maximum number of keys if `created_max` is set; 0 for the store's limit.
    #[prost(uint64, tag = "6")]
    pub newest_max: u64,
}

/// Result of a read.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RangeResponse {
    /// The entries in key order, or newest first if `created_max` was set.
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<KeyValue>,
    /// Whether the range contains more keys.
    #[prost(bool, tag = "2")]
    pub has_more: bool,
    /// Revision of the store at which the entries were read.
    #[prost(uint64, tag = "3")]
    pub revision: Revision,
    // Tag 4 is reserved.
}

/// Starts a watch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WatchRequest {
    /// Keys to watch.
    #[prost(message, required, tag = "1")]
    pub range: KeyRange,
    /// First revision whose events are sent; 0 for the next one.
    #[prost(uint64, tag = "2")]
    pub from_revision: Revision,
}

/// Events of a watch, in order.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WatchResponse {
    /// The events. Empty if the watch has just started, or has advanced without events.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<WatchEvent>,
    /// The revision from which to resume the watch after this response.
    #[prost(uint64, tag = "2")]
    pub resume_revision: Revision,
    /// The group identity. Sent in the first response, or later if the member didn't know it yet, and 0
    /// otherwise.
    #[prost(fixed64, tag = "3")]
    pub group: u64,
}

/// A change to a key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WatchEvent {
    /// Whether the key was deleted.
    #[prost(bool, tag = "1")]
    pub is_delete: bool,
    /// The entry after the change.
    #[prost(message, required, tag = "2")]
    pub entry: KeyValue,
}

/// Requests an image of the store.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BackupRequest {
    /// Whether to use this voter's local state, which needs no quorum but may be missing recent writes.
    #[prost(bool, tag = "1")]
    pub is_stale: bool,
    /// Timeout for starting the stream, in milliseconds; 0 for the voter's default.
    #[prost(uint64, tag = "2")]
    pub timeout_ms: u64,
}

/// A chunk of the image.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BackupResponse {
    /// The chunk's bytes. An image record may span several responses.
    #[prost(bytes = "bytes", tag = "1")]
    pub data: Bytes,
}

/// Changes the group's membership.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeMemberRequest {
    /// The change, as a [`MemberChange`].
    #[prost(enumeration = "MemberChange", tag = "1")]
    pub change: i32,
    /// The member. Fields other than the ID can be omitted if the change doesn't use them.
    #[prost(message, required, tag = "2")]
    pub member: Member,
    /// Timeout in milliseconds; 0 for the member's default.
    #[prost(uint64, tag = "3")]
    pub timeout_ms: u64,
}

/// The kind of membership change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum MemberChange {
    /// Unknown to this version.
    Unknown = 0,
    /// Adds a learner, which becomes a voter as soon as it can.
    Add = 1,
    /// Adds a learner.
    AddLearner = 2,
    /// Promotes a learner to voter.
    Promote = 3,
    /// Removes the member permanently.
    Remove = 4,
    /// Changes the name and URLs of the member.
    Update = 5,
    /// Transfers leadership to the member.
    Transfer = 6,
    /// Replaces the member with one that has a new ID. Uses the given URLs if any, and the old member's
    /// otherwise.
    Replace = 7,
}

/// Reports that the change is committed, or that a transfer was requested.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ChangeMemberResponse {
    /// ID of the new member after a replacement.
    #[prost(uint64, tag = "1")]
    pub successor: u64,
}

/// Requests the status of a member.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StatusRequest {
    /// Whether the request comes from a voter that is starting up. A voter waiting for its peers only
    /// responds to such requests.
    #[prost(bool, tag = "1")]
    pub is_from_voter: bool,
}

/// Status of a member.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StatusResponse {
    /// ID of the member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// ID of the leader; 0 while none is known.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
    /// The current term.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// Last index that is known to be committed.
    #[prost(uint64, tag = "4")]
    pub committed: u64,
    /// Last applied index.
    #[prost(uint64, tag = "5")]
    pub applied: u64,
    /// Revision of the member's store.
    #[prost(uint64, tag = "6")]
    pub revision: Revision,
    /// Members of the group.
    #[prost(message, repeated, tag = "7")]
    pub members: Vec<Member>,
    /// ID of the Raft cluster.
    #[prost(uint64, tag = "8")]
    pub cluster: u64,
    /// The group identity as a [`GroupId`](dunlin_rafthttp::GroupId), or 0 if the member doesn't know it yet.
    #[prost(fixed64, tag = "9")]
    pub group: u64,
    /// Identities of the directories from which members were started.
    #[prost(message, repeated, tag = "10")]
    pub directories: Vec<Directory>,
    /// Whether the voter has an empty directory and is waiting for the other voters before it starts. If so,
    /// `members` comes from its configuration.
    #[prost(bool, tag = "11")]
    pub is_waiting: bool,
    /// The voter's log positions at startup.
    #[prost(message, optional, tag = "12")]
    pub found: Option<FoundLog>,
    /// Time since each peer last contacted this member.
    #[prost(message, repeated, tag = "13")]
    pub heard: Vec<Heard>,
    /// IDs of the peers that have sent this member Raft messages since it started, which proves that they
    /// have run.
    #[prost(uint64, repeated, tag = "14")]
    pub received_from: Vec<u64>,
    /// The member's [cluster protocol](crate::nodes::PROTOCOL).
    #[prost(uint32, tag = "15")]
    pub protocol: u32,
    /// Whether the member's disk is full.
    #[prost(bool, tag = "16")]
    pub is_disk_full: bool,
}

/// Time since a peer last contacted a member.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Heard {
    /// ID of the other member.
    #[prost(uint64, tag = "1")]
    pub member: u64,
    /// The time in milliseconds, accurate to a few seconds.
    #[prost(uint64, tag = "2")]
    pub ago_ms: u64,
}

impl From<StatusResponse> for Report {
    fn from(status: StatusResponse) -> Self {
        let StatusResponse { id, leader, committed, applied, members, cluster, group, .. } = status;
        let StatusResponse { directories, is_waiting, found, received_from, .. } = status;
        Self {
            id,
            leader,
            committed,
            applied,
            members,
            cluster,
            group,
            directories,
            is_waiting,
            found,
            received_from,
        }
    }
}

impl From<Report> for StatusResponse {
    fn from(report: Report) -> Self {
        let Report { id, leader, committed, applied, members, cluster, group, .. } = report;
        let Report { directories, is_waiting, found, received_from, .. } = report;
        let rest = Self { protocol: PROTOCOL, ..Self::default() };
        Self {
            id,
            leader,
            committed,
            applied,
            members,
            cluster,
            group,
            directories,
            is_waiting,
            found,
            received_from,
            ..rest
        }
    }
}
