//! The pond: one room, on one of three equal nodes. This file is its whole server; the page shows
//! this source.
//!
//! The methods with `#[synced]` are what a client sees: the room sends it their changes.
//!
//! Clients of all nodes are its members. When its node drains, the room moves to another node, and
//! so do the sessions of that node's clients. When its node is killed, the clients open a new one.

use std::collections::BTreeMap;

use dunlin::{App, Msg, Result, Session, SessionId, State, service};
use serde::{Deserialize, Serialize};

use crate::messages::{Enter, NodeName, Spot, Tadpole};

/// Name of the value in a session that has the node of its client.
const GATE: &str = "gate";

/// The value of the room. It goes to the next node when the room moves.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Pond {
    /// The node that has the room.
    host: String,
    /// The tadpole of each member, with a random ID.
    tadpoles: BTreeMap<SessionId, (u32, Tadpole)>,
}

#[service(room, moves, sync_every = "60ms")]
impl Pond {
    /// The same for all members. Only the numbers that have changed are sent.
    #[synced]
    fn tadpoles(&self) -> BTreeMap<u32, &Tadpole> {
        self.tadpoles.values().map(|(id, tadpole)| (*id, tadpole)).collect()
    }

    /// Different for each member: the ID of its own tadpole.
    #[synced]
    fn mine(&self, session: &Session) -> Option<u32> {
        self.tadpoles.get(&session.id()).map(|(id, _)| *id)
    }

    #[synced]
    fn host(&self) -> &str {
        &self.host
    }

    /// A client enters, and gets a tadpole. A page that was loaded again is still a member, and
    /// keeps the tadpole of its session.
    #[request(enter = pond)]
    async fn enter(&mut self, session: Session, Msg(enter): Msg<Enter>) -> Result<()> {
        let tadpole = Tadpole { node: gate_of(&session), at: enter.at.in_pond(), bot: enter.bot };
        self.tadpoles.entry(session.id()).or_insert((fastrand::u32(..), tadpole));
        Ok(())
    }

    /// A member sends the position of its tadpole, through whichever node it is connected to.
    /// It sends the next one after the answer, so that old positions cannot pile up.
    #[request]
    async fn swim(&mut self, session: Session, Msg(at): Msg<Spot>) -> Result<()> {
        if let Some((_, tadpole)) = self.tadpoles.get_mut(&session.id()) {
            (tadpole.node, tadpole.at) = (gate_of(&session), at.in_pond());
        }
        Ok(())
    }

    /// Runs when the session of a member has ended, but not when it moves.
    #[left]
    async fn left(&mut self, session: Session) {
        self.tadpoles.remove(&session.id());
    }

    /// Runs when the room opens, and after each move.
    #[after_init]
    async fn arrive(&mut self, State(here): State<NodeName>) {
        self.host.clone_from(&here.node);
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
