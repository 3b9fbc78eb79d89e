//! Receives messages and reports from the transport, and queues them for the task that owns the driver.

use std::sync::Arc;

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{Message, MessageType};
use dunlin_rafthttp::{MemberId, ProcessError, Raft, SnapshotStatus};
use prost::Message as _;

use super::snapshots::Snapshots;
use super::{Input, Shared};
use crate::machine::Machine;

/// The receiver that the transport calls.
#[derive(Debug)]
pub(super) struct Sink<M: Machine> {
    shared: Arc<Shared<M>>,
    snapshots: Snapshots,
}

impl<M: Machine> Sink<M> {
    pub(super) const fn new(shared: Arc<Shared<M>>, snapshots: Snapshots) -> Self {
        Self { shared, snapshots }
    }

    fn send(&self, input: Input) -> Result<(), ProcessError> {
        self.shared.inputs.try_send(input).map_err(|error| match error {
            tokio::sync::mpsc::error::TrySendError::Full(_) => ProcessError::Overloaded,
            tokio::sync::mpsc::error::TrySendError::Closed(_) => ProcessError::Stopped,
        })
    }
}

impl<M: Machine> Raft for Sink<M> {
    async fn process(&self, message: Message) -> Result<(), ProcessError> {
        if message.is(MessageType::Snap) {
            // Raft replaces its log by any snapshot that it receives, so an unreadable one must not reach it.
            let snapshots = self.snapshots.clone();
            let index = message.snapshot.metadata.index;
            let checked = tokio::task::spawn_blocking(move || snapshots.check::<M>(index)).await;
            if let Some(error) = checked.ok().and_then(Result::err) {
                tracing::error!(index, error = %error, "rejected an invalid snapshot from the leader");
                return Err(ProcessError::Overloaded);
            }
        }
        self.send(Input::Message(message))
    }

    fn is_id_removed(&self, id: MemberId) -> bool {
        self.shared.roster.lock().is_removed(id.0)
    }

    fn report_unreachable(&self, id: MemberId) {
        // Drop the report if the queue is full. Raft will eventually notice an unreachable peer on its own.
        self.send(Input::Unreachable(id.0)).ok();
    }

    fn report_snapshot(&self, _id: MemberId, _status: SnapshotStatus) {
        // `node/transfer.rs` reports every snapshot's outcome, even for those that never reach the transport.
    }

    fn describe_member(&self) -> Option<Bytes> {
        Some(self.shared.report().encode_to_vec().into())
    }

    fn report_commit_beyond_log(&self, heartbeat: &Message) {
        // Let the driver interpret this. If the queue is full, it will see a later heartbeat.
        self.send(Input::Message(heartbeat.clone())).ok();
    }
}
