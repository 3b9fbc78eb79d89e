//! Moves a session's groups to its next gate, without losing or duplicating a push.
//!
//! The previous gate delivers until it hands over the groups, and then names the number that each sender had
//! reached. The next gate asks each sender for the later pushes, and the move doesn't wait for that.
//!
//! Invariant: only one gate at a time delivers a push to a session. A session leaves and joins its groups
//! under the lock that a push holds to find its recipients.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::{Late, SenderPosition, SessionState};
use dunlin_ids::NodeId;
use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::frames::push_of;
use super::journal::Journal;
use super::keys::{self, Key};
use super::{ClusterReach, State, report_gaps};
use crate::context::AppContext;
use crate::group::{Effect, LocalGroup};
use crate::reach::Push;
use crate::session::{Session, SessionId};

/// The sessions that are moving to or from this gate.
#[derive(Default)]
pub(super) struct Transits {
    /// Sessions that another gate has claimed.
    leaving: HashSet<SessionId>,
    arriving: HashMap<SessionId, Arriving>,
    /// When the latest sessions have arrived. This gate registers each copy only as it announces the move.
    arrived: HashMap<SessionId, Instant>,
}

/// A session that has moved here, and whose previous gate still has its groups.
struct Arriving {
    from: NodeId,
    /// The groups at the time of the claim.
    claimed: BTreeSet<String>,
    /// The session's generation at that time.
    generation: u32,
    /// Groups that the session was removed from here while its memberships were in transit.
    left: Vec<Arc<str>>,
}

/// A session at the moment when it arrives, with the groups that it brings along.
pub(super) struct Recipient {
    pub(super) session: Session,
    uid: Option<Arc<str>>,
    groups: BTreeSet<String>,
}

impl Transits {
    pub(super) fn is_moving(&self, id: SessionId) -> bool {
        self.leaving.contains(&id) || self.arriving.contains_key(&id)
    }

    /// Whether a node may have a copy of the session that this gate hasn't registered.
    pub(super) fn may_lack_copies(&self, id: SessionId) -> bool {
        self.is_moving(id) || self.arrived.contains_key(&id)
    }

    /// Forgets the older arrivals. A node that can't be reached within `timeout` has lost its copies.
    pub(super) fn handle_time(&mut self, now: Instant, timeout: Duration) {
        self.arrived.retain(|_, at| now < *at + timeout);
    }

    /// Finds a push's recipients on this node, and those among them whom their previous gate still serves.
    pub(super) fn recipients(&self, app: &AppContext, push: &Push) -> (Arc<[Session]>, HashSet<SessionId>) {
        let is_own = |session: &Session| {
            let id = session.id();
            !self.arriving.contains_key(&id) && (session.is_served_here() || self.leaving.contains(&id))
        };

        // A validator can add an arriving session to a group that it also brings along.
        let names = push.to.groups();
        let is_claimed = |arriving: &Arriving| names.iter().any(|name| arriving.claimed.contains(name));
        let skipped = self.arriving.iter().filter(|(_, arriving)| is_claimed(arriving)).map(|(id, _)| *id);
        (push.recipients(app, is_own), skipped.collect())
    }
}

impl Arriving {
    /// Returns the session with the groups whose pushes its previous gate has delivered so far.
    fn recipient(&self, session: &Session, late: Option<&Late>) -> Recipient {
        let mut groups =
            late.map_or_else(|| self.claimed.clone(), |late| late.groups.iter().cloned().collect());
        groups.retain(|name| self.left.iter().all(|left| **left != **name));
        // A logout on this gate couldn't end the memberships that were in transit.
        if late.map_or(self.generation, |late| late.generation) < session.generation() {
            groups.clear();
        }

        let is_member = |name: &&String| {
            session.app().groups.find(name).is_some_and(|group| group.member(session.id()).is_some())
        };
        groups.extend(self.claimed.iter().filter(is_member).cloned());
        Recipient { session: session.without_call(), uid: session.uid(), groups }
    }
}

