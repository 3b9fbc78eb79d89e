//! Runs one cell: starts its cluster and clients, plays its script while the link stalls, and checks the
//! result.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{ClusterConfig, Node, SessionId};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::task::{JoinSet, LocalSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until};

use super::cells::{BACKEND, Cell, GATES, Step};
use super::client::{GridClient, Uplink};
use super::history::{Event, History};
use super::invariants::{
    Verdict, check_copies, check_grants, check_order, check_pushes, check_rechecks, check_trips,
    check_undisturbed, check_users,
};
use super::operations::{Joins, OPERATIONS, Work};
use super::sabotage::{Sabotage, SabotagedNetwork};
use super::services::{Action, Observer, app};
use super::{CellJob, Violation};
use crate::bug::PLANTED;
use crate::outages::{self, Outage};
use crate::overloads::{self, Overload};
use crate::parking::Parking;
use crate::plain::{Cast, Gate, ROLL_CALL_TIME};
use crate::revocations::Revocation;
use crate::rollouts::Rollout;
use crate::shutdowns::{self, Shutdown};
use crate::system;

/// Long enough for frames to cross several working links, and for a client to reconnect.
const MOMENT: Duration = Duration::from_millis(15);

/// Long enough for links to return and for every timeout of a move to expire.
const RECOVERY: Duration = Duration::from_secs(7);

/// Together, they outlast a recovery hook that times out, and the client's return.
const ROLL_CALLS_MAX: usize = 24;

const FORTH: Link = (GATES[0], GATES[1]);
const BACK: Link = (GATES[1], GATES[0]);

type Link = (&'static str, &'static str);

/// Runs a cell on this thread, which must be a worker's.
pub(crate) fn run(job: &CellJob) -> io::Result<Vec<Violation>> {
    // The seed decides which nodes own the users and channels, so each cell has its own.
    let seed = job.name.bytes().fold(0, |hash: u64, byte| hash.wrapping_mul(31) ^ u64::from(byte));
    system::simulate(seed);
    PLANTED.set(job.sabotage.and_then(Sabotage::bug));

    if let Some(outage) = Outage::all().into_iter().find(|outage| outage.to_string() == job.name) {
        fastrand::seed(seed);
        return Ok(outages::run(outage, seed, job.sabotage));
    }
    if let Some(rollout) = Rollout::all().into_iter().find(|rollout| rollout.to_string() == job.name) {
        fastrand::seed(seed);
        return rollout.run(job.sabotage);
    }
    if let Some(parking) = Parking::all().into_iter().find(|parking| parking.to_string() == job.name) {
        fastrand::seed(seed);
        return parking.run();
    }
    if let Some(revocation) = Revocation::all().into_iter().find(|cell| cell.to_string() == job.name) {
        fastrand::seed(seed);
        return revocation.run();
    }
    if let Some(overload) = Overload::all().into_iter().find(|overload| overload.to_string() == job.name) {
        fastrand::seed(seed);
        return Ok(overloads::run(overload, job.sabotage));
    }
    if let Some(shutdown) = Shutdown::all().into_iter().find(|shutdown| shutdown.to_string() == job.name) {
        fastrand::seed(seed);
        return Ok(shutdowns::run(shutdown));
    }

    let cell = Cell::all().into_iter().find(|cell| cell.to_string() == job.name);
    let cell = cell.ok_or_else(|| io::Error::other(format!("no cell is named {}", job.name)))?;

    // The framework and tokio catch the panics of tasks, so only the hook sees them all.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    Ok(LocalSet::new().block_on(&runtime, async {
        spawn_local(advance_system_clock());
        Scene::start(cell, seed, job.sabotage).await.play().await
    }))
}

async fn advance_system_clock() {
    let began = Instant::now();
    loop {
        sleep(MOMENT).await;
        system::set_time(began.elapsed());
    }
}

struct Scene {
    cell: Cell,
    network: MemoryNetwork,
    nodes: BTreeMap<&'static str, Arc<Node>>,
    uplink: Arc<Mutex<Uplink>>,
    clients: Vec<Rc<GridClient>>,
    plain: Arc<Cast>,
    /// The key of the room that gathers its members on the second gate.
    magnet: String,
    /// The directions that the cell's fault stalls now, and those that its script does.
    stalled: RefCell<[Vec<Link>; 2]>,
    round: std::cell::Cell<u64>,
}

