//! Sends snapshots together with their databases, and reports the outcome of each one to the Raft core.
//!
//! The core pauses replication to a follower until its snapshot's outcome is reported. Reports therefore
//! bypass the member's inbox, which may be full, and a transfer that ends without a result counts as failed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use dunlin_lock::Mutex;
use dunlin_rafthttp::raftpb::Message;
use dunlin_rafthttp::{Snapshot, Transport};
use tokio::fs::File;

use super::snapshots::Snapshots;

/// Outcomes not yet reported to the core: whether each peer's last snapshot arrived.
#[derive(Debug, Clone, Default)]
pub(super) struct Outcomes(Arc<Mutex<BTreeMap<u64, bool>>>);

/// Reports an outcome when dropped. It is a failure unless `has_arrived` was set.
struct OutcomeGuard {
    outcomes: Outcomes,
    to: u64,
    has_arrived: bool,
}

impl Outcomes {
    /// Takes the outcomes since the last call.
    pub(super) fn take(&self) -> BTreeMap<u64, bool> {
        std::mem::take(&mut *self.0.lock())
    }

    /// Sends a snapshot in a separate task.
    pub(super) fn send(&self, message: Message, transport: &Transport, snapshots: &Snapshots) {
        let path = snapshots.path(message.snapshot.metadata.index);
        let mut outcome = OutcomeGuard { outcomes: self.clone(), to: message.to, has_arrived: false };
        let transport = transport.clone();
        tokio::spawn(async move {
            match open(&path).await {
                Ok((file, database_len)) => {
                    let snapshot = Snapshot { message, database: Box::pin(file), database_len };
                    outcome.has_arrived = transport.send_snapshot(snapshot).await;
                }
                Err(error) => {
                    tracing::error!(%error, path = %path.display(), "cannot open a snapshot to send it");
                }
            }
            drop(outcome);
        });
    }
}

impl Drop for OutcomeGuard {
    fn drop(&mut self) {
        let mut outcomes = self.outcomes.0.lock();
        outcomes.insert(self.to, self.has_arrived);
    }
}

async fn open(path: &Path) -> std::io::Result<(File, u64)> {
    let file = File::open(path).await?;
    let len = file.metadata().await?.len();
    Ok((file, len))
}

#[cfg(test)]
mod tests {
    use dunlin_rafthttp::raftpb::MessageType;
    use dunlin_rafthttp::{ClusterId, MemberId, ProcessError, Raft, SnapshotStatus};

    use super::*;

    struct IgnoringRaft;

    impl Raft for IgnoringRaft {
        async fn process(&self, _message: Message) -> Result<(), ProcessError> {
            Err(ProcessError::Overloaded)
        }

        fn is_id_removed(&self, _id: MemberId) -> bool {
            false
        }

        fn report_unreachable(&self, _id: MemberId) {}

        fn report_snapshot(&self, _id: MemberId, _status: SnapshotStatus) {}
    }

    #[tokio::test]
    async fn a_snapshot_that_the_transport_cannot_send_is_reported_as_failed() {
        let dir = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(dir.path(), 0).unwrap();
        std::fs::write(snapshots.path(5), "there").unwrap();
        let transport =
            Transport::builder(MemberId(1), ClusterId(1)).plain_text().start(IgnoringRaft).unwrap();
        let outcomes = Outcomes::default();
        // The transport knows neither peer, and the second snapshot has no file.
        for (to, index) in [(2, 5), (3, 6)] {
            let mut message = Message { msg_type: MessageType::Snap.into(), to, ..Message::default() };
            message.snapshot.metadata.index = index;
            outcomes.send(message, &transport, &snapshots);
        }
        let mut known = BTreeMap::new();
        while known.len() < 2 {
            known.extend(outcomes.take());
            tokio::task::yield_now().await;
        }
        assert_eq!(known, BTreeMap::from([(2, false), (3, false)]));
    }
}
