//! The course of a run: faults, recovery, the end of all sessions, and a return to the stored rooms.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{Node, NodeState};
use dunlin_registry::store::{KeyRange, KeyValue};
use dunlin_registry::{Consistency, MemoryRegistry, Registry as _, RegistryExt as _};
use fastrand::Rng;
use futures_util::FutureExt as _;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::application::{RoomId, turnstile};
use crate::bug::{Bug, PLANTED};
use crate::checker::{Checker, RECOVERY, Totals};
use crate::plain::{Cast, ROLL_CALL_TIME};
use crate::plan::{Fault, LoginRule, Plan, Scenario};
use crate::player::{Phase, Player};
use crate::world::World;
use crate::{
    commuter, contender, death, fighter, grid, kiosk, monitoring, reader, runner, staging, trace, visitor,
    witness,
};

/// Timeout for each recovery. The longest pause of `stay` is 30 s.
const PATIENCE: Duration = Duration::from_secs(45);

/// Time after the last change by which each client has the value of its rooms: 5 s to detect a lost push, three slow rounds, and the comparison.
const SYNC_PATIENCE: Duration = Duration::from_secs(10);

/// Time after a deployment in which the nodes wait for its end, and have some rounds to even out their load.
const BALANCE_TIME: Duration = Duration::from_secs(40);

/// The input of a run.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Job {
    /// Source of all choices in the run.
    pub seed: u64,
    bug: Option<Bug>,
    keeps_trace: bool,
}

impl Job {
    /// A run that reports its trace only after an error.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, bug: None, keeps_trace: false }
    }

    /// Plants a bug.
    #[must_use]
    pub const fn with_bug(self, bug: Option<Bug>) -> Self {
        Self { bug, ..self }
    }

    /// Asks for the trace also without an error.
    #[must_use]
    pub const fn traced(self) -> Self {
        Self { keeps_trace: true, ..self }
    }

    /// Whether the run has a part that is slow or half broken, and witnesses.
    #[must_use]
    pub fn has_trouble(self) -> bool {
        self.plan().trouble.is_some()
    }

    /// Whether the run replaces its nodes as a platform for containers does.
    #[must_use]
    pub fn replaces_nodes(self) -> bool {
        self.plan().nodes.iter().any(|role| role.generation > 0)
    }

    /// Whether its registry is a log in a database.
    #[must_use]
    pub fn has_log(self) -> bool {
        self.plan().has_log
    }

    /// The command that replays the run. It names `program`, because a seed repeats only within one build.
    #[must_use]
    pub fn replay_command(self, program: &Path) -> String {
        let bug = self.bug.map(|bug| format!(" --bug {bug}")).unwrap_or_default();
        format!("{} --seed {}{bug}", program.display(), self.seed)
    }

    fn plan(self) -> Plan {
        Plan::new(&mut Rng::with_seed(self.seed))
    }
}

/// The result of a run.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The first broken promise.
    pub error: Option<String>,
    /// The plan and all that has happened. Empty after a run without an error, unless it was asked for.
    pub trace: Vec<String>,
    /// How much was checked.
    pub totals: Totals,
}

