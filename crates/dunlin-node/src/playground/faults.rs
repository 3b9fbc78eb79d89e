//! Injects faults, and waits for the clients to settle before writing the summary.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::future::join_all;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::playground::account::subject;
use crate::playground::nodes::{Nodes, Phase, Slot};
use crate::playground::observed::Status;
use crate::playground::run::Playground;
use crate::playground::world::{Client, ClientId};

/// How long all clients must stay connected before the summary is written, since one disconnect may be
/// followed by another.
const QUIET: Duration = Duration::from_millis(600);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long to wait for clients to recover after a fault ends.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

/// How long the other nodes take to report a crashed node's rooms as lost.
const DETECTION: Duration = Duration::from_secs(2);

/// Timeout for measuring a round trip.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);

/// A network fault that affects a set of clients.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum ClientFault {
    Drop,
    LoseNetwork { seconds: u64 },
    Delay { ms: u64 },
    SlowReader { seconds: u64 },
    LogInTwice,
}

/// A node fault. Only one runs at a time.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum GateFault {
    Restart,
    /// Crashes the node at this index, or by default the one with the most sessions.
    Crash {
        node: Option<usize>,
    },
    Pause {
        seconds: u64,
    },
}

impl Playground {
    /// Starts a client fault and returns its ID.
    pub(crate) fn break_clients(
        self: &Arc<Self>,
        fault: ClientFault,
        mut clients: Vec<ClientId>,
    ) -> Result<u32> {
        ensure!(!clients.is_empty(), "select a client");
        let present = self.world.lock().present_clients();
        clients.retain(|id| present.contains(id));
        let action = self.describe(fault, &clients)?;

        let mut twins = None;
        if matches!(fault, ClientFault::LogInTwice) {
            let [id] = clients[..] else { bail!("select one simulated client") };
            let first = self.simulated(id).context("select one simulated client")?;
            let second = self.add_simulated(&first.user)?;
            clients.push(second.id);
            twins = Some((first, second));
        }

        let playground = Arc::clone(self);
        let id = self.world.lock().begin_fault(action, &clients);
        self.spawn(async move {
            if let Some((first, second)) = twins {
                second.imitate(&first).await;
            }
            let remark = playground.apply(fault, &clients).await;
            playground.conclude(id, remark).await;
        });
        Ok(id)
    }

    /// Validates a fault and returns its description.
    fn describe(&self, fault: ClientFault, clients: &[ClientId]) -> Result<String> {
        let world = self.world.lock();
        let clients: Vec<_> = clients.iter().filter_map(|id| world.clients.get(id)).collect();
        ensure!(!clients.is_empty(), "select a client that is connected");
        let who = subject(&clients.iter().map(|client| &*client.name).collect::<Vec<_>>());
        let is_held = clients.iter().any(|client| client.network.is_lost || client.network.stalled.is_some());
        Ok(match fault {
            ClientFault::Drop => format!("Drop {who}"),
            ClientFault::LogInTwice => format!("Log in {who} twice"),
            _ if is_held => bail!("a network fault is still in progress; wait until it ends"),
            ClientFault::LoseNetwork { seconds } => {
                format!("No network for {who}, {} s", within(seconds, 1..=120)?)
            }
            ClientFault::SlowReader { seconds } => {
                format!("No reading by {who}, {} s", within(seconds, 1..=120)?)
            }
            ClientFault::Delay { ms } => format!("Delay {who} by {} ms", within(ms, 0..=2_000)?),
        })
    }

    /// Applies a network fault until it ends, and returns a remark for the summary.
    async fn apply(&self, fault: ClientFault, clients: &[ClientId]) -> Option<String> {
        let change = |change: &(dyn Fn(&mut Client) + Sync)| {
            let mut world = self.world.lock();
            for (id, client) in &mut world.clients {
                if clients.contains(id) {
                    change(client);
                }
            }
            self.network_changed.notify_waiters();
        };

        match fault {
            ClientFault::Drop => change(&|client| client.network.reset = client.connection),
            ClientFault::LoseNetwork { seconds } => {
                change(&|client| client.network.is_lost = true);
                sleep(Duration::from_secs(seconds)).await;
                change(&|client| client.network.is_lost = false);
            }
            ClientFault::SlowReader { seconds } => {
                change(&|client| client.network.stalled = Some(client.connection));
                sleep(Duration::from_secs(seconds)).await;
                change(&|client| client.network.stalled = None);
            }
            ClientFault::Delay { ms } => {
                change(&|client| client.network.delay = Duration::from_millis(ms));
                let time = self.round_trip(clients).await?;
                return Some(format!("the longest round trip took {} ms", time.as_millis()));
            }
            ClientFault::LogInTwice => return None,
        }

        // A client may not yet have read the held-back data, or the close that follows it.
        self.round_trip(clients).await;
        None
    }

    /// Sends a heartbeat from each connected simulated client, and returns the longest round-trip time.
    async fn round_trip(&self, clients: &[ClientId]) -> Option<Duration> {
        let measure = async |id: &ClientId| {
            let simulated = self.simulated(*id)?;
            let is_connected = self.world.lock().clients.get(id)?.observed.status == Status::Connected;
            if !is_connected {
                return None;
            }
            let client = simulated.client()?;
            let began = Instant::now();
            if client.check(CHECK_TIMEOUT).await { Some(began.elapsed()) } else { None }
        };
        join_all(clients.iter().map(measure)).await.into_iter().flatten().max()
    }

