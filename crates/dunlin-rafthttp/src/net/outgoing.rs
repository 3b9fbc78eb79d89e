//! The response body of a stream, from which a peer reads its messages. hyper polls it when the socket can
//! take more bytes.
//!
//! It needs no task or buffer of its own. Messages wait in the peer's bounded queue, and each poll encodes as
//! many as fit in one write.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::link::Link;
use crate::codec::{EncodeError, MsgAppEncoder, Output, Pieces, StreamEnds, encode_message};
use crate::core::{Attached, Batch, Report, StreamKind};
use crate::limits::{SHARED_DATA_LEN_MIN, WRITE_LEN};
use crate::logged::Logged;
use crate::raftpb::Message;

/// A response body that streams a link's messages to its peer.
pub(crate) struct Outgoing {
    link: Arc<Link>,
    attached: Attached,
    encoder: Encoder,
    heartbeat: Interval,
    /// Encoded bytes that hyper has not polled yet.
    pieces: Pieces,
    /// The number of messages in the latest `pieces`. They count as sent when hyper polls for more.
    unsent: usize,
}

enum Encoder {
    MsgApp(MsgAppEncoder),
    Message,
}

impl Outgoing {
    /// Creates the body for a stream that the peer opened, closing the previous stream of the same kind.
    pub(crate) fn attach(link: &Arc<Link>, kind: StreamKind) -> Self {
        let config = &link.node.config;
        let ends = StreamEnds { from: config.id.0, to: link.id.0 };
        let encoder = match kind {
            StreamKind::MsgApp => Encoder::MsgApp(MsgAppEncoder::new(ends, config.limits)),
            StreamKind::Message => Encoder::Message,
        };

        // The reader times out after three periods.
        let period = config.socket_timeout / 3;
        let mut heartbeat = interval_at(Instant::now() + period, period);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let pieces = Pieces::default();
        Self { attached: link.attach(kind), link: link.clone(), encoder, heartbeat, pieces, unsent: 0 }
    }

    fn encode(&mut self, message: &Message) -> Result<(), EncodeError> {
        match &mut self.encoder {
            Encoder::MsgApp(encoder) => encoder.encode(message, &mut self.pieces),
            Encoder::Message => encode_message(message, &self.link.node.config.limits, self.pieces.buffer()),
        }
    }

    fn encode_batch(&mut self, messages: &[Message], encoded_len: usize) {
        self.pieces = Pieces::with_capacity(buffer_len(messages, encoded_len));

        let mut encoded = 0;
        let begin = std::time::Instant::now();
        for message in messages {
            match self.encode(message) {
                Ok(()) => encoded += 1,
                Err(error) => {
                    tracing::error!(peer = %Logged(self.link.id), %error, "cannot encode a Raft message");
                    self.link.report(&vec![Report::Unreachable]);
                }
            }
        }
        self.unsent = encoded;

        if self.attached.kind() == StreamKind::MsgApp && encoded > 0 {
            // As in etcd, a follower's latency on a stream is the encoding time, since there is no response
            // to wait for.
            let count = u32::try_from(encoded).unwrap_or(u32::MAX);
            let latency = begin.elapsed() / count;
            self.link.node.leader_stats.lock().handle_successes(self.link.id, count, latency);
        }
    }
}

/// Estimates the buffer for a batch. Large entries are written without a copy, so they need no space in it.
fn buffer_len(messages: &[Message], encoded_len: usize) -> usize {
    let is_shared = |data: &&Bytes| data.len() >= SHARED_DATA_LEN_MIN;
    let data = messages.iter().flat_map(|message| &message.entries).map(|entry| &entry.data);
    let shared: usize = data.filter(is_shared).map(Bytes::len).sum();

    // The streams write a length before each entry or message, which `encoded_len` does not include.
    let lens = messages.iter().map(|message| message.entries.len() + 1).sum::<usize>() * size_of::<u64>();
    encoded_len.saturating_sub(shared) + lens
}

impl Body for Outgoing {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = &mut *self;
        loop {
            if let Some(piece) = this.pieces.pop() {
                this.link.traffic.sent(piece.len());
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            this.unsent = 0;

            // Register first, or a message that is queued right after the poll wouldn't wake this task.
            this.link.waker(this.attached.kind()).register(cx.waker());
            let batch = this.link.peer.lock().poll_batch(this.attached, WRITE_LEN);
            match batch {
                Batch::Over => return Poll::Ready(None),
                Batch::Messages { messages, encoded_len } => this.encode_batch(&messages, encoded_len),
                Batch::Empty => {
                    if this.heartbeat.poll_tick(cx).is_pending() {
                        return Poll::Pending;
                    }
                    // A link heartbeat is within all limits, so this cannot fail.
                    this.encode(&Message::link_heartbeat()).ok();
                }
            }
        }
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.link.detach(self.attached, self.unsent, "the peer's connection ended");
    }
}
