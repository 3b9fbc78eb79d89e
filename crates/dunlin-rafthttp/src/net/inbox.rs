//! Bounded FIFO queues for a peer's messages on their way to Raft.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::core::{MemberId, MessageQueue, QueueLimits};
use crate::raft::ErasedRaft;
use crate::raftpb::{Message, MessageType};

/// The two queues of one peer. Proposals have their own, because Raft may hold a proposal until there is a
/// leader.
#[derive(Debug)]
pub(crate) struct Inbox {
    proposals: Lane,
    others: Lane,
}

/// Names one of an inbox's queues.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LaneKind {
    Proposals,
    Others,
}

#[derive(Debug)]
struct Lane {
    queue: Mutex<MessageQueue>,
    pushed: Notify,
}

impl Lane {
    fn new(limits: QueueLimits) -> Self {
        Self { queue: Mutex::new(MessageQueue::new(limits)), pushed: Notify::new() }
    }

    fn push(&self, message: Message, len: usize) -> bool {
        let is_taken = self.queue.lock().push(message, len).is_ok();
        self.pushed.notify_one();
        is_taken
    }

    async fn next(&self) -> Message {
        loop {
            let popped = self.queue.lock().pop();
            match popped {
                Some(message) => return message,
                None => self.pushed.notified().await,
            }
        }
    }
}

impl Inbox {
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self { proposals: Lane::new(limits), others: Lane::new(limits) }
    }

    /// Queues a message with an encoded length of `len` bytes. Drops it and returns `false` if the queue is
    /// full.
    pub(crate) fn push(&self, message: Message, len: usize) -> bool {
        let lane = if message.is(MessageType::Prop) { &self.proposals } else { &self.others };
        lane.push(message, len)
    }

    /// Passes queued messages to Raft until the peer is stopped. One task runs it for proposals and one for
    /// all other messages.
    pub(crate) async fn deliver(
        self: Arc<Self>,
        from: MemberId,
        raft: Arc<dyn ErasedRaft>,
        kind: LaneKind,
        stop: CancellationToken,
    ) {
        let lane = match kind {
            LaneKind::Proposals => &self.proposals,
            LaneKind::Others => &self.others,
        };

        let deliver = async {
            loop {
                let message = lane.next().await;
                if let Err(error) = raft.process(message).await {
                    tracing::debug!(peer = %from, %error, "raft rejected a message");
                }
            }
        };
        stop.run_until_cancelled(deliver).await;
    }
}
