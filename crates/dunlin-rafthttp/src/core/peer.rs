//! A peer as a state machine: which channel a message takes, which messages wait, and what is reported when
//! one is dropped.
//!
//! It owns no connections. A stream that the peer opens is attached and then polls for messages, while each
//! pipeline worker takes one message at a time. Dropped messages produce a [`Report`] for Raft.
//!
//! Invariants: messages to a paused peer are discarded without a report; only the stream that was attached
//! last carries messages; every other dropped message is reported, once for the messages that a stream was
//! writing and once for a queue.

use std::time::Instant;

use super::queue::{MessageQueue, QueueLimits};
use super::status::PeerStatus;
use super::{Channel, StreamKind};
use crate::raftpb::{Message, MessageType};

/// Limits of a peer's queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerConfig {
    /// Limits of the queue of each stream.
    pub(crate) stream_queue: QueueLimits,
    /// Limits of the pipeline's queue, not counting messages that are being posted.
    pub(crate) pipeline_queue: QueueLimits,
}

/// Report to Raft about a sent or dropped message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Report {
    /// The peer could not be reached.
    Unreachable,
    /// A snapshot arrived.
    SnapshotFinished,
    /// A snapshot did not arrive.
    SnapshotFailed,
}

/// Why a message was dropped instead of sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SendError {
    /// The queue of the message's channel is full.
    #[error("the {channel} queue is full")]
    QueueFull {
        /// The channel.
        channel: Channel,
    },
}

/// Reports to Raft, usually none.
pub(crate) type Reports = Vec<Report>;

/// Result of sending a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The message is queued on this channel, which the caller must wake.
    Queued(Channel),
    /// The message was discarded without a report, because the peer is paused.
    Discarded,
    /// The message was dropped. Pass the reports to Raft.
    Dropped(SendError, Reports),
}

/// A handle to an attached stream. It is invalidated when the peer opens another stream of the same kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Attached {
    kind: StreamKind,
    generation: u64,
}

impl Attached {
    /// Kind of the stream.
    #[must_use]
    pub(crate) const fn kind(self) -> StreamKind {
        self.kind
    }
}

/// Messages for a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Batch {
    /// One or more messages, in order, and their encoded length in bytes.
    Messages { messages: Vec<Message>, encoded_len: usize },
    /// No messages are queued.
    Empty,
    /// The stream must end: another one has replaced it, or the peer was removed.
    Over,
}

/// State of a peer.
#[derive(Debug)]
pub(crate) struct Peer {
    streams: [Stream; 2],
    pipeline: MessageQueue,
    status: PeerStatus,
    is_paused: bool,
    is_stopped: bool,
}

#[derive(Debug)]
struct Stream {
    queue: MessageQueue,
    generation: u64,
    is_attached: bool,
}

impl Peer {
    /// Creates a disconnected peer.
    #[must_use]
    pub(crate) fn new(config: PeerConfig) -> Self {
        let stream =
            || Stream { queue: MessageQueue::new(config.stream_queue), generation: 0, is_attached: false };
        Self {
            streams: [stream(), stream()],
            pipeline: MessageQueue::new(config.pipeline_queue),
            status: PeerStatus::default(),
            is_paused: false,
            is_stopped: false,
        }
    }

    const fn stream(&self, kind: StreamKind) -> &Stream {
        match kind {
            StreamKind::MsgApp => &self.streams[0],
            StreamKind::Message => &self.streams[1],
        }
    }

    const fn stream_mut(&mut self, kind: StreamKind) -> &mut Stream {
        match kind {
            StreamKind::MsgApp => &mut self.streams[0],
            StreamKind::Message => &mut self.streams[1],
        }
    }

    /// Whether a stream of this kind is attached.
    #[must_use]
    pub(crate) const fn is_attached(&self, kind: StreamKind) -> bool {
        self.stream(kind).is_attached
    }

    /// Queues a message with an encoded length of `len` bytes.
    pub(crate) fn handle_send(&mut self, message: Message, len: usize) -> Outcome {
        if self.is_paused || self.is_stopped {
            return Outcome::Discarded;
        }

        let has_msgapp = self.is_attached(StreamKind::MsgApp);
        let has_message = self.is_attached(StreamKind::Message);
        let channel = Channel::pick(&message, has_msgapp, has_message);
        let queue = match channel {
            Channel::Stream(kind) => &mut self.stream_mut(kind).queue,
            Channel::Pipeline | Channel::Reader(_) | Channel::Snapshot => &mut self.pipeline,
        };

        match queue.push(message, len) {
            Ok(()) => Outcome::Queued(channel),
            Err(message) => Outcome::Dropped(SendError::QueueFull { channel }, reports_of(&message)),
        }
    }

