//! The loop that both ends of a connected link run: it handles and acknowledges frames, sends pings, and
//! closes a connection that is silent for too long.
//!
//! An idle link costs one round trip per heartbeat. The opener pings all its links at the same moment, the
//! other end sends its own ping together with the pong, and that ping needs no pong. An end that gets no ping
//! in time pings on its own, so neither depends on the other's settings.

use std::pin::pin;
use std::sync::Arc;

use dunlin_cluster_proto::frame::{Batch, Draining, Frame, FrameMessage, Hello, Ping, Pong, Position};
use dunlin_ids::NodeId;
use futures_util::StreamExt as _;
use futures_util::future::{Fuse, FusedFuture as _, FutureExt as _};
use futures_util::stream::BoxStream;
use tokio::time::{Instant, sleep, sleep_until};

use super::sender::FrameSender;
use super::sequence::Sequence;
use crate::bridge::LocalNode;
use crate::core::{Liveness, Receipt, Sign, until_fallback_ping, until_next_ping};
use crate::host::settled;
use crate::limits::BATCHES_AHEAD_MAX;
use crate::membership::Membership;

/// A connection, gRPC or batch decoding error.
pub(super) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The batches that arrive on a link.
pub(super) type Batches = BoxStream<'static, Result<Batch, Cause>>;

/// Why a connection has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkEnd {
    #[error("the node closed the link")]
    Closed,
    #[error("the connection failed")]
    Failed(#[source] Cause),
    #[error("heartbeat timeout: nothing received from the node")]
    Silent,
    #[error("the node is not reading from the link")]
    Overflowed,
    #[error("the node is no longer in the registry")]
    Unregistered,
}

/// The first batch of a connection.
pub(super) struct Introduction {
    pub(super) hello: Hello,
    /// The link that it resumes or begins.
    pub(super) position: Position,
    /// All other frames.
    pub(super) early: Vec<Frame>,
}

impl Introduction {
    /// Returns `None` unless the batch begins with a [`Hello`] and a position.
    pub(super) fn of(first: Batch) -> Option<Self> {
        let mut frames = first.frames.into_iter();
        let FrameMessage::Hello(hello) = frames.next()?.message? else { return None };
        let FrameMessage::Received(position) = frames.next()?.message? else { return None };
        Some(Self { hello, position, early: frames.collect() })
    }
}

/// One end of a link.
pub(super) struct End {
    /// The node at the other end.
    pub(super) node: NodeId,
    pub(super) sequence: Arc<Sequence>,
    pub(super) receipt: Receipt,
    /// Whether this end has dialed.
    pub(super) is_opener: bool,
}

/// The effects of handling a batch.
#[derive(Default)]
struct Handled {
    /// A pong is queued, and this end's ping can share its write.
    is_ping_due: bool,
    /// A frame was passed to the host.
    has_work: bool,
}

/// Reports the end of a connection to the membership, even if its task is canceled.
struct Presence<'a> {
    membership: &'a Membership,
    node: NodeId,
    last_sign: Sign,
}

impl Drop for Presence<'_> {
    fn drop(&mut self) {
        self.membership.handle_sign(self.node, self.last_sign);
    }
}

