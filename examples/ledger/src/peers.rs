//! The connections to the other members, and the queues from them to this member's thread.

use std::collections::BTreeSet;

use anyhow::Result;
use dunlin_rafthttp::raftpb::Message;
use dunlin_rafthttp::{Builder, MemberId, ProcessError, SnapshotStatus, Transport};
use tokio::sync::{mpsc, watch};

use super::members::Members;

/// Capacity of each queue, which is enough for what arrives during a slow disk write.
const QUEUE_LEN_MAX: usize = 1024;

pub(super) struct Peers {
    pub(super) transport: Transport,
    removed: watch::Sender<BTreeSet<u64>>,
}

/// What the transport has for Raft.
pub(super) struct Inbox {
    pub(super) messages: mpsc::Receiver<Message>,
    pub(super) unreachable: mpsc::Receiver<MemberId>,
    /// These reports must not be lost. Raft sends each member one snapshot at a time, so a queue of their own
    /// doesn't fill up.
    pub(super) snapshots: mpsc::Receiver<(MemberId, SnapshotStatus)>,
}

impl Peers {
    pub(super) fn start(builder: Builder) -> Result<(Self, Inbox)> {
        let (message_sender, messages) = mpsc::channel(QUEUE_LEN_MAX);
        let (unreachable_sender, unreachable) = mpsc::channel(QUEUE_LEN_MAX);
        let (snapshot_sender, snapshots) = mpsc::channel(QUEUE_LEN_MAX);
        let removed = watch::Sender::default();

        let transport = builder.start(Callbacks {
            messages: message_sender,
            unreachable: unreachable_sender,
            snapshots: snapshot_sender,
            removed: removed.subscribe(),
        })?;
        Ok((Self { transport, removed }, Inbox { messages, unreachable, snapshots }))
    }

    /// Connects to all members, and disconnects from removed ones. The transport skips its own ID.
    pub(super) fn update(&self, members: &Members) -> Result<()> {
        self.removed.send_replace(members.removed.clone());
        for id in &members.removed {
            self.transport.remove_peer(MemberId(*id));
        }

        for (id, url) in &members.urls {
            self.transport.add_peer(MemberId(*id), [url.as_str()])?;
        }
        Ok(())
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.transport.abort();
    }
}

struct Callbacks {
    messages: mpsc::Sender<Message>,
    unreachable: mpsc::Sender<MemberId>,
    snapshots: mpsc::Sender<(MemberId, SnapshotStatus)>,
    removed: watch::Receiver<BTreeSet<u64>>,
}

impl dunlin_rafthttp::Raft for Callbacks {
    async fn process(&self, message: Message) -> Result<(), ProcessError> {
        self.messages.try_send(message).map_err(|_| ProcessError::Overloaded)
    }

    fn is_id_removed(&self, id: MemberId) -> bool {
        self.removed.borrow().contains(&id.0)
    }

    fn report_unreachable(&self, id: MemberId) {
        // The next dropped message repeats the report.
        self.unreachable.try_send(id).ok();
    }

    fn report_snapshot(&self, id: MemberId, status: SnapshotStatus) {
        self.snapshots.try_send((id, status)).ok();
    }
}
