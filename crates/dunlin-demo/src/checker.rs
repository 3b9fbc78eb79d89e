//! Counts violations of the request and session guarantees. Pure: observers report timestamped events.
//!
//! Each request or session counts at most once toward each of four faults:
//! - *lost*: a request that saw no response, error or disconnect in time;
//! - *duplicated*: a request that received two responses or another request's number, or was handled twice;
//! - *reordered*: a request that a node handled after a later one from the same session;
//! - *leaked*: a session that a node still holds several seconds after its client left.
//!
//! The nodes' own counters are checked too: sessions that no event accounts for also count as leaked.
//!
//! Bots report what they sent and received and when they left. Nodes independently report what they handled
//! and which sessions they hold.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use tokio::time::Instant;

use crate::messages::Counters;

#[cfg(test)]
mod tests;

/// Request timeout. The gate responds to each call within five seconds of its start, and a request can queue
/// behind one that enters a pond whose node has crashed. Two more seconds allow for the network.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);

/// How long nodes may keep a session after its client left. This exceeds the time to detect and restore a cut
/// link.
pub(crate) const LEAVE_TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum number of handled requests tracked per session, which is more than can be in flight.
const HANDLED_MAX: usize = 512;

/// One run of a node. Each restart begins a new incarnation.
pub(crate) type Incarnation = u32;

/// The result of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// A response with this number.
    Responded(u64),
    /// An error response.
    Failed,
    /// The connection closed, before or after the request was sent.
    Ended,
}

/// The reported events, and the counters.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    sessions: HashMap<u64, Sender>,
    /// The sessions that each incarnation holds, and whether they were counted as leaked.
    known: HashMap<(Incarnation, u64), bool>,
    /// The gate of each session.
    gates: HashMap<u64, Incarnation>,
    /// Incarnations that have ended. Their threads may still report events for a moment.
    over: BTreeSet<Incarnation>,
    /// When each session's client left.
    gone: HashMap<u64, Instant>,
    /// When each incarnation began counting more sessions than were reported, and whether they were counted
    /// as leaked.
    unexplained: HashMap<Incarnation, (Instant, bool)>,
    counters: Counters,
}

/// A session that sends numbered requests.
#[derive(Debug, Default)]
struct Sender {
    /// When each pending request was sent, and whether it was counted as lost.
    waiting: HashMap<u64, (Instant, bool)>,
    handled: BTreeSet<u64>,
    /// The last number that each incarnation handled.
    last: HashMap<Incarnation, u64>,
}

impl Checker {
    /// Records that a client sent a request.
    pub(crate) fn handle_sent(&mut self, now: Instant, session: u64, number: u64) {
        self.sessions.entry(session).or_default().waiting.insert(number, (now, false));
    }

    /// Records the outcome that a client saw for a request.
    pub(crate) fn handle_outcome(&mut self, session: u64, number: u64, outcome: Outcome) {
        let waited = self.sessions.get_mut(&session).and_then(|sender| sender.waiting.remove(&number));
        match outcome {
            Outcome::Responded(responses) if responses != number || waited.is_none() => {
                self.counters.duplicated += 1;
            }
            Outcome::Responded(_) => self.counters.answered += 1,
            Outcome::Failed => self.counters.failed += 1,
            Outcome::Ended => self.counters.ended += 1,
        }
    }

    /// Records that a node handled a request. Ignores untracked sessions.
    pub(crate) fn handle_handled(&mut self, incarnation: Incarnation, session: u64, number: u64) {
        let Some(sender) = self.sessions.get_mut(&session) else { return };
        if !sender.handled.insert(number) {
            self.counters.duplicated += 1;
            return;
        }
        while sender.handled.len() > HANDLED_MAX {
            sender.handled.pop_first();
        }
        let last = sender.last.entry(incarnation).or_default();
        if number < *last {
            self.counters.reordered += 1;
        }
        *last = number.max(*last);
    }

    /// Records that a gate opened a session.
    pub(crate) fn handle_opened(&mut self, incarnation: Incarnation, session: u64) {
        if !self.over.contains(&incarnation) {
            self.gates.insert(session, incarnation);
            self.handle_known(incarnation, session);
        }
    }

