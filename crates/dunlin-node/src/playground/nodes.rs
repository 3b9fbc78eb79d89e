//! The playground's nodes. Each is a child process that runs this binary with the same command line, so every
//! start rereads the settings.
//!
//! Several nodes form a cluster whose only voter runs in this process, so that it outlasts them.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use dunlin::{App, ClusterConfig, Node, VoterConfig};
use futures_util::future::join_all;
use parking_lot::Mutex;
use rustix::process::Signal;
use serde::Serialize;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::playground::child::{Child, VARIABLE};
use crate::playground::process::{Process, describe};
use crate::playground::report::{Census, Ports, Publish, Report, write_line};
use crate::playground::sources::Sources;
use crate::playground::world::SharedWorld;

/// Timeouts for starting and stopping a node, longer than the node's own defaults.
const START_TIMEOUT: Duration = Duration::from_secs(90);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// How many ports the voter tries.
const VOTER_ATTEMPTS: usize = 3;

/// Maximum number of items queued for a node.
const ORDERS_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Phase {
    #[default]
    Down,
    Starting,
    Up,
    Paused,
    Stopping,
}

/// All nodes.
#[derive(Debug)]
pub(crate) struct Nodes {
    pub(crate) slots: Vec<Arc<Slot>>,
    /// A connection counter for round-robin node selection.
    turn: AtomicUsize,
    voter: Option<Node>,
    // Declared last, so that the directory is removed after the other fields are dropped.
    _dir: TempDir,
}

/// A node, which may be down.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) role: Child,
    program: PathBuf,
    sources: Sources,
    world: SharedWorld,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    process: Option<Arc<Process>>,
    ports: Ports,
    orders: Option<mpsc::Sender<Publish>>,
    census: Census,
    /// The reported API document, until the playground takes it.
    types: Option<String>,
    /// Whether the process has asked for a restart. Its successor hasn't, so one edit causes one restart.
    is_outdated: bool,
    /// The fingerprint of the sources with which the node failed to start, or exited by itself.
    failed_with: Option<u64>,
}

impl Nodes {
    /// Prepares the nodes, and starts the voter if there are several.
    pub(crate) async fn new(
        count: u8,
        program: &Path,
        sources: &Sources,
        world: &SharedWorld,
    ) -> Result<Self> {
        let dir = TempDir::with_prefix("dunlin-dev-").context("cannot create a temporary directory")?;
        let voter = if count > 1 { Some(start_voter(dir.path(), free_port).await?) } else { None };
        let (voter, url) = voter.unzip();
        let slot = |number| {
            let role =
                Child { name: format!("node-{number}"), store: dir.path().join("store"), voter: url.clone() };
            Arc::new(Slot {
                role,
                program: program.to_owned(),
                sources: sources.clone(),
                world: world.clone(),
                state: Mutex::default(),
            })
        };
        Ok(Self { slots: (1..=count).map(slot).collect(), turn: AtomicUsize::new(0), voter, _dir: dir })
    }

    /// Returns a port's address on the next node that accepts connections. Like a load balancer, this does
    /// not detect paused nodes.
    pub(crate) fn next(&self, port: fn(&Ports) -> Option<SocketAddr>) -> Option<SocketAddr> {
        let states = self.slots.iter().map(|slot| slot.state.lock());
        let serving = states.filter(|state| matches!(state.phase, Phase::Up | Phase::Paused));
        let addrs: Vec<_> = serving.filter_map(|state| port(&state.ports)).collect();
        addrs.get(self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(addrs.len())?).copied()
    }

    /// Publishes an item as the application. The node reports a failure as a notice.
    pub(crate) fn publish(&self, item: Publish) -> Result<()> {
        let up = self.slots.iter().map(|slot| slot.state.lock()).find(|state| state.phase == Phase::Up);
        let orders = up.and_then(|state| state.orders.clone()).context("no node is up")?;
        orders.try_send(item).context("the node is busy")
    }

    /// Takes the API document that a node has reported.
    pub(crate) fn take_types(&self) -> Option<String> {
        self.slots.iter().find_map(|slot| slot.state.lock().types.take())
    }

