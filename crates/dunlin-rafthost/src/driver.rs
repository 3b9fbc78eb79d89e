//! A member's state machine. It takes requests, messages, ticks, and notifications of what has been persisted
//! and applied, and returns what to send, write and apply.
//!
//! The driver sits between a Raft core and the I/O tasks, and has no disk, clock, socket or thread. It queues
//! proposals while there is no leader and retries them when the leader changes. It also batches concurrent
//! reads into one read index request, and validates membership changes, including forwarded ones, before
//! proposing them.
//!
//! - `driver/proposals.rs`: proposals that haven't been applied yet. `driver/proposing.rs` passes them to the
//!   core.
//! - `driver/poll.rs`: turns the core's output into a [`Step`].
//! - `driver/reads.rs`: local and forwarded reads waiting for a read index.
//! - `driver/change.rs`: safety checks for membership changes.
//! - `driver/forwarded.rs`: proposals and reads forwarded by other members.
//! - `driver/write.rs`: write batching.
//! - `driver/old_copy.rs`: messages proving that a directory is a stale copy. `driver/acknowledged.rs`: the
//!   record behind that proof.
//! - `driver/stalls.rs`: a hung disk or a silent leader, and when a leader hands over.
//! - `driver/stamp.rs`: adds the leader's time to commands.
//!
//! The Raft core decides which messages must wait for a write to become durable. Only entry acknowledgments
//! and votes do; heartbeats, reads and forwarded proposals never wait for the disk. A step with nothing to
//! write bypasses the disk, and its delayed messages are sent as soon as the preceding writes are durable.
//!
//! Invariants: all queues are bounded; a non-idempotent proposal is proposed only once; a read is released
//! only after everything up to its quorum-confirmed index has been applied; a leader never proposes a
//! membership change without validating it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{
    ConfChangeV2, ConfState, Entry, EntryType, LogIndex, Message, SnapshotMetadata,
};

mod acknowledged;
mod change;
mod forwarded;
mod old_copy;
mod poll;
mod proposals;
mod proposing;
mod reads;
mod stalls;
mod stamp;
#[cfg(test)]
mod tests;
mod write;

use self::acknowledged::Acknowledged;
pub use self::change::{ChangeError, member_change};
pub use self::forwarded::ForwardedChangeError;
pub use self::old_copy::OldCopy;
use self::proposals::Proposals;
use self::reads::Reads;
pub(crate) use self::stalls::Stall;
use self::stalls::Stalls;
pub use self::write::{WriteBatch, WriteJob};
use crate::consensus::{CoreStatus, Persist, Progress, RaftCore, Role};
use crate::limits::{PROPOSALS_LEN_MAX, PROPOSALS_MAX, READS_MAX, UNAPPLIED_ENTRIES_MAX};

/// Identifies a local request. Never reused within a process.
pub type RequestId = u64;

/// An entry that this member proposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// Type of the entry.
    pub entry_type: EntryType,
    /// Data of the entry.
    pub data: Bytes,
    /// Whether the entry is safe to apply twice. Only such entries are retried when they may have been lost.
    pub is_repeatable: bool,
}

/// Why a request was rejected. It had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// Too many requests are pending on this member.
    #[error("member overloaded: too many pending requests")]
    Overloaded,
}

/// Work produced by a driver. The caller must complete all of it, in field order.
#[derive(Debug, Default)]
pub struct Step {
    /// Sequence number to pass to [`Driver::handle_persisted`], or 0 if there is nothing to write.
    pub number: u64,
    /// Messages to send immediately.
    pub messages: Vec<Message>,
    /// Snapshot messages to send, each along with the database at its index.
    pub snapshots: Vec<Message>,
    /// Data to write to the log, in sequence number order.
    pub persist: Persist,
    /// Messages that must not be sent before `persist` is durable.
    pub messages_after: Vec<Message>,
    /// Committed entries to apply, in order.
    pub committed: Vec<Entry>,
    /// Reads that can now be served from the state machine.
    pub reads: Vec<RequestId>,
    /// Membership changes that were queued while there was no leader, and then failed the new leader's
    /// validation.
    pub rejected: Vec<(RequestId, ChangeError)>,
    /// The new status of this member, if its role, term, leader or vote has changed.
    pub look: Option<CoreStatus>,
}

