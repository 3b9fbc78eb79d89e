//! Received messages, as a core with a bug would interpret them.

use dunlin_rafthost::consensus::{RaftCore as _, Role};
use dunlin_rafthttp::raftpb::{Message, MessageType};

use super::SimCore;
use crate::bug::Bug;

/// A vote request.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Candidate {
    pub(super) id: u64,
    pub(super) term: u64,
    /// Whether the candidate's log is as long as that of this member, with the same last term or a later one.
    pub(super) is_up_to_date: bool,
}

impl SimCore {
    /// Changes a message to the one that a core with the bug would see.
    pub(super) fn misread(&mut self, message: &mut Message) {
        let Some(bug) = self.bug else { return };
        let look = self.core.look();
        let own_term = self.core.term_of(look.last_index).unwrap_or(0);
        let is_request = message.is(MessageType::Vote) || message.is(MessageType::PreVote);

        match bug {
            Bug::SeveralVotes if message.is(MessageType::Vote) => {
                let is_up_to_date = (message.log_term, message.index) >= (own_term, look.last_index);
                self.candidate = Candidate { id: message.from, term: message.term, is_up_to_date };
            }
            Bug::LongerLogWins if is_request && message.index >= look.last_index => {
                message.log_term = message.log_term.max(own_term);
            }
            // The response to a pre-vote has the next term.
            Bug::PreVotesCounted if message.is(MessageType::PreVoteResp) && message.term == look.term => {
                message.msg_type = MessageType::VoteResp.into();
            }
            Bug::PreviousTermIgnored if message.is(MessageType::App) => {
                message.log_term = self.core.term_of(message.index).unwrap_or(message.log_term);
            }
            _ => {}
        }
    }

    /// Simulates responses of all other members to a heartbeat.
    pub(super) fn receive_from_all(&mut self) {
        let look = self.core.look();
        let members = if look.role == Role::Leader { self.core.progress() } else { Vec::new() };
        for id in members.iter().map(|member| member.id).filter(|id| *id != look.leader) {
            let msg_type = MessageType::HeartbeatResp.into();
            let response =
                Message { msg_type, from: id, to: look.leader, term: look.term, ..Message::default() };
            self.core.handle_message(response).ok();
        }
    }
}
