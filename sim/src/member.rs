//! A member: the shipped driver, log, store and lease clock, with a shell that does the same as `node/run.rs`, `node/writer.rs` and `node/applier.rs` of the
//! registry, one event at a time.
//!
//! The order of steps is that of the registry: the driver learns what was persisted before dependent messages are sent and a snapshot from the leader is
//! installed. Committed entries are applied, which is reported to the driver later. A snapshot of the member's own is created, written to the disk, and
//! recorded in the log; then it is reported to the driver.
//!
//! This file has the state, the events and ticks, and the steps of the driver.
//!
//! - `member/begin.rs`: the check of its directory, and the start of a voter without one.
//! - `member/contact.rs`: whether a leader has a quorum.
//! - `member/life.rs`: the start from its disk, and the crash.
//! - `member/messages.rs`: messages that it receives and sends.
//! - `member/requests.rs`: commands and reads of clients, and changes of members.
//! - `member/work.rs`: the work of its threads.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use dunlin_links::VoterRejection;
use dunlin_rafthost::driver::{AppliedChange, Driver, RequestId, Step, WriteJob, leads};
use dunlin_rafthttp::MemberId;
use dunlin_rafthttp::raftpb::{ConfChangeType, Entry, Message, MessageType, SnapshotMetadata};
use dunlin_registry::grpc::messages::FoundLog;
use dunlin_registry::lease_clock::LeaseClock;
use dunlin_registry::store::{self, Command, KeyRange, LeaseRevoke, Operation};
use prost::Message as _;

use crate::bug::Bug;
use crate::core::{Early, SimCore};
use crate::directory::Directory;
use crate::environment::{Environment, Event};
use crate::machine::{Image, Machine, Subject};
use crate::plan::{TICK, Time, UNIT_MS};
use crate::writer::{Writer, Written};

mod begin;
mod contact;
mod life;
mod messages;
mod requests;
mod work;

pub(crate) use begin::Config;
use begin::{Recording, Waiting};
use contact::{Contact, Leadership};

/// An event of a member.
#[derive(Debug)]
pub(crate) enum MemberEvent {
    /// A tick.
    Tick,
    /// The steps of the driver. Events of the same moment share them.
    Turn,
    /// The time for collecting reads is over.
    Gathered,
    /// The current write ends.
    WriteEnds,
    /// The task receives the result of a write.
    HearsWritten,
    /// The member crashes.
    Crash,
    /// The current entries are applied.
    ApplyEnds,
    /// The task receives the result of applied entries.
    HearsApplied,
    /// A snapshot of the member's own is on the disk.
    ImageEnds,
    /// A peer was unreachable.
    Unreachable(u64),
    /// The result of a snapshot that was sent to a peer.
    SnapshotSent(u64, bool),
    /// A request of a client.
    Ask(usize, RequestId, Ask),
    /// A client has dropped its request.
    Forget(RequestId),
    /// A transfer of leadership is requested.
    Transfer(u64),
    /// Members are to lose or get votes, all in one change.
    Change(Vec<(ConfChangeType, u64)>),
}

/// A request of a client.
#[derive(Debug, Clone)]
pub(crate) enum Ask {
    /// Execute a command.
    Execute(Command),
    /// Read the entries of a range.
    Read(KeyRange),
}

/// Work of the thread that applies entries.
#[derive(Debug)]
enum Apply {
    Entries(Vec<Entry>),
    Install(SnapshotMetadata),
    Image,
}

/// Result of that work.
#[derive(Debug)]
enum Applied {
    Entries(u64, Vec<AppliedChange>),
    Image(Image),
    Installed(SnapshotMetadata),
}

/// Pending requests of clients.
#[derive(Debug)]
struct Waiter {
    client: usize,
    /// A pending read.
    range: Option<KeyRange>,
}