/// Runs a job on this thread, once in a process.
pub(crate) fn run(Job { seed, bug, keeps_trace }: Job) -> Report {
    PLANTED.set(bug);
    let mut rng = Rng::with_seed(seed);
    let plan = Arc::new(Plan::new(&mut rng));
    // The generator of this thread, which nodes and clients use.
    fastrand::seed(rng.u64(..));
    trace::begin(Some(Checker::new(&plan)));
    trace::note(format!("{plan:?}"));

    let mut world = World::new(&plan, rng.fork());
    let phase = watch::Sender::new(Phase::Away);
    for user in 0..plan.users.len() {
        let player = Player::new(user, &plan, rng.fork(), &world.balancer, phase.subscribe());
        world.outside.handle().spawn(player.run());
    }

    if plan.has_kiosk {
        world.outside.handle().spawn(kiosk::run(world.balancer.clone(), rng.fork(), phase.subscribe()));
        world.outside.handle().spawn(visitor::run(world.balancer.clone(), rng.fork(), phase.subscribe()));
        world.outside.handle().spawn(runner::run(world.balancer.clone(), phase.subscribe()));
        world.outside.handle().spawn(reader::run(world.balancer.clone(), phase.subscribe()));
    }
    if plan.has_queue {
        for user in contender::CONTENDERS {
            let balancer = world.balancer.clone();
            let phase = phase.subscribe();
            world.outside.handle().spawn(contender::run(
                user,
                plan.is_exclusive,
                balancer,
                rng.fork(),
                phase,
            ));
        }
    }
    if plan.has_bouts {
        world.outside.handle().spawn(fighter::run(world.balancer.clone(), rng.fork(), phase.subscribe()));
    }
    if plan.has_kiosk {
        let has_logins = plan.logins != LoginRule::Any;
        let balancer = world.balancer.clone();
        world.outside.handle().spawn(commuter::run(has_logins, balancer, rng.fork(), phase.subscribe()));
    }
    if plan.trouble.is_some() {
        monitoring::begin();
        witness::spawn_all(&world, &plan, &phase);
    }
    if let Some(plain) = &world.surroundings.plain {
        spawn_plain_clients(&world, &plan, plain, phase.subscribe());
    }

    let outcome = play(&mut world, &plan, &phase);
    let mut trace = trace::end();
    let error = outcome.err();
    let lines = if keeps_trace || error.is_some() { trace.lines() } else { Vec::new() };

    let mut totals = trace.checker().totals();
    if let Some(plain) = &world.surroundings.plain {
        totals.plain_trips = plain.trip_count();
        totals.plain_losses = plain.loss_count();
    }
    Report { error, trace: lines, totals }
}

/// They are online from the arrival until all clients close, and travel during the faults.
fn spawn_plain_clients(world: &World<'_>, plan: &Plan, plain: &Arc<Cast>, mut phase: watch::Receiver<Phase>) {
    let nodes = plan.nodes.iter().map(|role| role.name).collect();
    let playing = plain.clone().run_behind(world.balancer.clone(), nodes);
    let traveling = plain.clone().keep_traveling();

    world.outside.handle().spawn(async move {
        phase.wait_for(|phase| *phase != Phase::Away).await.ok();
        let playing = tokio::spawn(playing);

        phase.wait_for(|phase| *phase != Phase::Arrival).await.ok();
        let traveling = tokio::spawn(traveling);

        phase.wait_for(|phase| *phase != Phase::Faults).await.ok();
        traveling.abort();

        phase.wait_for(|phase| *phase == Phase::Away).await.ok();
        playing.abort();
    });
}

fn check_plain_clients(world: &mut World<'_>) -> Result<(), String> {
    let Some(plain) = world.surroundings.plain.clone() else { return Ok(()) };

    let deadline = world.now + PATIENCE;
    while !plain.is_complete() && world.now < deadline {
        plain.spawn_roll_call(&mut world.nodes, world.now);
        world.run_for(ROLL_CALL_TIME)?;
    }
    plain.violations().into_iter().next().map_or(Ok(()), |violation| Err(violation.summary))
}

