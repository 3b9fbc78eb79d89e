//! What both ends of a link do while it is connected: handle frames, send pings, and end the link after too long a silence.

use std::pin::pin;

use futures_util::StreamExt as _;
use futures_util::future::{Fuse, FusedFuture as _, FutureExt as _};
use futures_util::stream::BoxStream;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::sender::FrameSender;
use crate::bridge::LocalNode;
use crate::core::Liveness;
use crate::frame::{Batch, Frame, Hello, Ping, Pong, Position, Said};
use crate::host::settled;
use crate::limits::BATCHES_AHEAD_MAX;

/// A failure of a connection, of gRPC, or of a batch.
pub(super) type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The batches that arrive on a link.
pub(super) type Batches = BoxStream<'static, Result<Batch, Cause>>;

/// Why a link has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkEnd {
    #[error("the node closed the link")]
    Closed,
    #[error("the connection failed")]
    Failed(#[source] Cause),
    #[error("no sign of life from the node for too long")]
    Silent,
    #[error("the node does not read what it is sent")]
    Overflowed,
    #[error("the node is not in the registry any more")]
    Unregistered,
}

/// Splits the first batch of a link: the sender, its position unless its version has none, and all other frames. `None` without a [`Hello`].
pub(super) fn introduction(first: Batch) -> Option<(Hello, Option<Position>, Vec<Frame>)> {
    let mut frames = first.frames.into_iter().peekable();
    let Said::Hello(hello) = frames.next()?.said? else { return None };
    let position = match frames.peek() {
        Some(Frame { said: Some(Said::Position(position)) }) => Some(*position),
        _ => None,
    };
    Some((hello, position, frames.skip(usize::from(position.is_some())).collect()))
}

/// Passes all frames but pongs to `handle` until the link ends. While the host is behind, the link reads nothing,
/// and only sends pings.
pub(super) async fn exchange_frames(
    node: &LocalNode,
    sender: &FrameSender,
    stream: &mut Batches,
    mut handle: impl FnMut(Frame),
) -> LinkEnd {
    let (timing, started_at) = (&node.config.timing, Instant::now());
    let now_us = || u64::try_from(started_at.elapsed().as_micros()).unwrap_or(u64::MAX);
    let mut handle_frame = |frame: Frame| match frame.said {
        Some(Said::Ping(Ping { sent_us })) => {
            // A full queue proves as much as a pong.
            sender.send(Pong { sent_us }.into()).ok();
            handle(frame);
        }
        Some(Said::Pong(Pong { sent_us })) => sender.set_round_trip_us(now_us().saturating_sub(sent_us)),
        Some(_) => handle(frame),
        None => {}
    };
    let mut liveness = Liveness::new(started_at.into_std(), timing.silence_max);
    let mut pings = interval(timing.heartbeat);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut settling, mut batches) = (pin!(Fuse::terminated()), 0_usize);
    // These outlive the rounds of the loop, each of which would register them again.
    let (mut silence, mut overflowed) = (pin!(sleep_until(started_at)), pin!(sender.overflowed()));
    loop {
        let is_reading = settling.is_terminated();
        tokio::select! {
            batch = stream.next(), if is_reading => match batch {
                Some(Ok(batch)) => {
                    liveness.handle_received(Instant::now().into_std());
                    batch.frames.into_iter().for_each(&mut handle_frame);
                    batches = (batches + 1) % BATCHES_AHEAD_MAX;
                    if batches == 0 {
                        settling.set(settled(&*node.host).fuse());
                    }
                }
                Some(Err(cause)) => return LinkEnd::Failed(cause),
                None => return LinkEnd::Closed,
            },
            () = &mut settling, if !is_reading => liveness.handle_received(Instant::now().into_std()),
            // A full queue proves as much as a ping.
            _ = pings.tick() => drop(sender.send(Ping { sent_us: now_us() }.into())),
            () = &mut silence, if is_reading => match Instant::from_std(liveness.expires_at()) {
                later if later > silence.deadline() => silence.as_mut().reset(later),
                _ => return LinkEnd::Silent,
            },
            () = &mut overflowed => return LinkEnd::Overflowed,
        }
    }
}
