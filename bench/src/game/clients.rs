//! How the clients of the loads connect, join and call.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::payload::Stamp;
use super::{TICK, TURN_TIME};
use crate::dialect::Outbox;
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;

/// Joins that are sent between two reads.
const JOINS_AT_ONCE: usize = 100;

/// Clients with consecutive connections, which are dealt to the rooms or groups of a service like cards.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clients {
    /// The first connection.
    pub(super) first: usize,
    pub(super) count: usize,
    /// Number of rooms or groups. Their keys are the numbers from 0 on.
    pub(super) rooms: usize,
    service: &'static str,
}

impl Clients {
    /// Opens the connections.
    pub(super) fn open(
        engine: &mut Engine,
        service: &'static str,
        rooms: usize,
        count: usize,
    ) -> Result<Self> {
        ensure!(rooms > 0, "a load needs a room or group");
        let clients = Self { first: engine.open_count(), count, rooms, service };
        engine.open(count)?;
        Ok(clients)
    }

    /// Makes each client join its room or group.
    pub(super) fn join(self, engine: &mut Engine) -> Result<()> {
        let (route, begin, mut joins) = (self.route("join"), Instant::now(), Joins::default());
        for index in 0..self.count {
            if index < self.rooms {
                // Real rooms open at any time. Ticks at the same moment would be cheaper.
                let at = TICK * u32::try_from(index)? / u32::try_from(self.rooms)?;
                engine.run_for(&mut joins, at.saturating_sub(begin.elapsed()))?;
            } else if index.is_multiple_of(JOINS_AT_ONCE) {
                engine.turn(&mut joins, Duration::ZERO)?;
            }
            engine.send(self.first + index, |out| put_join(out, &route, index % self.rooms));
        }
        while joins.answered < self.count {
            ensure!(engine.failed_count() == 0, "a client was disconnected");
            engine.turn(&mut joins, TURN_TIME)?;
        }
        match joins.refusal {
            Some(answer) => bail!("a join was answered with {answer}"),
            None => Ok(()),
        }
    }

    /// The route of a method of the service.
    pub(super) fn route(self, method: &str) -> String {
        format!("{}.{method}", self.service)
    }

    /// The index of a connection among these clients.
    pub(super) fn index_of(self, conn: usize) -> Option<usize> {
        conn.checked_sub(self.first).filter(|index| *index < self.count)
    }
}

#[derive(Debug, Default)]
struct Joins {
    answered: usize,
    /// The first answer that is an error.
    refusal: Option<String>,
}

impl Job for Joins {
    fn packet(&mut self, _conn: usize, packet: Inbound<'_>, _now: Instant, _out: &mut Outbox<'_>) {
        let Inbound::Reply { body, .. } = packet else { return };
        self.answered += 1;
        let answer = String::from_utf8_lossy(body);
        if answer.contains(r#""code":"#) {
            self.refusal.get_or_insert_with(|| answer.into_owned());
        }
    }
}

fn put_join(out: &mut Outbox<'_>, route: &str, key: usize) {
    out.put_request(0, route, format!("\"{key}\"").as_bytes());
}

/// Adds a request.
pub(super) fn put_call(out: &mut Outbox<'_>, route: &str, stamp: Stamp) {
    out.put_request(stamp.number, route, stamp.json().as_bytes());
}

/// Adds a message that has no answer.
pub(super) fn put_notify(out: &mut Outbox<'_>, route: &str, stamp: Stamp) {
    out.put_notify(route, stamp.json().as_bytes());
}
