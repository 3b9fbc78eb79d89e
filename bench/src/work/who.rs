//! Finds the processes that handle requests behind a gate, by their process ids.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::dialect::{Dialect, Outbox};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;

/// Route that returns the process id of its handler's process, in digits.
pub const ROUTE: &str = "Bench.Who";
/// Time in which a gate must forward to its backends.
const LIMIT: Duration = Duration::from_secs(20);
/// Request timeout: a gate that does not forward yet may reject it, or never respond.
const PATIENCE: Duration = Duration::from_millis(200);
const PAUSE: Duration = Duration::from_millis(20);
/// Number of requests in a row that must succeed: two nodes may open several connections one after another.
const RESPONSES_MIN: usize = 12;

/// The process id in a response; `None` for an error.
#[must_use]
pub fn pid_of(body: &[u8]) -> Option<u32> {
    std::str::from_utf8(body).ok()?.parse().ok()
}

/// Waits until each of these processes has handled a request through the gate, and then for several successful requests in a row.
///
/// # Errors
///
/// When a process handles none in time, or a connection cannot be opened.
pub fn wait_for(target: SocketAddr, dialect: Dialect, backends: &[u32]) -> Result<()> {
    let mut missing: BTreeSet<u32> = backends.iter().copied().collect();
    let (begin, mut in_a_row) = (Instant::now(), 0);
    while !backends.is_empty() && (!missing.is_empty() || in_a_row < RESPONSES_MIN) {
        ensure!(begin.elapsed() < LIMIT, "the gate does not forward to all of the processes {backends:?}");
        // A session stays with one backend, so each request has a connection of its own.
        if let Some(pid) = ask(target, dialect)? {
            missing.remove(&pid);
            in_a_row += 1;
        } else {
            in_a_row = 0;
            std::thread::sleep(PAUSE);
        }
    }
    Ok(())
}

fn ask(target: SocketAddr, dialect: Dialect) -> Result<Option<u32>> {
    let mut engine = Engine::new(target, dialect, LIMIT)?;
    engine.open(1)?;
    let mut question = Question::default();
    engine.send(0, |out| out.put_request(0, ROUTE, b"{}"));
    let begin = Instant::now();
    while !question.has_response && begin.elapsed() < PATIENCE {
        engine.turn(&mut question, PAUSE)?;
    }
    Ok(question.pid)
}

#[derive(Debug, Default)]
struct Question {
    has_response: bool,
    pid: Option<u32>,
}

impl Job for Question {
    fn packet(&mut self, _conn: usize, packet: Inbound<'_>, _now: Instant, _out: &mut Outbox<'_>) {
        if let Inbound::Reply { body, .. } = packet {
            self.has_response = true;
            self.pid = pid_of(body);
        }
    }
}
