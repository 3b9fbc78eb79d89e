//! The interface between the registry and a Raft core, and the core that members run.
//!
//! A core receives inputs (ticks, messages, reports on what is durable and what is applied) and returns work. It has no disk, clock or
//! sockets. Messages and entries are those of `dunlin_rafthttp::raftpb`. The simulation wraps the core of members in one with planted bugs.
//!
//! - `consensus/member_core.rs`: [`MemberCore`], which implements [`RaftCore`] with the crate `dunlin-raft`.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{
    ConfChangeV2, ConfState, Entry, EntryType, HardState, LogIndex, Message, SnapshotMetadata, Term,
};

mod member_core;
#[cfg(test)]
mod tests;

pub use member_core::MemberCore;

/// The core that members run.
#[deprecated(note = "renamed to `MemberCore`, which is no longer the crate `raft`")]
pub type RaftRs = MemberCore;

/// Decodes the configuration change in an entry, normalised to version 2. `None` for other entries and for a malformed change.
#[must_use]
pub fn change_of(entry: &Entry) -> Option<ConfChangeV2> {
    dunlin_raft::change_in(entry).ok().flatten()
}

/// Configuration of a core.
#[derive(Debug, Clone, Copy)]
pub struct CoreConfig {
    /// ID of this member.
    pub id: u64,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: usize,
    /// Shortest election timeout in ticks.
    pub election_ticks: usize,
    /// Number of different election timeouts, from `election_ticks` on. A small number shortens the time without a leader, a large one
    /// makes split votes rare.
    pub election_spread_ticks: usize,
    /// Seed of the election timeouts. Members of a group may share it: each one mixes in its ID.
    pub seed: u64,
    /// Bytes of the entries in one append.
    pub append_len_max: u64,
    /// Appends sent to a follower and not yet acknowledged.
    pub appends_in_flight_max: usize,
    /// Bytes proposed and not yet committed. A leader drops proposals beyond that.
    pub uncommitted_len_max: u64,
    /// Bytes of committed entries in one [`Ready`].
    pub committed_len_max: u64,
}

impl CoreConfig {
    /// The default configuration: election timeouts of 10 to 14 ticks and a heartbeat in every tick.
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

/// Durable state of a member at its start.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Recovered {
    /// Term, vote and commit.
    pub hard_state: HardState,
    /// The snapshot that the log continues from; index 0 without one.
    pub snapshot: SnapshotMetadata,
    /// The entries after the snapshot, without a gap.
    pub entries: Vec<Entry>,
}

impl Recovered {
    /// Initial state of each member of a new group, equal on all of them: one entry for each member, committed in term 1, as etcd does.
    /// `members` are IDs with the context of their entries; every member must be given the same ones.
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
    /// Asks for votes or pre-votes.
    Candidate,
    /// Leads.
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

/// Status of a core.
#[deprecated(note = "renamed to `CoreStatus`")]
pub type CoreLook = CoreStatus;

/// Replication progress of one member, as its leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// ID of the member.
    pub id: u64,
    /// Last index that the member has acknowledged.
    pub matched: u64,
    /// Whether the leader received anything from the member since its last check of quorum.
    pub is_active: bool,
    /// Whether the member is a learner.
    pub is_learner: bool,
}

/// Work that a core hands out. All of it must be done, in the order of the numbers.
#[derive(Debug, Default)]
pub struct Ready {
    /// Number of this work, to be passed to [`RaftCore::handle_persisted`].
    pub number: u64,
    /// Messages to send at once.
    pub messages: Vec<Message>,
    /// Data to write to the log.
    pub persist: Persist,
    /// Messages that must not be sent before `persist` and all earlier writes are durable.
    pub messages_after: Vec<Message>,
    /// Committed entries to apply, in order.
    pub committed: Vec<Entry>,
    /// Answered read index requests, each with its index: the read is linearizable once that index is applied.
    pub read_states: Vec<(u64, LogIndex)>,
}

/// Work that a core hands out.
#[deprecated(note = "renamed to `Ready`")]
pub type Todo = Ready;

