//! [`Roster`]: tells the process about a room's clients ahead of the turns that need them. Asking would block
//! the process, and a posted handler would see its caller as it is later, perhaps after a logout.

use dunlin::{Claims, Session};
use foldhash::HashMap;
use serde_json::json;

use super::wire::{Kind, Turn};
use crate::host::{Host, Slot, identity, is_connected};

/// The facts that were last sent.
#[derive(Default)]
pub(super) struct Roster {
    clients: HashMap<Slot, Facts>,
    members: Vec<Slot>,
}

#[derive(PartialEq)]
struct Facts {
    is_connected: bool,
    claims: Option<Claims>,
}

impl Roster {
    /// Sends a client's facts if they have changed, and returns its slot.
    pub(super) fn introduce(&mut self, host: &Host, session: &Session, send: impl Fn(&Turn<'_>)) -> Slot {
        let slot = host.slot_of(session);
        let facts = Facts { is_connected: is_connected(session), claims: session.get() };
        if self.clients.get(&slot) != Some(&facts) {
            send(&Turn {
                slot,
                number: facts.is_connected.into(),
                detail: &identity(session).to_string(),
                payload: json!(facts.claims).to_string().as_bytes(),
                ..Turn::new(Kind::Client)
            });
            self.clients.insert(slot, facts);
        }
        slot
    }

    /// Makes the members current for the next turn.
    pub(super) fn list(&mut self, host: &Host, members: &[Session], send: impl Fn(&Turn<'_>)) {
        let slots: Vec<_> = members.iter().map(|member| self.introduce(host, member, &send)).collect();
        let changed = if slots == self.members { String::new() } else { json!(slots).to_string() };
        send(&Turn { payload: changed.as_bytes(), ..Turn::new(Kind::Members) });
        self.members = slots;
    }

    /// Forgets the released slots. Call it only while no posted turn can still use them.
    pub(super) fn release(&mut self, host: &Host, send: impl Fn(&Turn<'_>)) {
        for slot in host.take_released() {
            self.clients.remove(&slot);
            send(&Turn { slot, ..Turn::new(Kind::Release) });
        }
    }
}
