//! The rooms on one backend, with their members and their most recent, numbered lines.

use std::collections::{HashMap, VecDeque};

use dunlin::service::Call;
use dunlin::{App, Error, Event, Groups, Msg, Result, Session, Uid, service};
use serde::{Deserialize, Serialize};

/// Number of lines that a new member receives.
const LINES_KEPT: usize = 50;

/// Error code: the session is not a member of the room on this node, and has to enter it first.
pub(crate) const ENTER_FIRST: u32 = 1001;

/// Payload of `Rooms.enter`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Enter {
    /// Name of the room.
    pub(crate) room: String,
    /// Name of the user.
    pub(crate) name: String,
}

/// A chat line. Each room numbers its lines consecutively from 1, so a member can detect a missing one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Event)]
#[event("onLine")]
pub(crate) struct Line {
    /// Number of the line in the room.
    pub(crate) number: u64,
    /// Name of the sender.
    pub(crate) from: String,
    /// Text of the line.
    pub(crate) text: String,
}

/// The service, which stores this backend's rooms by name.
#[derive(Default)]
pub(crate) struct Rooms {
    by_name: HashMap<String, Room>,
}

#[derive(Default)]
struct Room {
    lines: VecDeque<Line>,
    last_number: u64,
}

#[service(serial)]
impl Rooms {
    /// Route `Rooms.enter`: enters a room and returns its last lines.
    #[request]
    async fn enter(&mut self, session: Session, groups: Groups, Msg(enter): Msg<Enter>) -> Result<Vec<Line>> {
        session.bind(enter.name).await?;
        // Share the room's name with other nodes, so the gate can route later calls to this backend.
        session.share("room", &enter.room)?;
        groups.group(&enter.room).add(&session)?;
        Ok(self.by_name.entry(enter.room).or_default().lines.iter().cloned().collect())
    }

    /// Route `Rooms.say`: sends a line to the room and returns its number.
    #[request]
    async fn say(
        &mut self,
        session: Session,
        groups: Groups,
        Uid(from): Uid,
        Msg(text): Msg<String>,
    ) -> Result<u64> {
        let room: String = session.shared("room").unwrap_or_default();
        // All of a room's calls come to this node, so it holds all members.
        let members = Some(groups.group(&room)).filter(|members| members.local().contains(&session));
        let (Some(members), Some(room)) = (members, self.by_name.get_mut(&room)) else {
            return Err(Error::new(ENTER_FIRST, "enter the room first"));
        };

        room.last_number += 1;
        let line = Line { number: room.last_number, from: from.to_string(), text };
        members.broadcast(&line)?;
        if room.lines.len() == LINES_KEPT {
            room.lines.pop_front();
        }

        room.lines.push_back(line);
        Ok(room.last_number)
    }

    /// Removes rooms without members.
    #[every("1m")]
    async fn remove_empty(&mut self, groups: Groups) {
        self.by_name.retain(|room, _| groups.group(room).local().count() > 0);
    }
}

/// A node that hosts rooms.
pub(crate) fn backend() -> App {
    App::new().service(Rooms::default())
}

/// A node that accepts clients. It sends all calls for one room to the same backend.
pub(crate) fn gate() -> App {
    App::new().dispatch_by("Rooms", |call| room_of(call).into_bytes())
}

/// The room that the session is about to enter, or its current one.
fn room_of(call: &Call) -> String {
    if call.route() == "Rooms.enter"
        && let Ok(enter) = call.serializer().deserialize::<Enter>(call.body())
    {
        return enter.room;
    }
    call.session().shared("room").unwrap_or_default()
}

#[cfg(test)]
mod tests;
