//! Sends snapshots together with their databases, and reports the outcome of each one to the Raft core.
//!
//! The core pauses replication to a follower until its snapshot's outcome is reported. Reports therefore
//! bypass the member's inbox, which may be full, and a transfer that ends without a result counts as failed.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use dunlin_files::chain;
use dunlin_rafthttp::raftpb::Message;
use dunlin_rafthttp::{Snapshot, Transport};
use parking_lot::Mutex;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncWriteExt, DuplexStream};

use super::run::Runner;
use crate::machine::Machine;

/// How many bytes of a streamed state may wait for the network.
const PIPE_LEN: usize = 1024 * 1024;

type Database = Pin<Box<dyn AsyncRead + Send>>;

/// Outcomes not yet reported to the core: whether each peer's last snapshot arrived.
#[derive(Debug, Clone, Default)]
pub(super) struct Outcomes(Arc<Mutex<BTreeMap<u64, bool>>>);

/// Reports an outcome when dropped. It is a failure unless `has_arrived` was set.
struct OutcomeGuard {
    outcomes: Outcomes,
    to: u64,
    has_arrived: bool,
}

/// Lets a thread of the blocking pool write to a pipe that a task reads.
struct BlockingPipe(DuplexStream);

impl Outcomes {
    /// Takes the outcomes since the last call.
    pub(super) fn take(&self) -> BTreeMap<u64, bool> {
        std::mem::take(&mut *self.0.lock())
    }

    /// Sends a snapshot in a separate task. `database` returns its contents and their length.
    fn send(
        &self,
        message: Message,
        transport: &Transport,
        database: impl Future<Output = io::Result<(Database, u64)>> + Send + 'static,
    ) {
        let mut outcome = OutcomeGuard { outcomes: self.clone(), to: message.to, has_arrived: false };
        let transport = transport.clone();

        tokio::spawn(async move {
            match database.await {
                Ok((database, database_len)) => {
                    outcome.has_arrived =
                        transport.send_snapshot(Snapshot { message, database, database_len }).await;
                }
                Err(error) => {
                    let index = message.snapshot.metadata.index;
                    tracing::error!(%error, index, "cannot open a snapshot to send it");
                }
            }
            drop(outcome);
        });
    }
}

impl<M: Machine> Runner<M> {
    /// Sends a snapshot's file. A state on disk is streamed into it on the way.
    pub(super) fn send_snapshot(&self, message: Message) {
        let index = message.snapshot.metadata.index;
        if !M::IS_ON_DISK {
            self.outcomes.send(message, &self.transport, open(self.snapshots.path(index)));
            return;
        }

        let (database, pipe) = tokio::io::duplex(PIPE_LEN);
        let shared = self.shared.clone();
        let snapshots = self.snapshots.clone();
        self.tasks.spawn_blocking(move || {
            let export = || {
                let mut image = snapshots.reader(index).map_err(|error| io::Error::other(chain(&error)))?;
                let machine = shared.machine.read();
                // A member can be elected while it still loads this snapshot, and has only its previous
                // state.
                if machine.applied() < index {
                    return Err(io::Error::other("this member is still loading it"));
                }
                let export = machine.export()?;
                drop(machine);
                export(&mut image, &mut BlockingPipe(pipe))
            };

            // The peer rejects an image without its trailer.
            if let Err(error) = export() {
                tracing::warn!(%error, index, "cannot stream the state to a member");
            }
        });

        let database: Database = Box::pin(database);
        self.outcomes.send(
            message,
            &self.transport,
            std::future::ready(Ok((database, Snapshot::UNKNOWN_LEN))),
        );
    }
}

impl Drop for OutcomeGuard {
    fn drop(&mut self) {
        let mut outcomes = self.outcomes.0.lock();
        outcomes.insert(self.to, self.has_arrived);
    }
}

impl io::Write for BlockingPipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        tokio::runtime::Handle::current().block_on(self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

async fn open(path: PathBuf) -> io::Result<(Database, u64)> {
    let file = File::open(path).await?;
    let len = file.metadata().await?.len();
    Ok((Box::pin(file), len))
}

#[cfg(test)]
mod tests {
    use dunlin_rafthttp::raftpb::MessageType;
    use dunlin_rafthttp::{ClusterId, MemberId, ProcessError, Raft, SnapshotStatus};

    use super::*;
    use crate::node::snapshots::Snapshots;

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
            outcomes.send(message, &transport, open(snapshots.path(index)));
        }

        let mut known = BTreeMap::new();
        while known.len() < 2 {
            known.extend(outcomes.take());
            tokio::task::yield_now().await;
        }
        assert_eq!(known, BTreeMap::from([(2, false), (3, false)]));
    }
}
