//! Clients that stay at one gate during a trouble, repeat a [`Probe`], and report how long it took.

use std::fmt::Debug;
use std::future::ready;
use std::io;
use std::time::Duration;

use dunlin_channels::{HistoryStore as _, Item};
use dunlin_client::{Client, Received, Reconnect, SubscribeOptions, Subscription};
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::application::chat::Line;
use crate::application::probed::{Load, MILL_TIME, Visit};
use crate::observation::{Failure, Observation, Probe, Probed};
use crate::plan::{Fault, Plan};
use crate::player::Phase;
use crate::store::{Histories, Store};
use crate::trace;
use crate::world::World;

/// How long a witness waits before abandoning a probe. This exceeds the request timeout.
const PATIENCE: Duration = Duration::from_secs(14);

/// Pause between two probes of one kind.
const PAUSE: Duration = Duration::from_millis(900);

/// Stored rooms, and stored channels, of each witness. They are enough for each backend to have some.
const KEYS: u64 = 4;

/// Channels of a sidebar.
const SIDEBAR_LEN: usize = 40;

struct Witness {
    gate: usize,
    gate_count: u32,
    client: Client,
    store: Store,
    load: Load,
}

/// Starts the witnesses of all gates. They probe during the phase of the faults.
pub(crate) fn spawn_all(world: &World<'_>, plan: &Plan, phase: &watch::Sender<Phase>) {
    // The calls of a session to the application run in order, so those that may be slow have sessions of
    // their own. Calls of channels must hold up nothing, and so share a session with others.
    let mut sessions = vec![vec![Probe::Echo, Probe::StoredChannel]];
    sessions.extend([Probe::NewRoom, Probe::StoredRoom, Probe::Login].map(|probe| vec![probe]));
    match plan.trouble {
        Some(Fault::SlowChecks { .. }) => sessions[0].push(Probe::Sidebar),
        Some(Fault::SlowHandler { .. } | Fault::Burst(_)) => sessions.push(vec![Probe::Mill]),
        _ => {}
    }

    let gates: Vec<_> = plan.nodes.iter().enumerate().filter(|(_, role)| role.is_gate).collect();
    let gate_count = u32::try_from(gates.len()).expect("a run has few nodes");
    for ((gate, role), probes) in
        gates.iter().flat_map(|gate| sessions.iter().map(|probes| (*gate, probes.clone())))
    {
        let balancer = world.balancer.clone();
        let name = role.name;
        let mut phase = phase.subscribe();
        let store = world.surroundings.store.clone();
        let load = world.surroundings.load.clone();
        let dial = move || {
            let stream = balancer.gate(name).and_then(|gate| gate.connect_stream().ok());
            ready(stream.ok_or_else(|| io::Error::from(io::ErrorKind::ConnectionRefused)))
        };

        world.outside.handle().spawn(async move {
            phase.wait_for(|phase| *phase == Phase::Faults).await.ok();
            let builder = Client::builder("ws://gate/")
                .dial_with(dial)
                .user_with(|| ready(Ok(json!({ "is_guest": true }))))
                .request_timeout(2 * PATIENCE)
                .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)))
                .without_resume();
            let client = builder.connect().await.expect("the gate serves before its trouble");
            let witness = Witness { gate, gate_count, client, store, load };

            tokio::select! {
                biased;
                _ = phase.wait_for(|phase| *phase != Phase::Faults) => {}
                _ = join_all(probes.iter().map(|probe| witness.repeat(*probe))) => {}
            }
            witness.client.close().await;
        });
    }
}

fn seen(error: impl Debug) -> Failure {
    Failure::Seen(format!("{error:?}"))
}

impl Witness {
    async fn repeat(&self, probe: Probe) {
        if probe == Probe::Mill {
            return self.call_mill().await;
        }
        let channel_count = if probe == Probe::StoredChannel { KEYS } else { 0 };
        let subscribe = |key| self.client.channel(&self.notes(key), SubscribeOptions::new().last(100));
        let mut notes: Vec<Subscription> = (0..channel_count).map(subscribe).collect();
        for (number, index) in (0_u64..).zip((0..usize::try_from(KEYS).expect("few keys")).cycle()) {
            match notes.get_mut(index) {
                Some(subscription) => self.probe_channel(subscription, number).await,
                None => self.measure(probe, self.attempt(probe, number)).await,
            }
            sleep(if probe == Probe::Sidebar { 5 * PAUSE } else { PAUSE }).await;
        }
    }