/// A member, running or not.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: u64,
    /// Its machine: the id of the first member on it, or a higher number for a copy.
    pub(crate) place: u64,
    /// Incarnation: the number of its starts.
    pub(crate) life: u64,
    pub(crate) config: Config,
    pub(crate) directory: Directory,
    /// Why its directory or its configuration was rejected.
    pub(crate) rejected: Option<VoterRejection>,
    /// Whether the group has recorded another address for it.
    has_moved: bool,
    waiting: Option<Waiting>,
    running: Option<Running>,
    /// Time until which it is paused.
    pub(crate) paused_until: Time,
    /// Time until which its disk finishes no write.
    pub(crate) hung_until: Time,
    /// Whether it crashes after this step.
    pub(crate) is_doomed: bool,
}

/// The state that a crash loses.
#[derive(Debug)]
struct Running {
    driver: Driver<SimCore>,
    store: Machine,
    clock: LeaseClock,
    /// Start time of its clock.
    epoch: Instant,
    writer: Writer,
    /// Results that its task has not received yet, in order, and the time at which it receives the last of them.
    written: VecDeque<Written>,
    hears_written_at: Time,
    applies: VecDeque<Apply>,
    is_applying: bool,
    applied: VecDeque<Applied>,
    hears_applied_at: Time,
    /// Index of the last snapshot, and the one that is being written.
    imaged: u64,
    imaging: Option<(u64, Bytes)>,
    is_imaging: bool,
    /// Whether the steps of the driver are scheduled.
    is_due: bool,
    /// Whether the end of the time for collecting reads is scheduled.
    is_gathering: bool,
    /// Messages that wait for the disk, and the snapshot that is installed after it, by the number of their step.
    unwritten: VecDeque<(u64, Vec<Message>, Option<SnapshotMetadata>)>,
    waiting: BTreeMap<RequestId, Waiter>,
    /// Term and last index that the transport knows.
    view: (u64, u64),
    /// Index of the last received snapshot. A rejected one is not ahead of it for long.
    restored: u64,
    /// Members that the transport knows: the initial ones, and those in the store.
    known: BTreeSet<MemberId>,
    /// Last index that was passed to the thread that applies entries.
    given: u64,
    /// Last index of the log at its start.
    found: FoundLog,
    recording: Recording,
    /// Messages that the core sends too early, with the bugs that do so.
    early: Early,
    /// Whether the task considers the disk full.
    is_full: bool,
    /// The machine that opened the last connection with the id of each member.
    connections: BTreeMap<u64, u64>,
    /// Times of messages from other members.
    contact: Contact,
    /// Members that have sent something since its start, heartbeats of connections included.
    received_from: BTreeSet<u64>,
    /// Directories in claims that were in its log at its start, and may be uncommitted.
    unconfirmed: Vec<store::Directory>,
    /// Its own claims that were applied.
    claimed: BTreeSet<RequestId>,
    /// Whether the group has recorded another directory for it.
    must_end: bool,
}

impl Member {
    pub(crate) fn new(place: u64, config: Config, directory: Directory) -> Self {
        Self {
            id: config.id,
            place,
            life: 0,
            config,
            directory,
            rejected: None,
            has_moved: false,
            waiting: None,
            running: None,
            paused_until: 0,
            hung_until: 0,
            is_doomed: false,
        }
    }

    pub(crate) const fn runs(&self) -> bool {
        self.running.is_some()
    }

    /// Whether its process has ended, and can be restarted without a change.
    pub(crate) const fn is_down(&self) -> bool {
        self.running.is_none() && self.waiting.is_none() && self.rejected.is_none()
    }

    /// Its store while it runs.
    pub(crate) fn store(&self) -> Option<&Machine> {
        self.running.as_ref().map(|running| &running.store)
    }

    /// Last index of its log while it runs.
    pub(crate) fn last_index(&self) -> u64 {
        self.running.as_ref().map_or(0, |running| running.view.1)
    }

    /// Voters and learners according to its core.
    pub(crate) fn configuration(&self) -> Option<(Vec<u64>, Vec<u64>)> {
        let mut of = self.running.as_ref()?.driver.conf_state();
        of.voters.sort_unstable();
        of.learners.sort_unstable();
        Some((of.voters, of.learners))
    }

