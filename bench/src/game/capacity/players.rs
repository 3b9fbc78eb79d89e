//! Lean players. They send the same inputs and acknowledgments as the real clients, and check every patch.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use dunlin_wire::PACKET_HEADER_LEN;
use dunlin_wire::sync::ACK_INTERVAL_MS;
use hdrhistogram::Histogram;

use super::view::View;
use super::{ROOM_SIZE, bare};
use crate::api::{Api, ApiPlan};
use crate::dialect::{Outbox, Transport, kind};
use crate::engine::{Engine, Job};
use crate::game::clients::{Joins, reserve_seat};
use crate::game::ticks::Pace;
use crate::game::{TICK, TURN_TIME};
use crate::inbound::Inbound;
use crate::report::times;

/// Slightly less than a tick, so that a player's inputs meet every phase of it.
const INPUT_PERIOD: Duration = Duration::from_micros(49_500);
/// A prime. Players send in the order of its multiples, so successive inputs are for different rooms.
const STRIDE: usize = 7_919;
/// Each room opens this much later in the tick than the previous one, which spreads their ticks evenly.
const PHASE_STEP: Duration = Duration::from_millis(7);

#[derive(Debug, Default)]
struct Player {
    view: View,
    has_state: bool,
    /// The number of the last input that a patch has shown.
    shown: u32,
    /// When each later input was sent.
    pending: VecDeque<Instant>,
    /// The room's clock in the last acknowledged patch.
    acknowledged: u64,
}

#[derive(Debug)]
pub(super) struct Players {
    /// Only the bare server uses plain TCP.
    transport: Transport,
    /// Whether `play` polls without waiting.
    pub(super) spins: bool,
    /// By connection.
    all: Vec<Player>,
    next_opening: Instant,
    joins: Joins,
    /// Time from each input to the first patch that showed it.
    pub(super) delays_ns: Histogram<u64>,
    /// How late the load generator sent each input.
    pub(super) lags_ns: Histogram<u64>,
    wrong: u64,
}

