//! [`Ticket`]: names one room, for a client that returns to it. A key doesn't, because the next room can have
//! the same one.

use std::fmt;

use dunlin_ids::SessionId;
use serde::{Deserialize, Serialize};
use sha1_smol::Sha1;

/// What tells a room from all others with its key. It lasts through moves and loads.
#[derive(Debug, Clone, Default)]
pub(in crate::room) struct Identity {
    /// Rooms that releases 0.1.x stored have 0.
    pub(in crate::room) number: u64,
    pub(in crate::room) creator: Option<Box<Creator>>,
}

/// The stay that created the room. It may repeat its `create` call there, until the room removes it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::room) struct Creator {
    /// Only in its ticket. Others know the key too, but must not run the `create` handler.
    pub(in crate::room) secret: String,
    /// Keeps it from changing the room's settings with another payload.
    pub(in crate::room) call: CallDigest,
    /// The session with which it last entered.
    pub(in crate::room) session: SessionId,
}

/// A hash of a call's route and payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::room) struct CallDigest(String);

impl CallDigest {
    pub(in crate::room) fn new(route: &str, payload: &[u8]) -> Self {
        let mut hash = Sha1::new();
        for part in [route.as_bytes(), b"\0", payload] {
            hash.update(part);
        }
        Self(hash.digest().to_string())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::room) struct Ticket<'a> {
    pub(in crate::room) key: &'a str,
    number: u64,
    /// Empty, except in the creator's ticket.
    secret: &'a str,
}

impl Identity {
    pub(in crate::room) fn ticket<'a>(&'a self, key: &'a str, is_creator: bool) -> Ticket<'a> {
        let secret = match self.creator.as_deref() {
            Some(creator) if is_creator => &*creator.secret,
            _ => "",
        };
        Ticket { key, number: self.number, secret }
    }

    /// Whether a ticket for this room's key is for this room. A call to a `create` route passes its digest.
    pub(in crate::room) fn accepts(&self, ticket: Ticket<'_>, creation: Option<&CallDigest>) -> bool {
        let is_creators = |call: &CallDigest| {
            self.creator
                .as_deref()
                .is_some_and(|creator| creator.secret == ticket.secret && creator.call == *call)
        };
        ticket.number == self.number && creation.is_none_or(is_creators)
    }

    /// A `create` route doesn't check for a ban as the room's other entering routes would.
    pub(in crate::room) fn handle_removed(&mut self, session: SessionId) {
        self.creator.take_if(|creator| creator.session == session);
    }
}

impl<'a> Ticket<'a> {
    pub(in crate::room) fn parse(text: &'a str) -> Option<Self> {
        let (number, rest) = text.split_once('.')?;
        let (secret, key) = rest.split_once('.')?;
        Some(Self { key, number: u64::from_str_radix(number, 16).ok()?, secret })
    }
}

impl fmt::Display for Ticket<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{}.{}", self.number, self.secret, self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_fits_only_its_room_and_only_the_creators_fits_the_call_that_created_it() {
        let [call, other_call] = [b"1", b"2"].map(|payload| CallDigest::new("Match.create", payload));
        let creator = Creator { secret: "5ec2e7".to_owned(), call: call.clone(), session: SessionId::NONE };
        let mut room = Identity { number: 7, creator: Some(Box::new(creator)) };
        let next_room = Identity { number: 8, ..room.clone() };
        let guests = room.ticket("a.b", false).to_string();
        let creators = room.ticket("a.b", true).to_string();
        let [guests, creators] = [&guests, &creators].map(|text| Ticket::parse(text).unwrap());

        assert_eq!(guests.key, "a.b");
        assert!(room.accepts(guests, None) && !room.accepts(guests, Some(&call)));
        assert!(room.accepts(creators, Some(&call)) && !room.accepts(creators, Some(&other_call)));
        assert!(!next_room.accepts(creators, Some(&call)));

        room.handle_removed(SessionId::NONE);
        assert!(!room.accepts(creators, Some(&call)) && !room.accepts(guests, Some(&call)));
    }
}
