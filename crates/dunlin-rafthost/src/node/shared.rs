//! The state that a member's task, its threads and its handles share.

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use dunlin_rafthttp::{ClusterId, GroupId, MemberId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::waiting::Waiting;
use super::{Health, Input, NodeConfig, State, outdated};
use crate::consensus::Recovered;
use crate::limits::HAND_OVER_TIMEOUT;
use crate::machine::{Machine, Observer as _};
use crate::report::{FoundLog, Report};
use crate::roster::{Claim, Directory, Roster};

/// State shared between a member's components.
pub(crate) struct Shared<M: Machine> {
    pub(crate) id: MemberId,
    pub(crate) cluster: ClusterId,
    pub(crate) dir: PathBuf,
    /// Only the applier thread modifies its state.
    pub(crate) machine: RwLock<M>,
    pub(crate) observer: M::Observer,
    /// A copy for ticks and Raft messages, which must not wait for a slow command.
    pub(crate) roster: Mutex<Roster>,
    pub(crate) waiting: Mutex<Waiting<M::Outcome>>,
    /// How many times a leader's snapshot has replaced the machine.
    pub(crate) installed: AtomicU64,
    pub(crate) state: watch::Sender<State>,
    /// Why the machine may be missing the group's changes. Every served watch waits on this, so it is
    /// separate from `state`, which changes in most ticks.
    pub(crate) stall: watch::Sender<Option<String>>,
    pub(crate) inputs: mpsc::Sender<Input>,
    pub(crate) stop: CancellationToken,
    /// The log positions at startup.
    found: FoundLog,
    /// Directories from claims that were in the log at startup but not known to be committed. Their members
    /// have run regardless.
    unconfirmed: Vec<Directory>,
    /// Incremented when a claim or membership change is applied, or a snapshot replaces the machine.
    pub(crate) identity_changes: watch::Sender<u64>,
    /// A copy of the roster's group identity that can be read without locking; 0 while unknown.
    pub(crate) group: AtomicU64,
    /// Why the application or the applier stopped the member, if one of them did.
    pub(crate) failure: OnceLock<String>,
    /// Whether the member stopped because its group has removed it.
    pub(crate) is_removed: AtomicBool,
}

impl<M: Machine> Shared<M> {
    pub(super) fn new(
        config: &NodeConfig,
        machine: M,
        recovered: &Recovered,
        inputs: mpsc::Sender<Input>,
    ) -> Self {
        let last_index = recovered.entries.last().map_or(recovered.snapshot.index, |entry| entry.index);
        let committed = recovered.hard_state.commit;
        let unconfirmed = recovered.entries.iter().filter(|entry| entry.index > committed);
        let unconfirmed = unconfirmed.filter_map(|entry| Claim::from_entry(&entry.data));
        let roster: &Roster = machine.as_ref();

        Self {
            id: config.id,
            cluster: config.cluster,
            dir: config.dir.clone(),
            observer: M::Observer::new(&machine, config),
            installed: AtomicU64::new(0),
            group: AtomicU64::new(roster.group().map_or(0, GroupId::get)),
            roster: Mutex::new(roster.clone()),
            machine: RwLock::new(machine),
            waiting: Mutex::default(),
            state: watch::Sender::new(State::default()),
            stall: watch::Sender::new(None),
            inputs,
            stop: CancellationToken::new(),
            found: FoundLog { committed, last_index },
            unconfirmed: unconfirmed.flat_map(|claim| claim.directories).collect(),
            identity_changes: watch::Sender::new(0),
            failure: OnceLock::new(),
            is_removed: AtomicBool::new(false),
        }
    }

    /// Stops the member with a fatal error.
    pub(crate) fn fail(&self, why: String) {
        // Later reasons are consequences of the first one.
        self.failure.set(why).ok();
        self.stop.cancel();
    }

    /// Publishes the machine's members and identities, which may have changed.
    pub(super) fn set_roster(&self, roster: Roster) {
        let group = roster.group().map_or(0, GroupId::get);
        *self.roster.lock() = roster;
        self.group.store(group, Ordering::Relaxed);
        self.identity_changes.send_modify(|count| *count += 1);
    }

    /// Locks the machine for a change that no reader can see, such as taking an image.
    pub(crate) fn change_machine<R>(&self, change: impl FnOnce(&mut M) -> R) -> R {
        let result = change(&mut self.machine.write());
        self.observer.publish(Default::default());
        result
    }

    /// Makes the state include an applied index at once. Its subscribers are only woken with the next tick.
    pub(super) fn set_applied(&self, index: u64) {
        self.state.send_if_modified(|state| {
            state.applied = state.applied.max(index);
            state.committed = state.committed.max(index);
            false
        });
    }

    /// Stops the member with a fatal error, and keeps it from restarting.
    pub(crate) async fn retire(&self, why: String) {
        let dir = self.dir.clone();
        let reason = why.clone();
        let marked = tokio::task::spawn_blocking(move || outdated::mark(&dir, &reason)).await;
        if let Ok(Err(error)) = marked {
            tracing::error!(member = %self.id.0, %error, "cannot mark the directory as outdated");
        }
        self.fail(why);
    }

    /// If `leader` leads, begins a transfer with this input, and waits briefly for its end.
    pub(crate) async fn replace_leader(&self, leader: MemberId, transfer: Input) {
        let mut state = self.state.subscribe();
        let is_over = |state: &State| state.leader != leader.0 || matches!(state.health, Health::Stopped(_));
        if is_over(&state.borrow()) || self.inputs.try_send(transfer).is_err() {
            return;
        }

        tokio::time::timeout(HAND_OVER_TIMEOUT, state.wait_for(is_over)).await.ok();
    }

    /// What this member tells another one that asks. Its directories include uncommitted claims.
    pub(crate) fn report(&self) -> Report {
        // Read the state first, so that the roster is at least as new as its applied index.
        let State { leader, committed, applied, received_from, .. } = self.state.borrow().clone();
        let roster = self.roster.lock();
        let Claim { group, mut directories } = roster.known_identities();

        for found in &self.unconfirmed {
            match directories.iter_mut().find(|directory| directory.member == found.member) {
                Some(directory) if directory.token == 0 => directory.token = found.token,
                Some(_) => {}
                None => directories.push(*found),
            }
        }

        Report {
            id: self.id.0,
            leader,
            committed,
            applied,
            members: roster.members().cloned().collect(),
            cluster: self.cluster.0,
            group,
            directories,
            is_waiting: false,
            found: Some(self.found),
            received_from,
        }
    }
}

impl<M: Machine> fmt::Debug for Shared<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("id", &self.id).field("cluster", &self.cluster).finish_non_exhaustive()
    }
}
