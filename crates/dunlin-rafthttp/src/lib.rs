//! Sends Raft messages between nodes over HTTP. Wire-compatible with etcd's rafthttp package.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # Source files
//!
//! - [`raftpb`]: a separate crate with Raft's wire types and their bounded decoder.
//! - [`codec`]: codecs for the `/raft/stream/message` and `/raft/stream/msgapp` streams and the
//!   `/raft/snapshot` body.
//! - `core`: all peer logic, free of I/O, clocks and randomness. [`admit`] decides which messages reach Raft.
//! - `net`: sockets, tasks and timers around `core`.
//! - `builder`, `config`: [`Builder`], which starts a transport, and its settings.
//! - `transport`: [`Transport`], which the application uses to send messages and manage peers.
//! - `node`: the state that all tasks of a transport share.
//! - `directory`: the links to peers and remotes.
//! - `raft`: the [`Raft`] trait, which the application implements.
//! - [`limits`]: every limit with its reason.
//!
//! `crates/dunlin-rafthttp/docs/protocol.md` in the repository describes the wire format, and section
//! references in these docs point to it. This crate's `docs/behaviours.md` lists etcd's behaviors and the
//! test for each.
//!
//! Invariants:
//!
//! - No application call blocks on a peer.
//! - Input from a peer never causes a panic, and nothing is allocated for a length or a count before it is
//!   checked against its limit.
//! - A decoder returns the same messages for the same bytes, no matter how the network split them, and holds
//!   no buffer between messages.
//! - An encoder that returns an error leaves its output and state unchanged.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

/// Compiles the guide's examples as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/raft-transport.md")]
mod guide {}

mod builder;
pub mod codec;
mod config;
mod core;
mod directory;
pub mod limits;
mod logged;
mod net;
mod node;
mod raft;
mod transport;

pub use crate::core::{
    Admission, AdmitError, Channel, ChannelState, ClusterId, ConfigurationError, FollowerStats, GroupId,
    IdError, Ignored, LatencyStats, LeaderStats, LocalView, MemberId, PeerUrls, ProbeHealth, ProbeResponse,
    ProbeResponseError, ProbeStatus, ServerRole, ServerStatsReport, ServerVersion, StreamKind, UnknownPeers,
    UnsupportedStream, UrlError, VersionError, admit,
};
pub use builder::{Builder, StartError};
pub use codec::{
    EncodeError, MessageDecoder, MessageStreamError, MsgAppDecoder, MsgAppEncoder, MsgAppError, Output,
    Pieces, SnapshotBody, SnapshotBodyError, SnapshotDecoder, SnapshotError, SnapshotEvent, StreamEnds,
    StreamEvent, encode_message, encode_snapshot_head,
};
/// Raft's wire types and their bounded decoder.
pub use dunlin_raftpb as raftpb;
pub use limits::RaftLimits;
pub use net::describe::{DescribeError, MemberClient};
pub use net::metrics::PeerTraffic;
pub use net::server::ResponseBody;
pub use net::snapshot::{Snapshot, file_name as snapshot_file_name, free_space};
pub use net::tls::PeerTls;
pub use node::Critical;
pub use raft::{ProcessError, Raft, SnapshotStatus};
pub use transport::Transport;