impl Scene {
    async fn start(cell: Cell, seed: u64, sabotage: Option<Sabotage>) -> Self {
        // With a backend, two clients per operation make it likely that a user's owner is behind the fault.
        let servers: &[&str] = if cell.is_equal { &GATES } else { &[BACKEND; 2] };
        let roles: Vec<_> = OPERATIONS
            .iter()
            .flat_map(|row| row.servers(servers).iter().map(move |server| (row, *server)))
            .collect();
        let histories: Arc<[_]> = roles.iter().map(|_| Arc::new(History::new())).collect();

        let network = MemoryNetwork::new();
        let registry = MemoryRegistry::new();
        let mut nodes = BTreeMap::new();
        let plain = Cast::new(cell.plain_setup(seed));
        for node in cell.nodes() {
            let config = ClusterConfig::new(node, network.addr_of(node))
                .registry(network.registry_of(node, registry.clone()))
                .network(SabotagedNetwork { network: network.clone(), sabotage });
            let observer = Observer { node, histories: histories.clone() };
            let is_backend = cell.is_equal || node == BACKEND;
            let app = plain.add_to(app(observer, is_backend), is_backend);
            nodes.insert(node, app.cluster(config).local().await.expect("the node starts"));
        }
        sleep(Duration::from_secs(2)).await;

        let uplink = Uplink { gate: nodes[GATES[0]].clone(), is_deaf: false, connections: JoinSet::new() };
        let uplink = Arc::new(Mutex::new(uplink));
        let mut clients = Vec::new();
        // Only WebSocket clients gather, and only TCP clients send their handshake without hearing from the
        // gate.
        let gathers = cell.steps.contains(&Step::Gather);
        let url = if gathers { "ws://grid/" } else { "tcp://grid:1" };

        for (index, (operation, server)) in roles.into_iter().enumerate() {
            let has_room = matches!(operation.joins, Joins::Room | Joins::Seat | Joins::Part);
            let room =
                if has_room { open_room(&nodes[server], server, "Pond.join").await } else { String::new() };
            let (connection, pushes) = Uplink::connect(uplink.clone(), url, index).await;
            let client = Rc::new(GridClient {
                index,
                operation,
                servers: [server, servers[servers.len() - 1]].map(|name| (name, nodes[name].clone())),
                room,
                connection,
                history: histories[index].clone(),
                sending: tokio::sync::Mutex::default(),
                last_call: 0.into(),
                session: SessionId::of(0).into(),
                notices: tokio::sync::watch::Sender::new(0),
                sabotage,
            });
            client.start(pushes);
            clients.push(client);
        }

        let magnet =
            if gathers { open_room(&nodes[GATES[1]], GATES[1], "Magnet.join").await } else { String::new() };
        spawn_local(plain.clone().run(plain_gates(cell, nodes.clone())));
        sleep(10 * MOMENT).await;
        Self {
            cell,
            network,
            nodes,
            uplink,
            clients,
            plain,
            magnet,
            stalled: RefCell::default(),
            round: 0.into(),
        }
    }

    async fn play(&self) -> Vec<Violation> {
        self.plain.travel();
        self.act(true).await;

        let healed_at = Instant::now() + self.cell.stall;
        let fault = async {
            self.stall(0, &[self.cell.link]);
            sleep_until(healed_at - MOMENT).await;
            self.act(false).await;
            self.stall(0, &[]);
            self.act(false).await;
        };
        let script = async {
            for step in self.cell.steps {
                self.step(*step, healed_at).await;
            }
            self.stall(1, &[]);
        };
        tokio::join!(biased; fault, script);

        // Pushes continue while the links return. Changes don't, because they could repair a stale copy.
        for _ in 0..2 {
            sleep(RECOVERY / 7).await;
            self.act(false).await;
        }
        sleep(RECOVERY).await;
        join_all(self.clients.iter().map(|client| client.call("Here", Action::Touch))).await;

        let check = |client: &Rc<GridClient>| {
            (check_copies(&client.history.events(), &client.copies()), client.history.events().len())
        };
        let at_rest: Vec<_> = self.clients.iter().map(check).collect();

        self.act(true).await;
        sleep(10 * MOMENT).await;
        let violation = |(client, (copies, rest_at)): (&Rc<GridClient>, (Verdict, usize))| {
            let error = self.check(client, rest_at).and(copies).err()?;
            let summary = format!(
                "{} (client {} of {}): {error}",
                client.operation.name, client.index, client.servers[0].0
            );
            Some(Violation { summary, history: client.history.to_string() })
        };
        let mut violations: Vec<_> = self.clients.iter().zip(at_rest).filter_map(violation).collect();
        violations.extend(self.check_plain_clients().await);
        violations
    }

    async fn check_plain_clients(&self) -> Vec<Violation> {
        for _ in 0..ROLL_CALLS_MAX {
            self.plain.call_roll(&self.nodes[GATES[1]]).await;
            sleep(MOMENT).await;
            if self.plain.is_complete() {
                break;
            }
            sleep(ROLL_CALL_TIME).await;
        }
        self.plain.violations()
    }