fn play(world: &mut World<'_>, plan: &Plan, phase: &watch::Sender<Phase>) -> Result<(), String> {
    let begin = |next: Phase, world: &World<'_>| {
        trace::note(format!("PHASE {next:?}"));
        trace::with(|trace| trace.checker().handle_phase(world.now, next));
        phase.send_replace(next);
    };

    world.run_until(PATIENCE, is_calm)?;
    world.run_until(PATIENCE, all_see_each_other)?;
    begin(Phase::Arrival, world);
    world.run_until(PATIENCE, |_| check(Checker::all_have_entered))?;
    world.run_until(PATIENCE, |_| check(Checker::all_have_subscribed))?;

    begin(Phase::Faults, world);
    apply_faults(world, plan)?;
    if let Some(trouble) = plan.trouble {
        // The witnesses see whether the harm ends with its cause. A call to a slow part ends late.
        let is_load =
            matches!(trouble, Fault::SlowChecks { .. } | Fault::SlowHandler { .. } | Fault::Burst(_));
        world.run_for(RECOVERY + Duration::from_secs(if is_load { 16 } else { 7 }))?;
    }
    if plan.is_balanced && plan.scenario == Scenario::Deployment && world.serving().count() > 1 {
        world.run_for(BALANCE_TIME)?;
    }

    begin(Phase::Recovery, world);
    world.run_until(PATIENCE, |_| check(Checker::all_have_recovered))?;
    world.run_until(PATIENCE, |_| check(Checker::all_have_played))?;
    begin(Phase::Silence, world);
    world.run_until(PATIENCE, |_| check(Checker::all_agree))?;

    begin(Phase::Comparison, world);
    world.run_until(SYNC_PATIENCE, |_| check(Checker::all_are_synchronized))?;
    world.run_until(PATIENCE, |_| check(Checker::all_are_current))?;
    check_plain_clients(world)?;
    world.run_until(PATIENCE, check_sessions)?;
    check(Checker::all_harm_is_shown)?;

    begin(Phase::Away, world);
    world.run_until(PATIENCE, |world| world.serving().try_for_each(|(name, node)| is_empty(name, node)))?;
    await_end_of_rooms(world, plan)?;
    world.run_until(PATIENCE, |_| check(Checker::all_bouts_have_ended))?;
    begin(Phase::Return, world);
    world.run_until(PATIENCE, |_| check(Checker::all_have_entered))
}

fn apply_faults(world: &mut World<'_>, plan: &Plan) -> Result<(), String> {
    let backup: Vec<KeyValue> = dump(&world.registry).into_iter().filter(|entry| entry.lease == 0).collect();
    if plan.has_staging {
        let _outside = world.outside.handle().enter();
        let copy = if Bug::RegistryNotCopied.is_planted() {
            world.registry.clone()
        } else {
            load(&dump(&world.registry))
        };
        tokio::spawn(staging::run(world.network.clone(), copy));
    }

    if let Some(victim) = plan.death {
        death::check(world, plan, victim)?;
        world.run_until(PATIENCE, is_calm)?;
    }

    for (delay, fault) in &plan.faults {
        world.run_for(*delay)?;
        world.apply(*fault);
        if plan.scenario != Scenario::Faults {
            world.run_until(PATIENCE, is_calm)?;
        }
        if let Fault::Replace(overlap) = fault {
            world.run_for(*overlap)?;
            world.stop_earlier_generations();
            world.run_until(PATIENCE, is_calm)?;
        }
    }

    if plan.scenario == Scenario::Restore {
        world.run_for(Duration::from_secs(2))?;
        restore(world, &backup)?;
    }
    world.run_until(PATIENCE, is_calm)
}

fn dump(registry: &MemoryRegistry) -> Vec<KeyValue> {
    let read = registry.range(KeyRange::all(), 0, Consistency::Linearizable).now_or_never();
    let (response, _) = read.and_then(Result::ok).expect("a registry in memory answers at once");
    response.entries
}

fn load(entries: &[KeyValue]) -> MemoryRegistry {
    let registry = MemoryRegistry::new();
    for entry in entries {
        let written = registry.put(entry.key.clone(), entry.value.clone(), 0).now_or_never();
        written.and_then(Result::ok).expect("a registry in memory answers at once");
    }
    registry
}

fn restore(world: &mut World<'_>, backup: &[KeyValue]) -> Result<(), String> {
    trace::note("FAULT all nodes stop, and the registry is restored".to_owned());
    world.nodes.iter_mut().for_each(|node| node.stop(PATIENCE));
    world.run_until(PATIENCE, |world| match world.nodes.iter().find(|node| !node.is_down()) {
        Some(node) => Err(format!("{} does not stop", node.role.name)),
        None => Ok(()),
    })?;
    let _outside = world.outside.handle().enter();
    world.registry = load(backup);
    world.nodes.iter_mut().for_each(|node| node.start_now());
    Ok(())
}

