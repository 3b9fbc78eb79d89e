//! Pushes to groups, from a client or by the server API.
//!
//! A group gets its next message when all members have the last one, so that no server can write several at once.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hdrhistogram::Histogram;

use super::clients::{Clients, publication, put_notify};
use super::payload::{Stamp, stamps};
use super::{GamePlan, TURN_TIME};
use crate::api::Api;
use crate::dialect::{Outbox, Transport};
use crate::engine::{Engine, Job};
use crate::inbound::Inbound;
use crate::kernel::Meters;
use crate::report::{self, Report};

/// The source of a group's messages.
#[derive(Debug)]
enum Sender {
    /// A client that is no member.
    Client(Clients),
    Api(Api),
}

#[derive(Debug)]
struct Group {
    sender: Sender,
    /// Number of the last message.
    number: u64,
    sent_at: Instant,
    /// Members that lack it.
    missing: usize,
}

#[derive(Debug)]
struct Pushes {
    members: Clients,
    /// Number of the last message of each member.
    last: Vec<u64>,
    groups: Vec<Group>,
    delivered: u64,
    wrong: u64,
    /// Times until the last member has a message.
    times_ns: Histogram<u64>,
}

/// Runs broadcasts of a client, and returns the report.
pub(super) fn broadcast(
    engine: &mut Engine,
    meters: &Meters,
    game: &GamePlan,
    members: usize,
) -> Result<Report> {
    let sender = Sender::Client(Clients::open(engine, game, "Hall", 1, 1)?);
    Pushes::new(engine, game, vec![sender], members)?.measure(engine, meters, game, 1)
}

/// Runs pushes by the server API, and returns the report.
pub(super) fn push(
    engine: &mut Engine,
    meters: &Meters,
    game: &GamePlan,
    groups: usize,
    members: usize,
) -> Result<Report> {
    let open = |_| Api::open(&game.api, engine.dialect.transport).map(Sender::Api);
    let senders = (0..groups).map(open).collect::<Result<_>>()?;
    Pushes::new(engine, game, senders, members)?.measure(engine, meters, game, members as u64)
}

impl Pushes {
    /// Connects a group with `each` members for each sender.
    fn new(engine: &mut Engine, game: &GamePlan, senders: Vec<Sender>, each: usize) -> Result<Self> {
        ensure!(each > 0, "a group needs a member");
        let members = Clients::open(engine, game, "Hall", senders.len(), senders.len() * each)?;
        members.join(engine)?;
        let group = |sender| Group { sender, number: 0, sent_at: Instant::now(), missing: 0 };
        let (last, groups) = (vec![0; members.count], senders.into_iter().map(group).collect());
        Ok(Self { members, last, groups, delivered: 0, wrong: 0, times_ns: report::times()? })
    }

    fn measure(
        mut self,
        engine: &mut Engine,
        meters: &Meters,
        game: &GamePlan,
        deliveries_per_op: u64,
    ) -> Result<Report> {
        self.play(engine, game.warm_up(), game.patience())?;
        self.times_ns.reset();
        let (before, cpu, begin) = (self.delivered, meters.cpu()?, Instant::now());
        self.play(engine, game.duration(), game.patience())?;
        let mut report = Report { lost: Some(self.missing()), wrong: Some(self.wrong), ..Report::default() };
        let ops = (self.delivered - before) / deliveries_per_op;
        report.set_server_costs(ops, begin.elapsed(), &meters.cpu_since(&cpu)?);
        report.set_times(&self.times_ns);
        for group in &mut self.groups {
            // If the server API rejected a push, the last response says why.
            if let Sender::Api(api) = &mut group.sender {
                api.receive()?;
            }
        }
        Ok(report)
    }

    /// Sends for this duration, and waits for the deliveries. A group that has lost a message gets no further one.
    fn play(&mut self, engine: &mut Engine, duration: Duration, patience: Duration) -> Result<()> {
        let begin = Instant::now();
        while begin.elapsed() < duration {
            for (key, group) in self.groups.iter_mut().enumerate().filter(|(_, group)| group.missing == 0) {
                group.missing = self.members.count / self.members.rooms;
                group.send(engine, key)?;
            }
            engine.turn(self, TURN_TIME)?;
        }
        while self.missing() > 0 && begin.elapsed() < duration + patience {
            engine.turn(self, TURN_TIME)?;
        }
        Ok(())
    }

    fn missing(&self) -> u64 {
        self.groups.iter().map(|group| group.missing as u64).sum()
    }

    fn receive(&mut self, index: usize, stamp: Option<Stamp>, now: Instant) {
        let key = index % self.members.rooms;
        let (group, last) = (&mut self.groups[key], &mut self.last[index]);
        if stamp != Some(Stamp::new(key, group.number)) || *last == group.number {
            self.wrong += 1;
            return;
        }
        *last = group.number;
        self.delivered += 1;
        group.missing -= 1;
        if group.missing == 0 {
            let took = now - group.sent_at;
            self.times_ns.saturating_record(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
        }
    }
}

impl Group {
    fn send(&mut self, engine: &mut Engine, key: usize) -> Result<()> {
        let stamp = Stamp::new(key, self.number + 1);
        self.number = stamp.number;
        self.sent_at = Instant::now();

        match &mut self.sender {
            Sender::Client(client) => {
                engine.send(client.first, |out| put_notify(out, &client.route("shout"), stamp));
            }
            Sender::Api(api) => {
                // The previous push was delivered, so its response does not take long.
                if stamp.number > 1 {
                    api.receive()?;
                }
                if api.transport == Transport::Centrifugo {
                    api.send("/api/publish", &publication(stamp))?;
                } else {
                    api.send(
                        "/v1/push",
                        &format!(r#"{{"group":"{key}","event":"onMove","body":{}}}"#, stamp.json()),
                    )?;
                }
            }
        }

        Ok(())
    }
}

impl Job for Pushes {
    fn packet(&mut self, conn: usize, packet: Inbound<'_>, now: Instant, _out: &mut Outbox<'_>) {
        match (self.members.index_of(conn), packet) {
            (Some(index), Inbound::Push(body)) => {
                stamps(body).for_each(|stamp| self.receive(index, stamp, now));
            }
            // Centrifugo replies to the sender.
            (None, Inbound::Reply { .. }) => {}
            _ => self.wrong += 1,
        }
    }
}
