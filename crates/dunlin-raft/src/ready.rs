//! What the application has to do, and what it reports back.

use std::collections::VecDeque;

use dunlin_raftpb::{Entry, HardState, LogIndex, Message, MessageType, Snapshot, Term};
use smallvec::SmallVec;

use crate::log::EntryId;
use crate::{Raft, ReadState};

/// A batch of work for the application. Its parts can be processed concurrently, but each part must be
/// processed in order across [`Ready`]s.
///
/// | part | contract |
/// |---|---|
/// | `messages` | Sent at any time. They may be lost. |
/// | `write` | Made durable in order; then its messages are sent, and [`Raft::handle_written`] is called. |
/// | `committed` | Applied in order; then [`Raft::handle_applied`] is called. |
/// | `read_states` | Each read is served once its index is applied. |
/// | `wants_snapshot` | A snapshot is taken and passed to [`Raft::offer_snapshot`]. |
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Ready {
    /// The batch's sequence number, which strictly increases.
    pub number: u64,
    /// Messages that can be sent without waiting for the disk.
    pub messages: Vec<Message>,
    /// The state to persist.
    pub write: Option<Write>,
    /// Committed entries to apply to the state machine. They are already durable, except for the founding
    /// entries, which an empty member recreates. Pass configuration changes to [`Raft::apply_change`].
    pub committed: Vec<Entry>,
    /// Results of [`Raft::read_index`] requests.
    pub read_states: Vec<ReadState>,
    /// Whether a follower can't catch up without a new snapshot, because it was added after the last one. It
    /// is set in every batch until you offer one, or call [`Raft::take_snapshot_wanted`].
    pub wants_snapshot: bool,
}

/// State to persist. If there are no entries, hard state or snapshot, the messages just wait for the
/// preceding writes.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Write {
    /// A snapshot from the leader, which replaces the log and the state machine. It covers all entries handed
    /// out before it. The application must restore the state machine from it before applying any entry handed
    /// out later.
    pub snapshot: Option<Snapshot>,
    /// Entries to append. They replace all existing entries at or after the first one's index.
    pub entries: Vec<Entry>,
    /// The term, vote and commit index, if they have changed.
    pub hard_state: Option<HardState>,
    /// Whether the write must survive a machine crash. If not, only the commit index has changed, and a
    /// member can relearn that.
    pub must_sync: bool,
    /// Messages to other members that must not be sent before this write and all before it are durable.
    pub messages: Vec<Message>,
}

/// Outputs that haven't been handed out yet.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox {
    pub(crate) messages: Vec<Message>,
    pub(crate) after_write: Vec<Message>,
    pub(crate) own: SmallVec<OwnResponse, 1>,
    pub(crate) read_states: Vec<ReadState>,
}

/// This member's response to itself, which only counts once all preceding writes are durable.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnResponse {
    pub(crate) msg_type: MessageType,
    pub(crate) term: Term,
    pub(crate) index: LogIndex,
}

/// The state last handed out, and the writes still in progress.
#[derive(Debug, Clone, Default)]
pub(crate) struct HandedOut {
    number: u64,
    hard_state: HardState,
    writes: VecDeque<UnfinishedWrite>,
}

#[derive(Debug, Clone)]
struct UnfinishedWrite {
    number: u64,
    term: Term,
    /// End of the log, if any of it was not durable.
    last: Option<EntryId>,
    snapshot_index: Option<u64>,
    own: SmallVec<OwnResponse, 1>,
}

impl HandedOut {
    pub(crate) fn new(raft: &Raft) -> Self {
        Self { hard_state: raft.hard_state(), ..Self::default() }
    }
}

impl Raft {
    const fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote.0, commit: self.log.committed() }
    }

    /// Returns the work since the last call, or `None` if there is none.
    pub fn poll(&mut self) -> Option<Ready> {
        let number = self.handed_out.number + 1;
        let ready = Ready {
            number,
            committed: if self.snapshots.is_restoring() {
                // The state machine is about to be replaced.
                Vec::new()
            } else {
                self.applying.take_next(&self.log)
            },
            write: self.take_write(number),
            messages: std::mem::take(&mut self.outbox.messages),
            read_states: std::mem::take(&mut self.outbox.read_states),
            wants_snapshot: self.wants_snapshot(),
        };

        // The request alone makes no batch, or polling would never end. The next heartbeat's batch has it.
        if ready == (Ready { number, wants_snapshot: ready.wants_snapshot, ..Ready::default() }) {
            return None;
        }
        self.handed_out.number = number;
        Some(ready)
    }

    fn take_write(&mut self, number: u64) -> Option<Write> {
        let hard_state = self.hard_state();
        let previous = std::mem::replace(&mut self.handed_out.hard_state, hard_state);
        let has_data =
            hard_state != previous || self.log.has_entries_to_hand_out() || self.snapshots.has_one_to_write();
        if !has_data && self.outbox.after_write.is_empty() && self.outbox.own.is_empty() {
            return None;
        }

        let snapshot = self.snapshots.take_unwritten();
        let entries = self.log.take_unwritten();
        self.handed_out.writes.push_back(UnfinishedWrite {
            number,
            term: self.term,
            last: if self.log.has_unwritten() { Some(self.log.last_id()) } else { None },
            snapshot_index: snapshot.as_ref().map(|snapshot| snapshot.metadata.index),
            own: std::mem::take(&mut self.outbox.own),
        });

        let is_new_vote = (hard_state.term, hard_state.vote) != (previous.term, previous.vote);
        Some(Write {
            must_sync: is_new_vote || !entries.is_empty() || snapshot.is_some(),
            snapshot,
            entries,
            hard_state: if hard_state != previous { Some(hard_state) } else { None },
            messages: std::mem::take(&mut self.outbox.after_write),
        })
    }

    /// Reports that the writes of all [`Ready`]s up to `number` are durable.
    pub fn handle_written(&mut self, number: u64) {
        while self.handed_out.writes.front().is_some_and(|write| write.number <= number) {
            if let Some(write) = self.handed_out.writes.pop_front() {
                self.finish_write(&write);
            }
        }
        self.check_invariants();
    }

    fn finish_write(&mut self, write: &UnfinishedWrite) {
        let me = self.id();
        for response in &write.own {
            // A leader that has applied its own removal no longer counts toward the quorum.
            if self.members.contains(me) {
                let OwnResponse { msg_type, term, index } = *response;
                let response = Message { term, index, ..self.message(msg_type, me) };
                let stepped = self.step(msg_type, response);
                debug_assert!(stepped.is_ok(), "responses are always taken");
            }
        }

        // In later terms, the entries may have been overwritten and then replaced again by ones at the same
        // positions.
        if write.term == self.term
            && let Some(last) = write.last
        {
            self.log.handle_written(last);
        }
        if let Some(index) = write.snapshot_index {
            self.handle_restored(index);
        }
    }

    /// Reports that the state machine has applied all entries up to `index`.
    pub fn handle_applied(&mut self, index: LogIndex) {
        let len = self.applying.handle_applied(index.min(self.log.committed()));
        self.leave_joint_if_due();
        self.uncommitted_len = self.uncommitted_len.saturating_sub(len);
        self.check_invariants();
    }
}
