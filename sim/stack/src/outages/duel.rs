//! The application of a match cell, and its players. A user is the duel's key and a seat: `duel-3/0`.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::{
    Admitted, App, HandshakeRequest, Left, Logins, Msg, Result, Room, Session, State, Uid, service,
};
use dunlin_client::{ClientBuilder, Synced};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::grid::Sabotage;
use crate::trace;

pub(super) const TURN: Duration = Duration::from_secs(12);
pub(super) const REJOIN: Duration = Duration::from_secs(10);
pub(super) const MOVE_INTERVAL: Duration = Duration::from_secs(2);

/// The prefix of the duels whose second player leaves when the fault begins.
pub(super) const DESERTED: &str = "deserted";

#[derive(Clone)]
struct Host {
    node: usize,
    sabotage: Option<Sabotage>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Duel {
    players: BTreeSet<String>,
    pub(super) moves: usize,
    pub(super) unseated: BTreeSet<String>,
    pub(super) is_forfeited: bool,
}

pub(super) fn is_deserter(user: &str) -> bool {
    user.starts_with(DESERTED) && user.ends_with("/1")
}

fn begin_turn(room: &Room, host: &Host) -> Result<()> {
    if host.sabotage == Some(Sabotage::TurnNotSuspended) {
        return room.set_deadline("turn", TURN, "Duel.forfeit", &()).map(drop);
    }
    room.set_turn_deadline("turn", TURN, "Duel.forfeit", &())
}

#[service(room, saved = "1s", idle = "600s", members_max = 2)]
impl Duel {
    /// Returns the room's host and value.
    #[request(internal, open)]
    async fn inspect(&mut self, State(host): State<Host>, Msg(_key): Msg<String>) -> Result<Inspection> {
        Ok((host.node, self.clone()))
    }

    #[request(join)]
    async fn join(
        &mut self,
        room: Room,
        Uid(user): Uid,
        State(host): State<Host>,
        Msg(_key): Msg<String>,
    ) -> Result<()> {
        if self.players.insert(user.to_string()) && self.players.len() == 2 {
            begin_turn(&room, &host)?;
        }
        Ok(())
    }

    #[request]
    async fn play(&mut self, room: Room, State(host): State<Host>, Msg(turn): Msg<usize>) -> Result<()> {
        if self.turn() == Some(turn) {
            self.moves += 1;
            begin_turn(&room, &host)?;
        }
        Ok(())
    }

    /// Even a superseded room must not run this, because a real game records the result outside the room.
    #[request(internal)]
    async fn forfeit(&mut self, room: Room) -> Result<()> {
        let loser = format!("{}/{}", room.key(), self.moves % 2);
        if !is_deserter(&loser) {
            trace::fail(format!("{loser} forfeited, although it came back as soon as it could"));
        }
        self.is_forfeited = true;
        Ok(())
    }

    #[left]
    async fn leave(&mut self, session: Session, why: Left) {
        if why != Left::Replaced
            && let Some(user) = session.uid()
        {
            self.unseated.insert(user.to_string());
        }
    }

    #[synced]
    fn turn(&self) -> Option<usize> {
        if self.players.len() == 2 && !self.is_forfeited { Some(self.moves) } else { None }
    }
}

pub(super) type Inspection = (usize, Duel);

pub(super) fn add_to(app: App, node: usize, sabotage: Option<Sabotage>) -> App {
    let validate = |session: Session, handshake: HandshakeRequest| async move {
        session.bind(handshake.user["name"].as_str().unwrap_or_default().to_owned()).await?;
        Ok(Admitted::new())
    };
    let app = app.state(Host { node, sabotage }).validate(validate).logins(Logins::newest_wins());
    app.rooms_as("Duel", Duel::default, |rooms| rooms.rejoin(REJOIN))
}

#[derive(Deserialize)]
struct View {
    turn: Option<usize>,
}

/// Moves whenever it is this seat's turn, and otherwise sends nothing. Recovery is left to the client.
pub(super) async fn play(client: ClientBuilder, key: String, seat: usize) {
    let client = client.user(serde_json::json!({ "name": format!("{key}/{seat}") }));
    let client = client.connect().await.expect("the gate serves before the fault");
    let duel: Synced<View> = client.sync("Duel.join", &key);
    loop {
        sleep(MOVE_INTERVAL).await;
        let turn = duel.get().ok().and_then(|view| view.turn);
        if let Some(turn) = turn
            && turn % 2 == seat
            && duel.is_live()
        {
            let result = client.request::<_, ()>("Duel.play", &turn).await;
            trace::note(format!("{key}/{seat} plays turn {turn}: {result:?}"));
        }
    }
}