/// Data to write to the log.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct Persist {
    /// Entries to append. They replace all entries from the index of the first one on.
    pub entries: Vec<Entry>,
    /// Term, vote and commit, if they have changed.
    pub hard_state: Option<HardState>,
    /// A leader's snapshot, which replaces the log and the state machine.
    pub snapshot: Option<SnapshotMetadata>,
    /// Whether the write must survive a crash. If not, only the commit has changed, which a member learns again.
    pub must_sync: bool,
}

impl Persist {
    /// Whether there is nothing to write.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.hard_state.is_none() && self.snapshot.is_none()
    }
}

/// Why a core refused an input. Its state is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CoreError {
    /// No leader accepts proposals now, or too much is uncommitted. The proposal may be made again.
    #[error("proposal dropped: no leader is accepting proposals")]
    Dropped,
    /// The input is invalid in this state: for example, a response of an unknown member, or an impossible configuration.
    #[error("the Raft core rejected an invalid input")]
    Refused,
}

/// A Raft core.
///
/// Inputs take effect in the next [`poll`](Self::poll). A core may panic if its inputs contradict the Raft algorithm; the caller then stops
/// the member.
pub trait RaftCore: Send {
    /// One tick has passed.
    fn handle_tick(&mut self);

    /// Handles an admitted message of another member.
    ///
    /// # Errors
    ///
    /// [`CoreError`] when the message was not accepted.
    fn handle_message(&mut self, message: Message) -> Result<(), CoreError>;

    /// Proposes an entry, on this member or by forwarding it to the leader.
    ///
    /// # Errors
    ///
    /// [`CoreError`] when the proposal was not accepted.
    fn propose(&mut self, entry_type: EntryType, data: Bytes) -> Result<(), CoreError>;

    /// Proposes several application entries together, which costs little more than one.
    ///
    /// # Errors
    ///
    /// [`CoreError`] when none of them was accepted.
    fn propose_all(&mut self, entries: Vec<Bytes>) -> Result<(), CoreError>;

    /// Requests a read index. The result appears in [`Ready::read_states`] under the number `question`; it may never come.
    fn ask_read_index(&mut self, question: u64);

    /// Asks the leader to transfer leadership to a member.
    fn transfer_leader(&mut self, to: u64);

    /// The transport could not deliver a message to a peer.
    fn handle_unreachable(&mut self, id: u64);

    /// Outcome of a snapshot that was sent to a peer. Every one must be reported: the core sends the peer no entries until then.
    fn handle_snapshot_sent(&mut self, id: u64, has_arrived: bool);

    /// Takes the work that has come up since the last call; `None` if there is none.
    fn poll(&mut self) -> Option<Ready>;

    /// The writes of every [`Ready`] up to this number are durable.
    fn handle_persisted(&mut self, number: u64);

    /// Every entry up to this index is applied.
    fn handle_applied(&mut self, index: LogIndex);

    /// Whether this member leads and would reject a configuration change now, since an earlier one may not be applied yet.
    fn has_pending_change(&self) -> bool;

    /// Index of the last snapshot of a leader that replaced the log; 0 without one. The configuration of this snapshot is in force.
    fn restored(&self) -> u64;

    /// Applies a committed configuration change, and returns the configuration after it. Not to be called for changes up to
    /// [`restored`](Self::restored).
    ///
    /// # Errors
    ///
    /// [`CoreError`] when the change is impossible. The configuration then stays as it was, on every member alike.
    fn apply_change(&mut self, change: &ConfChangeV2) -> Result<ConfState, CoreError>;

    /// A snapshot of this member is durable. The core may drop entries before `first_index`; followers that need them are sent the
    /// snapshot.
    fn handle_snapshot_taken(&mut self, snapshot: SnapshotMetadata, first_index: LogIndex);

    /// Whether a follower has come to need a newer snapshot since the last call. It gets no entries until this member has taken one.
    fn take_snapshot_wanted(&mut self) -> bool;

    /// Term of the entry at an index; `None` if the log does not contain it.
    fn term_of(&self, index: LogIndex) -> Option<Term>;

    /// The entry at an index; `None` if the log does not contain it. A core without this method detects fewer old copies of directories.
    fn entry(&self, _index: LogIndex) -> Option<&Entry> {
        None
    }

    /// Status of this member.
    fn look(&self) -> CoreStatus;

    /// Configuration in force.
    fn conf_state(&self) -> ConfState;

    /// Progress of all members; empty unless this member leads.
    fn progress(&self) -> Vec<Progress>;
}