impl End {
    /// Passes the frames for the host to `handle` until the current connection ends.
    pub(super) async fn exchange_frames(
        &mut self,
        local: &LocalNode,
        early: Vec<Frame>,
        stream: Batches,
        mut handle: impl FnMut(Frame),
    ) -> LinkEnd {
        let membership = &*local.membership;
        let node = self.node;
        let sender = self.sequence.sender();
        membership.handle_sign(node, Sign::Connected);
        let mut presence = Presence { membership, node, last_sign: Sign::Abandoned };

        let mut handle_batch = |frames: Vec<Frame>| {
            let mut handled = Handled::default();
            let mut has_pong = false;
            for frame in frames {
                // If the queue is full, the next frame causes another attempt.
                if self.receipt.handle_frame(&frame) && sender.send(self.receipt.ack()).is_ok() {
                    self.receipt.handle_acked();
                }

                match frame.message {
                    // The other end has just received a ping, and only openers report round-trip times.
                    Some(FrameMessage::Ping(_)) if self.is_opener && has_pong => {}
                    Some(FrameMessage::Ping(Ping { sent_us })) => {
                        // A full queue signals liveness just as well as a pong.
                        sender.send(Pong { sent_us }.into()).ok();
                        handled.is_ping_due = !self.is_opener;
                    }
                    Some(FrameMessage::Pong(Pong { sent_us })) => {
                        sender.set_round_trip_us(now_us(local).saturating_sub(sent_us));
                        has_pong = true;
                    }
                    Some(FrameMessage::Received(position)) => self.sequence.handle_ack(position),
                    Some(FrameMessage::Draining(_)) => membership.handle_sign(node, Sign::Draining),
                    Some(FrameMessage::Parting(_)) => membership.handle_sign(node, Sign::Parted),
                    Some(_) => {
                        handled.has_work = true;
                        handle(frame);
                    }
                    None => {}
                }
            }
            handled
        };

        handle_batch(early);
        let end = read_frames(local, &sender, stream, handle_batch).await;
        if matches!(end, LinkEnd::Closed | LinkEnd::Failed(_)) {
            presence.last_sign = Sign::Closed;
        }
        end
    }
}

fn now_us(local: &LocalNode) -> u64 {
    u64::try_from(local.started_at.elapsed().as_micros()).unwrap_or(u64::MAX)
}

fn send_ping(node: &LocalNode, sender: &FrameSender) {
    // A full queue signals liveness just as well as a ping.
    sender.send(Ping { sent_us: now_us(node) }.into()).ok();
    if node.membership.is_draining() {
        sender.send(Draining {}.into()).ok();
    }
}

/// Reads frames and sends pings until the connection ends. While the host is behind, it only sends pings.
async fn read_frames(
    node: &LocalNode,
    sender: &FrameSender,
    mut stream: Batches,
    mut handle_batch: impl FnMut(Vec<Frame>) -> Handled,
) -> LinkEnd {
    let timing = &node.config.timing;
    let started_at = Instant::now();
    let mut liveness = Liveness::new(started_at.into_std(), timing.silence_max);

    // Timers are postponed with `set`. After a `reset`, tokio would still wake the thread at the old time.
    let mut ping = pin!(sleep_until(started_at));
    let mut settling = pin!(Fuse::terminated());
    let mut batches = 0_usize;
    // Created outside the loop, to avoid registering them again on every iteration.
    let mut silence = pin!(sleep_until(started_at));
    let mut overflowed = pin!(sender.overflowed());

    loop {
        let is_reading = settling.is_terminated();
        tokio::select! {
            batch = stream.next(), if is_reading => match batch {
                Some(Ok(batch)) => {
                    liveness.handle_received(Instant::now().into_std());
                    let handled = handle_batch(batch.frames);

                    if handled.is_ping_due {
                        send_ping(node, sender);
                        ping.set(sleep(until_fallback_ping(timing.heartbeat)));
                        silence.set(sleep_until(liveness.expires_at().into()));
                    }

                    batches += usize::from(handled.has_work);
                    if batches == BATCHES_AHEAD_MAX {
                        batches = 0;
                        settling.set(settled(&*node.host).fuse());
                    }
                }
                Some(Err(cause)) => return LinkEnd::Failed(cause),
                None => return LinkEnd::Closed,
            },
            () = &mut settling, if !is_reading => liveness.handle_received(Instant::now().into_std()),
            () = &mut ping => {
                send_ping(node, sender);
                ping.set(sleep(until_next_ping(node.started_at.elapsed(), timing.heartbeat)));
                silence.set(sleep_until(liveness.expires_at().into()));
            }
            () = &mut silence, if is_reading => match Instant::from_std(liveness.expires_at()) {
                later if later > silence.deadline() => silence.as_mut().reset(later),
                _ => return LinkEnd::Silent,
            },
            () = &mut overflowed => return LinkEnd::Overflowed,
        }
    }
}