    /// Takes the nodes' requests for a restart, and returns whether there were any.
    pub(crate) fn take_outdated(&self) -> bool {
        let mut is_outdated = false;
        for slot in &self.slots {
            is_outdated |= std::mem::take(&mut slot.state.lock().is_outdated);
        }
        is_outdated
    }

    /// Whether a node is down because it has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.slots.iter().any(|slot| slot.state.lock().failed_with.is_some())
    }

    /// Returns the nodes that have failed with other sources than these.
    pub(crate) fn failed_before(&self, fingerprint: u64) -> Vec<Arc<Slot>> {
        let is_edited = |slot: &Slot| slot.state.lock().failed_with.is_some_and(|old| old != fingerprint);
        self.slots.iter().filter(|slot| is_edited(slot)).cloned().collect()
    }

    /// Stops all nodes, and then the voter.
    pub(crate) async fn stop(&self) {
        join_all(self.slots.iter().map(|slot| slot.stop())).await;
        if let Some(voter) = &self.voter {
            voter.abort();
        }
    }
}

/// Returns the voter and its URL.
async fn start_voter(
    dir: &Path,
    mut find_port: impl FnMut() -> std::io::Result<SocketAddr>,
) -> Result<(Node, String)> {
    // A voter must know its URL before it starts, and another program can take the port in between.
    for attempt in 1..VOTER_ATTEMPTS {
        if let Ok(started) = try_start_voter(&dir.join(format!("voter-{attempt}")), find_port()).await {
            return Ok(started);
        }
    }
    try_start_voter(&dir.join("voter"), find_port()).await
}

fn free_port() -> std::io::Result<SocketAddr> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()
}

async fn try_start_voter(dir: &Path, free: std::io::Result<SocketAddr>) -> Result<(Node, String)> {
    let addr = free.context("cannot find a port for the voter")?.to_string();
    let url = format!("http://{addr}");
    let config = ClusterConfig::new("playground", &addr).voters([(1, url.as_str())]);
    let app = App::new().cluster(config.voter(VoterConfig::new(1, dir.to_owned())));
    let app = app.configure(|gate| {
        gate.shards = 1;
        gate.room_threads = 1;
        gate.room_threads_end_with_node = true;
        // The voter has no clients.
        gate.stop_delay = None;
    });
    Ok((Box::pin(app.start()).await.context("cannot start the voter")?, url))
}

impl Slot {
    pub(crate) fn phase(&self) -> Phase {
        self.state.lock().phase
    }

    pub(crate) fn census(&self) -> Census {
        self.state.lock().census.clone()
    }

    /// Starts the node, and waits until it is ready for clients.
    pub(crate) async fn start(self: &Arc<Self>) -> Result<()> {
        // A fix that is saved during the start must count as a later edit.
        let fingerprint = self.sources.fingerprint();
        let started = self.try_start().await;
        if started.is_err() {
            *self.state.lock() = State { failed_with: Some(fingerprint), ..State::default() };
        }
        started.with_context(|| format!("cannot start {}", self.role.name))
    }

    async fn try_start(self: &Arc<Self>) -> Result<()> {
        let (process, socket) = self.spawn()?;
        *self.state.lock() =
            State { phase: Phase::Starting, process: Some(process.clone()), ..State::default() };

        let (reports, socket) = socket.into_split();
        let mut reports = BufReader::new(reports).lines();
        let first = timeout(START_TIMEOUT, next_report(&mut reports))
            .await
            .context("timed out waiting for it to become ready")?;
        let Some(Report::Started(ports)) = first else {
            bail!("it exited with {}; see its log for the cause", describe(process.exited().await));
        };

        let (orders, queue) = mpsc::channel(ORDERS_MAX);
        let mut state = self.state.lock();
        state.phase = Phase::Up;
        state.ports = ports;
        state.orders = Some(orders);
        tokio::spawn(send_orders(queue, socket));
        tokio::spawn(Arc::clone(self).follow(reports, process));
        Ok(())
    }

