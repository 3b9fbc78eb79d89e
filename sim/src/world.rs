//! A run: members, clients and watchers in one loop, from the first event to the final checks.
//!
//! First there are faults as planned. Then all members run, and the group must recover: a command is completed in time, all members reach the same state,
//! abandoned leases expire, and the responses to clients are linearizable.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use dunlin_registry::store::KeyRange;
use fastrand::Rng;

use crate::bug::Bug;
use crate::client::{About, Client, ClientEvent};
use crate::directory::Directory;
use crate::environment::{Environment, Event, Fault};
use crate::machine::{Machine, Subject};
use crate::member::{Config, Member, MemberEvent};
use crate::plan::{Plan, TICK, Time};
use crate::watcher::Watcher;

mod faults;
mod final_checks;
mod hangs;
mod operator_errors;

use faults::schedule_next;
pub use hangs::{Disks, Hang};
use operator_errors::Correction;

/// Time after the faults in which a command must be completed, and in which all members must become equal.
const DONE_WITHIN: Time = 80 * TICK;

/// Additional time for each entry that a member has not applied: some groups send entries one by one.
const TIME_OF_ENTRY: Time = TICK;

/// Time between two heartbeats of a connection between members.
const HEARTBEAT_PAUSE: Time = 16 * TICK;

/// Number of events after which a run counts as endless.
const STEPS_MAX: u64 = 2_000_000;

/// Result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Hash of the trace.
    pub trace: u64,
    /// Number of handled events.
    pub steps: u64,
    /// Number of messages between members.
    pub messages: u64,
    /// Number of committed entries.
    pub committed: usize,
    /// Number of checked operations of clients.
    pub calls: usize,
    /// The first error, with the checker that found it.
    pub wrong: Option<(String, String)>,
    /// The kept events as text.
    pub events: Vec<String>,
}

/// Events that a run keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// Nothing.
    Nothing,
    /// The last events.
    Last,
    /// Everything.
    All,
}

struct World {
    environment: Environment,
    members: Vec<Member>,
    clients: Vec<Client>,
    watchers: Vec<Watcher>,
    steps: u64,
    is_over: bool,
    postponed: u32,
    /// Number of checks in a row without progress.
    checks_without_progress: u32,
    /// Sum of the members' applied indexes at the last check.
    applied_at_check: u64,
    calls: usize,
    /// Correction of the last error of an operator.
    correction: Option<Correction>,
}

/// Runs the simulation of a seed.
#[must_use]
pub fn run(seed: u64, bug: Option<Bug>, keep: Keep) -> Report {
    run_hang(seed, Hang::of_seed(seed), bug, keep)
}

/// Like [`run`], with this hang of disks instead of the seed's own.
#[must_use]
pub fn run_hang(seed: u64, hang: Option<Hang>, bug: Option<Bug>, keep: Keep) -> Report {
    let mut rng = Rng::with_seed(seed);
    let plan = Plan::draw(Subject::of_seed(seed), &mut rng);
    let mut environment = Environment::new(plan, bug, rng);
    if keep != Keep::Nothing {
        environment.keep_events(keep == Keep::All);
    }
    if let Some(hang) = hang {
        hang.schedule(&mut environment);
    }

    let mut world = World::new(environment);
    // A panic of a core ends its member, and is always an error.
    let ran = catch_unwind(AssertUnwindSafe(|| world.work()));
    if let Err(panic) = ran {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        world.environment.fail("no panic", text.unwrap_or_default());
    }

    let wrong = world.environment.wrong.take();
    Report {
        seed,
        trace: world.environment.trace(),
        steps: world.steps,
        messages: world.environment.messages,
        committed: world.environment.checker.committed_count(),
        calls: world.calls,
        wrong: wrong.map(|wrong| (wrong.checker.to_owned(), wrong.text)),
        events: world.environment.take_events(),
    }
}