    /// Calls without waiting for the responses: slowly, and in a burst at three times the capacity of the
    /// room.
    async fn call_mill(&self) {
        let mut calls = FuturesUnordered::new();
        let mut ticks = interval(MILL_TIME * self.gate_count / 3);
        let mut number = 0;
        loop {
            tokio::select! {
                biased;
                Some(()) = calls.next() => {}
                _ = ticks.tick() => {
                    number += 1;
                    if matches!(self.load.trouble(), Some(Fault::Burst(_))) || number % 12 == 0 {
                        calls.push(self.measure(Probe::Mill, self.attempt(Probe::Mill, number)));
                    }
                }
            }
        }
    }

    async fn measure(&self, probe: Probe, attempt: impl Future<Output = Result<(), Failure>>) {
        let began = Instant::now();
        let outcome = timeout(PATIENCE, attempt).await.unwrap_or_else(|elapsed| Err(seen(elapsed)));
        self.report(probe, began, outcome);
    }

    fn report(&self, probe: Probe, began: Instant, outcome: Result<(), Failure>) {
        trace::observe(Observation::Probed(Probed {
            probe,
            gate: self.gate,
            time: began.elapsed(),
            outcome,
        }));
    }

    async fn attempt(&self, probe: Probe, number: u64) -> Result<(), Failure> {
        let mark = format!("mark-{}-{number}.", self.gate);
        let visit = |key| Visit { key, mark: mark.clone() };

        match probe {
            Probe::Echo => self.call("Echo.ping", &()).await,
            Probe::Login => self.call("Desk.change", &mark).await,
            Probe::NewRoom => self.call("Booth.visit", &visit(mark.clone())).await,
            Probe::Mill => self.call("Mill.visit", &visit("mill".to_owned())).await,
            Probe::StoredRoom => {
                let visit = visit(format!("{}-{}", self.gate, number % KEYS));
                self.call("Locker.visit", &visit).await?;
                while !self.store.has_text("Locker", &visit.key, &mark) {
                    sleep(Duration::from_millis(50)).await;
                }
                Ok(())
            }
            Probe::Sidebar => {
                let subscribe = |key| self.client.channel(&format!("news:{key}"), SubscribeOptions::new());
                let channels: Vec<_> = (0..SIDEBAR_LEN).map(subscribe).collect();
                try_join_all(channels.iter().map(Subscription::ready)).await.map(drop).map_err(seen)
            }
            Probe::StoredChannel => unreachable!("this probe has a subscription"),
        }
    }

    /// Writes an item as a web application does in SQL. The time begins with its commit.
    async fn probe_channel(&self, subscription: &mut Subscription, number: u64) {
        let item = Item::of(&Line(number)).expect("a line is JSON");
        let written = Histories::new(&self.store).append(&self.notes(number % KEYS), &item).await;
        let position = written.expect("only nodes lose the store").position;
        let began = Instant::now();

        let mut was_live = true;
        let outcome = loop {
            was_live &= subscription.is_live();
            if began.elapsed() >= PATIENCE {
                break Err(if was_live {
                    Failure::LiveWithoutItems
                } else {
                    seen("the channel is not live")
                });
            }
            match timeout(Duration::from_millis(250), subscription.next()).await {
                Ok(Ok(Received::Item(item))) if item.position.number == position.number => break Ok(()),
                Ok(Err(error)) => break Err(seen(error)),
                Ok(Ok(_)) | Err(_) => {}
            }
        };
        self.report(Probe::StoredChannel, began, outcome);
    }

    fn notes(&self, key: u64) -> String {
        format!("notes:{}-{key}", self.gate)
    }

    async fn call(&self, route: &str, payload: &(impl Serialize + Sync)) -> Result<(), Failure> {
        self.client.request::<_, IgnoredAny>(route, payload).await.map(drop).map_err(seen)
    }
}
