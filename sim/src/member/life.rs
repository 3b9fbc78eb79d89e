//! Start of a member from its disk, and the state after a crash.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use dunlin_links::VoterRejection;
use dunlin_rafthost::consensus::{CoreConfig, MemberCore, Recovered};
use dunlin_rafthost::driver::Driver;
use dunlin_rafthost::log::{Batch, Identity, Log, LogConfig, LogError};
use dunlin_rafthttp::MemberId;
use dunlin_registry::Origin;
use dunlin_registry::grpc::messages::FoundLog;
use dunlin_registry::lease_clock::LeaseClock;
use dunlin_registry::store::{Claim, Directory};

use super::begin::Recording;
use super::contact::Contact;
use super::{Member, MemberEvent, Running};
use crate::bug::Bug;
use crate::core::SimCore;
use crate::disk::{self, SimDisk};
use crate::environment::{Environment, Event, Fault};
use crate::machine::Machine;
use crate::plan::Time;
use crate::snapshots::{Snapshots, without_clients};
use crate::writer::Writer;

impl Member {
    /// Starts the member with its configuration and its directory.
    pub(crate) fn start(&mut self, environment: &mut Environment) {
        self.life += 1;
        self.waiting = None;
        self.rejected = None;
        match self.check_directory(environment) {
            Err(rejection) => self.reject(rejection, environment),
            Ok(has_moved) if self.directory.has_log() => {
                self.has_moved = has_moved;
                self.run(environment);
            }
            Ok(_) => self.wait(environment),
        }
    }

    /// Continues from the disk. An error here is an error of the run, since nothing has damaged the disk.
    pub(super) fn run(&mut self, environment: &mut Environment) {
        if self.life > 1 && environment.has(Bug::SyncedEndCut) && environment.rng.bool() {
            disk::cut_end(&self.directory.disk, &mut environment.rng);
        }
        // Removes the files of incomplete snapshots.
        self.directory.room.has_remains = false;
        self.directory.room.limit(&self.directory.disk);

        match self.recover(environment) {
            Err(Unstartable::Full) => {
                environment.note(17, [self.id, 0, 0], || format!("{} has no room to start", self.id));
                environment.schedule(RESTART_PAUSE, Event::Fault(Fault::Restart(self.id)));
            }
            Ok(mut running) => {
                running.set_time(self.id, environment);
                let applied = running.store.applied();
                let last_index = running.view.1;
                environment.note(7, [self.id, applied, last_index], || {
                    format!("{} starts: applied {applied}, last {last_index}", self.id)
                });
                if applied != running.driver.applied() {
                    let text = format!(
                        "member {} starts with a store of index {applied}, and a log after {}",
                        self.id,
                        running.driver.applied()
                    );
                    environment.fail("every entry once", text);
                }

                self.directory.snapshots.remove_after(applied);
                self.running = Some(running);
                let first_tick = environment.rng.u64(1..=crate::plan::TICK);
                environment.schedule(first_tick, Event::Member(self.place, self.life, MemberEvent::Tick));
            }
            Err(Unstartable::OtherVoter(found)) => {
                self.reject(VoterRejection::OtherVoter { id: self.id, found }, environment);
            }
            Err(Unstartable::Broken(why)) => {
                environment.fail("members start again", format!("member {}: {why}", self.id));
            }
        }
    }

