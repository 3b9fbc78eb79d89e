//! Queues one push for many sessions, and counts the outcomes. Groups, rooms and users all deliver this way.

use std::sync::Arc;

use super::BroadcastError;
use crate::context::AppContext;
use crate::edge::SlotKey;
use crate::session::{Addressee, Home, Outgoing, PushError, REMOTE_SESSIONS_MAX, RemoteGate, Session};

/// The result of a broadcast. Each recipient is counted in exactly one of the two fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Delivery {
    /// The number of members for which the event was queued.
    pub queued: usize,
    /// The number of members that were skipped, because their session is closed, their queue is full, or the
    /// packet would be too long.
    pub refused: usize,
}

impl Delivery {
    pub(crate) const fn add(&mut self, other: Self) {
        self.queued = self.queued.saturating_add(other.queued);
        self.refused = self.refused.saturating_add(other.refused);
    }
}

/// Sorts sessions by gate, so that each gate receives one frame, and local ones by slot, so that a broadcast
/// reads memory sequentially.
pub(crate) fn sort_for_delivery(sessions: &mut [Session]) {
    // Read each key only once, because a session may move to another gate during the sort.
    sessions.sort_by_cached_key(|session| match &*session.home() {
        Home::Shard { shard, slot } => (0, shard.index as u64, slot.index),
        Home::Gate(gate) => (1, gate.node().0, 0),
        Home::NoClient(_) => (2, 0, 0),
    });
}

/// Queues a push for each session. Wakes each shard only once, and sends one frame per remote gate.
pub(crate) fn deliver(
    app: &AppContext,
    sessions: &[Session],
    outgoing: &mut Outgoing<'_>,
    mut filter: impl FnMut(&Session) -> bool,
) -> Result<Delivery, BroadcastError> {
    let mut delivery = Delivery::default();
    let mut too_long = None;
    let mut wakeups = Wakeups { app, by_shard: vec![Vec::new(); app.inboxes.len()] };
    let mut remote = RemoteBatch::default();
    let has_dedup_id = outgoing.content().dedup_id.is_some();
    let room = outgoing.content().room;

    for session in sessions {
        if !filter(session) {
            continue;
        }
        if session.has_moved_past(room) {
            delivery.queued += 1;
            continue;
        }
        if has_dedup_id && session.alias().is_some() {
            app.client_log.repeatable_push();
        }
        if let Home::Gate(gate) = &*session.home()
            && outgoing.is_same_for_all()
            && !session.is_buffering()
        {
            remote.add(gate, session, outgoing, &mut delivery);
            continue;
        }

        let offered = session.offer(outgoing);
        match offered.result {
            Ok(_) => delivery.queued += 1,
            Err(error) => {
                delivery.refused += 1;
                if matches!(error, PushError::TooLong { .. }) {
                    too_long = Some(error);
                }
            }
        }

        if offered.must_wake
            && let Home::Shard { shard, slot } = &*session.home()
            && let Some(slots) = wakeups.by_shard.get_mut(shard.index)
        {
            if slots.is_empty() {
                slots.reserve(sessions.len() / app.inboxes.len());
            }
            slots.push(*slot);
        }
    }

    remote.send(outgoing, &mut delivery);
    match too_long {
        // The packet's length depends on the client. It's an error only if no client could take it.
        Some(error) if delivery.queued == 0 => Err(error.into()),
        _ => Ok(delivery),
    }
}

/// Batches a push to one remote gate's sessions. It relies on the members being sorted by gate.
#[derive(Default)]
struct RemoteBatch<'a> {
    gate: Option<Arc<dyn RemoteGate>>,
    sessions: Vec<&'a Session>,
}

impl<'a> RemoteBatch<'a> {
    fn add(
        &mut self,
        gate: &Arc<dyn RemoteGate>,
        session: &'a Session,
        outgoing: &mut Outgoing<'_>,
        delivery: &mut Delivery,
    ) {
        if session.is_closed() {
            delivery.refused += 1;
            return;
        }
        let is_same = self.gate.as_ref().is_some_and(|same| Arc::ptr_eq(same, gate));
        if !is_same || self.sessions.len() >= REMOTE_SESSIONS_MAX {
            self.send(outgoing, delivery);
            self.gate = Some(gate.clone());
        }
        self.sessions.push(session);
    }

    fn send(&mut self, outgoing: &mut Outgoing<'_>, delivery: &mut Delivery) {
        let Some(gate) = &self.gate else { return };
        let mut sessions = Vec::with_capacity(self.sessions.len());
        for session in self.sessions.drain(..) {
            // A session may have moved while we iterated a large group, and its previous gate may exit.
            if matches!(&*session.home(), Home::Gate(home) if Arc::ptr_eq(home, gate)) {
                sessions.push(Addressee::of(session));
            } else if session.send(outgoing).is_ok() {
                delivery.queued += 1;
            } else {
                delivery.refused += 1;
            }
        }

        let count = sessions.len();
        if count == 0 {
            return;
        }
        match gate.push(outgoing.content(), &sessions) {
            Ok(()) => delivery.queued += count,
            Err(_) => delivery.refused += count,
        }
    }
}

/// The sessions with new output, per shard. Dropping this wakes the shards, even if the application's filter
/// panics.
struct Wakeups<'a> {
    app: &'a AppContext,
    by_shard: Vec<Vec<SlotKey>>,
}

impl Drop for Wakeups<'_> {
    fn drop(&mut self) {
        for (inbox, slots) in self.app.inboxes.iter().zip(std::mem::take(&mut self.by_shard)) {
            if !slots.is_empty() {
                inbox.wake_slots(slots);
            }
        }
    }
}