/// A membership change that the state machine has applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedChange {
    /// Index of the entry.
    pub index: LogIndex,
    /// The change.
    pub change: ConfChangeV2,
    /// Whether it affects the Raft configuration. `false` if the state machine rejected the change, or if it
    /// only updates a record.
    pub is_rafts: bool,
}

/// The state machine of one member.
#[derive(Debug)]
pub struct Driver<C> {
    core: C,
    proposals: Proposals,
    reads: Reads,
    status: CoreStatus,
    /// Last index emitted for the caller to apply.
    handed_out: u64,
    /// Last applied index.
    applied: u64,
    /// Number of the last step.
    last_step: u64,
    /// Number of the last step with data to write.
    last_write: u64,
    /// All writes up to this number are durable.
    persisted: u64,
    /// Messages from steps with nothing to write, held until `last_write` is durable.
    delayed: Vec<Message>,
    /// Whether the disk or state machine is so far behind that a leader must stop proposing.
    is_behind: bool,
    /// Whether a leader may hold new commands back, so that more share a batch.
    is_batching: bool,
    /// The configuration after each change since the last snapshot, keyed by the change's index.
    conf_states: BTreeMap<u64, ConfState>,
    ready_reads: Vec<RequestId>,
    /// Commands that other members have forwarded since the last step.
    forwarded: Vec<Bytes>,
    /// Forwarded membership changes waiting for the current one to be applied.
    forwarded_changes: Vec<Entry>,
    rejected: Vec<(RequestId, ChangeError)>,
    acknowledged: Acknowledged,
    old_copy: Option<OldCopy>,
    stalls: Stalls,
    /// The time that this member adds to commands while it leads.
    time: Option<SystemTime>,
}

impl<C: RaftCore> Driver<C> {
    /// Resumes from a snapshot. `incarnation` is a random number used to recognize and ignore responses meant
    /// for a previous process.
    pub fn new(core: C, snapshot: &SnapshotMetadata, incarnation: u64) -> Self {
        let status = core.look();
        let mut acknowledged = Acknowledged::default();
        for entry in (snapshot.index + 1..=status.last_index).filter_map(|index| core.entry(index)) {
            acknowledged.handle_entry(entry);
        }

        Self {
            core,
            proposals: Proposals::new(PROPOSALS_MAX, PROPOSALS_LEN_MAX),
            reads: Reads::new(READS_MAX, incarnation),
            status,
            handed_out: snapshot.index,
            applied: snapshot.index,
            last_step: 0,
            last_write: 0,
            persisted: 0,
            delayed: Vec::new(),
            is_behind: false,
            is_batching: false,
            conf_states: BTreeMap::from([(snapshot.index, snapshot.conf_state.clone())]),
            ready_reads: Vec::new(),
            forwarded: Vec::new(),
            forwarded_changes: Vec::new(),
            rejected: Vec::new(),
            acknowledged,
            old_copy: None,
            stalls: Stalls::default(),
            time: None,
        }
    }

    /// Advances time by one tick.
    pub fn handle_tick(&mut self) {
        self.core.handle_tick();
        self.stalls.handle_tick(!self.is_persisted());
        if leads(&self.core.look()) {
            self.stalls.handle_leader();
        }

        self.proposals.handle_tick();
        let ask = self.reads.handle_tick();
        self.ask_read(ask);
    }

    /// Transfers leadership if a quorum has had entries on disk for 20 ticks that this leader hasn't written.
    /// If its disk `is_full`, it doesn't wait that long. Call this once in each of a leader's ticks.
    pub fn hand_over_if_stalled(&mut self, is_full: bool) {
        if let Some(to) = self.stalls.poll_successor(&self.core.look(), self.core.progress(), is_full) {
            self.core.transfer_leader(to);
        }
    }

    /// Why this member may be missing the group's changes.
    pub(crate) const fn stall(&self) -> Option<Stall> {
        self.stalls.stall()
    }

