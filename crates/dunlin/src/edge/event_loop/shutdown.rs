//! Graceful shutdown of a shard: drains its connections in batches, offers detached sessions to other gates,
//! and closes whatever remains at the deadline.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_wire::Millis;
use tokio::time::Instant;

use super::super::SlotKey;
use super::super::agent::DrainLimits;
use super::super::drain_pace::DrainPace;
use super::super::net::Net;
use super::super::pending::{Completed, RunResult};
use super::EventLoop;
use crate::context::ms;
use crate::error::Error;
use crate::session::CloseReason;

/// Clients must reach other gates this long before the deadline, so that those can still claim the sessions.
const RETURN_MARGIN: Duration = Duration::from_secs(2);

/// Detached sessions end this long before the deadline, so that the shard finishes in time.
const WAIT_MARGIN: Duration = Duration::from_millis(250);

/// How long a redirected client needs to find another gate, even if the load balancer sends it back a few
/// times. A client that is still connected after that is probably offline.
const SETTLE_MS: u64 = 1_500;

/// How long the port stays open after redirecting a client, which would mistake a closed port for an outage.
/// It also caps the total delay, so that new clients can't keep the node from shutting down.
const RETURN_MS: u64 = 1_000;

/// The shortest period over which clients spread their moves.
const AWAY_MIN_MS: u64 = 250;

/// The preferred time between two moves. Clients that reconnect in a burst queue behind each other, and
/// receive nothing meanwhile.
const MOVE_SPACING_MS: u64 = 10;

/// The longest period that this spacing may take, because it delays the shutdown.
const SPACED_MAX_MS: u64 = 1_000;

/// How often a session is offered again until another gate takes it.
const OFFER_INTERVAL_MS: u64 = 500;

/// Returns the period over which this many clients should spread their moves: at least a millisecond each.
fn spread_ms(client_count: u64) -> u64 {
    let spaced = client_count.saturating_mul(MOVE_SPACING_MS).min(SPACED_MAX_MS);
    spaced.max(client_count)
}

/// The progress of a shard's shutdown.
pub(super) struct Drain {
    /// When all remaining connections are closed.
    deadline: Instant,
    /// Whether sessions may still wait for their clients.
    has_waiting: bool,
    /// When unfinished HTTP responses are cut off, so that slow readers leave time for the `shutdown` hooks.
    /// `None` afterward.
    responses_until: Option<Millis>,
    pace: DrainPace,
    /// Connections that have yet to be drained.
    remaining: VecDeque<SlotKey>,
    /// How long a client may stay if it always has a request outstanding.
    patience_ms: u64,
    /// The period over which one batch's clients move to other gates.
    away_ms: u64,
    /// The earliest time to close the listeners, or `None` once they are closed.
    accepts_until: Option<Millis>,
    /// When the most recently redirected new client will have had time to find another gate.
    settled_at: Millis,
    /// Sessions that are waiting for another gate, keyed by the time of their next offer.
    offers: std::collections::BTreeMap<Millis, Vec<SlotKey>>,
}

impl<N: Net> EventLoop<N> {
    #[cold]
    pub(super) fn begin_stop(&mut self, deadline: Instant, now: Millis) {
        if let Some(drain) = &mut self.drain {
            drain.deadline = deadline;
            return;
        }

        self.shard.recall.begin_drain();
        let gate = &self.shard.app.gate;
        let remaining: VecDeque<SlotKey> = self.table.keys().into();
        let time_ms = ms(deadline.saturating_duration_since(Instant::now()));
        // Reserve half of the time for the last batch: some to ask its clients to reconnect elsewhere, and
        // the rest for requests that are already in flight.
        let pace = DrainPace::new(now, gate.drain_window_ms.min(time_ms / 2), remaining.len());
        let client_count = remaining.len().saturating_mul(self.shard.app.inboxes.len()) as u64;
        let accepts_until = self.shard.app.stop_delay().map(|_| Millis::MAX);
        self.drain = Some(Box::new(Drain {
            deadline,
            has_waiting: true,
            responses_until: Some(now.plus(time_ms / 2)),
            pace,
            remaining,
            patience_ms: gate.linger_ms.min(time_ms / 4),
            away_ms: spread_ms(client_count).clamp(AWAY_MIN_MS, gate.come_back_ms()),
            accepts_until,
            settled_at: now,
            offers: std::collections::BTreeMap::new(),
        }));

        if accepts_until.is_none() {
            self.net.stop_accepting();
        }
        self.continue_stop(now);
    }

    /// Runs the shutdown steps that are due.
    pub(super) fn continue_stop(&mut self, now: Millis) {
        let Some(drain) = self.drain.as_mut() else { return };
        let count = drain.pace.due(now).min(drain.remaining.len());
        let batch: Vec<SlotKey> = drain.remaining.drain(..count).collect();

        if let Some(until) = drain.accepts_until.as_mut()
            && drain.pace.is_over()
        {
            *until = (*until).min(now.plus(SETTLE_MS));
        }
        if self.shard.has_sent_on.swap(false, Ordering::Relaxed) {
            drain.settled_at = now.plus(RETURN_MS);
        }
        let settled_at = drain.settled_at;
        if let Some(until) = drain.accepts_until
            && settled_at.clamp(until, until.plus(RETURN_MS)) <= now
        {
            drain.accepts_until = None;
            self.close_listeners(now);
        }

        for key in batch {
            self.drain_connection(key, now);
        }
        self.offer_sessions(now);
        self.end_late_responses(now);
    }