    /// Whether it considers itself the leader.
    pub(crate) fn leads(&self) -> bool {
        self.running.as_ref().is_some_and(|running| leads(&running.driver.status()))
    }

    /// Handles an event of this incarnation.
    pub(crate) fn handle(&mut self, event: MemberEvent, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        match event {
            MemberEvent::Tick => {
                running.handle_tick(self.id, environment);
                if running.must_end {
                    self.running = None;
                    self.reject(VoterRejection::InUse { id: self.id }, environment);
                    return;
                }

                running.keep(&mut self.directory);
                let tick =
                    usize::try_from(self.id - 1).ok().and_then(|place| environment.plan.ticks.get(place));
                let tick = tick.copied().unwrap_or(TICK);
                environment.schedule(tick, Event::Member(self.place, self.life, MemberEvent::Tick));
            }
            MemberEvent::Turn => {
                running.is_due = false;
                self.call(environment);
                return;
            }
            MemberEvent::Gathered => {
                running.is_gathering = false;
                running.driver.handle_gathered();
            }
            MemberEvent::WriteEnds => {
                self.end_write(environment);
                return;
            }
            MemberEvent::Crash => {
                self.is_doomed = true;
                return;
            }
            MemberEvent::ApplyEnds => {
                self.end_apply(environment);
                return;
            }
            MemberEvent::HearsWritten => self.hear_written(environment),
            MemberEvent::HearsApplied => self.hear_applied(environment),
            MemberEvent::ImageEnds => self.end_image(environment),
            MemberEvent::Unreachable(id) => running.driver.handle_unreachable(id),
            MemberEvent::SnapshotSent(id, has_arrived) => {
                running.driver.handle_snapshot_sent(id, has_arrived);
            }
            MemberEvent::Ask(client, request, ask) => self.handle_ask(client, request, ask, environment),
            MemberEvent::Forget(request) => {
                running.waiting.remove(&request);
                running.driver.handle_forgotten(request);
            }
            MemberEvent::Change(steps) => running.change(self.place, self.life, &steps, environment),
            MemberEvent::Transfer(to) => {
                environment.note(44, [self.id, to, 0], || format!("{} is asked to let {to} lead", self.id));
                running.driver.handle_transfer(to);
            }
        }

        self.wake(environment);
    }

    /// Executes the steps of the driver, or schedules them after the other events of this moment.
    fn wake(&mut self, environment: &mut Environment) {
        if !environment.plan.shares_steps {
            self.call(environment);
            return;
        }
        if let Some(running) = &mut self.running
            && !std::mem::replace(&mut running.is_due, true)
        {
            environment.schedule(0, Event::Member(self.place, self.life, MemberEvent::Turn));
        }
    }

    /// Bytes of an incomplete snapshot on the disk.
    fn leave_remains(&mut self, is_written: bool, environment: &mut Environment) {
        if is_written {
            return;
        }
        environment.note(15, [self.id, 0, 0], || format!("{} has no room for a snapshot", self.id));
        if environment.has(Bug::PartialSnapshotKept) {
            self.directory.room.has_remains = true;
            self.directory.room.limit(&self.directory.disk);
        }
    }

    /// Other files fill the disk up to this number of bytes, or are removed.
    pub(crate) fn fill(&mut self, left_len: Option<u64>, environment: &mut Environment) {
        self.directory.room.left_len = left_len;
        self.directory.room.limit(&self.directory.disk);
        environment.note(16, [self.id, left_len.unwrap_or(u64::MAX), 0], || {
            format!("the disk of {} has free space: {left_len:?}", self.id)
        });
    }