    /// A committed index that a read has needed for a long time, and that this member still hasn't applied.
    pub(crate) fn overdue_index(&self) -> Option<LogIndex> {
        self.reads.overdue()
    }

    /// Whole ticks that the write in progress has taken so far.
    pub(crate) const fn write_ticks(&self) -> u32 {
        self.stalls.write_ticks()
    }

    /// Records what the members have acknowledged, if this member is the leader and a record is due. Call
    /// this on every tick in which the member can write.
    pub fn record_acknowledged(&mut self) {
        let status = self.core.look();
        if leads(&status) && self.acknowledged.handle_tick() {
            self.forwarded.extend(self.acknowledged.next_record(&self.core.progress(), status.committed));
        }
    }

    /// Returns the reason this member must stop, once a message has proven that a directory is a stale copy.
    /// The driver produces no further work after that.
    #[must_use]
    pub const fn old_copy(&self) -> Option<OldCopy> {
        self.old_copy
    }

    /// Queues a local proposal.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if there are too many pending requests or unapplied entries.
    pub fn handle_proposal(&mut self, request: RequestId, proposal: Proposal) -> Result<(), RequestError> {
        if self.handed_out - self.applied > UNAPPLIED_ENTRIES_MAX {
            return Err(RequestError::Overloaded);
        }
        self.proposals.insert(request, proposal)
    }

    /// Requests a membership change. A follower validates what it can and forwards the change, and is not
    /// notified if the leader rejects it.
    ///
    /// # Errors
    ///
    /// [`ChangeError`] when the change is not safe.
    pub fn handle_change(
        &mut self,
        request: RequestId,
        (change, data): (&ConfChangeV2, Proposal),
    ) -> Result<(), ChangeError> {
        self.check_change(change)?;
        self.proposals.insert(request, data).map_err(|_| ChangeError::Overloaded)?;
        self.propose_waiting();
        Ok(())
    }

    /// Validates a change, either as the leader or as the forwarding member.
    fn check_change(&self, change: &ConfChangeV2) -> Result<(), ChangeError> {
        if self.core.has_pending_change() {
            return Err(ChangeError::OneAtATime);
        }
        change::check(&self.core.look(), &self.core.progress(), &self.core.conf_state(), change)
    }

    /// Requests a linearizable read, which can be served once its ID appears in [`Step::reads`].
    ///
    /// # Errors
    ///
    /// [`RequestError`] when too many reads are pending.
    pub fn handle_read(&mut self, request: RequestId) -> Result<(), RequestError> {
        let ask = self.reads.insert(request)?;
        self.ask_read(ask);
        Ok(())
    }

    /// Whether reads are being held back so that more can share their read index request. If so, call
    /// [`handle_gathered`](Self::handle_gathered) after [`READS_GATHER`](crate::limits::READS_GATHER). They
    /// are released no later than the next tick.
    #[must_use]
    pub fn is_gathering(&self) -> bool {
        self.reads.is_gathering()
    }

    /// Releases the reads that were held back.
    pub fn handle_gathered(&mut self) {
        let ask = self.reads.handle_gathered();
        self.ask_read(ask);
    }

    /// Reports that the caller is no longer waiting for this request, whether or not it completed.
    pub fn handle_forgotten(&mut self, request: RequestId) {
        self.proposals.remove(request);
        self.reads.remove(request);
    }

    /// Drops a proposal, and returns whether that is sure to keep it out of the log.
    pub(crate) fn withdraw(&mut self, request: RequestId) -> bool {
        let is_unproposed = self.proposals.is_unproposed(request);
        self.proposals.remove(request);
        is_unproposed
    }

    /// Sets the time that a leader adds to the commands that it proposes, including forwarded ones. Without
    /// this call, commands are proposed unchanged.
    pub const fn set_time(&mut self, time: SystemTime) {
        self.time = Some(time);
    }

    /// Asks the leader to transfer leadership to a member. A follower forwards the request.
    pub fn handle_transfer(&mut self, to: u64) {
        self.core.transfer_leader(to);
    }

    /// Reports that the transport could not deliver a message to a peer.
    pub fn handle_unreachable(&mut self, id: u64) {
        self.core.handle_unreachable(id);
    }

