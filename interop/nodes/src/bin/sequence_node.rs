//! The node that the `faults` and `liveness` scenarios of `interop/processes` run.
//!
//! Its service replies with the session's previous request and numbers its broadcasts, so that clients can
//! detect lost, duplicated, reordered and misdirected messages. The rules are in that directory's
//! `sequence.mjs`. Its rooms are lists of entries, which `ledger.mjs` uses to find acknowledged calls that
//! were undone.

use std::io::{Write as _, stdout};
use std::process::{self, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};

use dunlin::{App, CloseReason, Deferred, Error, Event, Groups, Msg, Result, Room, Session, service};
use serde::{Deserialize, Serialize};

/// The group that receives [`Tick`].
const ALL: &str = "all";

#[derive(Deserialize)]
struct Request {
    /// The client's unique name for its session.
    client: String,
    number: u64,
}

/// What a backend stores for a session. It is also pushed before each response.
#[derive(Clone, Serialize, Event)]
#[event("onHandled")]
struct Handled {
    /// The name in the first request that reached this state.
    client: String,
    /// A string, because the ID does not fit in a JavaScript number.
    session: String,
    /// The backend's process ID.
    backend: u32,
    /// Distinguishes this state from all others of the backend.
    state: u64,
    /// The latest request, and the one that was handled before it.
    number: Option<u64>,
    previous: Option<u64>,
}

#[derive(Serialize)]
struct Response {
    #[serde(flatten)]
    handled: Handled,
    /// The number of the last [`Tick`] that was sent before this response.
    ticks: u64,
}

#[derive(Serialize, Event)]
#[event("onTick")]
struct Tick {
    backend: u32,
    number: u64,
}

#[derive(Default)]
struct Sequence {
    states: AtomicU64,
    ticks: AtomicU64,
}

#[service]
impl Sequence {
    #[request]
    async fn next(&self, session: Session, groups: Groups, Msg(request): Msg<Request>) -> Result<Response> {
        let create = || Handled {
            client: request.client,
            session: session.id().get().to_string(),
            backend: process::id(),
            state: self.states.fetch_add(1, Ordering::Relaxed),
            number: None,
            previous: None,
        };

        let handled = session.with_or_insert(create, |handled| {
            handled.previous = handled.number.replace(request.number);
            handled.clone()
        });
        let handled = handled.ok_or_else(|| Error::new(Error::CLOSED, "the session has ended"))?;

        if handled.previous.is_none() {
            groups.group(ALL).add(&session)?;
        }

        // The client reports a missing push.
        session.push(&handled).ok();
        Ok(Response { handled, ticks: self.ticks.load(Ordering::Acquire) })
    }

    #[every("500ms")]
    async fn tick(&self, groups: Groups) -> Result<()> {
        let number = self.ticks.load(Ordering::Acquire) + 1;
        groups.group(ALL).local().broadcast(&Tick { backend: process::id(), number })?;
        // Stored afterward, so that a response with this number follows the push.
        self.ticks.store(number, Ordering::Release);
        Ok(())
    }
}

/// The instance of a room that handled a call.
#[derive(Serialize)]
struct Instance {
    /// The host's process ID.
    host: u32,
    token: String,
    may_be_superseded: bool,
}

impl Instance {
    fn of(room: &Room) -> Self {
        Self {
            host: process::id(),
            token: room.token().to_string(),
            may_be_superseded: room.may_be_superseded(),
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Memory {
    entries: Vec<u32>,
}

#[service(room, in_memory)]
impl Memory {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<Vec<u32>> {
        Ok(self.entries.clone())
    }

    #[request]
    async fn add(&mut self, room: Room, Msg(entry): Msg<u32>) -> Result<Instance> {
        self.entries.push(entry);
        Ok(Instance::of(&room))
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Saved {
    entries: Vec<u32>,
}

#[service(room)]
impl Saved {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<Vec<u32>> {
        Ok(self.entries.clone())
    }

    #[request]
    async fn add(&mut self, room: Room, Msg(entry): Msg<u32>) -> Result<Instance> {
        self.entries.push(entry);
        Ok(Instance::of(&room))
    }

    /// Responds with the entries that the store has confirmed: none if the save failed.
    #[request(deferred)]
    async fn save(&mut self, room: Room) -> Result<Deferred<Vec<u32>>> {
        let (entries, saving) = (self.entries.clone(), room.save());
        Ok(Deferred::new(async move { Ok(if saving.await { entries } else { Vec::new() }) }))
    }
}

fn main() -> ExitCode {
    let app = App::new().service(Sequence::default()).rooms::<Memory>().rooms::<Saved>();
    dunlin_node::run(app.on_closed(|_, reason| {
        // The harness counts these lines, so they bypass the log's rate limit.
        if *reason == CloseReason::GateLost {
            writeln!(stdout(), "session closed: gate lost").ok();
        }
    }))
}
