//! Cluster-wide pushes, which every node delivers to its own clients, and the groups of sessions that move in
//! the meantime. `journal.rs` explains how duplicates and losses are avoided.
//!
//! Invariants: only one gate at a time delivers these pushes to a session. A session leaves and joins its
//! groups under the lock that a push holds to find its recipients. No application code runs under that lock.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use dunlin_cluster::Peer;
use dunlin_cluster::frame::{Late, SessionState};
use dunlin_ids::NodeId;
use dunlin_lock::Mutex;
use tokio::time::Instant;

use super::journal::{Journal, Received};
use crate::cluster::mesh::delivery::notify;
use crate::context::AppContext;
use crate::event::SessionGap;
use crate::group::{Delivery, Group, deliver};
use crate::session::{Outgoing, PushContent, Session, SessionId};

/// A push that is sent to every node, which delivers it with
/// [`Cluster::push_here`](crate::Cluster::push_here). Most applications use `Clients` from `dunlin-reach`,
/// which does this for you.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterPush {
    /// A random ID, the same on all nodes. It lets a session that is moving to another gate receive the push
    /// once, if the push reaches both gates within a second. If it is 0, the session may miss the push or
    /// receive it twice.
    pub id: u64,
    /// A random ID for the series of pushes that `number` counts, or 0. A moving session receives a numbered
    /// push once, or a gap notice, however long the push is delayed.
    pub sender: u64,
    /// Counts the sender's pushes from 1. A gap notice that stands in for some of them has 0.
    pub number: u64,
    /// The event's name.
    pub route: String,
    /// Encoded payload.
    pub body: Bytes,
    /// Whether the payload is JSON text, which some clients need escaped.
    pub is_text: bool,
    /// See [`Event::coalesce_key`](crate::Event::coalesce_key).
    pub coalesce_key: Option<u64>,
    /// The clients that receive the push.
    pub to: Audience,
    /// IDs of sessions to exclude.
    pub except: BTreeSet<u64>,
}

/// The recipients of a [`ClusterPush`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Audience {
    /// The members of the groups with this name.
    Group(String),
    /// All sessions of these users.
    Users(Vec<String>),
    /// One session.
    Session(SessionId),
    /// All clients. Deliver it with [`Cluster::push_among`](crate::Cluster::push_among).
    All,
    /// The members of these groups. A session that is in several receives the push once.
    Groups(Vec<String>),
}

/// A moving session, with the groups that move along.
pub(super) struct Recipient {
    pub(super) id: SessionId,
    pub(super) uid: Option<Arc<str>>,
    pub(super) groups: HashSet<String>,
    pub(super) connected_at: Instant,
}

impl Recipient {
    fn new<'a>(session: &Session, groups: impl IntoIterator<Item = &'a Group>) -> Self {
        let groups = groups.into_iter().map(|group| group.name().to_owned()).collect();
        Self { id: session.id(), uid: session.uid(), groups, connected_at: session.connected_at() }
    }
}

/// When a session's last move to this gate was complete.
struct CameAt(Instant);

impl ClusterPush {
    /// Creates a push with a new ID. The payload is sent unchanged.
    #[must_use]
    pub fn raw(route: impl Into<String>, body: impl Into<Bytes>, to: Audience) -> Self {
        let id = fastrand::u64(1..);
        let route = route.into();
        let body = body.into();
        Self {
            id,
            sender: 0,
            number: 0,
            route,
            body,
            is_text: false,
            coalesce_key: None,
            to,
            except: BTreeSet::new(),
        }
    }

    pub(super) fn is_for(&self, Recipient { id, uid, groups, .. }: &Recipient) -> bool {
        let is_named = match &self.to {
            Audience::Group(name) => groups.contains(name),
            Audience::Groups(names) => names.iter().any(|name| groups.contains(name)),
            Audience::Users(uids) => uid.as_deref().is_some_and(|uid| uids.iter().any(|named| named == uid)),
            Audience::Session(named) => named == id,
            Audience::All => true,
        };
        is_named && !self.except.contains(&id.get())
    }