impl Recipient {
    pub(super) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    pub(super) fn is_addressed_by(&self, push: &Push) -> bool {
        push.is_for(self.session.id(), self.uid.as_deref(), |name| self.groups.contains(name))
    }

    pub(super) fn keys(&self) -> Vec<Key> {
        let groups = self.groups.iter().map(|name| keys::of_group(name));
        keys::of_client(self.session.id(), self.uid.as_deref()).chain(groups).collect()
    }

    /// Returns this node's own pushes after a number, and whether older ones are gone.
    fn missed_in(&self, journal: &Journal, number: u64) -> (Vec<Push>, bool) {
        if journal.last_number() <= number {
            return (Vec::new(), false);
        }

        let keys: HashSet<Key> = self.keys().into_iter().collect();
        let entries = journal.after(number).filter(|entry| entry.keys.iter().any(|key| keys.contains(key)));
        let pushes =
            entries.map(|entry| push_of(entry.frame.clone())).filter(|push| self.is_addressed_by(push));
        (pushes.collect(), keys.iter().any(|key| journal.has_evicted(*key, number)))
    }
}

impl ClusterReach {
    /// Records whether the session is claimed by another gate.
    pub(in crate::cluster) fn set_leaving(&self, id: SessionId, is_leaving: bool) {
        let leaving = &mut self.state.lock().transits.leaving;
        if is_leaving {
            leaving.insert(id);
        } else {
            leaving.remove(&id);
        }
    }

    /// Removes a departed session from `groups`. Returns a frame with their names and its positions.
    pub(in crate::cluster) fn depart(&self, session: &Session, groups: &[LocalGroup]) -> Late {
        let generation = session.generation();
        let mut state = self.state.lock();
        if !state.transits.leaving.remove(&session.id()) {
            return Late::default();
        }

        let mut names = Vec::new();
        let mut emptied = Vec::new();
        let mut backlogs = Vec::new();
        for group in groups {
            match group.release(session) {
                Ok(Effect::Changed) => {}
                Ok(Effect::FirstOrLast) => emptied.push(group),
                Ok(Effect::Unchanged) | Err(_) => continue,
            }
            names.push(group.name().to_owned());
            backlogs.extend(state.takeovers.depart(group.digest(keys::of_group), session.id()));
        }

        let mut positions = state.sources.depart(session.id());
        let number = state.subscribers.journal().last_number();
        positions.push(SenderPosition { sender: self.mesh.id().0, number, is_unlinked: false });
        drop(state);

        // The positions include these pushes, so the next gate doesn't fetch them.
        for backlog in backlogs {
            backlog.send(&session.without_call(), &[]);
        }

        // Hooks are application code, so they run after unlocking.
        for group in emptied {
            group.report_change();
        }
        Late { groups: names, generation, positions, ..Late::default() }
    }

    /// Leaves a claimed session's pushes to its previous gate, until that hands over its groups.
    pub(in crate::cluster) fn expect(&self, session: &SessionState, from: NodeId) {
        let versions = session.client.as_ref().and_then(|client| client.versions.as_ref());
        let arriving = Arriving {
            generation: versions.map_or(0, |versions| versions.generation),
            from,
            claimed: session.groups.iter().cloned().collect(),
            left: Vec::new(),
        };

        let id = SessionId::of(session.session);
        let mut state = self.state.lock();
        state.sources.remove(id);
        state.transits.arriving.insert(id, arriving);
    }

    /// Keeps a session out of a group whose membership may still arrive from its previous gate.
    pub(in crate::cluster) fn note_left(&self, id: SessionId, group: &str) {
        if let Some(arriving) = self.state.lock().transits.arriving.get_mut(&id) {
            arriving.left.push(group.into());
        }
    }

