//! Snapshots stand in for the compacted part of the log. Leaders send them, and followers restore them.

use dunlin_ids::MemberId;
use dunlin_raftpb::{LogIndex, Message, MessageType, Snapshot};

use crate::configuration::Configuration;
use crate::error::StepError;
use crate::log::EntryId;
use crate::progress::ProgressState;
use crate::{Raft, Role};

#[derive(Debug, Clone)]
pub(crate) struct Snapshots {
    /// The snapshot for followers that need compacted entries.
    offered: Option<Snapshot>,
    /// Whether a follower needed a snapshot that was not available.
    is_wanted: bool,
    /// A leader's snapshot that is not durable yet.
    restoring: Option<Restoring>,
    /// Index of the last snapshot that replaced the log.
    restored: u64,
}

#[derive(Debug, Clone)]
struct Restoring {
    snapshot: Snapshot,
    is_handed_out: bool,
}

impl Snapshots {
    pub(crate) const fn new(offered: Option<Snapshot>) -> Self {
        Self { offered, is_wanted: false, restoring: None, restored: 0 }
    }

    pub(crate) const fn offered(&self) -> Option<&Snapshot> {
        self.offered.as_ref()
    }

    /// Returns the offered snapshot if it lists every member of `configuration`.
    fn offered_for(&self, configuration: &Configuration) -> Option<&Snapshot> {
        let snapshot = self.offered()?;
        let state = &snapshot.metadata.conf_state;
        let lists = [&state.voters, &state.learners, &state.voters_outgoing];
        let is_listed = |id: MemberId| lists.iter().any(|list| list.contains(&id.0));
        if configuration.members().all(is_listed) { Some(snapshot) } else { None }
    }

    pub(crate) const fn is_restoring(&self) -> bool {
        self.restoring.is_some()
    }

    pub(crate) const fn restored(&self) -> u64 {
        self.restored
    }

    pub(crate) fn has_one_to_write(&self) -> bool {
        self.restoring.as_ref().is_some_and(|restoring| !restoring.is_handed_out)
    }

    /// Hands out the snapshot that has to be written, once.
    pub(crate) fn take_unwritten(&mut self) -> Option<Snapshot> {
        let restoring = self.restoring.as_mut()?;
        if restoring.is_handed_out {
            return None;
        }
        restoring.is_handed_out = true;
        Some(restoring.snapshot.clone())
    }
}

impl Raft {
    /// Sets the application snapshot to send to followers that need compacted entries, replacing the previous
    /// one.
    ///
    /// Take the snapshot at an applied index, and include the configuration as of that index. It is ignored
    /// if the current snapshot is newer.
    pub fn offer_snapshot(&mut self, snapshot: Snapshot) {
        let index = snapshot.metadata.index;
        let is_newer = self.snapshots.offered().is_none_or(|offered| offered.metadata.index < index);
        if is_newer && index <= self.applying.applied() {
            self.snapshots.offered = Some(snapshot);
        }
    }

    /// Drops the entries before `first_index` from memory, but only those that the offered snapshot covers.
    /// Followers that need any of them receive the snapshot instead.
    pub fn compact(&mut self, first_index: LogIndex) {
        let covered = self.snapshots.offered().map_or(0, |offered| offered.metadata.index);
        self.log.compact(first_index.min(covered.min(self.log.written()) + 1));
        self.check_invariants();
    }

    /// Returns whether, since the last call, a follower has needed a snapshot that this leader doesn't have.
    /// If so, take one and [offer](Self::offer_snapshot) it. The follower waits until then.
    /// [`Ready::wants_snapshot`](crate::Ready::wants_snapshot) reports this along with all other work.
    ///
    /// A snapshot that lacks a current member is not sent: a member ignores snapshots that it is not part of.
    pub fn take_snapshot_wanted(&mut self) -> bool {
        std::mem::take(&mut self.snapshots.is_wanted)
    }

    pub(crate) fn wants_snapshot(&self) -> bool {
        self.snapshots.is_wanted
            && self.role == Role::Leader
            && self.snapshots.offered_for(&self.configuration).is_none()
    }

    pub(crate) fn send_snapshot(&mut self, to: MemberId) -> bool {
        let Some(progress) = self.members.get_mut(to) else { return false };
        // An unresponsive member wouldn't receive the snapshot, and must not keep the leader from trying
        // alternatives.
        if !progress.is_active {
            return false;
        }
        let Some(snapshot) = self.snapshots.offered_for(&self.configuration).cloned() else {
            self.snapshots.is_wanted = true;
            return false;
        };
        progress.await_snapshot(snapshot.metadata.index);
        let message = self.message(MessageType::Snap, to);
        self.send(Message { snapshot, ..message });
        true
    }

    /// Reports the outcome of sending a snapshot. The application must report every one: the member receives
    /// no entries until then, unless it acknowledges the snapshot first.
    pub fn handle_snapshot_sent(&mut self, to: u64, has_arrived: bool) {
        if self.role == Role::Leader
            && let Some(progress) = self.members.get_mut(MemberId(to))
            && matches!(progress.state, ProgressState::Snapshot { .. })
        {
            progress.handle_snapshot_sent(has_arrived);
        }
        self.check_invariants();
    }

    pub(crate) fn handle_snapshot(&mut self, message: Message) -> Result<(), StepError> {
        let is_restored = self.restore(message.snapshot)?;
        let index = if is_restored { self.log.last_index() } else { self.log.committed() };
        self.send(Message { index, ..self.message(MessageType::AppResp, MemberId(message.from)) });
        Ok(())
    }

    /// Replaces the log and configuration with a snapshot, unless it is older than the log. The state machine
    /// is restored once the snapshot is durable.
    fn restore(&mut self, snapshot: Snapshot) -> Result<bool, StepError> {
        let metadata = &snapshot.metadata;
        let id = EntryId { term: metadata.term, index: metadata.index };
        let configuration = Configuration::new(metadata.conf_state.clone())?;
        if id.index <= self.log.committed() || !configuration.contains(self.id()) {
            return Ok(false);
        }
        if self.log.contains(id) {
            self.log.commit_to(id.index);
            return Ok(false);
        }
        self.log.restore(id);
        self.members.clear();
        self.members.follow(&configuration, &[], id.index);
        self.configuration = configuration;
        self.snapshots.restored = id.index;
        self.snapshots.restoring = Some(Restoring { snapshot, is_handed_out: false });
        Ok(true)
    }

    /// Records that the application has persisted a leader's snapshot and restored its state machine from it.
    pub(crate) fn handle_restored(&mut self, index: LogIndex) {
        let is_latest = |restoring: &mut Restoring| restoring.snapshot.metadata.index == index;
        if let Some(restoring) = self.snapshots.restoring.take_if(is_latest) {
            self.snapshots.offered = Some(restoring.snapshot);
        }
        self.applying.handle_restored(index);
    }
}
