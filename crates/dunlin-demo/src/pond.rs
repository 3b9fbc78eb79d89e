//! The pond: one room, on one of three identical nodes. This file is its whole server, and the
//! page shows this source.
//!
//! The `#[synced]` methods define what a client sees. The room sends it their changes.
//!
//! Clients on any node can be members. When its host drains, the room moves to another node, as
//! do the host's sessions. When its host is killed, the clients open a new room.

use std::collections::BTreeMap;

use dunlin::{App, Msg, Result, Session, SessionId, State, service};
use serde::{Deserialize, Serialize};

use crate::messages::{Enter, NodeName, Spot, Tadpole};

/// The key of the session value that names the client's node.
const GATE: &str = "gate";

/// The room's state. It is transferred to the new host when the room moves.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Pond {
    /// The node that hosts the room.
    host: String,
    /// Each member's tadpole, with a random ID.
    tadpoles: BTreeMap<SessionId, (u32, Tadpole)>,
}

#[service(room, sync_every = "60ms")]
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

    /// Adds a tadpole for a new member. A reloaded page is still a member, and keeps its
    /// session's tadpole.
    #[request(enter = pond)]
    async fn enter(&mut self, session: Session, Msg(enter): Msg<Enter>) -> Result<()> {
        let tadpole = Tadpole { node: gate_of(&session), at: enter.at.in_pond(), bot: enter.bot };
        self.tadpoles.entry(session.id()).or_insert((fastrand::u32(..), tadpole));
        Ok(())
    }

    /// Moves a member's tadpole, whichever node it is connected to. Clients wait for the
    /// response before sending again, so stale positions cannot pile up.
    #[request]
    async fn swim(&mut self, session: Session, Msg(at): Msg<Spot>) -> Result<()> {
        if let Some((_, tadpole)) = self.tadpoles.get_mut(&session.id()) {
            tadpole.node = gate_of(&session);
            tadpole.at = at.in_pond();
        }
        Ok(())
    }

    /// Runs when a member's session ends, but not when it moves.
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

/// Adds the pond to the named node's application.
pub(crate) fn serve_pond(app: App, node: &'static str) -> App {
    // The name picks the tadpole's color. A short string always fits in a session.
    let mark = move |session: &Session| drop(session.share(GATE, node));
    app.rooms::<Pond>()
        .state(NodeName { node: node.to_owned() })
        .on_opened(mark)
        .on_resumed(move |session, _| mark(session))
}

fn gate_of(session: &Session) -> String {
    session.shared(GATE).unwrap_or_default()
}