    /// Attaches a stream that the peer has opened. Messages queued for the previous stream are dropped, since
    /// it may have partially sent some of them.
    pub(crate) fn handle_attach(&mut self, now: Instant, kind: StreamKind) -> (Attached, Reports) {
        let is_stopped = self.is_stopped;
        let stream = self.stream_mut(kind);
        let dropped = stream.queue.clear();
        stream.generation += 1;
        stream.is_attached = !is_stopped;
        let attached = Attached { kind, generation: stream.generation };
        if !is_stopped {
            self.status.handle_active(now, Channel::Stream(kind));
        }
        (attached, unreachable_if(!dropped.is_empty()))
    }

    /// Detaches a stream that has ended. `lost` is the number of messages that it had taken and may not have
    /// sent.
    pub(crate) fn handle_detach(
        &mut self,
        now: Instant,
        attached: Attached,
        lost: usize,
        reason: &str,
    ) -> Reports {
        let kind = attached.kind;
        if !self.is_current(attached) {
            return unreachable_if(lost > 0);
        }
        let stream = self.stream_mut(kind);
        stream.is_attached = false;
        let dropped = stream.queue.clear();
        self.status.handle_failed(now, Channel::Stream(kind), reason);
        unreachable_if(lost > 0 || !dropped.is_empty())
    }

    /// Takes the next messages for a stream: up to `bytes_max` encoded bytes, but at least one message.
    pub(crate) fn poll_batch(&mut self, attached: Attached, bytes_max: usize) -> Batch {
        if !self.is_current(attached) {
            return Batch::Over;
        }
        let (messages, encoded_len) = self.stream_mut(attached.kind).queue.pop_batch(bytes_max);
        if messages.is_empty() { Batch::Empty } else { Batch::Messages { messages, encoded_len } }
    }

    fn is_current(&self, attached: Attached) -> bool {
        let stream = self.stream(attached.kind);
        stream.is_attached && stream.generation == attached.generation
    }

    /// Takes the next message for a pipeline worker.
    pub(crate) fn poll_pipeline(&mut self) -> Option<Message> {
        self.pipeline.pop()
    }

    /// Handles the result of a pipeline or snapshot `POST`.
    pub(crate) fn handle_posted(
        &mut self,
        now: Instant,
        channel: Channel,
        message: &Message,
        result: Result<(), &str>,
    ) -> Reports {
        match result {
            Ok(()) => {
                self.status.handle_active(now, channel);
                if message.is(MessageType::Snap) { vec![Report::SnapshotFinished] } else { Reports::new() }
            }
            Err(reason) => {
                self.status.handle_failed(now, channel, reason);
                reports_of(message)
            }
        }
    }

    /// Stops all messages to and from the peer, for tests.
    pub(crate) const fn pause(&mut self) {
        self.is_paused = true;
    }

    /// Reverts [`Peer::pause`].
    pub(crate) const fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Whether the peer is paused.
    #[must_use]
    pub(crate) const fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Stops the peer. Its streams end when they next poll for messages.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
        for stream in &mut self.streams {
            stream.is_attached = false;
            stream.queue.clear();
        }
        self.pipeline.clear();
    }

    /// State of the peer's channels.
    #[must_use]
    pub(crate) const fn status(&self) -> &PeerStatus {
        &self.status
    }

    /// State of the peer's channels, for updates by readers.
    pub(crate) const fn status_mut(&mut self) -> &mut PeerStatus {
        &mut self.status
    }
}

/// Reports for a message that did not arrive.
fn reports_of(message: &Message) -> Reports {
    if message.is(MessageType::Snap) {
        vec![Report::Unreachable, Report::SnapshotFailed]
    } else {
        vec![Report::Unreachable]
    }
}

fn unreachable_if(is_dropped: bool) -> Reports {
    if is_dropped { vec![Report::Unreachable] } else { Reports::new() }
}

#[cfg(test)]
mod tests;
