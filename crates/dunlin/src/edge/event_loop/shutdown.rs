//! Stopping a shard: its connections are drained in batches, and what is left at the deadline is closed.

use std::collections::VecDeque;
use std::time::Duration;

use dunlin_wire::Millis;
use tokio::time::Instant;

use super::super::SlotKey;
use super::super::agent::DrainLimits;
use super::super::drain_pace::DrainPace;
use super::super::net::Net;
use super::EventLoop;
use crate::session::CloseReason;

/// How long before the end of a stop all clients have to be connected to other gates, so that these can still claim the sessions.
const RETURN_MARGIN: Duration = Duration::from_secs(2);

/// How long before the end of a stop sessions end that still wait for their clients. The shard then ends in time.
const WAIT_MARGIN: Duration = Duration::from_millis(250);

/// Connections that have yet to be drained.
pub(super) struct DrainQueue {
    pace: DrainPace,
    remaining: VecDeque<SlotKey>,
    /// How long a client may stay that always has a request in progress.
    patience_ms: u64,
}

impl<N: Net> EventLoop<N> {
    pub(super) fn begin_stop(&mut self, deadline: Instant, now: Millis) {
        self.net.stop_accepting();
        if self.stop_by.replace(deadline).is_some() {
            return;
        }
        let gate = &self.shard.app.gate;
        let remaining: VecDeque<SlotKey> = self.table.keys().into();
        let time_ms = u64::try_from(deadline.saturating_duration_since(Instant::now()).as_millis());
        let time_ms = time_ms.unwrap_or(u64::MAX);
        // The last batch has half of the time left: a part of it until its clients are asked to reconnect elsewhere,
        // the rest for requests that were sent before that.
        let pace = DrainPace::new(now, gate.drain_window_ms.min(time_ms / 2), remaining.len());
        let patience_ms = gate.linger_ms.min(time_ms / 4);
        self.drain_queue = Some(Box::new(DrainQueue { pace, remaining, patience_ms }));
        self.drain_connections(now);
    }

    /// Drains the next batch of connections, if it is due.
    pub(super) fn drain_connections(&mut self, now: Millis) {
        let Some(mut queue) = self.drain_queue.take() else { return };
        let DrainQueue { pace, remaining, patience_ms } = &mut *queue;
        let patience_ms = *patience_ms;
        let left =
            self.stop_by.map_or(Duration::ZERO, |stop_by| stop_by.saturating_duration_since(Instant::now()));
        let left_ms = u64::try_from(left.saturating_sub(RETURN_MARGIN).as_millis()).unwrap_or(u64::MAX);
        let limits = DrainLimits { patience_ms, away_ms: left_ms.min(self.shard.app.gate.come_back_ms()) };
        for _ in 0..pace.due(now) {
            let Some(key) = remaining.pop_front() else { break };
            self.run_agent(key, now, |agent, ctx| agent.begin_drain(limits, ctx));
        }
        if !pace.is_over() {
            self.drain_queue = Some(queue);
        }
    }

    /// Whether the shard was asked to stop and has no connection and no call left. At the deadline it ends those that remain.
    pub(super) fn is_stopped(&mut self, now: Millis) -> bool {
        let Some(deadline) = self.stop_by else { return false };
        if self.has_waiting && Instant::now() + WAIT_MARGIN >= deadline {
            self.has_waiting = false;
            for key in self.table.keys() {
                self.run_agent(key, now, |agent, ctx| agent.end_waiting(ctx));
            }
        }
        let calls = self.user.calls.count();
        if Instant::now() < deadline {
            return self.table.is_empty() && calls == 0;
        }
        for key in self.table.keys() {
            self.run_agent(key, now, |agent, ctx| {
                agent.close(&CloseReason::Shutdown, ctx);
                agent.abort(&CloseReason::Shutdown, ctx);
            });
        }
        if calls > 0 {
            tracing::warn!(calls, "cut off calls of clients that were still running at the end of the stop");
            self.shard.router.parts().losses.count(|losses| losses.calls += calls);
        }
        true
    }
}