    /// Records that a client resumed its session on a gate. Its previous gate may already have removed the
    /// session or stopped.
    pub(crate) fn handle_resumed(&mut self, incarnation: Incarnation, session: u64) {
        if !self.over.contains(&incarnation) {
            self.gone.remove(&session);
        }
        self.handle_opened(incarnation, session);
    }

    /// Records that a node now holds a session. A request that outlives its session may report this too late.
    pub(crate) fn handle_known(&mut self, incarnation: Incarnation, session: u64) {
        if !self.over.contains(&incarnation) && !self.gone.contains_key(&session) {
            self.known.entry((incarnation, session)).or_default();
        }
    }

    /// Records that a node removed a session. If that node is the session's gate, the client has left.
    pub(crate) fn handle_forgotten(&mut self, now: Instant, incarnation: Incarnation, session: u64) {
        self.known.remove(&(incarnation, session));
        if self.gates.get(&session) == Some(&incarnation) {
            self.handle_gone(now, session);
        }
    }

    /// Records that a client left. The first report wins.
    pub(crate) fn handle_gone(&mut self, now: Instant, session: u64) {
        self.gone.entry(session).or_insert(now);
    }

    /// Records that a node stopped, along with all its sessions and clients.
    pub(crate) fn handle_node_gone(&mut self, now: Instant, incarnation: Incarnation) {
        self.over.insert(incarnation);
        self.unexplained.remove(&incarnation);
        self.known.retain(|(at, _), _| *at != incarnation);
        for (session, _) in self.gates.iter().filter(|(_, gate)| **gate == incarnation) {
            self.gone.entry(*session).or_insert(now);
        }
    }

    /// Records a node's counts of local and remote sessions.
    pub(crate) fn handle_counted(
        &mut self,
        now: Instant,
        incarnation: Incarnation,
        sessions: u64,
        visitors: u64,
    ) {
        let Self { known, gates, over, gone, .. } = self;
        if over.contains(&incarnation) {
            return;
        }

        // Count the sessions that may still be on this node: its own clients, and visitors from other gates.
        let mut own = 0;
        let mut others = 0;
        for (session, gate) in gates.iter() {
            let is_known = known.contains_key(&(incarnation, *session));
            own += u64::from(*gate == incarnation && is_known);
            others += u64::from(*gate != incarnation && (is_known || !gone.contains_key(session)));
        }

        let excess = sessions.saturating_sub(own) + visitors.saturating_sub(others);
        if excess == 0 {
            self.unexplained.remove(&incarnation);
            return;
        }

        // An excess is a leak only if it lasts, because reports of ended sessions take time to arrive.
        let (since, is_counted) = self.unexplained.entry(incarnation).or_insert((now, false));
        if !*is_counted && now.duration_since(*since) > LEAVE_TIMEOUT {
            *is_counted = true;
            self.counters.leaked += excess;
        }
    }

    /// Counts overdue requests and sessions, and removes old entries.
    pub(crate) fn handle_time(&mut self, now: Instant) {
        for (waiting_since, is_counted) in
            self.sessions.values_mut().flat_map(|sender| sender.waiting.values_mut())
        {
            if !*is_counted && now.duration_since(*waiting_since) > RESPONSE_TIMEOUT {
                *is_counted = true;
                self.counters.lost += 1;
            }
        }

        let is_overdue = |at: &Instant| now.duration_since(*at) > LEAVE_TIMEOUT;
        for ((_, session), is_counted) in &mut self.known {
            if !*is_counted && self.gone.get(session).is_some_and(is_overdue) {
                *is_counted = true;
                self.counters.leaked += 1;
            }
        }

        let Self { sessions, known, gates, gone, .. } = self;
        // Any late reports about the session arrived long ago.
        gone.retain(|session, at| {
            let is_over = now.duration_since(*at) > 3 * LEAVE_TIMEOUT;
            if is_over {
                sessions.remove(session);
                gates.remove(session);
                known.retain(|(_, known), _| known != session);
            }
            !is_over
        });
    }

    /// The counters.
    pub(crate) const fn counters(&self) -> Counters {
        self.counters
    }
}
