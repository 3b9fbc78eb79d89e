//! A member's state machine. It takes requests, messages, ticks, and notifications of what has been persisted
//! and applied, and returns what to send, write and apply.
//!
//! The driver sits between a Raft core and the I/O tasks, and has no disk, clock, socket or thread. It queues
//! proposals while there is no leader and retries them when the leader changes. It also batches concurrent
//! reads into one read index request, and validates membership changes, including forwarded ones, before
//! proposing them.
//!
//! - `driver/proposals.rs`: proposals that haven't been applied yet.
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
    ConfChangeV2, ConfState, Entry, EntryType, LogIndex, Message, MessageType, SnapshotMetadata,
};

mod acknowledged;
mod change;
mod forwarded;
mod old_copy;
mod proposals;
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
use self::stamp::stamped;
pub use self::write::{WriteBatch, WriteJob};
use crate::consensus::{CoreStatus, Persist, Progress, RaftCore, Ready, Role};
use crate::limits::{HELD_MESSAGES_MAX, PROPOSALS_LEN_MAX, PROPOSALS_MAX, READS_MAX, UNAPPLIED_ENTRIES_MAX};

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
    pub refused: Vec<(RequestId, ChangeError)>,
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
    /// The configuration after each change since the last snapshot, keyed by the change's index.
    conf_states: BTreeMap<u64, ConfState>,
    ready_reads: Vec<RequestId>,
    /// Commands that other members have forwarded since the last step.
    forwarded: Vec<Bytes>,
    /// Forwarded membership changes waiting for the current one to be applied.
    forwarded_changes: Vec<Entry>,
    refused: Vec<(RequestId, ChangeError)>,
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
        let entries = (snapshot.index + 1..=status.last_index).filter_map(|index| core.entry(index));
        entries.for_each(|entry| acknowledged.handle_entry(entry));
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
            conf_states: BTreeMap::from([(snapshot.index, snapshot.conf_state.clone())]),
            ready_reads: Vec::new(),
            forwarded: Vec::new(),
            forwarded_changes: Vec::new(),
            refused: Vec::new(),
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

    /// Returns the work accumulated since the last call, if any.
    pub fn poll(&mut self) -> Option<Step> {
        if self.old_copy.is_some() {
            return None;
        }
        let look = self.take_status();
        self.propose_waiting();
        let ready = self.poll_core();
        let mut step = Step {
            reads: std::mem::take(&mut self.ready_reads),
            refused: std::mem::take(&mut self.refused),
            look,
            ..Step::default()
        };
        let Some(ready) = ready else {
            if self.is_persisted() {
                step.messages = std::mem::take(&mut self.delayed);
            }
            let is_idle = step.reads.is_empty() && step.refused.is_empty() && step.look.is_none();
            return (!is_idle || !step.messages.is_empty()).then_some(step);
        };
        // If a crash made a member forget that a change was committed, it might wait for a removed member's
        // vote.
        let is_change = |entry: &Entry| entry.entry_type() != Ok(EntryType::Normal);
        let must_sync = ready.persist.must_sync || ready.committed.iter().any(is_change);
        step.persist = Persist { must_sync, ..ready.persist };
        if let Some(last) = ready.committed.last() {
            debug_assert!(last.index > self.handed_out, "entry {} was handed out before", last.index);
            self.handed_out = last.index;
        }
        if let Some(snapshot) = &step.persist.snapshot {
            self.handed_out = snapshot.index;
        }
        step.committed = ready.committed;
        step.messages = ready.messages;
        self.delayed.extend(ready.messages_after);
        self.last_step = ready.number;
        if must_sync || !step.persist.is_empty() {
            self.last_write = ready.number;
            step.number = ready.number;
            step.messages_after = std::mem::take(&mut self.delayed);
        } else if self.is_persisted() {
            step.messages.append(&mut self.delayed);
            self.core.handle_persisted(ready.number);
        } else {
            self.delayed.truncate(HELD_MESSAGES_MAX);
        }
        step.snapshots = take_snapshots(&mut step.messages);
        for (question, index) in ready.read_states {
            let answered = self.reads.handle_answer(question, index, self.applied);
            step.reads.extend(answered.ready);
            // Only the leader responds to other members' reads.
            let CoreStatus { leader: from, term, .. } = self.status;
            step.messages.extend(answered.messages.into_iter().map(|message| Message {
                from,
                term,
                ..message
            }));
            self.ask_read(answered.ask);
        }
        Some(step)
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

    /// Status of this member.
    #[deprecated(note = "renamed to `status`")]
    #[must_use]
    pub fn look(&self) -> CoreStatus {
        self.status()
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

    /// Polls the core for work and keeps the acknowledgment record up to date.
    fn poll_core(&mut self) -> Option<Ready> {
        let mut ready = self.core.poll()?;
        ready.persist.entries.iter().for_each(|entry| self.acknowledged.handle_entry(entry));
        let messages = ready.messages.iter_mut().chain(&mut ready.messages_after);
        messages.for_each(|message| self.acknowledged.add_to(message));
        Some(ready)
    }

    /// Returns the status if it has changed. Pending requests are retried after a leader change.
    fn take_status(&mut self) -> Option<CoreStatus> {
        let before = self.status;
        let now = self.core.look();
        self.status = now;
        let of = |status: CoreStatus| (status.term, status.leader, status.role, status.is_voter);
        if of(before) == of(now) {
            return None;
        }
        if (before.term, before.leader) != (now.term, now.leader) {
            // The senders will resend them to the new leader.
            self.forwarded_changes.clear();
            self.reads.forget_forwarded();
        }
        if (before.term, before.leader) != (now.term, now.leader) && now.leader != 0 {
            self.proposals.handle_leader();
            let ask = self.reads.handle_leader();
            self.ask_read(ask);
        }
        Some(now)
    }

    /// Proposes everything in the queue. Proposals that arrived since the last step are batched, because each
    /// proposal triggers an append to every follower.
    fn propose_waiting(&mut self) {
        let status = self.core.look();
        if status.leader == 0 {
            // The sender will retry them.
            self.forwarded.clear();
            return;
        }
        if self.is_behind && leads(&status) {
            // They stay queued, subject to the same limits as local proposals.
            let mut len = 0;
            self.forwarded.retain(|data| {
                len += data.len();
                len <= PROPOSALS_LEN_MAX
            });
            self.forwarded.truncate(PROPOSALS_MAX);
            return;
        }
        let time = self.time.filter(|_| leads(&status));
        let forwarded = std::mem::take(&mut self.forwarded);
        if !forwarded.is_empty() {
            // The sender retries dropped entries.
            self.core.propose_all(forwarded.into_iter().map(|data| stamped(data, time)).collect()).ok();
        }
        loop {
            let waiting = self.proposals.next_waiting();
            let requests: Vec<RequestId> = waiting.iter().map(|(request, _)| *request).collect();
            let proposed = match waiting[..] {
                [] => return,
                [(request, proposal)] => {
                    // The change may have been validated against another leader's view, or while there was no
                    // leader.
                    if let Err(error) =
                        change::change_in(proposal).map_or(Ok(()), |change| self.check_change(&change))
                    {
                        self.refused.push((request, error));
                        self.proposals.remove(request);
                        continue;
                    }
                    let time = time.filter(|_| proposal.entry_type == EntryType::Normal);
                    self.core.propose(proposal.entry_type, stamped(proposal.data.clone(), time))
                }
                _ => {
                    let commands = waiting.iter().map(|(_, proposal)| stamped(proposal.data.clone(), time));
                    self.core.propose_all(commands.collect())
                }
            };
            if proposed.is_err() {
                // Leave them at the front of the queue for the next step to retry.
                return;
            }
            self.proposals.handle_proposed(&requests);
        }
    }

    fn ask_read(&mut self, question: Option<u64>) {
        if let Some(question) = question {
            self.core.ask_read_index(question);
        }
    }
}

/// Removes the snapshot messages from a list, since they are sent with their databases.
fn take_snapshots(messages: &mut Vec<Message>) -> Vec<Message> {
    messages.extract_if(.., |message| message.is(MessageType::Snap)).collect()
}

/// Whether a member is the leader.
#[must_use]
pub fn leads(status: &CoreStatus) -> bool {
    status.role == Role::Leader
}
