//! One member as a state machine. Inputs are requests, messages, ticks, and reports on what is durable and applied; outputs are what to
//! send, write and apply.
//!
//! The driver sits between a Raft core and the tasks that perform IO, and has no disk, clock, socket or thread. It queues proposals while
//! there is no leader, and repeats them when the leader changes; it combines concurrent reads into one read index request; and it checks
//! changes of members before they are proposed, including those that other members forward.
//!
//! - `driver/proposals.rs`: proposals that are not applied yet.
//! - `driver/reads.rs`: reads that wait for a read index, of this member and of others.
//! - `driver/change.rs`: safety checks of a change of members.
//! - `driver/forwarded.rs`: proposals and reads that other members forward.
//! - `driver/write.rs`: writes that are combined into one batch.
//! - `driver/old_copy.rs`: messages that prove a directory to be an old copy. `driver/acknowledged.rs`: the record that provides such proof.
//! - `driver/stalls.rs`: a hung disk or a silent leader, and when a leader hands over.
//! - `driver/apply.rs`: how a committed entry is applied.
//!
//! The Raft core decides which messages have to wait until a write is durable. Only the acknowledgement of entries and votes do;
//! heartbeats, reads and forwarded proposals never wait for the disk. A step without data to write does not go to the disk either: its
//! delayed messages are sent as soon as the writes before it are durable.
//!
//! Invariants: all queues are bounded; a proposal that must not be applied twice is proposed once; a read is released only when everything
//! up to the index that a quorum confirmed is applied; a leader proposes no change of members that it has not checked.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{
    ConfChangeV2, ConfState, Entry, EntryType, LogIndex, Message, MessageType, SnapshotMetadata,
};

mod acknowledged;
mod apply;
mod change;
mod forwarded;
mod old_copy;
mod proposals;
mod reads;
mod stalls;
#[cfg(test)]
mod tests;
mod write;

use self::acknowledged::Acknowledged;
pub(crate) use self::apply::ReadEntry;
pub use self::apply::{AppliedEntry, ApplyError, apply_entry};
pub use self::change::{ChangeError, member_change};
pub use self::forwarded::ForwardedChangeError;
pub use self::old_copy::OldCopy;
use self::proposals::Proposals;
use self::reads::Reads;
pub(crate) use self::stalls::Stall;
use self::stalls::Stalls;
pub use self::write::{WriteBatch, WriteJob};
use crate::consensus::{CoreStatus, Persist, Progress, RaftCore, Ready, Role};
use crate::limits::{HELD_MESSAGES_MAX, PROPOSALS_LEN_MAX, PROPOSALS_MAX, READS_MAX, UNAPPLIED_ENTRIES_MAX};

/// Number of a request of this member, never used twice by the same process.
pub type RequestId = u64;

/// Why a forwarded change of members is not proposed.
#[deprecated(note = "renamed to `ForwardedChangeError`")]
pub type PassedOnError = ForwardedChangeError;

/// An entry that this member proposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// Type of the entry.
    pub entry_type: EntryType,
    /// Data of the entry.
    pub data: Bytes,
    /// Whether the entry may be applied twice without harm. Only then it is proposed again when it may have been lost.
    pub is_repeatable: bool,
}

/// Why a request is rejected. It had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// Too many requests are pending on this member.
    #[error("member overloaded: too many pending requests")]
    Overloaded,
}

/// Work that a driver hands out. All of it must be done, in the order of the fields.
#[derive(Debug, Default)]
pub struct Step {
    /// Number of the write, to be passed to [`Driver::handle_persisted`]; 0 when there is nothing to write.
    pub number: u64,
    /// Messages to send at once.
    pub messages: Vec<Message>,
    /// Snapshot messages to send, each together with the database of its index.
    pub snapshots: Vec<Message>,
    /// Data to write to the log, in the order of the numbers.
    pub persist: Persist,
    /// Messages that must not be sent before `persist` is durable.
    pub messages_after: Vec<Message>,
    /// Committed entries to apply, in order.
    pub committed: Vec<Entry>,
    /// Reads that may be answered from the store now.
    pub reads: Vec<RequestId>,
    /// Changes of members that were queued while there was no leader, and failed the check of the new one.
    pub refused: Vec<(RequestId, ChangeError)>,
    /// The new status of this member, if its role, term, leader or vote has changed.
    pub look: Option<CoreStatus>,
}

/// A change of members that the state machine has applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedChange {
    /// Index of the entry.
    pub index: LogIndex,
    /// The change.
    pub change: ConfChangeV2,
    /// Whether it changes the Raft configuration. A change that the state machine rejects, or that only updates a record, does not.
    pub is_rafts: bool,
}

