//! Campaigns and votes.

use bytes::Bytes;
use dunlin_ids::MemberId;
use dunlin_raftpb::{EntryType, Message, MessageType};

use crate::log::EntryId;
use crate::quorum::{VoteResult, vote_result};
use crate::{Raft, Role};

/// The context of vote requests during a leadership transfer. Members honor these requests even while they
/// have a leader.
const TRANSFER: &[u8] = b"CampaignTransfer";

/// Why and how a member campaigns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Campaign {
    /// Checks whether it would win before starting an election.
    PreVote,
    Vote,
    /// The leader is handing over, so there is no need for a pre-vote.
    Transfer,
}

impl Raft {
    /// Starts a campaign without waiting for the election timeout. Does nothing on a leader or a non-voter,
    /// or while a committed configuration change has yet to be applied.
    pub fn campaign(&mut self) {
        self.start_election(if self.config.pre_vote { Campaign::PreVote } else { Campaign::Vote });
        self.check_invariants();
    }

    pub(crate) fn start_election(&mut self, campaign: Campaign) {
        if self.role != Role::Leader && self.is_promotable() && !self.has_unapplied_change() {
            self.request_votes(campaign);
        }
    }

    /// Whether this member may still use an outdated configuration.
    fn has_unapplied_change(&self) -> bool {
        let unapplied = self.applying.applied() + 1..=self.log.committed();
        let is_change = |entry_type| entry_type != i32::from(EntryType::Normal);
        // Unapplied entries are at the end of the log.
        let entries = self.log.iter().rev().skip_while(|entry| entry.index > *unapplied.end());
        let mut entries = entries.take_while(|entry| unapplied.contains(&entry.index));
        entries.any(|entry| is_change(entry.entry_type))
    }

    fn request_votes(&mut self, campaign: Campaign) {
        let (request, response, term) = if campaign == Campaign::PreVote {
            self.become_pre_candidate();
            (MessageType::PreVote, MessageType::PreVoteResp, self.term + 1)
        } else {
            self.become_candidate();
            (MessageType::Vote, MessageType::VoteResp, self.term)
        };

        let EntryId { term: log_term, index } = self.log.last_id();
        let context = Bytes::from_static(if campaign == Campaign::Transfer { TRANSFER } else { b"" });
        if self.configuration.is_voter(self.id()) {
            self.respond_to_self(response, term, 0);
        }
        self.for_each_other(|raft, to| {
            if raft.configuration.is_voter(to) {
                let message = raft.message(request, to);
                raft.send(Message { term, log_term, index, context: context.clone(), ..message });
            }
        });
    }

    /// Whether to ignore a candidate because the leader is alive. The leader can't be deposed while this
    /// holds for a quorum.
    pub(crate) fn has_lease(&self, request: &Message) -> bool {
        let is_in_lease = self.config.check_quorum
            && self.leader != MemberId::NONE
            && self.election_elapsed < self.config.election_ticks;
        is_in_lease && request.context != TRANSFER
    }

    /// Responds to a vote or pre-vote request.
    pub(crate) fn handle_vote_request(&mut self, request: &Message) {
        let from = MemberId(request.from);
        let is_pre_vote = request.is(MessageType::PreVote);
        let may_vote = self.vote == from
            || (self.vote == MemberId::NONE && self.leader == MemberId::NONE)
            || (is_pre_vote && request.term > self.term);
        let candidate = EntryId { term: request.log_term, index: request.index };
        let is_granted = may_vote && candidate >= self.log.last_id();
        if is_granted && !is_pre_vote {
            self.election_elapsed = 0;
            self.vote = from;
        }
        // A grant echoes the requested term. A rejection carries our term, which the candidate may not have
        // seen.
        let term = if is_granted { request.term } else { self.term };
        let msg_type = if is_pre_vote { MessageType::PreVoteResp } else { MessageType::VoteResp };
        self.send(Message { term, reject: !is_granted, ..self.message(msg_type, from) });
    }

    /// Counts a vote for this candidate.
    pub(crate) fn handle_vote(&mut self, from: MemberId, is_granted: bool) {
        if !self.votes.iter().any(|(voter, _)| *voter == from) {
            self.votes.push((from, is_granted));
        }
        let votes = &self.votes;
        let vote = |id| votes.iter().find(|(voter, _)| *voter == id).map(|(_, is_granted)| *is_granted);
        match vote_result(self.configuration.voter_sets(), vote) {
            VoteResult::Pending => {}
            VoteResult::Lost => self.become_follower(self.term, MemberId::NONE),
            VoteResult::Won if self.role == Role::PreCandidate => self.request_votes(Campaign::Vote),
            VoteResult::Won => {
                self.become_leader();
                self.broadcast_append();
            }
        }
    }
}
