//! Matchmaking: a queue for duels, and benches for two that a matchmaker fills.

use std::time::Duration;

use dunlin::{App, Left, Msg, Result, Room, Rooms, Session, State, Uid, service};
use dunlin_matchmaking::{
    CurrentMatch, Lineup, LineupCall, LineupStart, LineupState, Matchmaker, Queue, Stage, Status, Teams,
    Ticket, fill_teams,
};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;
use crate::observation::{InQueue, Observation};
use crate::plan::Plan;
use crate::tokens::user_of;
use crate::trace;

/// Duration of an exclusive duel. Its players can search again and find a match before it ends.
const DUEL_TIME: Duration = Duration::from_secs(4);

struct Mode {
    /// Whether a user has one match at a time.
    is_exclusive: bool,
}

fn report(user: &str, seen: InQueue) {
    trace::observe(Observation::Contender(user_of(user), seen));
}

/// Each player waits for a while, so that faults meet a queue with players.
fn rule(tickets: &[Ticket<()>]) -> Option<Teams<'_, ()>> {
    fill_teams(tickets.iter().filter(|ticket| ticket.waited >= Duration::from_secs(2)), 2, 1)
}

#[derive(Default, Serialize, Deserialize)]
struct Ranked(Queue<()>);

#[service(room)]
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
    async fn tick(&mut self, room: Room, rooms: Rooms, State(mode): State<Mode>) -> Result<()> {
        if !mode.is_exclusive || Bug::QueueNotExclusive.is_planted() {
            return self.0.tick(&room, &rooms, "Duel.line_up", rule).await;
        }
        self.0.tick_exclusive(&room, &rooms, "Duel.line_up", rule).await?;
        for member in room.members() {
            let status = self.0.status(&member);
            if let (Stage::Found, Some(key), Some(user)) = (status.stage, status.room, member.uid()) {
                report(&user, InQueue::Held(key));
            }
        }
        Ok(())
    }

    #[left]
    async fn leave(&mut self, room: Room, rooms: Rooms, session: Session, why: Left) {
        if !Bug::DeclineIgnored.is_planted() {
            self.0.handle_left(&room, &rooms, &session, why).await;
        }
        if why == Left::Released
            && let Some(user) = session.uid()
        {
            report(&user, InQueue::Released);
        }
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
struct Duel {
    lineup: Lineup<()>,
    is_exclusive: bool,
}

impl Duel {
    fn report_to_all(&self, seen: &InQueue) {
        for player in self.lineup.teams().iter().flatten() {
            report(&player.user, seen.clone());
        }
    }
}

#[service(room, members_max = 2)]
impl Duel {
    #[init]
    async fn init(&mut self, State(mode): State<Mode>) {
        self.is_exclusive = mode.is_exclusive;
    }

    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.lineup.handle(&room, call)
    }

    #[request(join)]
    async fn join(
        &mut self,
        room: Room,
        rooms: Rooms,
        Uid(user): Uid,
        Msg(_key): Msg<String>,
    ) -> Result<bool> {
        let starts = self.lineup.enter(&room, &rooms, "Ranked.started", &user)?;
        if starts && self.is_exclusive {
            room.set_deadline("end", DUEL_TIME, "Duel.finish", &())?;
            self.report_to_all(&InQueue::Running(room.key().to_owned()));
        }
        Ok(starts)
    }

    #[request(internal)]
    async fn finish(&mut self, room: Room) -> Result<()> {
        self.report_to_all(&InQueue::Over(room.key().to_owned()));
        room.end();
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Bench {}

#[service(room, members_max = 2)]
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

pub(super) fn add_to(app: App, plan: &Plan) -> App {
    let find = |rooms: Rooms, Uid(user): Uid| async move {
        Matchmaker::find(&rooms, "Bench.open", &(), &[user]).await
    };
    let app = if plan.is_exclusive { app.rooms::<CurrentMatch>() } else { app };
    let app = app.state(Mode { is_exclusive: plan.is_exclusive });
    app.rooms::<Ranked>().rooms::<Duel>().rooms::<Bench>().rooms::<Matchmaker>().route("Park.find", find)
}
