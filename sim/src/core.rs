//! The Raft core of a member, with the bugs of a core.
//!
//! The core itself is the shipped one. For a bug, messages are changed before it receives them or after it has sent them, as if it had the bug.
//!
//! - `core/received.rs`: received messages.
//! - `core/sent.rs`: sent messages, and when they are sent.
//! - `core/counted.rs`: the commit index of a leader.

use std::mem::{replace, take};
use std::sync::Arc;

use bytes::Bytes;
use dunlin_raft::Raft;
use dunlin_rafthost::consensus::{CoreError, CoreStatus, MemberCore, Progress, RaftCore, Ready, Role};
use dunlin_rafthttp::raftpb::{ConfChangeV2, ConfState, Entry, EntryType, Message, SnapshotMetadata};
use parking_lot::Mutex;

use crate::bug::Bug;

mod counted;
mod received;
mod sent;

use received::Candidate;

/// Messages that are sent without the driver.
pub(crate) type Early = Arc<Mutex<Vec<Message>>>;

/// A core with an optional bug.
#[derive(Debug)]
pub(crate) struct SimCore {
    core: MemberCore,
    bug: Option<Bug>,
    /// Messages that are sent before their term is written, for the bugs that do so.
    early: Early,
    /// Reads that were served without a quorum.
    confirmed: Vec<(u64, u64)>,
    /// The last candidate that requested a vote.
    candidate: Candidate,
    /// The member that leadership is transferred to; 0 for none.
    transferee: u64,
    /// Number of changes of `transferee` since the last poll, and between the last two.
    transfers: [usize; 2],
    /// All transfers that have begun or ended.
    all_transfers: u64,
}

impl SimCore {
    pub(crate) fn new(core: MemberCore, bug: Option<Bug>) -> Self {
        Self {
            core,
            bug,
            early: Early::default(),
            confirmed: Vec::new(),
            candidate: Candidate::default(),
            transferee: 0,
            transfers: [0; 2],
            all_transfers: 0,
        }
    }

    /// Takes the messages that are sent too early.
    pub(crate) fn early(&self) -> Early {
        self.early.clone()
    }

    /// The state machine, for the checker.
    pub(crate) const fn raft(&self) -> &Raft {
        self.core.raft()
    }

    /// Whether the messages of the last poll may belong to several transfers of leadership.
    pub(crate) const fn has_several_transfers(&self) -> bool {
        self.transfers[1] > 1
    }

    /// Number of transfers of leadership that have begun or ended.
    pub(crate) const fn transfer_count(&self) -> u64 {
        self.all_transfers
    }

    /// Counts a transfer that has begun or ended.
    fn follow_transfer(&mut self) {
        let transferee = self.raft().status().transferee;
        let has_changed = replace(&mut self.transferee, transferee) != transferee;
        self.transfers[0] += usize::from(has_changed);
        self.all_transfers += u64::from(has_changed);
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// Whether a read is served without a quorum.
    fn responds_alone(&self, look: &CoreStatus) -> bool {
        let has_committed = || self.core.term_of(look.committed) == Some(look.term);
        look.role == Role::Leader
            && (self.has(Bug::ReadWithoutQuorum)
                || (self.has(Bug::ReadBeforeFirstCommit) && !has_committed()))
    }
}

impl RaftCore for SimCore {
    fn handle_tick(&mut self) {
        if self.has(Bug::QuorumNotChecked) {
            self.receive_from_all();
        }
        self.core.handle_tick();
        self.follow_transfer();
    }

    fn handle_message(&mut self, mut message: Message) -> Result<(), CoreError> {
        self.misread(&mut message);
        let handled = self.core.handle_message(message);
        self.follow_transfer();
        handled
    }

    fn propose(&mut self, entry_type: EntryType, data: Bytes) -> Result<(), CoreError> {
        self.core.propose(entry_type, data)
    }

    fn propose_all(&mut self, entries: Vec<Bytes>) -> Result<(), CoreError> {
        self.core.propose_all(entries)
    }

    fn ask_read_index(&mut self, question: u64) {
        let look = self.core.look();
        if self.responds_alone(&look) {
            self.confirmed.push((question, look.committed));
        } else {
            self.core.ask_read_index(question);
        }
    }

    fn transfer_leader(&mut self, to: u64) {
        self.core.transfer_leader(to);
        self.follow_transfer();
    }

    fn handle_unreachable(&mut self, id: u64) {
        self.core.handle_unreachable(id);
    }

    fn handle_snapshot_sent(&mut self, id: u64, has_arrived: bool) {
        self.core.handle_snapshot_sent(id, has_arrived);
    }