    /// Executes the steps of the driver, as long as its output can be processed.
    fn call(&mut self, environment: &mut Environment) {
        while let Some(running) = &mut self.running
            && running.writer.jobs_len() < environment.plan.steps_max
            && running.applies.len() < environment.plan.steps_max
            && environment.wrong.is_none()
        {
            running.set_time(self.id, environment);
            running.driver.set_behind(running.writer.jobs_len() > environment.waiting_writes_max);
            let Some(step) = running.driver.poll() else { break };
            let early = std::mem::take(&mut *running.early.lock());
            self.send(early, environment);
            self.take(step, environment);
        }

        if let Some(running) = &self.running {
            let found = environment.checker.see_member(self.place, running.driver.core().raft());
            environment.check(found);
        }
        if let Some(running) = &mut self.running
            && running.driver.is_gathering()
            && !running.is_gathering
        {
            running.is_gathering = true;
            environment.schedule(1, Event::Member(self.place, self.life, MemberEvent::Gathered));
        }

        self.begin_write(environment);
        self.begin_apply(environment);
    }

    fn take(&mut self, step: Step, environment: &mut Environment) {
        let Some(running) = &mut self.running else { return };
        let look = running.driver.status();
        running.view = (look.term, look.last_index);
        environment.note(4, [self.id, look.term, look.committed], || {
            let entries = step.persist.entries.len();
            let hard_state = step.persist.hard_state;
            let applied = (step.committed.first().map(|e| e.index), step.committed.last().map(|e| e.index));
            format!(
                "{} step {}: {look:?} writes {entries} {hard_state:?} applies {applied:?}",
                self.id, step.number
            )
        });

        if step.look.is_some() {
            running.clock.forget();
        }

        running.given = see_given(self.id, running.given, &step, environment);
        let is_elected = step.look.as_ref().is_some_and(leads);
        if is_elected && environment.happens(environment.plan.cut_after_election) {
            environment.cut_off(self.id);
        }
        if is_elected && environment.happens(environment.plan.crash_after_election) {
            let delay = environment.draw(&(0..=*environment.plan.write.end()));
            environment.schedule(delay, Event::Member(self.place, self.life, MemberEvent::Crash));
        }

        running.check_handover(&step.messages, environment);
        let snapshot = step.persist.snapshot.clone();
        self.send(step.messages, environment);
        self.send_snapshots(step.snapshots, environment);

        let Some(running) = &mut self.running else { return };
        for request in step.reads {
            running.respond_to_read(request, environment);
        }
        let mut after = step.messages_after;
        if environment.has(Bug::SentBeforeWritten) {
            self.send(std::mem::take(&mut after), environment);
        }

        let Some(running) = &mut self.running else { return };
        if step.number > 0 {
            running.unwritten.push_back((step.number, after, snapshot));
            running.writer.push(WriteJob::Step { number: step.number, persist: step.persist });
        }
        if let Some(last) = step.committed.last().map(|entry| entry.index) {
            running.applies.push_back(Apply::Entries(step.committed));
            if environment.has(Bug::AppliedReportedEarly) {
                running.driver.handle_applied(last, Vec::new());
            }
        }
    }
}

impl Running {
    fn handle_tick(&mut self, id: u64, environment: &mut Environment) {
        self.driver.handle_tick();
        self.check_contact(id, environment);
        if self.driver.take_snapshot_wanted() && !self.is_imaging {
            self.applies.push_back(Apply::Image);
        }
        if leads(&self.driver.status()) {
            if self.is_full || !environment.has(Bug::HungLeaderStays) {
                self.driver.hand_over_if_stalled(self.is_full);
            }
            if !self.is_full {
                self.expire_leases(id, environment);
                if self.store.roster().group().is_some() {
                    self.driver.record_acknowledged();
                }
            }
        }
        self.record(id, environment);
    }

    /// Gives the driver of a library's member its clock, which is up to five seconds ahead of the others.
    fn set_time(&mut self, id: u64, environment: &Environment) {
        if environment.plan.subject == Subject::Library {
            let ahead_ms = (1 + id * 7 % 5) * 1_000;
            self.driver.set_time(UNIX_EPOCH + Duration::from_millis(environment.now * UNIT_MS + ahead_ms));
        }
    }

    fn check_contact(&mut self, id: u64, environment: &mut Environment) {
        let look = self.driver.status();
        let leadership = if leads(&look) {
            Some(Leadership {
                term: look.term,
                configuration: self.driver.conf_state(),
                transfers: self.driver.core().transfer_count(),
            })
        } else {
            None
        };
        if !self.contact.tick(id, leadership, environment.plan.election_ticks as u64) {
            let text = format!("member {id} still leads in term {}", look.term);
            environment.fail("a leader without a quorum steps down", text);
        }
    }