    /// Starts a node fault and returns its ID.
    pub(crate) fn break_gate(self: &Arc<Self>, fault: GateFault) -> Result<u32> {
        let nodes =
            self.nodes().context("the playground did not start this server, so it cannot control it")?;
        let turn = Arc::clone(&self.gate_turn)
            .try_lock_owned()
            .context("a gate fault is still in progress; wait until it ends")?;

        let up = nodes.slots.iter().rev().filter(|slot| slot.phase() == Phase::Up);
        let busiest = || up.max_by_key(|slot| slot.census().sessions.len()).cloned().context("no node is up");
        let (action, slots) = match fault {
            GateFault::Restart => (restart_of(nodes).to_owned(), nodes.slots.clone()),
            GateFault::Crash { node } => {
                let slot = match node {
                    Some(index) => nodes.slots.get(index).cloned().context("there is no such node")?,
                    None => busiest()?,
                };
                (format!("Crash {}", slot.role.name), vec![slot])
            }
            GateFault::Pause { seconds } => {
                let seconds = within(seconds, 1..=20)?;
                let slot = busiest()?;
                (format!("Pause {}, {seconds} s", slot.role.name), vec![slot])
            }
        };

        let playground = Arc::clone(self);
        let id = self.begin_gate_fault(action);
        self.spawn(async move {
            if playground.apply_gate_fault(id, fault, &slots).await {
                playground.conclude(id, None).await;
            }
            drop(turn);
        });
        Ok(id)
    }

    /// Restarts the nodes after their binary has changed.
    pub(crate) async fn deploy(self: &Arc<Self>, nodes: &Nodes) {
        let _turn = self.gate_turn.lock().await;
        self.restart_after_edit(format!("{} with a new build", restart_of(nodes)), &nodes.slots).await;
    }

    /// Starts the nodes that have failed with other sources than those with this fingerprint.
    pub(crate) async fn recover(self: &Arc<Self>, nodes: &Nodes, fingerprint: u64) {
        if nodes.failed_before(fingerprint).is_empty() {
            return;
        }

        let _turn = self.gate_turn.lock().await;
        // The previous holder of the turn may have started them.
        let slots = nodes.failed_before(fingerprint);
        if !slots.is_empty() {
            self.restart_after_edit("Start after an edit".to_owned(), &slots).await;
        }
    }

    /// Returns before the summary is written, because a client may need the next edit to come back.
    async fn restart_after_edit(self: &Arc<Self>, action: String, slots: &[Arc<Slot>]) {
        let id = self.begin_gate_fault(action);
        if self.apply_gate_fault(id, GateFault::Restart, slots).await {
            let playground = Arc::clone(self);
            self.spawn(async move { playground.conclude(id, None).await });
        }
    }

    fn begin_gate_fault(&self, action: String) -> u32 {
        let mut world = self.world.lock();
        let clients = world.present_clients();
        world.begin_fault(action, &clients)
    }

    /// Returns whether the nodes are running again. If one can't start, this writes the fault's summary.
    async fn apply_gate_fault(&self, id: u32, fault: GateFault, slots: &[Arc<Slot>]) -> bool {
        // Start any node that is down first, so that it can take over the others' sessions.
        let mut slots = slots.to_vec();
        slots.sort_by_key(|slot| slot.phase() != Phase::Down);

        for slot in slots {
            match fault {
                GateFault::Restart => slot.stop().await,
                GateFault::Crash { .. } => slot.kill().await,
                GateFault::Pause { seconds } => {
                    slot.pause(Duration::from_secs(seconds)).await;
                    continue;
                }
            }

            if let Err(error) = slot.start().await {
                let remark = format!("{error:#}; it starts again when you save a fix");
                tracing::error!("{remark}");
                self.world.lock().end_fault(id, Some(remark));
                return false;
            }
            if slot.role.voter.is_some() && matches!(fault, GateFault::Crash { .. }) {
                sleep(DETECTION).await;
            }
        }

        true
    }

    /// Waits for the affected clients to settle, then writes the fault's summary.
    async fn conclude(&self, fault: u32, remark: Option<String>) {
        let began = Instant::now();
        let mut unsettled_at = Instant::now();
        while unsettled_at.elapsed() < QUIET && began.elapsed() < SETTLE_TIMEOUT {
            sleep(POLL_INTERVAL).await;
            if !self.world.lock().is_settled(fault) {
                unsettled_at = Instant::now();
            }
        }
        self.world.lock().end_fault(fault, remark);
    }
}

fn restart_of(nodes: &Nodes) -> &'static str {
    if nodes.slots.len() > 1 { "Rolling restart" } else { "Restart" }
}

fn within(value: u64, range: RangeInclusive<u64>) -> Result<u64> {
    ensure!(range.contains(&value), "{value} is not between {} and {}", range.start(), range.end());
    Ok(value)
}
