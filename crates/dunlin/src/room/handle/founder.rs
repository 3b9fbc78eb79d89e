//! Counts an open room toward the address of its first member, so that one address can't hold a whole node.

use std::net::IpAddr;
use std::sync::Arc;

use dunlin_net::is_internal;
use parking_lot::Mutex;

use super::Room;
use crate::room::state::openings::Ledger;
use crate::session::Session;

/// Keeps a room in its node's ledger until it is dropped.
pub(super) struct Founder {
    ledger: Arc<Mutex<Ledger>>,
    address: IpAddr,
}

impl Room {
    /// Makes a new member's address the room's founder, unless it has one.
    pub(super) fn note_founder(&self, member: &Session) {
        if self.is_built_in() || member.app().gate.rooms_per_address_max.is_none() {
            return;
        }
        let (Some(address), Ok(started)) = (limited_address(member), self.table().started()) else { return };

        let mut locked = self.lock();
        if locked.founder.is_none() && !locked.life.is_ending() {
            let ledger = started.parts.rooms.ledger.clone();
            ledger.lock().hold(address);
            locked.founder = Some(Box::new(Founder { ledger, address }));
        }
    }
}

impl Drop for Founder {
    fn drop(&mut self) {
        self.ledger.lock().release(self.address);
    }
}

/// Returns the client's address if it has limits. A proxy's has none.
pub(in crate::room) fn limited_address(session: &Session) -> Option<IpAddr> {
    let gate = &session.app().gate;
    let address = session.remote_addr()?.ip();
    let is_limited =
        if is_internal(address) { gate.limits_private_addresses } else { gate.limits_public_addresses };
    if is_limited { Some(address) } else { None }
}