    /// Reports the outcome of sending a snapshot to a peer. Must be called for every snapshot.
    pub fn handle_snapshot_sent(&mut self, id: u64, has_arrived: bool) {
        self.core.handle_snapshot_sent(id, has_arrived);
    }

    /// Reports that the writes of every [`Step`] up to `number` are durable.
    pub fn handle_persisted(&mut self, number: u64) {
        debug_assert!(number <= self.last_write, "step {number} has no write");
        self.persisted = self.persisted.max(number);
        self.stalls.handle_persisted();
        // Later steps without data have nothing else to wait for.
        self.core.handle_persisted(if self.is_persisted() { self.last_step } else { number });
    }

    /// Whether all writes emitted so far are durable.
    const fn is_persisted(&self) -> bool {
        self.persisted >= self.last_write
    }

    /// Reports whether this member's disk or state machine is far behind its log. If so, a leader stops
    /// proposing, so that proposals wait in the driver's bounded queue instead of piling up in memory as
    /// entries.
    pub const fn set_behind(&mut self, is_behind: bool) {
        self.is_behind = is_behind;
    }

    /// Reports that all entries up to `index` have been applied. `changes` lists the membership changes among
    /// them.
    pub fn handle_applied(&mut self, index: LogIndex, changes: Vec<AppliedChange>) {
        for AppliedChange { index, change, is_rafts } in changes {
            // The configuration in a leader's snapshot already reflects all preceding changes.
            let is_new = index > self.core.restored();
            if is_rafts
                && is_new
                && let Ok(conf_state) = self.core.apply_change(&change)
            {
                self.conf_states.insert(index, conf_state);
            }
        }

        self.applied = self.applied.max(index);
        self.core.handle_applied(index);
        let ready = self.reads.handle_applied(self.applied);
        self.ready_reads.extend(ready);
    }

    /// Reports that a durable snapshot from the leader has replaced the state machine.
    pub fn handle_installed(&mut self, snapshot: &SnapshotMetadata) {
        self.conf_states = BTreeMap::from([(snapshot.index, snapshot.conf_state.clone())]);
        self.handle_applied(snapshot.index, Vec::new());
    }

    /// Returns the snapshot metadata for an applied index, or `None` if that index is no longer in the log.
    #[must_use]
    pub fn snapshot_at(&self, index: LogIndex) -> Option<SnapshotMetadata> {
        let term = self.core.term_of(index).filter(|_| index >= self.core.restored())?;
        let (_, conf_state) = self.conf_states.range(..=index).next_back()?;
        Some(SnapshotMetadata { index, term, conf_state: conf_state.clone() })
    }

    /// Reports that a local snapshot is durable. The log retains `tail` entries before it for followers that
    /// are slightly behind.
    pub fn handle_snapshot_taken(&mut self, snapshot: SnapshotMetadata, tail: u64) {
        let index = snapshot.index;
        self.conf_states = self.conf_states.split_off(&index);
        self.conf_states.insert(index, snapshot.conf_state.clone());
        self.core.handle_snapshot_taken(snapshot, index.saturating_sub(tail) + 1);
    }

    /// Whether a follower has needed a newer snapshot since the last call. If so, the caller should take one.
    pub fn take_snapshot_wanted(&mut self) -> bool {
        self.core.take_snapshot_wanted()
    }

    /// The Raft core.
    pub const fn core(&self) -> &C {
        &self.core
    }

    /// Status of this member.
    #[must_use]
    pub fn status(&self) -> CoreStatus {
        self.core.look()
    }

    /// Progress of all members. Empty unless this member is the leader.
    #[must_use]
    pub fn progress(&self) -> Vec<Progress> {
        self.core.progress()
    }

    /// The current configuration.
    #[must_use]
    pub fn conf_state(&self) -> ConfState {
        self.core.conf_state()
    }

    /// Last applied index.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    fn ask_read(&mut self, question: Option<u64>) {
        if let Some(question) = question {
            self.core.ask_read_index(question);
        }
    }
}

/// Whether a member is the leader.
#[must_use]
pub fn leads(status: &CoreStatus) -> bool {
    status.role == Role::Leader
}
