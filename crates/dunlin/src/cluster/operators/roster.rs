//! Who is in a room, as operators see it. The cluster port and the admin port both respond with this.

use dunlin_registry::nodes::NodeTable;
use serde::{Deserialize, Serialize};

use crate::room::Room;
use crate::session::Session;

/// Sessions per list. This bounds the response, since a lobby can have 100,000.
const LISTED_MAX: usize = 1000;

/// The members and spectators of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomRoster {
    /// The number of members and spectators, including those that aren't listed.
    pub count: usize,
    /// The first 1,000: members before spectators, each ordered by session ID.
    pub members: Vec<RoomMember>,
}

/// A session in a [`RoomRoster`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomMember {
    /// The session ID as text, because JavaScript would round the number.
    pub session: String,
    /// `None` if the session isn't logged in.
    pub uid: Option<String>,
    /// The name of the client's gate, or its ID if that node has left. `None` stands for the room's host.
    pub gate: Option<String>,
    /// If not, the room is keeping the seat for the client's return.
    pub is_connected: bool,
    /// Whether it entered through a `watch` handler.
    pub is_spectator: bool,
}

impl RoomRoster {
    /// Lists the sessions in the room with this key, if it is among one service's `rooms`. Channels don't
    /// count, because access to their users is restricted.
    #[must_use]
    pub fn find(rooms: &[Room], key: &str, nodes: &NodeTable) -> Option<Self> {
        let room = rooms.iter().find(|room| room.key() == key && !room.service().starts_with('$'))?;
        let members = room.members();
        let spectators = room.spectators();

        let count = members.len() + spectators.len();
        let members = members.iter().map(|session| describe(session, false, nodes));
        let spectators = spectators.iter().map(|session| describe(session, true, nodes));
        Some(Self { count, members: members.chain(spectators).take(LISTED_MAX).collect() })
    }
}

fn describe(session: &Session, is_spectator: bool, nodes: &NodeTable) -> RoomMember {
    let gate =
        session.gate().map(|id| nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.clone()));
    RoomMember {
        session: session.id().to_string(),
        uid: session.uid().map(|uid| uid.to_string()),
        gate,
        is_connected: session.is_connected(),
        is_spectator,
    }
}