    fn end_late_responses(&mut self, now: Millis) {
        let Some(drain) = self.drain.as_mut() else { return };
        if drain.responses_until.is_none_or(|until| now < until) {
            return;
        }

        drain.responses_until = None;
        self.shard.recall.end_drain();
        for key in self.table.keys() {
            if self.table.get_mut(key).is_some_and(|slot| slot.agent.is_sending_response()) {
                self.run_agent(key, now, |agent, ctx| agent.abort(&CloseReason::TooSlow, ctx));
            }
        }
    }

    /// Stops accepting. Closing a listener resets the connections in its backlog, and proxies don't retry
    /// POSTs, so those connections are accepted first.
    #[cold]
    pub(super) fn close_listeners(&mut self, now: Millis) {
        if self.shard.edge.takes_posts() {
            self.net.check_listeners();
            self.accept(now);
        }
        self.net.stop_accepting();
    }

    /// Starts to drain a connection, if the shard is shutting down.
    pub(super) fn drain_connection(&mut self, key: SlotKey, now: Millis) {
        let Some(drain) = &self.drain else { return };
        let left = drain.deadline.saturating_duration_since(Instant::now()).saturating_sub(RETURN_MARGIN);
        let away_ms = ms(left).min(drain.away_ms);
        let limits = DrainLimits { patience_ms: drain.patience_ms, away_ms };
        self.run_agent(key, now, |agent, ctx| agent.begin_drain(limits, ctx));
        if let Some((slot, drain)) = self.table.get_mut(key).zip(self.drain.as_mut())
            && slot.agent.awaits_next_gate()
        {
            let wait_ms = if slot.agent.is_detached() { 0 } else { away_ms + SETTLE_MS };
            drain.offers.entry(now.plus(wait_ms)).or_default().push(key);
        }
    }

    /// Offers sessions to other gates if their clients haven't moved in time.
    fn offer_sessions(&mut self, now: Millis) {
        let first = self.drain.as_mut().and_then(|drain| drain.offers.first_entry());
        let Some(first) = first else { return };
        if *first.key() > now {
            return;
        }

        let mut keys = first.remove();
        keys.retain(|key| self.table.get_mut(*key).is_some_and(|slot| slot.agent.awaits_next_gate()));
        for key in &keys {
            self.run_agent(*key, now, |agent, ctx| agent.offer_session(ctx));
        }
        if let Some(drain) = self.drain.as_mut()
            && !keys.is_empty()
        {
            drain.offers.entry(now.plus(OFFER_INTERVAL_MS)).or_default().append(&mut keys);
        }
    }

    /// Whether the shutdown is complete. At the deadline, this closes any remaining connections and calls.
    pub(super) fn is_stopped(&mut self, now: Millis) -> bool {
        let Some(drain) = &mut self.drain else { return false };
        let deadline = drain.deadline;
        let is_accepting = drain.accepts_until.is_some();

        if drain.has_waiting && Instant::now() + WAIT_MARGIN >= deadline {
            drain.has_waiting = false;
            for key in self.table.keys() {
                self.run_agent(key, now, |agent, ctx| agent.end_waiting(ctx));
            }
        }

        let calls = self.user.calls.count();
        if Instant::now() < deadline {
            return self.table.is_empty() && self.loans == 0 && calls == 0 && !is_accepting;
        }

        self.cancel_calls(now);
        for key in self.table.keys() {
            self.run_agent(key, now, |agent, ctx| {
                agent.close(&CloseReason::Shutdown, ctx);
                agent.abort(&CloseReason::Shutdown, ctx);
            });
        }

        if calls > 0 {
            let hint = "raise `node.stop_timeout`";
            tracing::warn!(
                calls,
                hint,
                "canceled client calls that were still running at the shutdown deadline"
            );
            self.shard.router.parts().losses.count(|losses| losses.calls += calls);
        }
        true
    }

    /// Drops the running calls, and fails those of sessions that have left. Only then does this gate hand
    /// over their seats and groups.
    fn cancel_calls(&mut self, now: Millis) {
        for (key, label) in self.user.calls.cancel_all() {
            if self.table.get_mut(key).is_some_and(|slot| slot.agent.has_left()) {
                let error = Error::unavailable("the gate shut down before the call finished");
                let done = Completed { key, label, outcome: RunResult::Returned(Err(error)) };
                self.run_agent(key, now, |agent, ctx| agent.handle_completed(done, ctx));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spacing_the_moves_takes_at_most_a_second() {
        assert_eq!([30, 100, 500, 4_000].map(spread_ms), [300, 1_000, 1_000, 4_000]);
    }
}