    /// `rest_at` is the number of the client's events before the last round.
    fn check(&self, client: &GridClient, rest_at: usize) -> Verdict {
        let events = client.history.events();
        check_users(&events)?;
        if self.cell.is_harmless_for(client.servers[0].0) {
            check_order(&events)?;
        }
        check_grants(&events)?;
        check_pushes(&events)?;
        check_trips(&events)?;
        check_rechecks(&events[..rest_at])?;
        check_undisturbed(
            &events[if self.cell.is_harmless_for(client.servers[0].0) { 0 } else { rest_at }..],
        )?;

        let has_worked = match client.operation.work {
            Work::Push(_) => events.contains(&Event::Received(self.round.get())),
            Work::Calls(_) => events[rest_at..].iter().any(|event| matches!(event, Event::Switched { .. })),
            Work::Change(_) => true,
            Work::Trip(_) => {
                events.contains(&Event::Responded { trip: self.round.get(), ran_in: self.round.get() })
            }
        };
        if !has_worked {
            return Err("the operation has no effect at rest".to_owned());
        }

        let is_on_last_gate = |(node, copy): &(&str, dunlin::Session)| {
            !copy.is_remote() && Arc::ptr_eq(&self.nodes[node], &self.uplink.lock().gate)
        };
        let must_move = self.cell.is_harmless_for(client.servers[0].0);
        if must_move && !client.copies().iter().any(is_on_last_gate) {
            return Err("the session hasn't moved".to_owned());
        }
        Ok(())
    }

    /// Starts a round of all operations, or only of the pushes.
    async fn act(&self, is_all: bool) {
        let round = self.round.get() + 1;
        self.round.set(round);
        for client in
            self.clients.iter().filter(|client| is_all || matches!(client.operation.work, Work::Push(_)))
        {
            let client = client.clone();
            let may_log_out = matches!(client.operation.work, Work::Calls(_) | Work::Change(_));
            let must_rejoin = may_log_out && self.cell.steps.contains(&Step::Gather);
            let magnet = if must_rejoin { Some(self.magnet.clone()) } else { None };
            spawn_local(async move {
                client.operation.work.perform(&client, round).await;
                // A logout ends the seat in the room that has invited the client.
                if let Some(key) = magnet {
                    sleep(MOMENT).await;
                    client.connection.request::<_, String>("Magnet.join", &key).await.ok();
                }
            });
        }

        sleep(MOMENT).await;
    }

    /// Replaces one of the two lists of stalled directions.
    fn stall(&self, list: usize, links: &[Link]) {
        self.stalled.borrow_mut()[list] = links.to_vec();
        self.network.heal();
        self.stalled.borrow().iter().flatten().for_each(|(from, to)| self.network.cut_one_way(from, to));
    }

    fn direct_to(&self, gate: &str) {
        self.uplink.lock().gate = self.nodes[gate].clone();
    }

    async fn reconnect_to(&self, gate: &str) {
        self.direct_to(gate);
        self.uplink.lock().connections.abort_all();
        sleep(MOMENT).await;
    }

    async fn step(&self, step: Step, healed_at: Instant) {
        match step {
            Step::Act => {
                self.plain.travel();
                self.act(true).await;
            }
            Step::Wait(ms) => sleep(Duration::from_millis(ms)).await,
            Step::AwaitFault => sleep_until(healed_at - 4 * MOMENT).await,
            Step::Move(gate) => {
                self.uplink.lock().is_deaf = false;
                self.reconnect_to(gate).await;
            }
            Step::Stop => {
                self.direct_to(GATES[1]);
                let gate = self.nodes[GATES[0]].clone();
                spawn_local(async move { gate.stop().await });
                // Their pushes come from another node from now on, which they have yet to call.
                let abandoned = self.clients.iter().filter(|client| client.servers[0].0 == GATES[0]);
                abandoned.for_each(|client| client.notice("new server"));
                sleep(MOMENT).await;
            }
            Step::Gather => {
                self.direct_to(GATES[1]);
                for client in &self.clients {
                    let connection = client.connection.clone();
                    let key = self.magnet.clone();
                    spawn_local(async move { connection.request::<_, String>("Magnet.join", &key).await });
                }
            }
            Step::StallInstalled => {
                // The claims pass, and their responses wait until the other direction has stalled.
                self.stall(1, &[FORTH]);
                self.reconnect_to(GATES[1]).await;
                self.stall(1, &[BACK]);
                sleep(MOMENT).await;
            }
            Step::LoseClaimer => {
                self.stall(1, &[FORTH, BACK]);
                self.network.reset(GATES[0], GATES[1]);
            }
            Step::MissResponse => self.uplink.lock().is_deaf = true,
        }
    }
}

/// Plain clients can't move, so they use the gates at the ends of the stalled link, while one of them runs.
fn plain_gates(cell: Cell, nodes: BTreeMap<&'static str, Arc<Node>>) -> impl Fn() -> Vec<Gate> {
    move || {
        let mut names = vec![cell.link.0, cell.link.1];
        names.retain(|name| *name != BACKEND && !nodes[name].is_stopping());
        if names.is_empty() {
            names.push(GATES[1]);
        }
        names.iter().map(|name| Gate::new(&nodes[name])).collect()
    }
}

/// Opens rooms until one is on `host`, and returns its key. It stays open long enough for others to enter.
async fn open_room(node: &Node, host: &str, route: &str) -> String {
    let scout = node.connect_with(dunlin::ClientConfig::default()).await.expect("the node accepts clients");
    for attempt in 1.. {
        let key = fastrand::u32(..).to_string();
        if scout.request::<String>(route, &key).await.expect("the room opens") == host {
            return key;
        }
        assert!(attempt < 100, "no room opens on {host}");
    }
    unreachable!("the attempts are limited")
}
