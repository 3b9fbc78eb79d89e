//! Two members of a Raft group as separate processes, with dunlin's transport and without Raft: one sends appends, heartbeats or a snapshot, the other
//! counts them.
//!
//! - `raft/receiver.rs`: counts, and reports its counts on request and after a number of appends.
//! - `raft/appends.rs`, `raft/heartbeats.rs`, `raft/snapshot.rs`: the loads of the sender.
//! - `raft/sender.rs`: their common parts.
//!
//! The Go peer, `bench/peers/go-rafthttp`, has the same arguments, messages and output.

pub mod appends;
pub mod heartbeats;
pub mod receiver;
pub mod sender;
pub mod snapshot;

use dunlin_rafthttp::{Builder, ClusterId, MemberId, Raft, StartError, Transport};

/// Id of the sender.
pub const SENDER: MemberId = MemberId(1);

/// Id of the receiver.
pub const RECEIVER: MemberId = MemberId(2);

/// Number of appends after which the receiver reports its counts.
pub const APPENDS_PER_RESPONSE: u64 = 64;

/// Term of all messages.
const TERM: u64 = 1;

/// A transport without TLS, for the loopback interface.
fn start(
    id: MemberId,
    set_up: impl FnOnce(Builder) -> Builder,
    raft: impl Raft,
) -> Result<Transport, StartError> {
    set_up(Transport::builder(id, ClusterId(0x1000)).plain_text()).start(raft)
}