    /// Sends the push to its recipients on this node. `transits` is `None` if sessions can't move.
    pub(in crate::cluster) fn deliver(
        self,
        app: &AppContext,
        transits: Option<&Transits>,
        known: &[Session],
    ) -> Delivery {
        let push = Arc::new(self);
        let mut state = transits.map(|transits| transits.0.lock());
        let is_own = |session: &Session| match &state {
            Some(state) => state.delivers_to(session),
            None => !session.is_remote(),
        };
        let sessions = push.recipients(app, known, is_own);

        // Two gates can only compare their deliveries of a push that has an ID or a number.
        let have_it = match &mut state {
            Some(state) if push.id != 0 || push.sender != 0 => state.add(&push),
            _ => HashSet::new(),
        };
        drop(state);

        push.send(app, &sessions, &have_it)
    }

    fn recipients(
        &self,
        app: &AppContext,
        known: &[Session],
        is_own: impl Fn(&Session) -> bool,
    ) -> Arc<[Session]> {
        let members = |name: &String| app.groups.get(name).map(|group| group.snapshot()).unwrap_or_default();
        match &self.to {
            Audience::Group(name) => members(name),
            Audience::Groups(names) => {
                let mut seen = HashSet::new();
                let mut sessions = Vec::new();
                for member in names.iter().flat_map(|name| members(name).to_vec()) {
                    if seen.insert(member.id()) {
                        sessions.push(member);
                    }
                }
                sessions.into()
            }
            Audience::Users(uids) => {
                uids.iter().flat_map(|uid| app.sessions.of_uid(uid)).filter(is_own).collect()
            }
            Audience::Session(id) => {
                known.iter().filter(|session| session.id() == *id && is_own(session)).cloned().collect()
            }
            Audience::All => known.iter().filter(|session| is_own(session)).cloned().collect(),
        }
    }

    fn send(&self, app: &AppContext, sessions: &[Session], have_it: &HashSet<SessionId>) -> Delivery {
        let content = PushContent {
            route: self.route.as_str().into(),
            body: self.body.clone(),
            is_text: self.is_text,
            coalesce_key: self.coalesce_key,
        };

        let lacks_it = |session: &Session| {
            !self.except.contains(&session.id().get()) && !have_it.contains(&session.id())
        };

        let delivery = deliver(app, sessions, &mut Outgoing::new(app, content), lacks_it);
        // An error means that the packet is too long, for every recipient.
        delivery.unwrap_or(Delivery { queued: 0, refused: sessions.len() })
    }
}

/// Sessions in transit to or from this gate, and the pushes that they may need.
#[derive(Default)]
pub(in crate::cluster) struct Transits(Mutex<State>);

#[derive(Default)]
struct State {
    journal: Journal,
    /// Sessions that another gate has claimed, with the time of the claim.
    leaving: HashMap<SessionId, Instant>,
    arriving: HashMap<SessionId, Arriving>,
}

/// A session that has moved here, and whose previous gate still has its groups.
struct Arriving {
    from: NodeId,
    began: Instant,
    /// The groups at the time of the claim.
    claimed: Vec<String>,
    /// The session's generation at that time.
    generation: u32,
    /// Groups that the session was removed from here while its memberships were in transit.
    left: Vec<Arc<str>>,
}

impl State {
    fn delivers_to(&self, session: &Session) -> bool {
        let id = session.id();
        !self.arriving.contains_key(&id) && (!session.is_remote() || self.leaving.contains_key(&id))
    }

    fn add(&mut self, push: &Arc<ClusterPush>) -> HashSet<SessionId> {
        let is_in_use = !self.leaving.is_empty() || !self.arriving.is_empty();
        self.journal.add(Instant::now(), push.clone(), is_in_use)
    }
}

impl Transits {
    /// Records whether the session is claimed by another gate.
    pub(super) fn set_leaving(&self, id: SessionId, is_leaving: bool) {
        let mut state = self.0.lock();
        if is_leaving {
            state.leaving.insert(id, Instant::now());
        } else {
            state.leaving.remove(&id);
        }
    }

