//! [`PartyRoom`]: where friends gather and start a search together. It knows nothing of queues: each
//! friend's client enters the queue with the search that this room publishes.
//!
//! Invariant: any change to the set of friends ends the search, so none waits for a friend who has left.

use dunlin::{Error, Left, Msg, Result, Room, Session, Uid, service};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::calls::new_key;
use crate::limits::{PARTY_RETURN_TIME, ROOM_KEY_LEN_MAX};
use crate::ticket::Party;

/// One room per party, whose leader starts a search for everyone. Register it with
/// `App::rooms_with(|| PartyRoom::new(size_max))`.
///
/// | route | payload | effect |
/// |---|---|---|
/// | `PartyRoom.enter` | a random key that the friends share | enters the party; 409 `full` if it is full |
/// | `PartyRoom.start` | a mode | starts a search; 403 unless the leader calls it |
/// | `PartyRoom.stop` | the ID of the search's [`Party`] | ends that search; any friend may call it |
///
/// Clients receive a [`PartyStatus`] as the synchronized part `party`.
#[derive(Debug, Serialize, Deserialize)]
pub struct PartyRoom {
    size_max: u16,
    status: PartyStatus,
}

/// What friends see of their party.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PartyStatus {
    /// The friends in the order of their arrival. The first one is the leader.
    pub users: Vec<String>,
    /// While this is set, each friend waits in the queue with it.
    pub search: Option<PartySearch>,
}

/// A search that the leader of a party has started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PartySearch {
    /// The leader's choice, such as the key of a queue.
    pub mode: String,
    /// The value for [`Queue::add`](crate::Queue::add). Each search has a new ID.
    pub party: Party,
}

impl PartyRoom {
    /// Creates an empty party for up to `size_max` friends, usually the team size.
    #[must_use]
    pub fn new(size_max: u16) -> Self {
        Self { size_max, status: PartyStatus::default() }
    }

    fn remove(&mut self, user: &str) {
        self.status.users.retain(|other| other != user);
        self.status.search = None;
    }
}

#[service(room, json_fallback)]
impl PartyRoom {
    /// Enters the party with this key. Its first user is the leader.
    #[request(enter)]
    async fn enter(&mut self, room: Room, Uid(user): Uid, Msg(_key): Msg<String>) -> Result<()> {
        let user = user.to_string();
        let status = &mut self.status;
        room.cancel_timer(&user);
        if !status.users.contains(&user) {
            if status.users.len() >= usize::from(self.size_max) {
                return Err(Error::conflict("the party is full").with_details(json!({ "reason": "full" })));
            }
            status.users.push(user);
            status.search = None;
        }
        Ok(())
    }

    /// Starts a search in this mode for all friends. Only the leader may call it.
    #[request]
    async fn start(&mut self, Uid(user): Uid, Msg(mode): Msg<String>) -> Result<()> {
        let PartyStatus { users, search } = &mut self.status;
        if users.first().map(String::as_str) != Some(&*user) {
            return Err(Error::forbidden("only the party's leader can start a search"));
        }
        if mode.len() > ROOM_KEY_LEN_MAX {
            return Err(Error::bad_request(format!("the mode is longer than {ROOM_KEY_LEN_MAX} bytes")));
        }
        // A retry or a double click must not restart the search.
        if search.as_ref().is_none_or(|search| search.mode != mode) {
            let size = u16::try_from(users.len()).unwrap_or(u16::MAX);
            *search = Some(PartySearch { mode, party: Party::new(new_key(), size) });
        }
        Ok(())
    }

    /// Ends the search with this party ID, unless it has ended already.
    #[request]
    async fn stop(&mut self, Msg(id): Msg<String>) -> Result<()> {
        if self.status.search.as_ref().is_some_and(|search| search.party.id == id) {
            self.status.search = None;
        }
        Ok(())
    }

    #[left]
    async fn left(&mut self, room: Room, session: Session, why: Left) -> Result<()> {
        let Some(user) = session.uid() else { return Ok(()) };
        if why == Left::Ended || room.members().iter().any(|other| other.uid().as_ref() == Some(&user)) {
            return Ok(());
        }
        let route = format!("{}.expire", room.service());
        // A friend who reloads keeps their place, unless no timer is available to free it later.
        let has_quit = matches!(why, Left::Released | Left::Changed | Left::LoggedOut);
        if has_quit || room.set_timer(&user, PARTY_RETURN_TIME, &route, &*user).is_err() {
            self.remove(&user);
        }
        Ok(())
    }

    #[notify(internal)]
    async fn expire(&mut self, Msg(user): Msg<String>) {
        self.remove(&user);
    }

    #[synced]
    fn party(&self) -> &PartyStatus {
        &self.status
    }
}
