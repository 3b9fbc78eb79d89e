//! The rooms that a session is in: local ones, and remote ones to which its gate forwards calls.

pub(in crate::room) mod logout;

use std::sync::Arc;

use dunlin_cluster_proto::rooms::RoomToken;
#[cfg(feature = "cluster")]
use dunlin_cluster_proto::rooms::{RoomId, RoomKey};
use dunlin_ids::NodeId;

use super::Room;
use crate::room::state::Left;
use crate::room::state::event::RoomLeft;
use crate::room::state::session_rooms::SessionRooms;
use crate::service::{RouteInfo, Strand};
use crate::session::Session;

/// A room that a session has entered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Membership {
    Here(Room),
    Away(RemoteRoom),
}

/// The address of a room on another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RemoteRoom {
    // This field comes first, so that most comparisons don't read a string.
    pub(crate) token: RoomToken,
    pub(crate) service: Arc<str>,
    pub(crate) key: Arc<str>,
    pub(crate) host: NodeId,
}

#[cfg(feature = "cluster")]
impl RemoteRoom {
    pub(crate) fn id(&self) -> RoomId {
        RoomId { key: RoomKey::new(self.service.clone(), self.key.clone()), token: self.token }
    }
}

impl Membership {
    pub(crate) fn service(&self) -> &str {
        match self {
            Self::Here(room) => room.service(),
            Self::Away(room) => &room.service,
        }
    }

    pub(crate) fn key(&self) -> &str {
        match self {
            Self::Here(room) => room.key(),
            Self::Away(room) => &room.key,
        }
    }

    pub(crate) fn strand(&self) -> Strand {
        Strand::of_room(self.service(), self.key())
    }

    /// The room's host, if it is another node.
    pub(crate) const fn host(&self) -> Option<NodeId> {
        match self {
            Self::Here(_) => None,
            Self::Away(room) => Some(room.host),
        }
    }

    /// Returns the client's notice that a handler has replaced this room with `next_key`, if that is another
    /// room. No response can tell the client, whose own request may even have failed.
    pub(crate) fn change_notice(&self, next_key: &str) -> Option<RoomLeft> {
        if self.key() == next_key { None } else { Some(self.left_notice()) }
    }

    /// Returns the client's notice that the server has taken it out of this room, on its way to another.
    pub(in crate::room) fn left_notice(&self) -> RoomLeft {
        RoomLeft {
            service: self.service().to_owned(),
            room: self.key().to_owned(),
            reason: "changed".to_owned(),
        }
    }

    /// Removes the session from this room, because it has entered another one.
    pub(crate) fn leave(&self, session: &Session) {
        self.leave_because(session, Left::Changed);
    }

    /// Removes the session from this room. `why` must be [`Left::Changed`] or [`Left::Released`].
    pub(crate) fn leave_because(&self, session: &Session, why: Left) {
        match self {
            Self::Here(room) => drop(room.leave(session, why)),
            Self::Away(room) => {
                if let Some(cluster) = session.app().room_cluster.get() {
                    cluster.leave_room(session, room, why);
                }
            }
        }
    }
}

impl SessionRooms<Membership> {
    /// Finds the session's room by service and key. Without a key, this is [`room_of`](Self::room_of).
    pub(crate) fn find(&self, service: &str, key: Option<&str>) -> Option<&Membership> {
        let Some(key) = key else { return self.room_of(service) };
        self.all().find(|membership| membership.key() == key && membership.service() == service)
    }

    /// Like [`enter`](Self::enter), but also drops the room's older addresses, which a session that can be in
    /// several of the service's rooms would otherwise keep. It must leave the room that this one supersedes,
    /// too: a host that is cut off from the key's owner keeps running it, and would keep pushing.
    pub(crate) fn enter_membership(&mut self, membership: Membership, has_many: bool) -> Option<Membership> {
        let (service, key, token) = match &membership {
            Membership::Here(room) => (room.service().clone(), room.key(), room.token()),
            Membership::Away(room) => (room.service.clone(), &*room.key, room.token),
        };
        let is_earlier = |other: &Membership| match other {
            Membership::Away(room) => room.token <= token && *room.key == *key && room.service == service,
            Membership::Here(_) => false,
        };
        let earlier = if has_many {
            self.leave_where(|other| *other != membership && is_earlier(other))
        } else {
            Vec::new()
        };

        // An address with the same token names this very room, which has moved to this node.
        let is_superseded =
            |other: &Membership| matches!(other, Membership::Away(room) if room.token < token);
        let superseded = earlier.into_iter().find(is_superseded);
        self.enter(&service, membership, has_many).or(superseded)
    }
}

