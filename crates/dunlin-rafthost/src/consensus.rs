//! The interface between a member and its Raft core, and the core that members run.
//!
//! A core takes inputs (ticks, messages, and notifications of what has been persisted and applied) and
//! returns work. It has no disk, clock or sockets. The message and entry types come from
//! `dunlin_rafthttp::raftpb`. The simulation wraps the production core to inject bugs.
//!
//! - `consensus/member_core.rs`: [`MemberCore`], which implements [`RaftCore`] on top of `dunlin-raft`.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{
    ConfChangeV2, ConfState, Entry, EntryType, HardState, LogIndex, Message, SnapshotMetadata, Term,
};

mod member_core;
#[cfg(test)]
mod tests;

pub use member_core::MemberCore;

/// Decodes an entry's configuration change, normalized to version 2. Returns `None` for other entry types and
/// malformed changes.
#[must_use]
pub fn change_of(entry: &Entry) -> Option<ConfChangeV2> {
    dunlin_raft::change_in(entry).ok().flatten()
}

/// Configuration of a core.
#[derive(Debug, Clone, Copy)]
pub struct CoreConfig {
    /// ID of this member.
    pub id: u64,
    /// The leader's heartbeat interval, in ticks.
    pub heartbeat_ticks: usize,
    /// Minimum election timeout, in ticks.
    pub election_ticks: usize,
    /// Number of distinct election timeouts, starting at `election_ticks`. A narrow spread shortens
    /// leaderless periods, while a wide one makes split votes rare.
    pub election_spread_ticks: usize,
    /// Seed for election timeouts. Members of a group can share a seed, because each mixes in its own ID.
    pub seed: u64,
    /// Maximum size of the entries in one append, in bytes.
    pub append_len_max: u64,
    /// Maximum number of unacknowledged appends per follower.
    pub appends_in_flight_max: usize,
    /// Maximum size of uncommitted proposals, in bytes. The leader drops proposals over this limit.
    pub uncommitted_len_max: u64,
    /// Maximum size of the committed entries in one [`Ready`], in bytes.
    pub committed_len_max: u64,
}

impl CoreConfig {
    /// Returns the default configuration: election timeouts of 10 to 14 ticks, and a heartbeat on every tick.
    #[must_use]
    pub const fn new(id: u64, seed: u64) -> Self {
        Self {
            id,
            heartbeat_ticks: 1,
            election_ticks: 10,
            election_spread_ticks: 5,
            seed,
            append_len_max: 1024 * 1024,
            appends_in_flight_max: 256,
            uncommitted_len_max: 64 * 1024 * 1024,
            committed_len_max: 4 * 1024 * 1024,
        }
    }
}

/// A member's durable state at startup.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Recovered {
    /// Term, vote and commit index.
    pub hard_state: HardState,
    /// The snapshot that precedes the log. Its index is 0 if there is no snapshot.
    pub snapshot: SnapshotMetadata,
    /// The contiguous entries following the snapshot.
    pub entries: Vec<Entry>,
}

impl Recovered {
    /// Returns the initial state shared by all members of a new group. As in etcd, it has one entry per
    /// member, committed in term 1. `members` pairs each ID with its entry's context, and must be identical
    /// on every member. Store the result before you start a core from it.
    #[must_use]
    pub fn bootstrap(members: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        let dunlin_raft::Recovered { hard_state, snapshot, entries } =
            dunlin_raft::Recovered::bootstrap(members);
        Self { hard_state, snapshot: snapshot.metadata, entries }
    }

    /// Whether the member has never stored anything: no entry, snapshot or vote.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.snapshot.index == 0 && self.hard_state.term == 0
    }
}

/// Role of a member in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Requests votes or pre-votes.
    Candidate,
    /// Leads the group.
    Leader,
}

/// Status of a core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoreStatus {
    /// Role of this member.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// ID of the leader; 0 while none is known.
    pub leader: u64,
    /// Last index that is known to be committed.
    pub committed: u64,
    /// Last index of the log, durable or not.
    pub last_index: LogIndex,
    /// Whether this member is a voter.
    pub is_voter: bool,
}

/// The leader's view of one member's replication progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// ID of the member.
    pub id: u64,
    /// Last index that the member has acknowledged.
    pub matched: u64,
    /// Whether the leader has received anything from the member since its last quorum check.
    pub is_active: bool,
    /// Whether the member is a learner.
    pub is_learner: bool,
}

/// Work produced by a core. The caller must complete all of it, in sequence number order.
#[derive(Debug, Default)]
pub struct Ready {
    /// Sequence number to pass to [`RaftCore::handle_persisted`].
    pub number: u64,
    /// Messages to send immediately.
    pub messages: Vec<Message>,
    /// Data to write to the log.
    pub persist: Persist,
    /// Messages that must not be sent before `persist` and all earlier writes are durable.
    pub messages_after: Vec<Message>,
    /// Committed entries to apply, in order.
    pub committed: Vec<Entry>,
    /// Completed read index requests and their indexes. A read is linearizable once its index has been
    /// applied.
    pub read_states: Vec<(u64, LogIndex)>,
}

