//! Snapshots of the cluster, which pages receive twice a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin::Session;
use parking_lot::Mutex;
use tokio::time::{Instant, interval};

use crate::lab::Lab;
use crate::messages::{LinkLook, NodeLook, Snapshot};
use crate::nodes::{NAMES, name};

/// Interval between snapshots.
const PERIOD: Duration = Duration::from_millis(500);

/// The sessions that receive snapshots, by ID. They don't use a room or group, so the page can show faults
/// that destroy those.
#[derive(Default)]
pub(crate) struct Watchers(Mutex<BTreeMap<u64, Session>>);

impl Watchers {
    /// Adds a session on its gate, replacing its entry from a previous gate.
    pub(crate) fn add(&self, session: Session) {
        self.0.lock().insert(session.id().get(), session);
    }

    pub(crate) fn get(&self, id: u64) -> Option<Session> {
        self.0.lock().get(&id).cloned()
    }

    /// Sends a snapshot, and removes the sessions that have ended.
    fn push(&self, snapshot: &Snapshot) {
        self.0.lock().retain(|_, session| session.push(snapshot).is_ok() || !session.is_closed());
    }
}

/// Sends snapshots to all watchers, periodically and on each event, and updates the checker. Runs until
/// canceled.
pub(crate) async fn send_snapshots(lab: Arc<Lab>) {
    let mut ticks = interval(PERIOD);
    let mut rates = Rates::default();
    let mut led = None;

    loop {
        tokio::select! {
            now = ticks.tick() => {
                update_checker(&lab, now);
                rates.update(&lab, now);
            }
            () = lab.events.next() => {}
        }

        let snapshot = snapshot(&lab, &rates.per_second);
        if snapshot.leader.is_some() && led != Some((snapshot.leader.clone(), snapshot.term)) {
            let leader = snapshot.leader.as_deref().unwrap_or_default();
            lab.events.add(format!("{leader} is the leader of term {}", snapshot.term));
            led = Some((snapshot.leader.clone(), snapshot.term));
        }
        lab.watchers.push(&snapshot);
    }
}

/// Reports the time and the sessions of each node to the checker.
fn update_checker(lab: &Lab, now: Instant) {
    for index in 0..NAMES.len() {
        if let Some(node) = lab.nodes.node(index) {
            let incarnation = lab.nodes.incarnation(index);
            let stats = node.stats();
            lab.checker.lock().handle_counted(now, incarnation, stats.sessions(), stats.visitors);
        }
    }
    lab.checker.lock().handle_time(now);
}

/// The message rate of each node.
#[derive(Default)]
struct Rates {
    /// Time and counters of the last update.
    before: Option<(Instant, Vec<u64>)>,
    per_second: Vec<u64>,
}

impl Rates {
    fn update(&mut self, lab: &Lab, now: Instant) {
        let handled = |index| {
            let stats = lab.nodes.node(index).map(|node| node.stats());
            stats.map_or(0, |stats| stats.messages_in + stats.forwarded_in)
        };
        let handled: Vec<u64> = (0..NAMES.len()).map(handled).collect();
        if let Some((at, before)) = &self.before {
            let secs = now.duration_since(*at).as_secs_f64().max(0.001);
            // A restarted node's counters start from 0.
            let rate =
                |(now, before): (&u64, &u64)| (now.saturating_sub(*before) as f64 / secs).round() as u64;
            self.per_second = handled.iter().zip(before).map(rate).collect();
        }
        self.before = Some((now, handled));
    }
}

/// Creates a snapshot. `rates` are the messages per second of each node.
pub(crate) fn snapshot(lab: &Lab, rates: &[u64]) -> Snapshot {
    let leader = lab.leader();
    let node = |index: usize| {
        let stats = lab.nodes.node(index).map(|node| node.stats()).unwrap_or_default();
        NodeLook {
            name: name(index).to_owned(),
            port: lab.nodes.client_addrs().nth(index).map_or(0, |addr| addr.port()),
            phase: lab.nodes.phase(index),
            is_leader: leader.is_some_and(|(leader, _)| leader == index),
            term: lab.nodes.voter(index).map_or(0, |voter| voter.term),
            sessions: stats.sessions(),
            visitors: stats.visitors,
            rate: rates.get(index).copied().unwrap_or_default(),
        }
    };

    let link = |(one, other): (usize, usize)| {
        let (phase, round_trip) = lab.nodes.link(one, other);
        let rtt_ms = round_trip.map(|time| (time.as_secs_f64() * 100_000.0).round() / 100.0);
        LinkLook { one: name(one).to_owned(), other: name(other).to_owned(), phase, rtt_ms }
    };

    Snapshot {
        leader: leader.map(|(index, _)| name(index).to_owned()),
        term: leader.map_or(0, |(_, term)| term),
        nodes: (0..NAMES.len()).map(node).collect(),
        links: [(0, 1), (1, 2), (0, 2)].map(link).into(),
        counters: lab.checker.lock().counters(),
        under_way: lab.events.under_way(),
        events: lab.events.last(),
        now_ms: lab.events.now_ms(),
        admin_port: lab.nodes.admin_addr().map(|addr| addr.port()),
    }
}