impl Players {
    pub(super) fn new(transport: Transport, spins: bool) -> Result<Self> {
        Ok(Self {
            transport,
            spins,
            all: Vec::new(),
            next_opening: Instant::now(),
            joins: Joins::default(),
            delays_ns: times()?,
            lags_ns: times()?,
            wrong: 0,
        })
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// Fills new rooms until there are `rooms`. Meanwhile, players receive patches but send no inputs.
    /// Returns `false` if the server rejects one because it is full.
    pub(super) fn grow(&mut self, engine: &mut Engine, api: &ApiPlan, rooms: usize) -> Result<bool> {
        for key in self.count() / ROOM_SIZE..rooms {
            self.next_opening += PHASE_STEP;
            while self.next_opening < Instant::now() {
                self.next_opening += TICK;
            }
            let wait = self.next_opening.saturating_duration_since(Instant::now());
            engine.run_for(self, wait)?;
            self.fill_room(engine, api, key)?;
        }

        while !self.all.iter().all(|player| player.has_state) {
            ensure!(engine.failed_count() == 0, "a player was disconnected");
            if self.joins.is_node_full() {
                return Ok(false);
            }
            self.joins.check()?;
            engine.turn(self, TURN_TIME)?;
        }
        Ok(true)
    }

    fn fill_room(&mut self, engine: &mut Engine, api: &ApiPlan, key: usize) -> Result<()> {
        let conns = self.count()..self.count() + ROOM_SIZE;
        self.all.resize_with(conns.end, Player::default);
        if self.transport == Transport::Colyseus {
            let mut matchmaker = Api::open(api, Transport::Colyseus)?;
            for _ in 0..ROOM_SIZE {
                engine.paths.push_back(reserve_seat(&mut matchmaker, "Arena", key)?);
            }
        }
        engine.open_during(self, ROOM_SIZE)?;
        for conn in conns.filter(|_| self.transport == Transport::Ws) {
            engine.send(conn, |out| {
                out.put_request(0, "Arena.join", format!("\"{key}\"").as_bytes());
                out.put_request(1, "Arena.$sync", b"{}");
            });
        }
        Ok(())
    }

    /// A schedule of inputs that begins now.
    pub(super) fn pace(&self) -> Pace {
        Pace::new(self.count(), INPUT_PERIOD)
    }

    pub(super) fn play(&mut self, engine: &mut Engine, pace: &mut Pace, duration: Duration) -> Result<()> {
        let end = Instant::now() + duration;
        while let Some(now) = Some(Instant::now()).filter(|now| *now < end) {
            while let Some(turn) = pace.next_due(now) {
                let (conn, sent_at) = (turn * STRIDE % self.count(), Instant::now());
                record(&mut self.lags_ns, sent_at - pace.last_due());
                let player = &mut self.all[conn];
                player.pending.push_back(sent_at);
                let number = player.shown + u32::try_from(player.pending.len())?;
                engine.send(conn, |out| put_input(out, conn, number));
            }
            engine.turn(self, if self.spins { Duration::ZERO } else { TURN_TIME })?;
        }
        Ok(())
    }

    /// Records the inputs that have already waited longer than `limit`, so that a stalled room counts.
    pub(super) fn record_overdue(&mut self, limit: Duration) {
        let now = Instant::now();
        let waits = self.all.iter().flat_map(|player| &player.pending).map(|sent_at| now - *sent_at);
        waits.filter(|wait| *wait > limit).for_each(|wait| record(&mut self.delays_ns, wait));
    }

    /// Waits for the last patches. Returns the numbers of lost inputs and of wrong patches.
    pub(super) fn finish(mut self, engine: &mut Engine, patience: Duration) -> Result<(u64, u64)> {
        let end = Instant::now() + patience;
        loop {
            let missing = self.all.iter().map(|player| player.pending.len() as u64).sum();
            if missing == 0 || Instant::now() >= end {
                return Ok((missing, self.wrong));
            }
            engine.run_for(&mut self, TICK)?;
        }
    }

    /// Returns `None` if the patch is wrong.
    fn handle_patch(&mut self, conn: usize, patch: &[u8], now: Instant) -> Option<()> {
        let Player { view, shown, pending, .. } = &mut self.all[conn];
        let last = match self.transport {
            Transport::Tcp => u32::from_le_bytes(*patch.first_chunk()?),
            Transport::Colyseus => view.apply_colyseus(patch).and_then(|()| view.last_input(dx(conn)))?,
            _ => view.apply_dunlin(patch).and_then(|()| view.last_input(dx(conn)))?,
        };
        while *shown < last {
            record(&mut self.delays_ns, now - pending.pop_front()?);
            *shown += 1;
        }
        (*shown == last).then_some(())
    }
}

impl Job for Players {
    fn packet(&mut self, conn: usize, packet: Inbound<'_>, now: Instant, out: &mut Outbox<'_>) {
        let Inbound::Push(patch) = packet else { return self.joins.packet(conn, packet, now, out) };
        self.wrong += u64::from(self.handle_patch(conn, patch, now).is_none());
        let player = &mut self.all[conn];
        player.has_state = true;
        // A room is silent until its first input, so no later patch would trigger the acknowledgment, and the
        // room would pause this player. Real clients use a timer.
        let is_due = player.shown == 0 || player.view.time >= player.acknowledged + ACK_INTERVAL_MS;
        if self.transport == Transport::Ws && is_due {
            player.acknowledged = player.view.time;
            out.put_notify("Arena.$ack", format!(r#"{{"time":{}}}"#, player.view.time).as_bytes());
        }
    }
}

/// Each player of a room has its own speed, by which it finds itself in the state.
fn dx(conn: usize) -> f64 {
    (conn % ROOM_SIZE) as f64 + 0.37
}

fn put_input(out: &mut Outbox<'_>, conn: usize, number: u32) {
    match out.dialect.transport {
        Transport::Tcp => out.put_packet(kind::DATA, &[0; bare::INPUT_LEN - PACKET_HEADER_LEN], &[]),
        Transport::Colyseus => {
            let (number, dx, dy) = (number.to_be_bytes(), dx(conn).to_be_bytes(), (-0.21_f64).to_be_bytes());
            let map: [&[u8]; 6] = [b"\x83\xa6number\xce", &number, b"\xa2dx\xcb", &dx, b"\xa2dy\xcb", &dy];
            out.put_colyseus_message("steer", &map.concat());
        }
        _ => {
            let input = format!(r#"{{"number":{number},"dx":{}.37,"dy":-0.21}}"#, conn % ROOM_SIZE);
            out.put_notify("Arena.steer", input.as_bytes());
        }
    }
}

fn record(times_ns: &mut Histogram<u64>, time: Duration) {
    times_ns.saturating_record(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
}
