//! Checks an incoming message's term and dispatches it by type.

use dunlin_ids::MemberId;
use dunlin_raftpb::{Message, MessageType};

use crate::error::StepError;
use crate::{Raft, Role, check};

impl Raft {
    /// Handles a message from another member.
    ///
    /// Messages may be lost, duplicated and reordered. They must come from members of the same group: the
    /// state machine checks them for consistency, but cannot detect a forgery.
    ///
    /// # Errors
    ///
    /// Returns [`StepError`] if the message is rejected. The member remains usable.
    pub fn handle_message(&mut self, message: Message) -> Result<(), StepError> {
        let msg_type = message.msg_type()?;
        if msg_type.is_local() {
            return Err(StepError::LocalMessage);
        }
        if check::is_response(msg_type) && !self.members.contains(MemberId(message.from)) {
            return Err(StepError::UnknownMember { from: message.from });
        }
        check::check(self, msg_type, &message)?;
        let stepped = self.step(msg_type, message);
        self.check_invariants();
        stepped
    }

    /// Handles a validated message, or one that this member sent to itself.
    pub(crate) fn step(&mut self, msg_type: MessageType, message: Message) -> Result<(), StepError> {
        // Forwarded proposals and reads have no term.
        if message.term != 0 && !self.enter_term(msg_type, &message) {
            return Ok(());
        }

        let from = MemberId(message.from);
        match msg_type {
            MessageType::Vote | MessageType::PreVote => self.handle_vote_request(&message),
            MessageType::Prop => return self.handle_proposal(message),
            MessageType::ReadIndex => self.handle_read_request(message),
            MessageType::TransferLeader => self.handle_transfer(from),
            MessageType::App | MessageType::Heartbeat | MessageType::Snap if self.role != Role::Leader => {
                return self.handle_leader(msg_type, message);
            }
            MessageType::TimeoutNow => self.handle_timeout_now(),
            MessageType::ReadIndexResp => self.handle_read_response(message),
            MessageType::VoteResp if self.role == Role::Candidate => {
                self.handle_vote(from, !message.reject);
            }
            MessageType::PreVoteResp if self.role == Role::PreCandidate => {
                self.handle_vote(from, !message.reject);
            }
            MessageType::AppResp if self.role == Role::Leader => self.handle_append_response(&message),
            MessageType::HeartbeatResp if self.role == Role::Leader => {
                self.handle_heartbeat_response(&message);
            }
            _ => {}
        }
        Ok(())
    }

    /// Compares the message's term with ours, and adopts it if it is higher. Returns whether to process the
    /// message.
    fn enter_term(&mut self, msg_type: MessageType, message: &Message) -> bool {
        let from = MemberId(message.from);
        if message.term < self.term {
            self.handle_old_term(msg_type, from);
            return false;
        }
        if message.term == self.term {
            return true;
        }

        match msg_type {
            MessageType::Vote | MessageType::PreVote if self.has_lease(message) => return false,
            // A pre-vote's term hasn't started yet.
            MessageType::PreVote => {}
            MessageType::PreVoteResp if !message.reject => {}
            MessageType::App | MessageType::Heartbeat | MessageType::Snap => {
                self.become_follower(message.term, from);
            }
            _ => self.become_follower(message.term, MemberId::NONE),
        }
        true
    }

    /// Ignores a message from an older term, unless its sender has no other way to learn the current one.
    fn handle_old_term(&mut self, msg_type: MessageType, from: MemberId) {
        match msg_type {
            // A member that was partitioned is in a higher term, but its vote requests don't disrupt the
            // group. Only this response makes the leader start a new term that the member can join.
            MessageType::Heartbeat | MessageType::App if self.config.check_quorum || self.config.pre_vote => {
                self.send(self.message(MessageType::AppResp, from));
            }
            // A candidate in an older term may have the most up-to-date log, but has to advance its term
            // first.
            MessageType::PreVote => {
                self.send(Message { reject: true, ..self.message(MessageType::PreVoteResp, from) });
            }
            _ => {}
        }
    }
}
