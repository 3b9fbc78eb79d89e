//! [`Roster`]: tells the process about a room's clients ahead of the jobs that need them. Asking would block
//! the process, and a posted handler would see its caller as it is later, perhaps after a logout.

use dunlin::{Claims, Room, Session};
use foldhash::HashMap;
use serde_json::json;

use super::wire::{Job, Kind};
use crate::embedder::{Embedder, Slot, identity};
use crate::payload::claims_json;

/// The facts that were last sent.
#[derive(Default)]
pub(super) struct Roster {
    clients: HashMap<Slot, Facts>,
    members: Vec<Slot>,
    /// The embedder's, from just before the members were listed.
    members_version: Option<u64>,
}

#[derive(PartialEq)]
struct Facts {
    is_connected: bool,
    claims: Option<Claims>,
}

impl Roster {
    /// Sends a client's facts if they have changed, and returns its slot.
    pub(super) fn introduce(
        &mut self,
        embedder: &Embedder,
        session: &Session,
        send: impl Fn(&Job<'_>),
    ) -> Slot {
        let slot = embedder.slot_of(session);
        let facts = Facts { is_connected: session.is_connected(), claims: session.get() };

        if self.clients.get(&slot) != Some(&facts) {
            send(&Job {
                slot,
                number: facts.is_connected.into(),
                detail: &identity(session).to_string(),
                payload: claims_json(facts.claims.as_ref()).to_string().as_bytes(),
                ..Job::new(Kind::Client)
            });
            self.clients.insert(slot, facts);
        }
        slot
    }

    /// Makes the members current for the next job.
    pub(super) fn list(&mut self, embedder: &Embedder, room: &Room, send: impl Fn(&Job<'_>)) {
        let version = embedder.members_version();
        if std::mem::replace(&mut self.members_version, version) == version && version.is_some() {
            return send(&Job::new(Kind::Members));
        }

        let members = room.members();
        let slots: Vec<_> = members.iter().map(|member| self.introduce(embedder, member, &send)).collect();
        let changed = if slots == self.members { String::new() } else { json!(slots).to_string() };
        send(&Job { payload: changed.as_bytes(), ..Job::new(Kind::Members) });
        self.members = slots;
    }

    /// Forgets the released slots. Call it only while no posted job can still use them.
    pub(super) fn release(&mut self, embedder: &Embedder, send: impl Fn(&Job<'_>)) {
        for slot in embedder.take_released() {
            self.clients.remove(&slot);
            send(&Job { slot, ..Job::new(Kind::Release) });
        }
    }
}