/// Waits until the lobby of a node lists no room.
fn await_end_of_rooms(world: &mut World<'_>, plan: &Plan) -> Result<(), String> {
    let backend = world.nodes.last_mut().expect("a plan has nodes");
    let lobby = backend.serving().ok_or("a node does not serve")?.rooms();
    let mut open: BTreeSet<RoomId> = plan.users.iter().flat_map(|habits| habits.rooms.clone()).collect();
    open.retain(|room| room.kind.is_room);

    let (is_open, left) = watch::channel(open.clone());
    let machine = backend.running(world.now).ok_or("a node does not run")?;
    machine.handle().spawn(async move {
        for room in open {
            let listed = async || lobby.list::<IgnoredAny>(room.kind.service).page(None, 1).await;
            while !listed().await.is_ok_and(|rooms| rooms.is_empty()) {
                sleep(Duration::from_secs(1)).await;
            }
            is_open.send_modify(|open| open.retain(|other| *other != room));
        }
    });

    world.run_until(PATIENCE, |_| match left.borrow().first() {
        Some(room) => Err(format!("leak: {room:?} is open after all clients have left")),
        None => Ok(()),
    })
}

fn check(claim: fn(&Checker) -> Result<(), String>) -> Result<(), String> {
    trace::with(|trace| claim(trace.checker())).expect("a run has begun")
}

/// Applies the grid's invariants to the commuter's events, and to all copies of sessions that have a user.
fn check_sessions(world: &World<'_>) -> Result<(), String> {
    let events = trace::with(|trace| trace.checker().commuter().to_vec()).expect("a run has begun");
    grid::check_users(&events)
        .and(grid::check_grants(&events))
        .and(grid::check_pushes(&events))
        .map_err(|error| format!("commuter: {error}"))?;

    let on_gates = world.serving().flat_map(|(_, node)| node.sessions().find("", None, usize::MAX));
    let mut uids: BTreeSet<_> = on_gates.filter_map(|session| Some(session.uid()?.to_string())).collect();
    // A stale copy may still have one of the commuter's previous users.
    uids.extend(events.iter().filter_map(|event| match event {
        grid::Event::Switching(call) => Some(turnstile::uid(*call)),
        _ => None,
    }));

    let mut sessions = BTreeMap::<_, Vec<_>>::new();
    for (name, node) in world.serving() {
        for copy in uids.iter().flat_map(|uid| node.sessions().of_uid(uid)) {
            sessions.entry(copy.id()).or_default().push((name, copy));
        }
    }
    sessions.iter().try_for_each(|(id, copies)| {
        grid::check_copies(&events, copies).map_err(|error| format!("session {id}: {error}"))
    })
}

fn is_calm(world: &World<'_>) -> Result<(), String> {
    if world.is_calm() { Ok(()) } else { Err("a node does not serve".to_owned()) }
}

/// A gate learns of a cluster's first backend only with its next read of the registry, and has no node for
/// calls until then. In a deployment it has the old one.
fn all_see_each_other(world: &World<'_>) -> Result<(), String> {
    for (name, node) in world.serving() {
        let table = node.cluster().nodes();
        let is_up = |other: &Node| {
            other
                .record()
                .and_then(|own| table.get(own.id))
                .is_some_and(|listed| listed.state() == NodeState::Up)
        };
        if let Some((other, _)) = world.serving().find(|(_, other)| !is_up(other)) {
            return Err(format!("{name} does not list {other} as up"));
        }
    }
    Ok(())
}

/// Checks by the metrics of a node that nothing is left of the clients.
fn is_empty(name: &str, node: &Node) -> Result<(), String> {
    let stats = node.stats();
    let counts = [
        ("connections", stats.connections()),
        ("sessions", stats.sessions()),
        ("detached sessions", stats.sessions_detached),
        ("sessions with copies on other nodes", stats.travellers),
        ("copies of sessions", stats.visitors),
        ("logins", node.logins().map_or(0, |logins| logins.entries)),
    ];
    match counts.into_iter().find(|(_, count)| *count > 0) {
        Some((what, count)) => Err(format!("leak: {name} has {count} {what} after all clients have left")),
        None => Ok(()),
    }
}