    /// Adds a session to the groups that it brings from `from`, and fetches the pushes that it has missed.
    /// If `late` is `None`, that gate is lost and its deliveries are unknown, so nothing is fetched.
    pub(in crate::cluster) fn arrive(&self, session: &Session, from: NodeId, late: Option<&Late>) {
        let app = session.app();
        let listed = late.into_iter().flat_map(|late| &late.positions);
        let mut positions: BTreeMap<_, _> =
            listed.map(|position| (NodeId(position.sender), *position)).collect();
        let has_positions = !positions.is_empty();
        let own_number = positions.remove(&self.mesh.id()).map_or(0, |position| position.number);
        let own_number = if has_positions { own_number } else { u64::MAX };

        let Some((mut state, recipient)) = self.replay_own_pushes(session, from, late, own_number) else {
            return;
        };
        let claimed = state.transits.arriving.remove(&session.id()).map(|arriving| arriving.claimed);
        state.transits.arrived.insert(session.id(), Instant::now());
        let added: Vec<String> = recipient.groups.difference(&claimed.unwrap_or_default()).cloned().collect();

        let groups: Vec<LocalGroup> = recipient.groups.iter().map(|name| app.groups.local(name)).collect();
        let mut occupied = Vec::new();
        for group in &groups {
            if group.admit(session) == Ok(Effect::FirstOrLast) {
                occupied.push(group);
            }
        }

        // Subscribe first, so that each sender's response is followed by all of its later broadcasts.
        let now = Instant::now();
        state.sources.update(now, &app.groups, groups.iter().map(LocalGroup::name));
        let has_gap = has_positions && state.sources.arrive(now, &Arc::new(recipient), &positions);
        drop(state);

        if has_gap {
            report_gaps(std::slice::from_ref(session));
        }
        for group in occupied {
            group.report_change();
        }

        // The previous gate has added these during the move, and may stop before it asks for an arbitration.
        for name in &added {
            self.begin_arbitration(name, session);
        }
    }

    /// Sends an arriving session this node's own pushes after `number`. Returns the lock, because a push
    /// before the session has joined its groups would be lost. Returns `None` if it has closed.
    fn replay_own_pushes(
        &self,
        session: &Session,
        from: NodeId,
        late: Option<&Late>,
        mut number: u64,
    ) -> Option<(MutexGuard<'_, State>, Recipient)> {
        let recipients = std::slice::from_ref(session);
        // More pushes can follow while the lock is released, so loop until a pass finds none.
        loop {
            let state = self.state.lock();
            let arriving = state.transits.arriving.get(&session.id())?;
            if arriving.from != from {
                return None;
            }
            let recipient = arriving.recipient(session, late);
            let journal = state.subscribers.journal();
            let (pushes, has_gap) = recipient.missed_in(journal, number);
            if pushes.is_empty() && !has_gap {
                return Some((state, recipient));
            }
            number = journal.last_number();
            drop(state);

            if has_gap {
                report_gaps(recipients);
            }
            for push in pushes {
                push.send_counted(session.app(), recipients, &HashSet::new());
            }
        }
    }

    /// Tells a departed session's next gate which pushes to several groups it has received.
    pub(in crate::cluster) fn send_receipts(&self, session: &Session, receipts: Vec<u64>) {
        if !receipts.is_empty()
            && let Some(gate) = session.gate().and_then(|node| self.mesh.gate(node))
        {
            // A gate that misses this has lost the link, and notifies the client.
            gate.send(Late { session: session.id().get(), receipts, ..Late::default() }).ok();
        }
    }

    /// Records a previous gate's receipts, and passes them on if the session has moved again.
    pub(in crate::cluster) fn handle_receipts(&self, session: &Session, receipts: &[u64]) {
        let inherited = session.app().groups.receipts().inherit(session.id(), receipts);
        // Both gates accept pushes until the previous one learns that the session is installed here.
        if inherited.has_duplicate {
            report_gaps(std::slice::from_ref(session));
        }
        self.send_receipts(session, inherited.added);
    }

    /// Forgets a session that has ended.
    pub(in crate::cluster) fn end(&self, id: SessionId) {
        let mut state = self.state.lock();
        state.transits.leaving.remove(&id);
        state.transits.arriving.remove(&id);
        state.sources.remove(id);
    }
}
