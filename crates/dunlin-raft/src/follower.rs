//! Handles appends, heartbeats and snapshots from the leader.

use dunlin_ids::MemberId;
use dunlin_raftpb::{Message, MessageType};

use crate::error::StepError;
use crate::log::EntryId;
use crate::{Raft, Role};

impl Raft {
    /// Handles a message that only the current term's leader can have sent.
    pub(crate) fn handle_leader(&mut self, msg_type: MessageType, message: Message) -> Result<(), StepError> {
        let from = MemberId(message.from);
        if self.role == Role::Follower {
            self.election_elapsed = 0;
            self.leader = from;
        } else {
            self.become_follower(self.term, from);
        }
        match msg_type {
            MessageType::App => return self.handle_append(message),
            MessageType::Snap => return self.handle_snapshot(message),
            _ => {
                self.log.commit_to(message.commit);
                let response = self.message(MessageType::HeartbeatResp, from);
                self.send(Message { context: message.context, ..response });
            }
        }
        Ok(())
    }

    fn handle_append(&mut self, append: Message) -> Result<(), StepError> {
        let previous = EntryId { term: append.log_term, index: append.index };
        let response = self.message(MessageType::AppResp, MemberId(append.from));
        if previous.index < self.log.committed() {
            // Everything committed is known to match.
            self.send(Message { index: self.log.committed(), ..response });
            return Ok(());
        }

        if !self.log.contains(previous) {
            // Let the leader skip to the last position where the logs can match, instead of backing up one
            // entry at a time.
            let hint = self.log.last_match(previous.index.min(self.log.last_index()), previous.term);
            let reject_hint = hint.index;
            let log_term = hint.term;
            self.send(Message { index: previous.index, reject: true, reject_hint, log_term, ..response });
            return Ok(());
        }

        let last_index = previous.index + append.entries.len() as u64;
        self.log.merge(append.entries).map_err(|index| StepError::CommittedConflict { index })?;
        // Past the appended entries, this log may still diverge from the leader's.
        self.log.commit_to(append.commit.min(last_index));
        self.send(Message { index: last_index, ..response });
        Ok(())
    }
}
