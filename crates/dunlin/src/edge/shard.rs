//! The shard's async loop: waits for work, takes a turn and yields to other tasks.
//!
//! A socket shard owns a single-threaded tokio runtime, and the in-process shard is a task on its caller's
//! runtime. Both run [`Shard::run`].

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};

use super::event_loop::{EventLoop, Turn};
use super::net::Net;
use super::resume::DetachedBytes;
use super::wheel::TICK_MS;
use super::{EdgeContext, Inbox, LoanRecall, Pacer, Pulse};
use crate::context::{AppContext, ShardStats};
use crate::service::{Router, RoutesByCode};

/// The shard always yields after this many consecutive turns, so that the runtime's timers, sockets and other
/// tasks can run.
const TURNS_IN_A_ROW_MAX: u32 = 8;

/// The part of a shard that sessions and groups use.
pub(crate) struct ShardHandle {
    pub(crate) index: usize,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) app: Arc<AppContext>,
    pub(crate) edge: Arc<EdgeContext>,
    /// The shard's own copy of the routes, so that shards don't contend for reference counts.
    pub(crate) router: Router,
    pub(crate) routes_by_code: RoutesByCode,
    pub(crate) stats: Arc<ShardStats>,
    pub(crate) detached_bytes: DetachedBytes,
    pub(crate) pacer: Arc<Pacer>,
    /// Set when a draining shard redirects a new client, which may be sent back here. The loop clears it.
    pub(crate) has_sent_on: AtomicBool,
    pub(crate) recall: Arc<LoanRecall>,
}

/// A shard that is ready to run.
pub(crate) struct Shard<N: Net> {
    event_loop: EventLoop<N>,
    ticks: Interval,
    pulse: Arc<Pulse>,
    is_watched: bool,
}

impl<N: Net> Shard<N> {
    /// Must be called within the runtime that the shard will run on.
    pub(crate) fn new(net: N, handle: Arc<ShardHandle>) -> Self {
        let mut ticks = interval(Duration::from_millis(TICK_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let pulse = handle.inbox.pulse.clone();
        Self { event_loop: EventLoop::new(net, handle), ticks, pulse, is_watched: false }
    }

    /// Declares that the watchdog checks this shard. Those checks replace its tick while it has no clients.
    pub(crate) fn watched(self) -> Self {
        Self { is_watched: true, ..self }
    }

    /// Serves connections until the shard is stopped.
    ///
    /// # Errors
    ///
    /// Fails if the operating system can't poll the sockets.
    pub(crate) async fn run(mut self) -> io::Result<()> {
        // The shard has its own budgets. Under tokio's, every handler late in a long turn would look pending.
        tokio::task::coop::unconstrained(async move {
            let mut turns_in_a_row = 0;
            self.pulse.beat();
            loop {
                let turn = poll_fn(|cx| {
                    let polled = self.poll_turn(cx);
                    if polled.is_pending() {
                        turns_in_a_row = 0;
                    }
                    polled
                })
                .await?;

                turns_in_a_row += 1;
                match turn {
                    // Without this limit, threads that push continuously would keep the runtime's other tasks
                    // from running.
                    Turn::Idle | Turn::Done if turns_in_a_row < TURNS_IN_A_ROW_MAX => {}
                    Turn::Idle | Turn::Done | Turn::More => {
                        turns_in_a_row = 0;
                        tokio::task::yield_now().await;
                    }
                    Turn::Stopped => {
                        self.pulse.stop();
                        return Ok(());
                    }
                }
            }
        })
        .await
    }

    /// Takes a turn. Returns `Pending` if there was nothing to do.
    #[inline]
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Turn>> {
        // Each turn runs the timers. The tick wakes an idle shard for them.
        let is_tick = if self.is_watched && !self.event_loop.has_deadlines() {
            self.pulse.poll_checked(cx.waker())
        } else {
            // While other threads keep waking this task, tokio fires timers only every 61 polls.
            self.ticks.poll_tick(cx).is_ready() || self.pulse.is_checked()
        };
        if is_tick {
            self.pulse.beat();
            self.event_loop.cover_late_shards();
        }

        match self.event_loop.turn(cx) {
            // A tick that was ready may have registered no waker, so it must be polled again.
            Ok(Turn::Idle) if is_tick => Poll::Ready(Ok(Turn::Done)),
            Ok(Turn::Idle) => Poll::Pending,
            other => Poll::Ready(other),
        }
    }
}