impl World {
    fn new(mut environment: Environment) -> Self {
        if environment.plan.subject == Subject::Library {
            let plan = &mut environment.plan;
            plan.lease_clients = 0;
            plan.lock_clients = 0;
            plan.watchers = 0;
        }

        let plan = environment.plan.clone();
        environment.note(0, [plan.members, plan.length, 0], || format!("{plan:?}"));
        let mut members: Vec<Member> = (1..=plan.members)
            .map(|id| Member::new(id, config_of(id, &plan), Directory::default()))
            .collect();
        for member in &mut members {
            member.directory.room.is_small = environment.happens(plan.small_disks);
        }
        for member in members.iter_mut().filter(|member| !member.config.is_joining) {
            member.start(&mut environment);
        }

        let of = [
            (About::Keys, plan.clients),
            (About::Leases, plan.lease_clients),
            (About::Lock, plan.lock_clients),
        ];
        let of = of.into_iter().flat_map(|(about, count)| std::iter::repeat_n(about, count));
        let clients: Vec<Client> = of.enumerate().map(|(place, about)| Client::new(place, about)).collect();
        for client in 0..clients.len() {
            let delay = environment.rng.u64(0..=100);
            environment.schedule(delay, Event::Client(client, ClientEvent::Wake));
        }

        for watcher in 0..plan.watchers {
            environment.schedule(50, Event::Watcher(watcher));
        }
        let range = |place: usize| if place == 0 { KeyRange::all() } else { KeyRange::prefix("key/1") };
        let watchers = (0..plan.watchers).map(|place| Watcher::new(place, range(place))).collect();

        for (spells, fault) in [
            (plan.partitions, Fault::Cut),
            (plan.pauses, Fault::Pause),
            (plan.client_pauses, Fault::PauseClient),
            (plan.crashes, Fault::Crash),
            (plan.fills, Fault::Fill),
            (plan.operator_errors, Fault::OperatorError),
            (plan.transfers, Fault::Transfer),
            (plan.changes, Fault::Change),
        ] {
            schedule_next(spells, fault, &mut environment);
        }
        for id in plan.first_members + 1..=plan.members {
            let delay = environment.rng.u64(1..=plan.length / 2);
            environment.schedule(delay, Event::Fault(Fault::Restart(id)));
        }

        environment.schedule(plan.length, Event::Calm);
        Self {
            environment,
            members,
            clients,
            watchers,
            steps: 0,
            is_over: false,
            postponed: 0,
            checks_without_progress: 0,
            applied_at_check: 0,
            calls: 0,
            correction: None,
        }
    }

    fn work(&mut self) {
        while self.environment.wrong.is_none() && !self.is_over {
            let Some(event) = self.environment.next() else { break };
            self.steps += 1;
            if self.steps > STEPS_MAX {
                self.environment.fail("runs end", "there is no end to it");
            }
            self.handle(event);
        }
    }

    fn handle(&mut self, event: Event) {
        let environment = &mut self.environment;
        match event {
            Event::Member(id, life, event) => {
                let Some(member) = self.members.iter_mut().find(|member| member.place == id) else { return };
                if member.life != life {
                    return;
                }
                let needs_disk = matches!(event, MemberEvent::WriteEnds | MemberEvent::ImageEnds);
                let due_at = member.paused_until.max(if needs_disk { member.hung_until } else { 0 });
                if due_at > environment.now {
                    environment.schedule_at(due_at, Event::Member(id, life, event));
                    return;
                }

                let is_tick = matches!(event, MemberEvent::Tick);
                member.handle(event, environment);
                if is_tick && environment.now % HEARTBEAT_PAUSE < TICK {
                    self.send_heartbeats(id);
                }
                self.bury(id);
            }
            Event::Deliver(envelope) => {
                // A closed connection is opened again at the address in the table of voters.
                let has_ended = self.members.iter().all(|member| member.place != envelope.to_place);
                let to = if has_ended { envelope.message.to } else { envelope.to_place };
                let Some(member) = self.members.iter_mut().find(|member| member.place == to) else { return };
                if member.paused_until > environment.now {
                    environment.schedule_at(member.paused_until, Event::Deliver(envelope));
                    return;
                }
                member.handle_message(*envelope, environment);
                self.bury(to);
            }
            Event::AskVoters(place, life) => self.ask_voters(place, life),
            Event::Client(place, event) => {
                let Some(client) = self.clients.get_mut(place) else { return };
                if client.paused_until > environment.now {
                    environment.schedule_at(client.paused_until, Event::Client(place, event));
                } else {
                    client.handle(event, &self.members, environment);
                }
            }
            Event::Watcher(place) => {
                if let Some(watcher) = self.watchers.get_mut(place) {
                    watcher.look(&self.members, environment);
                }
            }
            Event::Fault(fault) => self.handle_fault(fault),
            Event::Calm => self.calm_down(),
            Event::Probe => {
                if let Some(client) = self.clients.first_mut() {
                    client.is_served = false;
                    client.probe(&self.members, environment);
                }
                let last_index = self.members.iter().map(Member::last_index).max().unwrap_or(0);
                let applied = self.members.iter().filter_map(Member::store).map(Machine::applied).min();
                let left = last_index.saturating_sub(applied.unwrap_or(0));
                environment.schedule(DONE_WITHIN + left * TIME_OF_ENTRY, Event::FinalCheck);
            }
            Event::FinalCheck => self.check_final_state(),
        }
    }
}

/// The correct configuration of a voter.
fn config_of(id: u64, plan: &Plan) -> Config {
    let is_joining = id > plan.first_members;
    let mut voters: BTreeMap<u64, u64> = (1..=plan.first_members).map(|id| (id, id)).collect();
    voters.insert(id, id);
    Config { id, address: id, voters, is_joining, has_moved: false }
}
