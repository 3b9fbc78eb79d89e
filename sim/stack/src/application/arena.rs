//! Matchmaking: a queue for duels, and benches for two that a matchmaker fills.

use std::time::Duration;

use dunlin::{App, Msg, Result, Room, Rooms, Session, Uid, service};
use dunlin_matchmaking::{
    Lineup, LineupCall, LineupStart, LineupState, Matchmaker, Queue, Status, Teams, Ticket, fill_teams,
};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;

/// Each player waits for a while, so that faults meet a queue with players.
fn rule(tickets: &[Ticket<()>]) -> Option<Teams<'_, ()>> {
    fill_teams(tickets.iter().filter(|ticket| ticket.waited >= Duration::from_secs(2)), 2, 1)
}

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<()>);

#[service(room, moves)]
impl Ranked {
    #[after_init]
    async fn arrive(&mut self) {
        if Bug::QueueNotMoved.is_planted() {
            self.0 = Queue::default();
        }
    }

    #[request(enter)]
    async fn wait(&mut self, room: Room, Uid(user): Uid, Msg(_mode): Msg<String>) -> Result<()> {
        self.0.add(&room, &user, (), None)
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, rooms: Rooms) -> Result<()> {
        self.0.tick(&room, &rooms, "Duel.line_up", rule).await
    }

    #[request(internal)]
    async fn started(&mut self, room: Room, Msg(start): Msg<LineupStart>) -> Result<()> {
        self.0.handle(&room, &start);
        Ok(())
    }

    #[synced]
    fn status(&self, session: &Session) -> Status {
        self.0.status(session)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Duel(Lineup<()>);

#[service(room, moves, unlisted, members_max = 2)]
impl Duel {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    #[request(join)]
    async fn join(
        &mut self,
        room: Room,
        rooms: Rooms,
        Uid(user): Uid,
        Msg(_key): Msg<String>,
    ) -> Result<bool> {
        self.0.enter(&room, &rooms, "Ranked.started", &user)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Bench {}

#[service(room, moves, members_max = 2)]
impl Bench {
    #[request(internal, open)]
    async fn open(&mut self) -> Result<()> {
        Ok(())
    }

    #[request(join)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

pub(super) fn add_to(app: App) -> App {
    let find = |rooms: Rooms, Uid(user): Uid| async move {
        Matchmaker::find(&rooms, "Bench.open", &(), &[user]).await
    };
    app.rooms::<Ranked>().rooms::<Duel>().rooms::<Bench>().rooms::<Matchmaker>().route("Park.find", find)
}
