//! dunlin's side of the loads, written as the guide teaches: services and rooms with typed messages.

use std::hint::black_box;
use std::time::Duration;

use dunlin::{Admitted, App, Error, Event, Groups, Msg, Result, Room, Session, service};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::arena::{Arena, Ranked};
use super::payload::Stamp;

/// Processor time of a tick of a busy room.
const BUSY_TIME: Duration = Duration::from_millis(1);

/// Every message of the loads.
#[derive(Debug, Serialize, Deserialize, Event)]
#[event("onMove")]
struct Move {
    name: String,
    x: f64,
    y: f64,
    score: u32,
    text: String,
}

struct Plain;

#[service]
impl Plain {
    #[request]
    async fn echo(&self, Msg(step): Msg<Move>) -> Result<Move> {
        Ok(step)
    }
}

/// Groups, to which a client or the server API sends.
struct Hall;

#[service]
impl Hall {
    #[request]
    async fn join(&self, session: Session, groups: Groups, Msg(group): Msg<String>) -> Result<()> {
        groups.group(&group).add(&session)?;
        Ok(())
    }

    #[notify]
    async fn shout(&self, groups: Groups, Msg(step): Msg<Move>) -> Result<()> {
        groups.group("0").broadcast(&step)?;
        Ok(())
    }
}

/// A room without ticks.
#[derive(Default)]
struct Table {
    calls: u64,
}

#[service(room, ephemeral)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn echo(&mut self, Msg(step): Msg<Move>) -> Result<Move> {
        self.calls += 1;
        Ok(step)
    }
}

/// A room whose ticks send its state, which inputs change.
struct Match {
    state: Move,
    stamp: Stamp,
}

impl Default for Match {
    fn default() -> Self {
        let state = Move { name: "ann".to_owned(), x: 12.5, y: -3.25, score: 1200, text: String::new() };
        Self { state, stamp: Stamp::default() }
    }
}

impl Match {
    fn set_key(&mut self, key: &str) -> Result<()> {
        self.stamp.source = key.parse().map_err(|_| Error::bad_request("the key of a room is a number"))?;
        Ok(())
    }

    fn send_state(&mut self, room: &Room) -> Result<()> {
        self.stamp.number += 1;
        self.state.text = self.stamp.to_string();
        room.broadcast(&self.state)?;
        Ok(())
    }
}

#[service(room, ephemeral)]
impl Match {
    #[request(enter)]
    async fn join(&mut self, Msg(key): Msg<String>) -> Result<()> {
        self.set_key(&key)
    }

    #[notify]
    async fn input(&mut self, Msg(step): Msg<Move>) {
        self.state.x = step.x;
        self.state.y = step.y;
        self.stamp.inputs += 1;
    }

    #[every("50ms")]
    async fn tick(&mut self, room: Room) -> Result<()> {
        self.send_state(&room)
    }
}

/// A match whose ticks compute.
#[derive(Default)]
struct Busy(Match);

#[service(room, ephemeral)]
impl Busy {
    #[request(enter)]
    async fn join(&mut self, Msg(key): Msg<String>) -> Result<()> {
        self.0.set_key(&key)
    }

    #[every("50ms")]
    async fn tick(&mut self, room: Room) -> Result<()> {
        compute(BUSY_TIME);
        self.0.send_state(&room)
    }
}

/// Uses this much processor time. Time in which the thread is preempted does not count.
fn compute(time: Duration) {
    let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or(Duration::MAX);
    let end = used().saturating_add(time);
    while used() < end {
        black_box((0..500_u64).map(black_box).sum::<u64>());
    }
}

/// The application. The service `Web` is a web application, which the settings of the node add.
#[must_use]
pub fn app() -> App {
    App::new()
        .validate(|session, handshake| async move {
            if let Some(user) = handshake.user.get("name").and_then(serde_json::Value::as_str) {
                session.bind(user.to_owned()).await?;
            }
            Ok(Admitted::default())
        })
        .service(Plain)
        .service(Hall)
        .rooms::<Table>()
        .rooms::<Match>()
        .rooms::<Busy>()
        .rooms::<Arena>()
        .rooms::<Ranked>()
        .rooms_as("EphemeralRanked", Ranked::default, |rooms| rooms.ephemeral())
}
