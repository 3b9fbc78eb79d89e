//! [`Report`]: what a member tells another one that asks, whether or not Raft runs on either of them.

use prost::Message;

use crate::roster::{Directory, Member};

/// A member's view of its group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Report {
    /// ID of the member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// ID of the leader; 0 while none is known.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
    /// Last index that is known to be committed.
    #[prost(uint64, tag = "4")]
    pub committed: u64,
    /// Last applied index.
    #[prost(uint64, tag = "5")]
    pub applied: u64,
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
    /// IDs of the peers that have sent this member Raft messages since it started, which proves that they
    /// have run.
    #[prost(uint64, repeated, tag = "14")]
    pub received_from: Vec<u64>,
}

/// A voter's log positions at startup.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FoundLog {
    /// Last index that was known to be committed.
    #[prost(uint64, tag = "1")]
    pub committed: u64,
    /// Index of the last entry.
    #[prost(uint64, tag = "2")]
    pub last_index: u64,
}
