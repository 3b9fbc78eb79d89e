//! *Plain* clients, which know only nano's protocol: no capabilities, no resume and no notices. They play a
//! small nano game beside the other clients of the link cells, the outage cells and the seeds.
//!
//! - `dialect.rs` has the game's message, as JSON or protobuf, with or without a cipher.
//! - `game.rs` is the server, and `client.rs` the client. Both write the events that `invariants.rs` checks.
//!
//! A harness adds a [`Cast`] to its nodes, runs its clients, and lets them travel during the faults. At rest
//! it *calls the roll*: every room and group broadcasts. So a client needn't call to show that it's stranded.

mod client;
mod dialect;
mod game;
mod invariants;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin::{App, Node};
use fastrand::Rng;
use futures_util::future::join_all;
use tokio::time::sleep;

use self::client::{PlainClient, Role};
use self::dialect::Dialect;
use self::invariants::{Event, check_readable, check_responses, check_roll_call, check_undisturbed};
use crate::balancer::Balancer;
use crate::bug::Bug;
use crate::grid::Violation;
use crate::node::SimulatedNode;
use crate::plan::ms;

/// Long enough for a roll call and its responses, even with the highest latency.
pub(crate) const ROLL_CALL_TIME: Duration = Duration::from_millis(500);

/// The worst that happens to the cluster, which determines what a client may notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Harm {
    /// Links stall briefly, and nodes without services shut down.
    Stalls,
    /// Backends also shut down, so only rooms that move are safe.
    Stops,
    Any,
}

/// What a harness decides about its plain clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    /// Selects the dialect, whether the gates have `App::on_client_loss`, and all choices of the clients.
    pub(crate) seed: u64,
    pub(crate) clients_per_role: usize,
    /// Whether any client joins the group, which makes a shutdown of its backend unclean.
    pub(crate) has_group: bool,
    pub(crate) harm: Harm,
}

/// A gate that a client connects to.
pub(crate) struct Gate {
    /// It's weak, because a node must end with its machine.
    node: Weak<Node>,
}

impl Gate {
    pub(crate) fn new(node: &Arc<Node>) -> Self {
        Self { node: Arc::downgrade(node) }
    }

    fn is_stopping(&self) -> bool {
        self.node.upgrade().is_none_or(|node| node.is_stopping())
    }
}

/// The plain clients of one run, and the variant of their game.
pub(crate) struct Cast {
    setup: Setup,
    dialect: Dialect,
    has_hook: bool,
    clients: Vec<PlainClient>,
    roll_calls: AtomicU64,
}

impl Cast {
    pub(crate) fn new(setup: Setup) -> Arc<Self> {
        let mut rng = Rng::with_seed(setup.seed);
        let dialect = Dialect { has_cipher: rng.bool(), is_protobuf: rng.bool() };
        let has_hook =
            rng.u8(..3) == 0 || Bug::SeatNotRestored.is_planted() || Bug::GroupNotRestored.is_planted();

        let mut roles = Role::ALL.repeat(setup.clients_per_role);
        roles.retain(|role| setup.has_group || *role != Role::GroupMember);
        let client = |(index, role)| PlainClient::new(index, role, dialect, rng.fork());
        let clients = roles.into_iter().enumerate().map(client).collect();

        Arc::new(Self { setup, dialect, has_hook, clients, roll_calls: AtomicU64::new(0) })
    }

    pub(crate) fn add_to(self: &Arc<Self>, app: App, is_backend: bool) -> App {
        game::add_to(self.dialect.add_to(app), self, is_backend)
    }

    /// Runs the clients until this future is dropped. For each connection, they pick one of `gates()`.
    pub(crate) async fn run(self: Arc<Self>, gates: impl Fn() -> Vec<Gate>) {
        join_all(self.clients.iter().map(|client| client.run(&gates))).await;
    }

    /// Same as [`run`](Self::run), with those of the named gates that serve.
    pub(crate) fn run_behind(
        self: Arc<Self>,
        balancer: Balancer,
        gates: Vec<&'static str>,
    ) -> impl Future<Output = ()> + Send {
        self.run(move || gates.iter().filter_map(|name| Some(Gate::new(&balancer.gate(name)?))).collect())
    }

    /// Sends each traveler to another room, after the trip that it's on.
    pub(crate) fn travel(&self) {
        self.clients.iter().for_each(PlainClient::travel);
    }

    /// Calls [`travel`](Self::travel) at random times, until this future is dropped.
    pub(crate) async fn keep_traveling(self: Arc<Self>) {
        let mut rng = Rng::with_seed(!self.setup.seed);
        loop {
            self.travel();
            sleep(ms(&mut rng, 0..4_000)).await;
        }
    }

    /// Starts a roll call. The future must run on `node`'s runtime.
    pub(crate) fn call_roll(self: &Arc<Self>, node: &Node) -> impl Future<Output = ()> + use<> {
        let number = self.roll_calls.fetch_add(1, Ordering::Relaxed) + 1;
        game::call_roll(self.clone(), node.cluster(), number)
    }

    /// Runs a roll call on the first of these nodes that serves.
    pub(crate) fn spawn_roll_call(self: &Arc<Self>, nodes: &mut [SimulatedNode], now: Duration) {
        for node in nodes {
            if node.with_serving(now, |node| tokio::spawn(self.call_roll(node))).is_some() {
                return;
            }
        }
    }

    /// Whether the last roll call found every client. One that is still reconnecting needs another.
    pub(crate) fn is_complete(&self) -> bool {
        self.clients.iter().all(|client| self.check_at_rest(client).is_ok())
    }

    /// Checks all invariants, after the last roll call.
    pub(crate) fn violations(&self) -> Vec<Violation> {
        let Self { dialect, has_hook, .. } = self;
        let violation = |client: &PlainClient| {
            let error = self.check(client).err()?;
            let lines: Vec<_> = client.events().iter().map(|event| format!("{event:?}\n")).collect();
            let summary =
                format!("{} ({:?}, {dialect:?}, hook: {has_hook}): {error}", client.uid, client.role);
            Some(Violation { summary, history: lines.concat() })
        };
        self.clients.iter().filter_map(violation).collect()
    }

    /// Counts the trips whose reply was checked.
    pub(crate) fn trip_count(&self) -> u64 {
        self.count(|event| matches!(event, Event::Arrived { .. }))
    }

    /// Counts the disconnects by a running gate, and the calls of the hook.
    pub(crate) fn loss_count(&self) -> u64 {
        self.count(|event| matches!(event, Event::Disconnected(_) | Event::Recovering { .. }))
    }

    fn count(&self, is_counted: fn(&Event) -> bool) -> u64 {
        self.clients.iter().flat_map(PlainClient::events).filter(is_counted).count() as u64
    }

    fn check(&self, client: &PlainClient) -> Result<(), String> {
        let events = client.events();
        check_readable(&events)?;
        check_responses(&events)?;
        if self.is_spared(client) {
            check_undisturbed(&events)?;
        }
        self.check_at_rest(client)
    }

    fn check_at_rest(&self, client: &PlainClient) -> Result<(), String> {
        let number = self.roll_calls.load(Ordering::Relaxed);
        check_roll_call(&client.events(), number, client.role == Role::GroupMember)
    }

    fn is_spared(&self, client: &PlainClient) -> bool {
        match self.setup.harm {
            Harm::Stalls => true,
            Harm::Stops => matches!(client.role, Role::Traveler | Role::Resident),
            Harm::Any => false,
        }
    }
}