    fn poll(&mut self) -> Option<Ready> {
        self.transfers = [0, self.transfers[0]];
        let confirmed = take(&mut self.confirmed);
        let handover = self.take_handover();
        let todo = self.core.poll();
        let is_core_idle = confirmed.is_empty() && handover.is_none();
        let mut todo = if is_core_idle { todo? } else { todo.unwrap_or_default() };
        todo.read_states.extend(confirmed);
        todo.messages.extend(handover);
        if self.has(Bug::ReadBeforeApplied) {
            todo.read_states.iter_mut().for_each(|(_, index)| *index = 0);
        }
        self.run_ahead(&mut todo);
        todo.messages.iter_mut().chain(&mut todo.messages_after).for_each(|message| self.change(message));
        Some(todo)
    }

    fn handle_persisted(&mut self, number: u64) {
        self.core.handle_persisted(number);
    }

    fn handle_applied(&mut self, index: u64) {
        self.core.handle_applied(index);
    }

    fn has_pending_change(&self) -> bool {
        self.core.has_pending_change()
    }

    fn restored(&self) -> u64 {
        if self.has(Bug::ChangeAfterSnapshot) { 0 } else { self.core.restored() }
    }

    fn apply_change(&mut self, change: &ConfChangeV2) -> Result<ConfState, CoreError> {
        let before = self.core.conf_state();
        let after = self.core.apply_change(change)?;
        // The result becomes the configuration of later snapshots.
        Ok(match self.bug {
            Some(Bug::SnapshotOfOldMembers) if !before.voters.is_empty() => before,
            Some(Bug::JointConfigurationLost) => {
                ConfState { voters: after.voters, learners: after.learners, ..ConfState::default() }
            }
            _ => after,
        })
    }

    fn handle_snapshot_taken(&mut self, snapshot: SnapshotMetadata, first_index: u64) {
        self.core.handle_snapshot_taken(snapshot, first_index);
    }

    fn take_snapshot_wanted(&mut self) -> bool {
        self.core.take_snapshot_wanted()
    }

    fn term_of(&self, index: u64) -> Option<u64> {
        self.core.term_of(index)
    }

    fn entry(&self, index: u64) -> Option<&Entry> {
        self.core.entry(index)
    }

    fn look(&self) -> CoreStatus {
        self.core.look()
    }

    fn conf_state(&self) -> ConfState {
        self.core.conf_state()
    }

    fn progress(&self) -> Vec<Progress> {
        let mut progress = self.core.progress();
        if self.has(Bug::CommitRecordedForAll) {
            let committed = self.core.look().committed;
            progress.iter_mut().for_each(|member| member.matched = member.matched.max(committed));
        }
        progress
    }
}

#[cfg(test)]
mod tests {
    use dunlin_rafthost::consensus::{CoreConfig, Recovered};
    use dunlin_rafthttp::raftpb::{HardState, MessageType};

    use super::*;

    /// Member 1 of two voters, elected by the other one.
    fn leader() -> SimCore {
        let conf_state = ConfState { voters: vec![1, 2], ..ConfState::default() };
        let snapshot = SnapshotMetadata { conf_state, index: 1, term: 1 };
        let hard_state = HardState { term: 1, vote: 0, commit: 1 };
        let recovered = Recovered { hard_state, snapshot, entries: Vec::new() };
        let mut core = SimCore::new(MemberCore::new(CoreConfig::new(1, 1), recovered).unwrap(), None);
        while core.look().role != Role::Leader {
            core.handle_tick();
            while let Some(ready) = core.poll() {
                core.handle_persisted(ready.number);
                for request in ready.messages_after.into_iter().chain(ready.messages) {
                    let is_pre_vote = request.is(MessageType::PreVote);
                    let vote = if is_pre_vote { MessageType::PreVoteResp } else { MessageType::VoteResp };
                    let (msg_type, term) = (vote.into(), request.term);
                    core.handle_message(Message { msg_type, from: 2, to: 1, term, ..Message::default() })
                        .unwrap();
                }
            }
        }
        core
    }

    #[test]
    fn a_transfer_that_is_repeated_between_two_polls_counts_as_several() {
        let mut core = leader();
        core.transfer_leader(2);
        core.poll();
        assert!(!core.has_several_transfers());
        // The leader is asked to stay, and then again to hand over.
        core.transfer_leader(1);
        core.transfer_leader(2);
        core.poll();
        assert!(core.has_several_transfers());
        core.handle_tick();
        core.poll();
        assert!(!core.has_several_transfers());
    }
}