    fn spawn(&self) -> Result<(Arc<Process>, UnixStream)> {
        let (own, other) = std::os::unix::net::UnixStream::pair()?;
        own.set_nonblocking(true)?;
        let mut command = Command::new(&self.program);
        command.args(std::env::args_os().skip(1)).env(VARIABLE, serde_json::to_string(&self.role)?);
        Ok((Arc::new(Process::spawn(command.stdin(OwnedFd::from(other)))?), UnixStream::from_std(own)?))
    }

    /// Handles a process's reports until it exits.
    async fn follow(self: Arc<Self>, mut reports: Lines<BufReader<OwnedReadHalf>>, process: Arc<Process>) {
        let is_current = |state: &State| state.process.as_ref().is_some_and(|own| Arc::ptr_eq(own, &process));
        while let Some(report) = next_report(&mut reports).await {
            match report {
                Report::Census(census) if is_current(&self.state.lock()) => {
                    self.world.lock().handle_sessions(&self.role.name, &census.sessions);
                    self.state.lock().census = census;
                }
                Report::Closed { port, reason } => self.world.lock().handle_closed_session(port, reason),
                Report::Exchange(exchange) => self.world.lock().add_exchange(exchange),
                Report::Notice(text) => self.world.lock().add_notice(text),
                Report::Error(text) => self.world.lock().add_error(text),
                Report::Types(document) => self.state.lock().types = Some(document),
                Report::Outdated => self.state.lock().is_outdated = true,
                Report::Census(_) | Report::Started(_) => {}
            }
        }

        let end = describe(process.exited().await);
        let mut state = self.state.lock();
        if is_current(&state) && state.phase != Phase::Stopping {
            *state = State { failed_with: Some(self.sources.fingerprint()), ..State::default() };
            drop(state);
            let name = &self.role.name;
            self.world.lock().add_notice(format!("{name} exited with {end}. Use Restart to start it again."));
        }
    }

    /// Stops the node gracefully, as a deployment would.
    pub(crate) async fn stop(&self) {
        let Some(process) = self.enter(Phase::Stopping) else { return };
        let end = process.stop(STOP_TIMEOUT).await;
        if !end.as_ref().is_ok_and(|status| status.success()) {
            self.world.lock().add_notice(format!("{} stopped with {}.", self.role.name, describe(end)));
        }
        *self.state.lock() = State::default();
    }

    /// Kills the node without warning.
    pub(crate) async fn kill(&self) {
        let Some(process) = self.enter(Phase::Stopping) else { return };
        process.signal(Signal::KILL);
        process.exited().await.ok();
        *self.state.lock() = State::default();
    }

    /// Freezes the node for the given duration.
    pub(crate) async fn pause(&self, time: Duration) {
        let Some(process) = self.enter(Phase::Paused) else { return };
        process.signal(Signal::STOP);
        sleep(time).await;
        process.signal(Signal::CONT);
        let mut state = self.state.lock();
        if state.phase == Phase::Paused {
            state.phase = Phase::Up;
        }
    }

    /// Changes the phase of a node that has a process, and returns the process.
    fn enter(&self, phase: Phase) -> Option<Arc<Process>> {
        let mut state = self.state.lock();
        let process = state.process.clone()?;
        state.phase = phase;
        Some(process)
    }
}

/// Reads the next report, or `None` once the node closes its socket. Ignores reports from other versions.
async fn next_report(reports: &mut Lines<BufReader<OwnedReadHalf>>) -> Option<Report> {
    loop {
        if let Ok(report) = serde_json::from_str(&reports.next_line().await.ok()??) {
            return Some(report);
        }
    }
}

async fn send_orders(mut queue: mpsc::Receiver<Publish>, mut socket: OwnedWriteHalf) {
    while let Some(order) = queue.recv().await {
        // The node may have exited.
        write_line(&mut socket, &order).await.ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_voter_tries_another_port_if_its_own_is_taken() {
        let dir = tempfile::tempdir().unwrap();
        let rival = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let taken = rival.local_addr().unwrap();
        let mut first = Some(taken);

        let find_port = || first.take().map_or_else(free_port, Ok);
        let (voter, url) = Box::pin(start_voter(dir.path(), find_port)).await.unwrap();
        assert_ne!(url, format!("http://{taken}"));
        voter.stop().await;
    }
}
