//! Tells a client which room it has entered, and recognizes the client's ticket when it returns.

use super::Room;
use crate::room::state::event::RoomOpened;
use crate::room::state::ticket::{CallDigest, Creator, Ticket};
use crate::service::Call;

impl Room {
    /// Sends [`RoomOpened`] for an entering call, if its client has announced it.
    pub(in crate::room) fn send_opened(&self, call: &Call, is_creator: bool) {
        let Some(announcement) = call.announcement.as_deref() else { return };
        let Some(opening) = self.lock().opening else { return };

        let rejoin = self.table().options.rejoin;
        let opened = RoomOpened::new(self.service(), self.key(), opening, rejoin);
        let mut opened = opened.with_past(&self.lock().past_timelines);
        if let Some(stay) = &announcement.stay {
            opened.stay = Some(stay.id);
            opened.ticket = Some(self.issue_ticket(call, is_creator));
        }

        // A client that cannot be notified is disconnected.
        call.session().push(&opened).ok();
    }

    fn issue_ticket(&self, call: &Call, is_creator: bool) -> String {
        let mut locked = self.lock();
        if is_creator {
            let session = call.session();
            let known = locked.identity.creator.take().map(|creator| creator.secret);
            let secret = known.or_else(|| session.app().tokens.room_key());
            let creator = |secret| Creator { secret, call: digest_of(call), session: session.id() };
            locked.identity.creator = secret.map(creator).map(Box::new);
        }

        let ticket = locked.identity.ticket(self.key(), is_creator).to_string();
        let is_first = !std::mem::replace(&mut locked.has_issued_ticket, true);
        drop(locked);

        // After a crash, the ticket is worthless unless the store knows the room.
        if is_first {
            drop(self.save());
        }
        ticket
    }

    /// Whether a call returns to this very room. `None` if it has no ticket for the room's key.
    pub(in crate::room) fn accepts_ticket(&self, call: &Call, is_creator: bool) -> Option<bool> {
        let ticket = ticket_of(call)?;
        if ticket.key != self.key() {
            return None;
        }
        let creation = if is_creator { Some(digest_of(call)) } else { None };
        Some(self.lock().identity.accepts(ticket, creation.as_ref()))
    }

    /// Whether a call is only meant for a previous room with this key.
    pub(in crate::room) fn is_wrong_for(&self, call: &Call, is_creator: bool) -> bool {
        self.accepts_ticket(call, is_creator) == Some(false) && (is_creator || !may_start_over(call))
    }
}

fn digest_of(call: &Call) -> CallDigest {
    CallDigest::new(call.route(), call.body())
}

/// Returns the ticket of a call with which a client returns to its room.
pub(in crate::room) fn ticket_of(call: &Call) -> Option<Ticket<'_>> {
    Ticket::parse(call.stay()?.ticket.as_deref()?)
}

/// Whether the client accepts another room with the same key, if that of its ticket is gone.
pub(in crate::room) fn may_start_over(call: &Call) -> bool {
    call.stay().is_some_and(|stay| stay.opens)
}
