//! The leader's side of log replication: appends, heartbeats, their responses, and advancing the commit
//! index.

use dunlin_ids::MemberId;
use dunlin_raftpb::{Entry, Message, MessageType};

use crate::applying::payload_len;
use crate::log::EntryId;
use crate::progress::ProgressState;
use crate::quorum::{VoteResult, committed, vote_result};
use crate::{Raft, Role};

impl Raft {
    /// Appends entries to the leader's own log. Returns `false` if too many bytes are uncommitted.
    pub(crate) fn append_own(&mut self, mut entries: Vec<Entry>) -> bool {
        let len = payload_len(&entries);
        let is_over_limit = self.uncommitted_len + len > self.config.uncommitted_len_max;
        // A lone proposal is accepted regardless of its size, and empty entries always are.
        if self.uncommitted_len > 0 && len > 0 && is_over_limit {
            return false;
        }
        self.uncommitted_len += len;
        let last_index = self.log.last_index();
        for (index, entry) in (last_index + 1..).zip(&mut entries) {
            entry.term = self.term;
            entry.index = index;
        }
        self.log.append(entries);
        // The leader's own copy only counts toward the quorum once it is on disk.
        self.respond_to_self(MessageType::AppResp, self.term, self.log.last_index());
        true
    }

    pub(crate) fn broadcast_append(&mut self) {
        self.for_each_other(|raft, to| {
            raft.send_append(to, true);
        });
    }

    /// Sends a member the next entries, or a snapshot if they were compacted. Returns whether anything was
    /// sent.
    pub(crate) fn send_append(&mut self, to: MemberId, even_if_empty: bool) -> bool {
        let Some(progress) = self.members.get(to) else { return false };
        if progress.is_paused() {
            return false;
        }

        let next = progress.next;
        let has_room = progress.has_room();
        let Some(log_term) = self.log.term(next - 1) else { return self.send_snapshot(to) };
        let entries = if has_room {
            match self.log.last_founder() {
                Some(last) if self.config.sends_founders_together && next < last => {
                    self.log.read(next, last, u64::MAX)
                }
                _ => self.log.read(next, self.log.last_index(), self.config.append_len_max),
            }
        } else {
            Vec::new()
        };
        if entries.is_empty() && !even_if_empty {
            return false;
        }

        let commit = self.log.committed();
        if let Some(progress) = self.members.get_mut(to) {
            progress.handle_sent(entries.len() as u64, payload_len(&entries), commit);
        }
        let append = self.message(MessageType::App, to);
        self.send(Message { index: next - 1, log_term, entries, commit, ..append });
        true
    }

    /// Sends as many entries as flow control allows.
    fn send_all_entries(&mut self, to: MemberId) {
        while self.send_append(to, false) {}
    }

    pub(crate) fn broadcast_heartbeat(&mut self) {
        let context = self.reads.heartbeat_context();
        self.for_each_other(|raft, to| {
            let Some(progress) = raft.members.get_mut(to) else { return };
            // A member must not commit entries that it may not have.
            let commit = progress.matched.min(raft.log.committed());
            progress.handle_commit_sent(commit);
            let heartbeat = raft.message(MessageType::Heartbeat, to);
            raft.send(Message { commit, context: context.clone(), ..heartbeat });
        });
    }

    pub(crate) fn handle_append_response(&mut self, response: &Message) {
        let from = MemberId(response.from);
        let Some(progress) = self.members.get_mut(from) else { return };
        progress.is_active = true;

        if response.reject {
            let EntryId { index: hint, .. } = if response.log_term > 0 {
                self.log.last_match(response.reject_hint, response.log_term)
            } else {
                EntryId { term: 0, index: response.reject_hint }
            };
            if progress.reject(response.index, hint) {
                if progress.state == ProgressState::Replicate {
                    progress.probe();
                }
                self.send_append(from, true);
            }
            return;
        }

        let is_news = progress.acknowledge(response.index);
        let ends_probe = progress.state == ProgressState::Probe && progress.matched == response.index;
        if !is_news && !ends_probe {
            return;
        }

        match progress.state {
            ProgressState::Probe => progress.replicate(),
            ProgressState::Replicate => progress.in_flight.acknowledge(response.index),
            // The member can now catch up from the log, regardless of how it got this far.
            ProgressState::Snapshot { .. } if progress.matched + 1 >= self.log.first_index() => {
                progress.replicate();
            }
            ProgressState::Snapshot { .. } => {}
        }
        self.handle_progress(from);
    }

    /// Handles a member's acknowledgment, which may commit entries and allow more to be sent.
    fn handle_progress(&mut self, from: MemberId) {
        let is_other = from != self.id();
        if self.commit() {
            self.release_postponed_reads();
            self.broadcast_append();
        } else if is_other && self.members.get(from).is_some_and(|it| it.lacks_commit(self.log.committed())) {
            self.send_append(from, true);
        }
        if is_other {
            self.send_all_entries(from);
        }
        self.hand_over_if_caught_up(from);
    }

    /// Commits the entries replicated to a quorum. Returns whether the commit index advanced.
    ///
    /// Entries from previous terms are only committed along with one from this term. Even if a quorum has
    /// them, a member without them could still be elected.
    pub(crate) fn commit(&mut self) -> bool {
        let matched = |id| self.members.get(id).map_or(0, |progress| progress.matched);
        let index = committed(self.configuration.voter_sets(), matched);
        let is_new = index > self.log.committed() && self.log.term(index) == Some(self.term);
        if is_new {
            self.log.commit_to(index);
        }
        is_new
    }

    pub(crate) fn handle_heartbeat_response(&mut self, response: &Message) {
        let from = MemberId(response.from);
        let Some(progress) = self.members.get_mut(from) else { return };
        progress.handle_heartbeat();
        if progress.matched < self.log.last_index() || progress.state == ProgressState::Probe {
            self.send_append(from, true);
        }
        self.confirm_reads(from, &response.context);
    }

    pub(crate) fn has_active_quorum(&self) -> bool {
        let is_active = |id| self.members.get(id).map(|progress| progress.is_active);
        vote_result(self.configuration.voter_sets(), is_active) == VoteResult::Won
    }

    /// Reports that the transport couldn't deliver a message to member `id`, so an append or heartbeat may
    /// have been lost.
    pub fn handle_unreachable(&mut self, id: u64) {
        if self.role == Role::Leader
            && let Some(progress) = self.members.get_mut(MemberId(id))
            && progress.state == ProgressState::Replicate
        {
            progress.probe();
        }
        self.check_invariants();
    }
}