    /// Removes a departed session from `groups`. Returns a frame with their names and the pushes it received.
    pub(super) fn depart(&self, session: &Session, groups: &[Group]) -> Late {
        let generation = session.generation();
        let came_at = session.take_scratch().map_or(session.connected_at(), |CameAt(at)| at);
        let mut state = self.0.lock();
        let Some(began) = state.leaving.remove(&session.id()) else { return Late::default() };
        let mut left = Vec::new();
        let mut emptied = Vec::new();
        for group in groups {
            let Ok(was_last) = group.release(session) else { continue };
            left.push(group);
            if was_last {
                emptied.push(group);
            }
        }

        let recipient = Recipient::new(session, left.iter().copied());
        let received = state.journal.depart(&recipient, came_at, began);
        drop(state);

        // Hooks are application code, so they run after unlocking.
        for group in emptied {
            group.run_hooks();
        }
        Late { groups: left.iter().map(|group| group.name().to_owned()).collect(), generation, ..received }
    }

    pub(super) fn expect(&self, session: &SessionState, from: &Peer) {
        let versions = session.client.as_ref().and_then(|client| client.versions.as_ref());
        let arriving = Arriving {
            generation: versions.map_or(0, |versions| versions.generation),
            from: from.node_id(),
            began: Instant::now(),
            claimed: session.groups.clone(),
            left: Vec::new(),
        };
        self.0.lock().arriving.insert(SessionId::of(session.session), arriving);
    }

    /// Keeps a session out of a group whose membership may still arrive from its previous gate.
    pub(in crate::cluster) fn note_left(&self, id: SessionId, group: &str) {
        if let Some(arriving) = self.0.lock().arriving.get_mut(&id) {
            arriving.left.push(group.into());
        }
    }

    /// Replays the pushes that a session missed, then adds it to the groups that it brings from `from`. If
    /// `late` is `None`, that gate is lost and its deliveries are unknown, so nothing is replayed.
    pub(super) fn arrive(&self, session: &Session, from: NodeId, late: Option<&Late>) {
        let id = session.id();
        let app = session.app();
        let mut state = self.0.lock();
        let Some(arriving) = state.arriving.get(&id).filter(|arriving| arriving.from == from) else { return };
        let names = late.map_or(&arriving.claimed, |late| &late.groups);
        let generation = late.map_or(arriving.generation, |late| late.generation);
        let mut groups: Vec<Group> = names.iter().map(|name| app.groups.group(name)).collect();

        // A group that the session has already joined here has been delivering to it, so don't replay.
        groups.retain(|group| !group.contains(session));
        let received = late.map(|done| Received::new(done, arriving.began));
        let mut has_gap = received.as_ref().is_some_and(|received| state.journal.has_gap(received));

        // More pushes can arrive during a replay, so loop until a pass under the lock finds none.
        let mut position = 0;
        let recipient = loop {
            // The session may have closed while the lock was released.
            let Some(Arriving { left, .. }) = state.arriving.get(&id) else { return };
            groups.retain(|group| left.iter().all(|left| **left != *group.name()));
            // A logout on this gate couldn't end the memberships that were in transit.
            if generation < session.generation() {
                groups.clear();
            }
            let recipient = Recipient::new(session, &groups);
            let missed =
                received.as_ref().map(|received| state.journal.missed(&recipient, received, position));
            let Some(missed) = missed.filter(|missed| has_gap || !missed.is_empty()) else { break recipient };

            // Remember where to continue, and send outside the lock, as `deliver` does.
            position = state.journal.end();
            drop(state);
            if std::mem::take(&mut has_gap) {
                notify(session, &SessionGap::counted(SessionGap::LINK));
            }
            for push in missed {
                push.send(app, std::slice::from_ref(session), &HashSet::new());
            }
            state = self.0.lock();
        };

        // Keep the lock from the last pass until the session has joined, or a push in between would be lost.
        state.arriving.remove(&id);

        // Some pushes that the previous gate delivered have yet to arrive here. Skip them when they do.
        if let Some(received) = received {
            state.journal.expect(Instant::now(), recipient, received);
        }

        session.with_scratch(|| CameAt(Instant::now()), |_| ());
        let mut occupied = Vec::new();
        for group in &groups {
            let is_first_member = group.admit(session) == Ok(true);
            if is_first_member {
                occupied.push(group);
            }
        }
        drop(state);

        // Hooks are application code, so they run after unlocking.
        for group in occupied {
            group.run_hooks();
        }
    }

    pub(super) fn end(&self, id: SessionId) {
        let mut state = self.0.lock();
        state.leaving.remove(&id);
        state.arriving.remove(&id);
        state.journal.remove(id);
    }
}