    /// A leader hands over to a member that has its whole log, and appends nothing during the transfer. Between two steps on a full disk, one transfer can end
    /// and another one begin; the log may have grown since the request of the first one.
    fn check_handover(&self, messages: &[Message], environment: &mut Environment) {
        if self.driver.core().has_several_transfers() {
            return;
        }
        let look = self.driver.status();
        let transferee = self.driver.core().raft().status().transferee;
        for request in messages.iter().filter(|message| message.is(MessageType::TimeoutNow)) {
            let progress = self.driver.progress();
            let matched = progress.iter().find(|it| it.id == request.to).map_or(0, |it| it.matched);
            if request.to == transferee && matched < look.last_index {
                let text = format!(
                    "member {} has entries up to {matched} of {} when it is to take over",
                    request.to, look.last_index
                );
                environment.fail("a new leader has the whole log", text);
            }
        }
    }

    /// Checks that core and store have the same voters when both have applied the same index.
    fn check_configuration(&self, id: u64, environment: &mut Environment) {
        // A received snapshot that is not installed yet is ahead of the store.
        let is_overtaken = self.driver.applied() < self.restored;
        if is_overtaken || self.store.applied() != self.driver.applied() || !self.applied.is_empty() {
            return;
        }
        let of_core = self.driver.conf_state();
        let voters: BTreeSet<u64> = of_core.voters.iter().copied().collect();
        let votes = |member: &&store::Member| !member.is_learner;
        let of_store: BTreeSet<u64> =
            self.store.roster().members().filter(votes).map(|member| member.id).collect();
        if voters != of_store {
            let text = format!(
                "at index {} of member {id} {voters:?} vote, and {of_store:?} by the store",
                self.driver.applied()
            );
            environment.fail("core and store agree on members", text);
        }
    }

    /// Proposes to revoke expired leases.
    fn expire_leases(&mut self, id: u64, environment: &Environment) {
        // The lease clock has the speed of the member's ticks, which are late on a slow member.
        let tick = usize::try_from(id - 1).ok().and_then(|place| environment.plan.ticks.get(place)).copied();
        let scaled = environment.now * UNIT_MS * TICK / tick.unwrap_or(TICK).max(8);
        let now = self.epoch + Duration::from_millis(scaled);
        let sees_renewals = !environment.has(Bug::RenewalNotSeen);
        let leases = self.store.leases().map(|mut look| {
            look.renewed_at *= u64::from(sees_renewals);
            look
        });
        for look in self.clock.expired(now, leases.collect::<Vec<_>>()) {
            let renewed_at =
                self.store.registry().and_then(|store| store.lease(look.lease)).map(|look| look.renewed_at);
            let if_renewed_at = if environment.has(Bug::LeaseWithoutGuard) { None } else { renewed_at };
            let revoke = LeaseRevoke { lease: look.lease, if_renewed_at };
            let command = Command { operation: Some(Operation::LeaseRevoke(revoke)), ..Command::default() };
            self.driver.handle_unattended(command.encode_to_vec().into());
        }
    }

    /// Updates the transport with the members in the store.
    fn follow_members(&mut self) {
        self.known.extend(self.store.roster().members().map(|member| MemberId(member.id)));
    }
}

/// Checks committed entries: they follow the previous ones, and equal those of other members.
fn see_given(id: u64, given: u64, step: &Step, environment: &mut Environment) -> u64 {
    let mut given = step.persist.snapshot.as_ref().map_or(given, |snapshot| snapshot.index);
    for entry in &step.committed {
        if entry.index != given + 1 {
            environment.fail(
                "every entry once",
                format!("member {id} is given entry {} after entry {given}", entry.index),
            );
        }
        given = entry.index;
        let found =
            environment.checker.see_committed(id, entry.index, (entry.term, crc32fast::hash(&entry.data)));
        environment.check(found);
    }
    given
}
