//! The interface between the transport and a Raft core: a trait with four required methods.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;

use crate::core::MemberId;
use crate::raftpb::Message;

/// The Raft node that receives messages and reports.
///
/// Implementations are called concurrently from many tasks, and must not block.
pub trait Raft: Send + Sync + 'static {
    /// Processes a message from a peer. The transport has checked that it is addressed to this node, comes
    /// from a member and is plausible.
    ///
    /// The implementation may hold a proposal until there is a leader. That only delays other proposals from
    /// the same peer.
    ///
    /// # Errors
    ///
    /// Returns [`ProcessError`] to reject the message. If the peer posted it, the response reports the error.
    fn process(&self, message: Message) -> impl Future<Output = Result<(), ProcessError>> + Send;

    /// Whether a member was removed from the cluster, which is permanent.
    fn is_id_removed(&self, id: MemberId) -> bool;

    /// Reports that a message to the peer `id` was dropped.
    fn report_unreachable(&self, id: MemberId);

    /// Reports whether a snapshot reached the peer `id`.
    fn report_snapshot(&self, id: MemberId, status: SnapshotStatus);

    /// Reports a heartbeat that was rejected only because it commits entries past the end of the log. Unless
    /// it is forged, this member has lost entries that it acknowledged. Does nothing by default.
    fn report_commit_beyond_log(&self, _heartbeat: &Message) {}

    /// Returns what [`MemberClient::describe`](crate::MemberClient::describe) receives from this member, in any
    /// format. By default there is nothing, as with etcd.
    fn describe_member(&self) -> Option<Bytes> {
        None
    }
}

/// The result of sending a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotStatus {
    /// The peer received the snapshot.
    Finished,
    /// The snapshot could not be sent or was rejected.
    Failed,
}

/// Why Raft rejected a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessError {
    /// The sender was removed from the cluster. The response reports this, and the sender stops.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// Raft is stopped.
    #[error("raft is stopped")]
    Stopped,
    /// Too many messages are queued for Raft.
    #[error("raft is overloaded")]
    Overloaded,
}

type Processing<'a> = Pin<Box<dyn Future<Output = Result<(), ProcessError>> + Send + 'a>>;

/// [`Raft`] as a trait object.
pub(crate) trait ErasedRaft: Send + Sync + 'static {
    fn process(&self, message: Message) -> Processing<'_>;
    fn is_id_removed(&self, id: MemberId) -> bool;
    fn report_unreachable(&self, id: MemberId);
    fn report_snapshot(&self, id: MemberId, status: SnapshotStatus);
    fn report_commit_beyond_log(&self, heartbeat: &Message);
    fn describe_member(&self) -> Option<Bytes>;
}

impl<R: Raft> ErasedRaft for R {
    fn process(&self, message: Message) -> Processing<'_> {
        Box::pin(Raft::process(self, message))
    }

    fn is_id_removed(&self, id: MemberId) -> bool {
        Raft::is_id_removed(self, id)
    }

    fn report_unreachable(&self, id: MemberId) {
        Raft::report_unreachable(self, id);
    }

    fn report_snapshot(&self, id: MemberId, status: SnapshotStatus) {
        Raft::report_snapshot(self, id, status);
    }

    fn report_commit_beyond_log(&self, heartbeat: &Message) {
        Raft::report_commit_beyond_log(self, heartbeat);
    }

    fn describe_member(&self) -> Option<Bytes> {
        Raft::describe_member(self)
    }
}
