//! This node's new members that may still be members on another node, and the broadcasts that are held back
//! for them until that is known. `joins.rs` asks the other nodes.
//!
//! Invariant: a takeover ends only with an empty backlog, so no later broadcast overtakes one in it.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use dunlin_ids::NodeId;
use tokio::sync::watch;

use super::keys::{self, Key};
use super::positions::Positions;
use super::report_gaps;
use super::source::Skipped;
use crate::context::AppContext;
use crate::reach::Push;
use crate::session::{Session, SessionId};

/// A backlog's capacity in bytes. All backlogs share the payloads.
const BACKLOG_LEN_MAX: usize = 8 << 20;
/// Bytes charged per push on top of its payload, which caps a backlog at 16,384 pushes.
const OVERHEAD: usize = 512;

#[derive(Default)]
pub(super) struct Takeovers {
    /// Oldest first.
    by_group: HashMap<Key, Vec<Entry>>,
    last_id: u64,
    /// The nodes that have missed a takeover's deadline, and may still give the membership up.
    overdue: HashMap<(Key, SessionId), Vec<NodeId>>,
}

struct Entry {
    id: u64,
    session: SessionId,
    backlog: Backlog,
    /// Set by the first push that is held back. The channel closes when the takeover ends.
    ending: Option<watch::Sender<()>>,
}

/// Other nodes' broadcasts for one new member, in the order of their arrival.
#[derive(Default)]
pub(super) struct Backlog {
    pushes: Vec<HeldPush>,
    /// Includes the pushes that didn't fit.
    len: usize,
}

struct HeldPush {
    sender: NodeId,
    number: u64,
    /// The member's generation when the push arrived.
    generation: u32,
    push: Arc<Push>,
}

impl Takeovers {
    /// Returns the takeover's ID.
    pub(super) fn begin(&mut self, key: Key, session: SessionId) -> u64 {
        self.last_id += 1;
        let entry = Entry { id: self.last_id, session, backlog: Backlog::default(), ending: None };
        self.by_group.entry(key).or_default().push(entry);
        self.last_id
    }

    pub(super) fn contains(&self, key: Key, session: SessionId) -> bool {
        self.by_group.get(&key).is_some_and(|entries| entries.iter().any(|entry| entry.session == session))
    }

    pub(super) fn overdue_holders(&self, key: Key, session: SessionId) -> &[NodeId] {
        self.overdue.get(&(key, session)).map(Vec::as_slice).unwrap_or_default()
    }

    pub(super) fn add_overdue(&mut self, key: Key, session: SessionId, holder: NodeId) {
        self.overdue.entry((key, session)).or_default().push(holder);
    }

    pub(super) fn remove_overdue(&mut self, key: Key, session: SessionId, holder: NodeId) {
        let Some(holders) = self.overdue.get_mut(&(key, session)) else { return };
        if let Some(index) = holders.iter().position(|node| *node == holder) {
            holders.swap_remove(index);
        }
        if holders.is_empty() {
            self.overdue.remove(&(key, session));
        }
    }

    /// Returns the shared IDs of the new members of a push's groups that are being taken over.
    pub(super) fn members(&self, app: &AppContext, push: &Push, keys: &[Key]) -> BTreeSet<u64> {
        let mut members = BTreeSet::new();
        for (name, key) in push.to.groups().iter().zip(keys) {
            let Some(entries) = self.by_group.get(key) else { continue };
            let Some(group) = app.groups.find(name) else { continue };
            let added = entries.iter().filter_map(|entry| group.member(entry.session));
            members.extend(added.map(|member| member.shared_id().get()));
        }
        members
    }

    /// Adds a sender's push to the backlogs of its new recipients, and those to `skipped`. Call it after
    /// finding the recipients, so that it sees a member that another thread has just added.
    pub(super) fn hold(
        &mut self,
        app: &AppContext,
        (sender, number): (NodeId, u64),
        push: &Push,
        skipped: &mut Skipped,
    ) {
        if self.by_group.is_empty() {
            return;
        }

        let mut shared = None;
        for group in push.to.groups().iter().filter_map(|name| app.groups.find(name)) {
            let Some(entries) = self.by_group.get_mut(&group.digest(keys::of_group)) else { continue };
            // A session that has left and joined again has two entries, and the later one counts.
            for entry in entries.iter_mut().rev() {
                let Some(member) = group.member(entry.session) else { continue };
                if push.skips(&member) || skipped.sessions.contains(&entry.session) {
                    continue;
                }

                let push = Arc::clone(shared.get_or_insert_with(|| Arc::new(push.clone())));
                entry.backlog.add(HeldPush { sender, number, generation: member.generation(), push });
                entry.ending.get_or_insert_with(|| watch::Sender::new(()));
                skipped.sessions.insert(entry.session);
                skipped.deferred += 1;
            }
        }
    }

    /// Returns channels that close once the pushes that have been held back so far are sent.
    pub(super) fn watch_backlogs(&self) -> Vec<watch::Receiver<()>> {
        let endings = self.by_group.values().flatten().filter_map(|entry| entry.ending.as_ref());
        endings.map(watch::Sender::subscribe).collect()
    }

    /// Takes a takeover's backlog, or ends the takeover if that is empty.
    pub(super) fn drain_or_end(&mut self, key: Key, id: u64) -> Option<Backlog> {
        let entries = self.by_group.get_mut(&key)?;
        let entry = entries.iter_mut().find(|entry| entry.id == id)?;
        if entry.backlog.len > 0 {
            return Some(std::mem::take(&mut entry.backlog));
        }

        entries.retain(|entry| entry.id != id);
        if entries.is_empty() {
            self.by_group.remove(&key);
        }
        None
    }

    /// Takes the backlogs of a member that moves to another gate.
    pub(super) fn depart(&mut self, key: Key, session: SessionId) -> Vec<Backlog> {
        let Some(entries) = self.by_group.get_mut(&key) else { return Vec::new() };
        let own = entries.iter_mut().filter(|entry| entry.session == session);
        own.map(|entry| std::mem::take(&mut entry.backlog)).collect()
    }
}

impl Backlog {
    fn add(&mut self, held: HeldPush) {
        self.len = self.len.saturating_add(held.push.content.body.len() + OVERHEAD);
        if self.len <= BACKLOG_LEN_MAX {
            self.pushes.push(held);
        }
    }

    /// Sends the pushes, except those that the previous holders have `delivered`, and those for a user who
    /// has logged out. Push filters run, so the caller must hold no lock.
    pub(super) fn send(self, session: &Session, delivered: &[Positions]) {
        let recipients = std::slice::from_ref(session);
        for HeldPush { sender, number, generation, push } in self.pushes {
            let is_delivered = delivered.iter().any(|positions| positions.includes(sender, number));
            if !is_delivered && generation == session.generation() {
                push.send_counted(session.app(), recipients, &HashSet::new());
            }
        }

        if self.len > BACKLOG_LEN_MAX {
            report_gaps(recipients);
        }
    }
}