/// Data to write to the log.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct Persist {
    /// Entries to append. They replace all existing entries at or after the first one's index.
    pub entries: Vec<Entry>,
    /// Term, vote and commit index, if they have changed.
    pub hard_state: Option<HardState>,
    /// A leader's snapshot, which replaces the log and the state machine.
    pub snapshot: Option<SnapshotMetadata>,
    /// Whether the write must survive a crash. If not, only the commit index has changed, and the member can
    /// relearn it.
    pub must_sync: bool,
}

impl Persist {
    /// Whether there is nothing to write.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.hard_state.is_none() && self.snapshot.is_none()
    }
}

/// Why a core rejected an input. Its state is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CoreError {
    /// No leader is accepting proposals, or too much data is uncommitted. The proposal can be retried.
    #[error("proposal dropped: no leader is accepting proposals")]
    Dropped,
    /// The input is invalid in the current state, such as a response from an unknown member or an impossible
    /// configuration.
    #[error("the Raft core rejected an invalid input")]
    Rejected,
}

/// A Raft core.
///
/// Inputs take effect in the next [`poll`](Self::poll). A core may panic if its inputs contradict the Raft
/// algorithm; the caller then stops the member.
pub trait RaftCore: Send {
    /// Advances time by one tick.
    fn handle_tick(&mut self);

    /// Handles an admitted message from another member.
    ///
    /// # Errors
    ///
    /// [`CoreError`] when the message was not accepted.
    fn handle_message(&mut self, message: Message) -> Result<(), CoreError>;

    /// Proposes an entry, either locally or by forwarding it to the leader.
    ///
    /// # Errors
    ///
    /// [`CoreError`] when the proposal was not accepted.
    fn propose(&mut self, entry_type: EntryType, data: Bytes) -> Result<(), CoreError>;

    /// Proposes a batch of application entries, at little more than the cost of a single one.
    ///
    /// # Errors
    ///
    /// [`CoreError`] when none of them was accepted.
    fn propose_all(&mut self, entries: Vec<Bytes>) -> Result<(), CoreError>;

    /// Requests a read index. The result appears in [`Ready::read_states`] under the ID `question`, but may
    /// never arrive.
    fn ask_read_index(&mut self, question: u64);

    /// Asks the leader to transfer leadership to a member.
    fn transfer_leader(&mut self, to: u64);

    /// Reports that the transport could not deliver a message to a peer.
    fn handle_unreachable(&mut self, id: u64);

    /// Reports the outcome of sending a snapshot. Must be called for every snapshot, because the core pauses
    /// replication to that peer until then.
    fn handle_snapshot_sent(&mut self, id: u64, has_arrived: bool);

    /// Returns the work accumulated since the last call, if any.
    fn poll(&mut self) -> Option<Ready>;

    /// Reports that the writes of every [`Ready`] up to `number` are durable.
    fn handle_persisted(&mut self, number: u64);

    /// Reports that all entries up to `index` have been applied.
    fn handle_applied(&mut self, index: LogIndex);

    /// Whether this member is the leader and would reject a configuration change because a previous one may
    /// still be unapplied.
    fn has_pending_change(&self) -> bool;

    /// Index of the last leader snapshot that replaced the log, or 0 if there is none. That snapshot's
    /// configuration is in effect.
    fn restored(&self) -> u64;

    /// Applies a committed configuration change and returns the resulting configuration. Must not be called
    /// for changes at or below [`restored`](Self::restored).
    ///
    /// # Errors
    ///
    /// [`CoreError`] if the change is impossible. The configuration is then left unchanged on every member.
    fn apply_change(&mut self, change: &ConfChangeV2) -> Result<ConfState, CoreError>;

    /// Reports that a local snapshot is durable. The core may discard entries before `first_index`, and sends
    /// the snapshot to followers that need them.
    fn handle_snapshot_taken(&mut self, snapshot: SnapshotMetadata, first_index: LogIndex);

    /// Whether a follower has needed a newer snapshot since the last call. Replication to it is paused until
    /// this member takes one.
    fn take_snapshot_wanted(&mut self) -> bool;

    /// Term of the entry at an index; `None` if the log does not contain it.
    fn term_of(&self, index: LogIndex) -> Option<Term>;

    /// Returns the entry at an index, or `None` if it isn't in the log. A core that doesn't override this
    /// detects fewer stale directory copies.
    fn entry(&self, _index: LogIndex) -> Option<&Entry> {
        None
    }

    /// Status of this member.
    fn look(&self) -> CoreStatus;

    /// The current configuration.
    fn conf_state(&self) -> ConfState;

    /// Progress of all members. Empty unless this member is the leader.
    fn progress(&self) -> Vec<Progress>;
}
