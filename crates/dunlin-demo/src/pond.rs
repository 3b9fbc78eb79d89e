//! The pond: one room, on one of three equal nodes. This file is its whole server; the page shows
//! this source.
//!
//! Clients of all nodes are its members. When its node drains, the room moves to another node, and
//! so do the sessions of that node's clients. When its node is killed, the clients open a new one.

use std::collections::BTreeMap;

use dunlin::{App, Msg, Result, Room, Session, SessionId, State, service};
use serde::{Deserialize, Serialize};

use crate::messages::{Enter, Entered, NodeName, PondState, School, Spot, Tadpole};

/// Name of the value in a session that has the node of its client.
const GATE: &str = "gate";

/// The value of the room. It goes to the next node when the room moves.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Pond {
    /// The tadpole of each member, with the node of its client.
    tadpoles: BTreeMap<SessionId, (String, Tadpole)>,
}

#[service(room, moves)]
impl Pond {
    /// A client enters, and gets a tadpole. A page that was loaded again is still a member, and
    /// gets the tadpole of its session.
    #[request(enter = pond)]
    async fn enter(&mut self, session: Session, Msg(enter): Msg<Enter>) -> Result<Entered> {
        let new = || (gate_of(&session), Tadpole::new(enter.at.in_pond(), enter.bot));
        let (_, tadpole) = self.tadpoles.entry(session.id()).or_insert_with(new);
        Ok(Entered { id: tadpole.id, at: tadpole.at })
    }

    /// A member sends the position of its tadpole, through whichever node it is connected to.
    /// It sends the next one after the answer, so that old positions cannot pile up.
    #[request]
    async fn swim(&mut self, session: Session, Msg(at): Msg<Spot>) -> Result<()> {
        if let Some((gate, tadpole)) = self.tadpoles.get_mut(&session.id()) {
            (*gate, tadpole.at) = (gate_of(&session), at.in_pond());
        }
        Ok(())
    }

    /// Runs when the session of a member has ended, but not when it moves.
    #[left]
    async fn left(&mut self, session: Session) {
        self.tadpoles.remove(&session.id());
    }

    /// Sends the whole pond to all members.
    #[every("80ms")]
    async fn show(&mut self, room: Room, State(here): State<NodeName>) -> Result<()> {
        let mut by_gate = BTreeMap::<String, Vec<Tadpole>>::new();
        for (gate, tadpole) in self.tadpoles.values().cloned() {
            by_gate.entry(gate).or_default().push(tadpole);
        }
        let schools = by_gate.into_iter().map(|(node, tadpoles)| School { node, tadpoles });
        room.broadcast(&PondState { host: here.node.clone(), schools: schools.collect() })?;
        Ok(())
    }
}

/// Adds the pond to the application of the node with this name.
pub(crate) fn serve_pond(app: App, node: &'static str) -> App {
    // The name is the colour of the tadpole. A short text always fits into a session.
    let mark = move |session: &Session| drop(session.share(GATE, node));
    app.rooms::<Pond>()
        .state(NodeName { node: node.to_owned() })
        .on_opened(mark)
        .on_resumed(move |session, _| mark(session))
}

fn gate_of(session: &Session) -> String {
    session.shared(GATE).unwrap_or_default()
}
