//! [`MemberCore`]: a member's Raft core, built on `dunlin-raft`.
//!
//! It adds IDs for read index requests, retains a bounded log tail before each snapshot, frees the older
//! entries in small steps, and transfers leadership when the leader is no longer a voter.

use bytes::Bytes;
use dunlin_raft::{Config, Raft, StepError, Write};
use dunlin_rafthttp::raftpb::{
    ConfChangeV2, ConfState, Entry, EntryType, LogIndex, Message, Snapshot, SnapshotMetadata, Term,
};

use super::{CoreConfig, CoreError, CoreStatus, Persist, Progress, RaftCore, Ready, Recovered, Role};
use crate::limits::{FREED_ENTRIES_MAX, SNAPSHOT_TAIL_LEN_MAX};

/// The core that members run.
#[derive(Debug)]
pub struct MemberCore {
    raft: Raft,
    id: u64,
    /// The entries before this index are no longer needed.
    first_needed: LogIndex,
}

impl MemberCore {
    /// Resumes from a member's durable state. Committed entries after the snapshot are emitted again for the
    /// caller to apply.
    ///
    /// # Errors
    ///
    /// [`CoreError::Rejected`] if the durable state is inconsistent.
    pub fn new(config: CoreConfig, recovered: Recovered) -> Result<Self, CoreError> {
        let id = config.id;
        // Members may share a seed, but must not campaign at the same time.
        let mut settings = Config::new(id, config.seed ^ id.rotate_left(32));
        settings.heartbeat_ticks = config.heartbeat_ticks as u64;
        settings.election_ticks = config.election_ticks as u64;
        settings.election_spread_ticks = config.election_spread_ticks.max(1) as u64;
        settings.append_len_max = config.append_len_max;
        settings.appends_in_flight_max = config.appends_in_flight_max;
        settings.uncommitted_len_max = config.uncommitted_len_max;
        settings.committed_len_max = config.committed_len_max;

        let Recovered { hard_state, snapshot: metadata, entries } = recovered;
        let snapshot = Snapshot { metadata, ..Snapshot::default() };
        let disk = dunlin_raft::Recovered { hard_state, snapshot, entries };
        let raft = Raft::new(settings, disk).map_err(|_| CoreError::Rejected)?;
        Ok(Self { raft, id, first_needed: 0 })
    }

    /// The Raft state machine, for checks across the members of a simulated group.
    #[must_use]
    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    fn is_voter(&self) -> bool {
        let state = self.raft.conf_state();
        state.voters.contains(&self.id) || state.voters_outgoing.contains(&self.id)
    }

    /// Transfers leadership to the active voter with the longest matching log. If the leader stepped down
    /// immediately, some voters might never learn of its removal and keep waiting for its vote.
    fn hand_over(&mut self) {
        let voters = &self.raft.conf_state().voters;
        let fit = self.raft.progress().filter(|member| voters.contains(&member.id) && member.is_active);
        if let Some(id) = fit.max_by_key(|member| member.matched).map(|member| member.id) {
            self.raft.transfer_leader(id);
        }
    }

    /// Frees some of the entries that are no longer needed. Freeing all at once would pause the member.
    fn free_entries(&mut self) {
        let Some(first_index) = self.raft.entries().next().map(|entry| entry.index) else { return };
        if first_index < self.first_needed {
            self.raft.compact(self.first_needed.min(first_index + FREED_ENTRIES_MAX));
        }
    }

    /// Index of the first entry to retain in memory for a snapshot at `index`. The tail is capped at
    /// [`SNAPSHOT_TAIL_LEN_MAX`] bytes.
    fn tail_begin(&self, index: LogIndex) -> u64 {
        let mut len = 0;
        let before = self.raft.entries().rev().skip_while(|entry| entry.index > index);
        let tail = before.take_while(|entry| {
            len += entry.data.len();
            len <= SNAPSHOT_TAIL_LEN_MAX
        });
        index + 1 - tail.count() as u64
    }
}

impl From<StepError> for CoreError {
    fn from(error: StepError) -> Self {
        if error == StepError::ProposalDropped { Self::Dropped } else { Self::Rejected }
    }
}

impl RaftCore for MemberCore {
    fn handle_tick(&mut self) {
        self.free_entries();
        self.raft.handle_tick();
        if self.raft.status().role == dunlin_raft::Role::Leader && !self.is_voter() {
            self.hand_over();
        }
    }