/// Runs `work` on a session's rooms. Returns `None` if the session has closed.
pub(crate) fn with_session_rooms<T>(
    session: &Session,
    work: impl FnOnce(&mut SessionRooms<Membership>) -> T,
) -> Option<T> {
    // Membership moves with the session, so don't store it as a value that pins the session to its gate.
    session.with_scratch(SessionRooms::default, work)
}

impl Session {
    /// Returns the session's current room of a service, if this node hosts it.
    pub(in crate::room) fn local_room(&self, service: &str) -> Option<Room> {
        self.read_scratch(|rooms: &SessionRooms<Membership>| match rooms.room_of(service)? {
            Membership::Here(room) => Some(room.clone()),
            Membership::Away(_) => None,
        })?
    }

    pub(in crate::room) fn memberships(&self) -> Vec<Membership> {
        self.read_scratch(|rooms: &SessionRooms<Membership>| rooms.all().cloned().collect())
            .unwrap_or_default()
    }

    /// Whether one of the session's rooms passes the test, which runs under the session's lock.
    pub(crate) fn has_membership(&self, test: impl Fn(&Membership) -> bool) -> bool {
        self.read_scratch(|rooms: &SessionRooms<Membership>| rooms.all().any(test)) == Some(true)
    }

    /// Leaves the rooms of built-in services, such as channels, when the client has reloaded its page.
    /// The new page doesn't know about them, so it could never leave them.
    pub(crate) fn leave_built_in_rooms(&self) {
        self.revoke_subscribing();
        let memberships = with_session_rooms(self, |rooms| {
            rooms.leave_where(|membership| membership.service().starts_with('$'))
        });
        for membership in memberships.iter().flatten() {
            membership.leave(self);
        }
    }

    /// The key of the session's room that a call goes to, or `None` if the payload names the room.
    pub(crate) fn room_for(&self, route: &RouteInfo) -> Option<String> {
        let key =
            |rooms: &mut SessionRooms<Membership>| Some(rooms.room_of(route.service())?.key().to_owned());
        if route.names_room { None } else { with_session_rooms(self, key)? }
    }

    /// Removes a closed session from this node's rooms. Other nodes do the same when they learn that it
    /// closed.
    pub(crate) fn leave_rooms(&self) {
        for membership in self.take_scratch::<SessionRooms<Membership>>().iter().flat_map(SessionRooms::all) {
            if let Membership::Here(room) = membership {
                room.leave(self, Left::Closed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn channel(key: &str, token: RoomToken, host: u64) -> Membership {
        let service = "$channel:chat".into();
        Membership::Away(RemoteRoom { token, service, key: key.into(), host: NodeId(host) })
    }

    #[test]
    fn a_session_in_several_rooms_leaves_the_one_that_its_next_room_supersedes() {
        let mut rooms = SessionRooms::<Membership>::default();
        let lake = channel("lake", RoomToken::new(3, 1), 1);
        let old_pond = channel("pond", RoomToken::new(3, 2), 1);
        let new_pond = channel("pond", RoomToken::new(3, 3), 2);

        assert_eq!(rooms.enter_membership(lake.clone(), true), None);
        assert_eq!(rooms.enter_membership(old_pond.clone(), true), None);
        assert_eq!(rooms.enter_membership(new_pond.clone(), true), Some(old_pond));
        assert_eq!(rooms.enter_membership(new_pond.clone(), true), None, "it is in it already");
        assert_eq!(rooms.all().collect::<Vec<_>>(), [&lake, &new_pond]);
    }
}