    fn recover(&self, environment: &mut Environment) -> Result<Running, Unstartable> {
        let disk = SimDisk { disk: self.directory.disk.clone(), lies: environment.has(Bug::SyncLies) };
        let identity = Identity { cluster_id: 1, member_id: self.id };
        let own = self.directory.identity.clone();
        let own = own.ok_or_else(|| "its directory has no identity".to_owned())?;
        let config = LogConfig::default().with_segment_len(environment.plan.segment_len);
        let (mut log, found) = Log::open(disk, identity, config)?;
        let mut recovered =
            Recovered { hard_state: found.hard_state, snapshot: found.snapshot, entries: found.entries };

        if recovered.is_empty() && own.origin == Origin::NewGroup {
            recovered = self.config.new_group(&own);
            let hard_state = Some(recovered.hard_state);
            log.append(Batch { entries: &recovered.entries, hard_state, ..Batch::default() })?;
        }

        let snapshot = recovered.snapshot.clone();
        let store = self.load(snapshot.index, environment)?;
        let last_index = recovered.entries.last().map_or(snapshot.index, |entry| entry.index);
        let found = FoundLog { committed: recovered.hard_state.commit, last_index };
        let unconfirmed = unconfirmed(&recovered);
        let term = recovered.hard_state.term;
        let plan = &environment.plan;

        let config = CoreConfig {
            election_ticks: plan.election_ticks,
            // More than the default: elections collide less often, and errors without a leader have more time to appear.
            election_spread_ticks: plan.election_ticks,
            append_len_max: plan.append_len_max,
            appends_in_flight_max: plan.appends_in_flight_max,
            committed_len_max: plan.committed_len_max,
            ..CoreConfig::new(self.id, plan.core_seed)
        };
        let core =
            MemberCore::new(config, recovered).map_err(|error| Unstartable::Broken(format!("{error:?}")))?;

        let known = store.roster().members().map(|member| MemberId(member.id)).collect();
        let begin = || (1..=environment.plan.members).map(MemberId).collect();
        let known = if store.roster().members().next().is_none() { begin() } else { known };
        let core = SimCore::new(core, environment.bug);
        let early = core.early();
        let driver = Driver::new(core, &snapshot, environment.rng.u64(..));

        Ok(Running {
            driver,
            imaged: store.applied(),
            store,
            clock: LeaseClock::default(),
            epoch: Instant::now(),
            writer: Writer::new(log, environment.bug),
            written: VecDeque::new(),
            hears_written_at: 0,
            applies: VecDeque::new(),
            is_applying: false,
            applied: VecDeque::new(),
            hears_applied_at: 0,
            imaging: None,
            is_imaging: false,
            is_due: false,
            is_gathering: false,
            unwritten: VecDeque::new(),
            waiting: BTreeMap::new(),
            view: (term, last_index),
            restored: 0,
            known,
            given: snapshot.index,
            found,
            recording: Recording::new(&own, self.moved(), environment),
            early,
            is_full: false,
            connections: BTreeMap::new(),
            contact: Contact::default(),
            received_from: BTreeSet::new(),
            unconfirmed,
            claimed: BTreeSet::new(),
            must_end: false,
        })
    }

    /// The store of the snapshot that the log continues.
    pub(super) fn load(&self, index: u64, environment: &Environment) -> Result<Machine, String> {
        let index =
            if environment.has(Bug::AppliedTwice) { self.directory.snapshots.newest() } else { index };
        let mut store = self.directory.snapshots.load(environment.plan.subject, index)?;
        store.limit_clients(environment.plan.clients_max);
        if store.applied() != index && !environment.has(Bug::SnapshotOfOtherIndex) {
            return Err(format!("snapshot {index} is one of {}", store.applied()));
        }
        if environment.has(Bug::ClientsForgotten) && index > 0 {
            let mut forgetful = Snapshots::default();
            forgetful.insert(index, without_clients(store.image().database));
            return forgetful.load(environment.plan.subject, index);
        }
        Ok(store)
    }

    /// Ends the member at once. If the whole machine crashes, unsynced data is lost.
    pub(crate) fn crash(&mut self, environment: &mut Environment) {
        self.is_doomed = false;
        self.waiting = None;
        let Some(mut running) = self.running.take() else { return };
        let is_process = environment.happens(environment.plan.process_crash);
        environment.note(8, [self.id, u64::from(is_process), 0], || {
            format!("{} crashes, its process alone: {is_process}", self.id)
        });

        if running.writer.is_writing() {
            // A write in progress is done in part.
            self.directory.disk.fail_all_after(environment.rng.u64(0..=4));
            running.writer.end().ok();
            self.directory.disk.fail_all_after(u64::MAX);
        }
        if !is_process {
            self.directory.disk = disk::crash(&self.directory.disk, &mut environment.rng);
            self.directory.room.limit(&self.directory.disk);
        }
        self.paused_until = 0;
    }
}

/// Directories in claims that are in the log and may be uncommitted.
fn unconfirmed(recovered: &Recovered) -> Vec<Directory> {
    let entries = recovered.entries.iter().filter(|entry| entry.index > recovered.hard_state.commit);
    entries.filter_map(|entry| Claim::from_entry(&entry.data)).flat_map(|claim| claim.directories).collect()
}

/// Time until a member without room on its disk is started again.
const RESTART_PAUSE: Time = 20;

/// Why a member does not start.
enum Unstartable {
    /// The disk is full.
    Full,
    /// The log belongs to another voter.
    OtherVoter(u64),
    /// The disk contains malformed data.
    Broken(String),
}

impl From<LogError> for Unstartable {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Full { .. } => Self::Full,
            LogError::OtherIdentity { found, .. } => Self::OtherVoter(found.member_id),
            error => Self::Broken(format!("{error:?}")),
        }
    }
}

impl From<String> for Unstartable {
    fn from(why: String) -> Self {
        Self::Broken(why)
    }
}