    fn handle_message(&mut self, message: Message) -> Result<(), CoreError> {
        Ok(self.raft.handle_message(message)?)
    }

    fn propose(&mut self, entry_type: EntryType, data: Bytes) -> Result<(), CoreError> {
        let entry = Entry { entry_type: entry_type.into(), data, ..Entry::default() };
        Ok(self.raft.propose_all(vec![entry])?)
    }

    fn propose_all(&mut self, entries: Vec<Bytes>) -> Result<(), CoreError> {
        let entries = entries.into_iter().map(|data| Entry { data, ..Entry::default() });
        Ok(self.raft.propose_all(entries.collect())?)
    }

    fn ask_read_index(&mut self, question: u64) {
        // A leader identifies requests by their context alone, across all members.
        self.raft.read_index([self.id.to_be_bytes(), question.to_be_bytes()].concat().into());
    }

    fn transfer_leader(&mut self, to: u64) {
        self.raft.transfer_leader(to);
    }

    fn handle_unreachable(&mut self, id: u64) {
        self.raft.handle_unreachable(id);
    }

    fn handle_snapshot_sent(&mut self, id: u64, has_arrived: bool) {
        self.raft.handle_snapshot_sent(id, has_arrived);
    }

    fn poll(&mut self) -> Option<Ready> {
        let ready = self.raft.poll()?;
        let Write { snapshot, entries, hard_state, must_sync, messages: messages_after, .. } =
            ready.write.unwrap_or_default();
        let snapshot = snapshot.map(|snapshot| snapshot.metadata);

        let question = |context: &Bytes| {
            let question = context.strip_prefix(&self.id.to_be_bytes())?;
            question.try_into().ok().map(u64::from_be_bytes)
        };
        let read_states = ready.read_states.iter();

        Some(Ready {
            number: ready.number,
            messages: ready.messages,
            persist: Persist { entries, hard_state, snapshot, must_sync },
            messages_after,
            committed: ready.committed,
            read_states: read_states
                .filter_map(|read| Some((question(&read.context)?, read.index)))
                .collect(),
        })
    }

    fn handle_persisted(&mut self, number: u64) {
        self.raft.handle_written(number);
    }

    fn handle_applied(&mut self, index: LogIndex) {
        self.raft.handle_applied(index);
        self.free_entries();
    }

    fn has_pending_change(&self) -> bool {
        self.raft.status().has_pending_change
    }

    fn restored(&self) -> u64 {
        self.raft.status().restored
    }

    fn apply_change(&mut self, change: &ConfChangeV2) -> Result<ConfState, CoreError> {
        self.raft.apply_change(change).cloned().map_err(|_| CoreError::Rejected)
    }

    fn handle_snapshot_taken(&mut self, snapshot: SnapshotMetadata, first_index: LogIndex) {
        self.first_needed = first_index.max(self.tail_begin(snapshot.index));
        self.raft.offer_snapshot(Snapshot { metadata: snapshot, ..Snapshot::default() });
        self.free_entries();
    }

    fn take_snapshot_wanted(&mut self) -> bool {
        self.raft.take_snapshot_wanted()
    }

    fn term_of(&self, index: LogIndex) -> Option<Term> {
        self.raft.term_of(index)
    }

    fn entry(&self, index: LogIndex) -> Option<&Entry> {
        let from_end = self.raft.status().last_index.checked_sub(index)?;
        self.raft.entries().nth_back(usize::try_from(from_end).ok()?)
    }

    fn look(&self) -> CoreStatus {
        let status = self.raft.status();
        CoreStatus {
            role: match status.role {
                dunlin_raft::Role::Leader => Role::Leader,
                dunlin_raft::Role::Candidate | dunlin_raft::Role::PreCandidate => Role::Candidate,
                _ => Role::Follower,
            },
            term: status.term,
            leader: status.leader,
            committed: status.committed,
            last_index: status.last_index,
            is_voter: self.is_voter(),
        }
    }

    fn conf_state(&self) -> ConfState {
        self.raft.conf_state().clone()
    }

    fn progress(&self) -> Vec<Progress> {
        let look = |member: dunlin_raft::MemberProgress| Progress {
            id: member.id,
            matched: member.matched,
            is_active: member.is_active,
            is_learner: member.is_learner,
        };
        self.raft.progress().map(look).collect()
    }
}
