//! Sent messages of a core with a bug.

use dunlin_rafthost::consensus::{RaftCore as _, Ready, Role};
use dunlin_rafthttp::raftpb::{Message, MessageType};

use super::SimCore;
use crate::bug::Bug;

impl SimCore {
    /// Reports writes too early, and sends messages that should wait for them.
    pub(super) fn run_ahead(&mut self, todo: &mut Ready) {
        let role = self.core.look().role;
        let (is_counted, sent): (bool, &[MessageType]) = match self.bug {
            Some(Bug::LoneLeaderSendsEarly) if self.core.conf_state().voters.len() == 1 => {
                (true, &[MessageType::App])
            }
            Some(Bug::CandidateSendsEarly) if role != Role::Follower => {
                (role == Role::Candidate, &[MessageType::Vote, MessageType::App, MessageType::Heartbeat])
            }
            Some(Bug::OwnEntriesCountedEarly) => (role == Role::Leader, &[]),
            _ => return,
        };

        if is_counted {
            self.core.handle_persisted(todo.number);
        }
        let mut early = self.early.lock();
        for messages in [&mut todo.messages, &mut todo.messages_after] {
            early.extend(messages.extract_if(.., |message| sent.iter().any(|sent| message.is(*sent))));
        }
    }

    /// The request to take over leadership, sent before the member has the whole log.
    pub(super) fn take_handover(&mut self) -> Option<Message> {
        if !self.has(Bug::HandoverToLaggard) {
            return None;
        }
        let look = self.core.look();
        let to = self.transferee;
        let is_new = self.transfers[1] > 0 && to != 0;
        let lags = |id| self.core.progress().iter().any(|it| it.id == id && it.matched < look.last_index);
        let msg_type = MessageType::TimeoutNow.into();
        let request = Message { msg_type, from: look.leader, to, term: look.term, ..Message::default() };
        if is_new && lags(to) { Some(request) } else { None }
    }

    /// Changes a message to the one that a core with the bug would send.
    pub(super) fn change(&self, message: &mut Message) {
        let Some(bug) = self.bug else { return };
        let asks_for_vote = message.is(MessageType::Vote) || message.is(MessageType::PreVote);

        match bug {
            Bug::AcknowledgesMore if message.is(MessageType::AppResp) && !message.reject => {
                message.index += 1;
            }
            Bug::CandidateClaimsMore if asks_for_vote => message.index += 5,
            Bug::SeveralVotes if message.is(MessageType::VoteResp) => {
                let of = self.candidate;
                let is_granted = of.is_up_to_date && (of.id, of.term) == (message.to, message.term);
                message.reject &= !is_granted;
            }
            Bug::CommitBehindMatch if message.is(MessageType::Heartbeat) => {
                message.commit = self.core.look().committed;
            }
            _ if message.is(MessageType::App) => message.commit = message.commit.max(self.miscounted()),
            _ if message.is(MessageType::Heartbeat) => {
                let progress = self.core.progress();
                let matched = progress.iter().find(|member| member.id == message.to);
                let counted = self.miscounted().min(matched.map_or(0, |member| member.matched));
                message.commit = message.commit.max(counted);
            }
            _ => {}
        }
    }
}