/// The state machine of one member.
#[derive(Debug)]
pub struct Driver<C> {
    core: C,
    proposals: Proposals,
    reads: Reads,
    status: CoreStatus,
    /// Last index that was handed out to be applied.
    handed_out: u64,
    /// Last index that is applied.
    applied: u64,
    /// Number of the last step.
    last_step: u64,
    /// Number of the last step with data to write.
    last_write: u64,
    /// Number up to which all writes are durable.
    persisted: u64,
    /// Messages of steps without data, to be sent when `last_write` is durable.
    delayed: Vec<Message>,
    /// Whether the disk or the store lags so far behind that a leader must not propose more.
    is_behind: bool,
    /// Configuration after each change since the last snapshot, by the index of the change.
    conf_states: BTreeMap<u64, ConfState>,
    ready_reads: Vec<RequestId>,
    /// Commands that other members have forwarded since the last step.
    forwarded: Vec<Bytes>,
    /// Forwarded changes of members that wait until the one in progress is applied.
    forwarded_changes: Vec<Entry>,
    refused: Vec<(RequestId, ChangeError)>,
    acknowledged: Acknowledged,
    old_copy: Option<OldCopy>,
    stalls: Stalls,
}

impl<C: RaftCore> Driver<C> {
    /// Continues from a snapshot. `life` is a random number by which responses to requests of an earlier process are recognised and
    /// ignored.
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
        }
    }

    /// One tick has passed.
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

    /// Whole ticks that the write in progress has taken so far.
    pub(crate) const fn write_ticks(&self) -> u32 {
        self.stalls.write_ticks()
    }

    /// Lets a leader record what the members have acknowledged, when that is due. To be called in each tick in which it can write.
    pub fn record_acknowledged(&mut self) {
        let status = self.core.look();
        if leads(&status) && self.acknowledged.handle_tick() {
            self.forwarded.extend(self.acknowledged.next_record(&self.core.progress(), status.committed));
        }
    }

    /// Why this member must stop, once a message has proven that a directory is an old copy. The driver hands out no more work then.
    #[must_use]
    pub const fn old_copy(&self) -> Option<OldCopy> {
        self.old_copy
    }

    /// Queues an entry of this member to be proposed.
    ///
    /// # Errors
    ///
    /// [`RequestError`] when too many requests are pending, or too many entries are not applied.
    pub fn handle_proposal(&mut self, request: RequestId, proposal: Proposal) -> Result<(), RequestError> {
        if self.handed_out - self.applied > UNAPPLIED_ENTRIES_MAX {
            return Err(RequestError::Overloaded);
        }
        self.proposals.insert(request, proposal)
    }

    /// Requests a change of members on this member. A follower checks what it can and forwards the change; if the leader then rejects it,
    /// this member is not notified.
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

    /// Checks a change as the leader, or as the member that forwards it.
    fn check_change(&self, change: &ConfChangeV2) -> Result<(), ChangeError> {
        if self.core.has_pending_change() {
            return Err(ChangeError::OneAtATime);
        }
        change::check(&self.core.look(), &self.core.progress(), &self.core.conf_state(), change)
    }

    /// Requests a linearizable read. It may be answered when its number appears in [`Step::reads`].
    ///
    /// # Errors
    ///
    /// [`RequestError`] when too many reads are pending.
    pub fn handle_read(&mut self, request: RequestId) -> Result<(), RequestError> {
        let ask = self.reads.insert(request)?;
        self.ask_read(ask);
        Ok(())
    }

    /// Whether reads are held back so that others can share their read index request. If so, the caller calls
    /// [`handle_gathered`](Self::handle_gathered) after [`READS_GATHER`](crate::limits::READS_GATHER); the next tick releases them at the
    /// latest.
    #[must_use]
    pub fn is_gathering(&self) -> bool {
        self.reads.is_gathering()
    }

    /// Releases the reads that were held back.
    pub fn handle_gathered(&mut self) {
        let ask = self.reads.handle_gathered();
        self.ask_read(ask);
    }

    /// The caller no longer waits for this request, answered or not.
    pub fn handle_forgotten(&mut self, request: RequestId) {
        self.proposals.remove(request);
        self.reads.remove(request);
    }

    /// Asks the leader to transfer leadership to a member. A follower forwards the request.
    pub fn handle_transfer(&mut self, to: u64) {
        self.core.transfer_leader(to);
    }

    /// The transport could not deliver a message to a peer.
    pub fn handle_unreachable(&mut self, id: u64) {
        self.core.handle_unreachable(id);
    }

    /// Outcome of a snapshot that was sent to a peer. Every one must be reported.
    pub fn handle_snapshot_sent(&mut self, id: u64, has_arrived: bool) {
        self.core.handle_snapshot_sent(id, has_arrived);
    }

    /// The writes of every [`Step`] up to this number are durable.
    pub fn handle_persisted(&mut self, number: u64) {
        debug_assert!(number <= self.last_write, "step {number} has no write");
        self.persisted = self.persisted.max(number);
        self.stalls.handle_persisted();
        // Later steps without data wait for nothing else.
        self.core.handle_persisted(if self.is_persisted() { self.last_step } else { number });
    }

    /// Whether all data that was handed out is durable.
    const fn is_persisted(&self) -> bool {
        self.persisted >= self.last_write
    }

    /// Reports whether the disk or the store of this member is far behind its log. A leader then proposes nothing: proposals wait in this
    /// driver, within its limits, instead of filling the memory as entries.
    pub const fn set_behind(&mut self, is_behind: bool) {
        self.is_behind = is_behind;
    }

    /// Every entry up to this index is applied. `changes` are the changes of members among them.
    pub fn handle_applied(&mut self, index: LogIndex, changes: Vec<AppliedChange>) {
        for AppliedChange { index, change, is_rafts } in changes {
            // The configuration of a leader's snapshot contains the changes before it.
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

    /// The state machine was replaced by a leader's snapshot, which is durable.
    pub fn handle_installed(&mut self, snapshot: &SnapshotMetadata) {
        self.conf_states = BTreeMap::from([(snapshot.index, snapshot.conf_state.clone())]);
        self.handle_applied(snapshot.index, Vec::new());
    }

    /// Metadata of a snapshot of the state at an applied index; `None` if the log no longer contains that index.
    #[must_use]
    pub fn snapshot_at(&self, index: LogIndex) -> Option<SnapshotMetadata> {
        let term = self.core.term_of(index).filter(|_| index >= self.core.restored())?;
        let (_, conf_state) = self.conf_states.range(..=index).next_back()?;
        Some(SnapshotMetadata { index, term, conf_state: conf_state.clone() })
    }

    /// A snapshot of this member is durable. The log keeps `tail` entries before it for followers that are slightly behind.
    pub fn handle_snapshot_taken(&mut self, snapshot: SnapshotMetadata, tail: u64) {
        let index = snapshot.index;
        self.conf_states = self.conf_states.split_off(&index);
        self.conf_states.insert(index, snapshot.conf_state.clone());
        self.core.handle_snapshot_taken(snapshot, index.saturating_sub(tail) + 1);
    }

    /// Whether a follower has come to need a newer snapshot since the last call. The caller then takes one.
    pub fn take_snapshot_wanted(&mut self) -> bool {
        self.core.take_snapshot_wanted()
    }

    /// Returns the work since the last call, or `None` if there is none.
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
        // A member that lost the commit of a change in a crash might wait for the vote of a removed member.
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
            // Only a leader answers reads of other members.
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

    /// Progress of all members; empty unless this member leads.
    #[must_use]
    pub fn progress(&self) -> Vec<Progress> {
        self.core.progress()
    }

    /// Configuration in force.
    #[must_use]
    pub fn conf_state(&self) -> ConfState {
        self.core.conf_state()
    }

    /// Last applied index.
    #[must_use]
    pub const fn applied(&self) -> u64 {
        self.applied
    }

    /// Takes the work of the core, and keeps the record of what members have acknowledged up to date.
    fn poll_core(&mut self) -> Option<Ready> {
        let mut ready = self.core.poll()?;
        ready.persist.entries.iter().for_each(|entry| self.acknowledged.handle_entry(entry));
        let messages = ready.messages.iter_mut().chain(&mut ready.messages_after);
        messages.for_each(|message| self.acknowledged.add_to(message));
        Some(ready)
    }

    /// Returns the status if it has changed. After a change of leader, pending requests are made again.
    fn take_status(&mut self) -> Option<CoreStatus> {
        let (before, now) = (self.status, self.core.look());
        self.status = now;
        let of = |status: CoreStatus| (status.term, status.leader, status.role, status.is_voter);
        if of(before) == of(now) {
            return None;
        }
        if (before.term, before.leader) != (now.term, now.leader) {
            // Their senders forward them again to the new leader.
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

    /// Proposes everything that is queued. Proposals that arrived since the last step are made together, since each proposal causes an
    /// append to every follower.
    fn propose_waiting(&mut self) {
        let status = self.core.look();
        if status.leader == 0 {
            // Their sender proposes them again.
            self.forwarded.clear();
            return;
        }
        if self.is_behind && leads(&status) {
            // They are queued within the limits for proposals of this member.
            let mut len = 0;
            self.forwarded.retain(|data| {
                len += data.len();
                len <= PROPOSALS_LEN_MAX
            });
            self.forwarded.truncate(PROPOSALS_MAX);
            return;
        }
        let forwarded = std::mem::take(&mut self.forwarded);
        if !forwarded.is_empty() {
            // The sender proposes dropped entries again.
            self.core.propose_all(forwarded).ok();
        }
        loop {
            let waiting = self.proposals.next_waiting();
            let requests: Vec<RequestId> = waiting.iter().map(|(request, _)| *request).collect();
            let proposed = match waiting[..] {
                [] => return,
                [(request, proposal)] => {
                    // The change may have been checked against another leader's knowledge, or without a leader.
                    if let Err(error) =
                        change::change_in(proposal).map_or(Ok(()), |change| self.check_change(&change))
                    {
                        self.refused.push((request, error));
                        self.proposals.remove(request);
                        continue;
                    }
                    self.core.propose(proposal.entry_type, proposal.data.clone())
                }
                _ => {
                    self.core.propose_all(waiting.iter().map(|(_, proposal)| proposal.data.clone()).collect())
                }
            };
            if proposed.is_err() {
                // They stay first in the queue, and the next step tries again.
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

/// Whether a member leads.
#[must_use]
pub fn leads(status: &CoreStatus) -> bool {
    status.role == Role::Leader
}
