//! How the clients of the loads connect, join and call, in the protocol of each server.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::payload::Stamp;
use super::{GamePlan, TICK, TURN_TIME};
use crate::api::{Api, ApiPlan};
use crate::channels::NAMESPACE;
use crate::dialect::{Outbox, Transport};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;

/// Joins that are sent between two reads.
const JOINS_AT_ONCE: usize = 100;
/// Seats that are reserved before their clients connect. They expire soon.
const SEATS_AT_ONCE: usize = 100;

/// Clients with consecutive connections, for the rooms or groups of a service. The key of a client is its index modulo their number.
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
        game: &GamePlan,
        service: &'static str,
        rooms: usize,
        count: usize,
    ) -> Result<Self> {
        ensure!(rooms > 0, "a load needs a room or group");
        let clients = Self { first: engine.open_count(), count, rooms, service };
        if engine.dialect.transport == Transport::Colyseus {
            clients.open_with_seats(engine, &game.api)?;
        } else {
            engine.open(count)?;
        }
        Ok(clients)
    }

    /// Asks the matchmaker of Colyseus for a seat for each client, and connects to the room of that seat.
    fn open_with_seats(self, engine: &mut Engine, api: &ApiPlan) -> Result<()> {
        let mut matchmaker = Api::open(api, Transport::Colyseus)?;
        for index in 0..self.count {
            engine.paths.push_back(reserve_seat(&mut matchmaker, self.service, index % self.rooms)?);
            if engine.paths.len() == SEATS_AT_ONCE {
                engine.open(SEATS_AT_ONCE)?;
            }
        }
        engine.open(engine.paths.len())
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
        while joins.responses < self.count {
            ensure!(engine.failed_count() == 0, "a client was disconnected");
            engine.turn(&mut joins, TURN_TIME)?;
        }
        joins.check()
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

/// Asks Colyseus' matchmaker for a seat, and returns the path at which its client connects.
pub(super) fn reserve_seat(matchmaker: &mut Api, service: &str, key: usize) -> Result<String> {
    matchmaker.send(&format!("/matchmake/joinOrCreate/{service}"), &format!(r#"{{"key":"{key}"}}"#))?;
    let seat: Value = serde_json::from_str(&matchmaker.receive()?)?;
    let text = |field: &str| seat[field].as_str().with_context(|| format!("no seat in {seat}"));
    Ok(format!("/{}/{}?sessionId={}", text("processId")?, text("roomId")?, text("sessionId")?))
}

#[derive(Debug, Default)]
pub(super) struct Joins {
    responses: usize,
    /// The first error response.
    rejection: Option<String>,
}

impl Joins {
    /// Whether the server has rejected a new room because it is full.
    pub(super) fn is_node_full(&self) -> bool {
        self.rejection.as_ref().is_some_and(|response| response.contains("node_full"))
    }

    /// Fails if a join was rejected.
    pub(super) fn check(&self) -> Result<()> {
        match &self.rejection {
            Some(response) => bail!("a join was answered with {response}"),
            None => Ok(()),
        }
    }
}

impl Job for Joins {
    fn packet(&mut self, _conn: usize, packet: Inbound<'_>, _now: Instant, _out: &mut Outbox<'_>) {
        let Inbound::Reply { body, .. } = packet else { return };
        self.responses += 1;
        let response = String::from_utf8_lossy(body);
        if response.contains(r#""code":"#) {
            self.rejection.get_or_insert_with(|| response.into_owned());
        }
    }
}

/// Adds a join. For Centrifugo each room or group is a channel.
fn put_join(out: &mut Outbox<'_>, route: &str, key: usize) {
    match out.dialect.transport {
        Transport::Tcp | Transport::Ws => out.put_request(0, route, format!("\"{key}\"").as_bytes()),
        Transport::Centrifugo => {
            out.put_text(&format!(r#"{{"id":2,"subscribe":{{"channel":"{NAMESPACE}:{key}"}}}}"#));
        }
        Transport::SocketIo => out.put_text(&format!(r#"420["{route}","{key}"]"#)),
        Transport::Colyseus => out.put_colyseus_message(method_of(route), &[]),
        // Only the loads of channels have these.
        Transport::Pusher | Transport::Events | Transport::CentrifugoEvents => {}
    }
}

/// Adds a request. Centrifugo passes it to the web application.
pub(super) fn put_call(out: &mut Outbox<'_>, route: &str, stamp: Stamp) {
    match out.dialect.transport {
        Transport::Tcp | Transport::Ws => out.put_request(stamp.number, route, stamp.json().as_bytes()),
        Transport::Centrifugo => {
            out.put_text(&format!(r#"{{"id":2,"rpc":{{"method":"{route}","data":{}}}}}"#, stamp.json()));
        }
        Transport::SocketIo => out.put_text(&format!(r#"42{}["{route}",{}]"#, stamp.number, stamp.json())),
        Transport::Colyseus => out.put_colyseus_message(method_of(route), &stamp.message_pack()),
        // Only the loads of channels have these.
        Transport::Pusher | Transport::Events | Transport::CentrifugoEvents => {}
    }
}

/// Adds a message that has no response. For Centrifugo it is a publish, which has one.
pub(super) fn put_notify(out: &mut Outbox<'_>, route: &str, stamp: Stamp) {
    match out.dialect.transport {
        Transport::Tcp | Transport::Ws => out.put_notify(route, stamp.json().as_bytes()),
        Transport::Centrifugo => out.put_text(&format!(r#"{{"id":2,"publish":{}}}"#, publication(stamp))),
        Transport::SocketIo => out.put_text(&format!(r#"42["{route}",{}]"#, stamp.json())),
        Transport::Colyseus => out.put_colyseus_message(method_of(route), &stamp.message_pack()),
        // Only the loads of channels have these.
        Transport::Pusher | Transport::Events | Transport::CentrifugoEvents => {}
    }
}

/// The parameters of a publish of Centrifugo, to the channel of the stamp's source.
pub(super) fn publication(stamp: Stamp) -> String {
    format!(r#"{{"channel":"{NAMESPACE}:{}","data":{}}}"#, stamp.source, stamp.json())
}

fn method_of(route: &str) -> &str {
    route.rsplit_once('.').map_or(route, |(_, method)| method)
}
