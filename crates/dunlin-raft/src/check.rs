//! Validates a message before it can change any state. It must be consistent with both the algorithm and
//! itself.

use dunlin_raftpb::{Message, MessageType};

use crate::error::StepError;
use crate::limits::NUMBER_MAX;
use crate::log::EntryId;
use crate::proposal::change_in;
use crate::{Raft, Role};

/// Whether this message type is a response to something this member sent.
pub(crate) const fn is_response(msg_type: MessageType) -> bool {
    matches!(
        msg_type,
        MessageType::AppResp
            | MessageType::VoteResp
            | MessageType::PreVoteResp
            | MessageType::HeartbeatResp
            | MessageType::ReadIndexResp
    )
}

pub(crate) fn check(raft: &Raft, msg_type: MessageType, message: &Message) -> Result<(), StepError> {
    let numbers = [message.term, message.log_term, message.index, message.commit, message.reject_hint];
    if numbers.iter().any(|number| *number > NUMBER_MAX) {
        return inconsistent("a term or index is over the limit");
    }
    let is_forwarded =
        matches!(msg_type, MessageType::Prop | MessageType::ReadIndex | MessageType::TransferLeader);
    if message.term == 0 && !is_forwarded {
        return inconsistent("message without a term");
    }
    message.entries.iter().try_for_each(|entry| entry.entry_type().map(drop))?;

    let commit = message.commit;
    let last_index = raft.log.last_index();
    match msg_type {
        MessageType::App => check_append(message),
        MessageType::Snap => check_snapshot(message),
        MessageType::Heartbeat if message.term >= raft.term && commit > last_index => {
            Err(StepError::CommitBeyondLog { commit, last_index })
        }
        MessageType::AppResp
            if raft.role == Role::Leader
                && message.term == raft.term
                && !message.reject
                && message.index > last_index =>
        {
            inconsistent("acknowledgement of an entry that does not exist")
        }
        MessageType::Prop if message.entries.is_empty() => inconsistent("proposal without entries"),
        MessageType::Prop => Ok(message.entries.iter().try_for_each(|entry| change_in(entry).map(drop))?),
        MessageType::ReadIndex | MessageType::ReadIndexResp if message.entries.len() != 1 => {
            inconsistent("read index without its one context")
        }
        _ => Ok(()),
    }
}

const fn inconsistent(reason: &'static str) -> Result<(), StepError> {
    Err(StepError::Inconsistent { reason })
}

/// Checks that the entries directly follow the position in the message, and that their terms neither decrease
/// nor exceed the leader's.
fn check_append(message: &Message) -> Result<(), StepError> {
    let previous = EntryId { term: message.log_term, index: message.index };
    let Ok(last) = previous.followed_by(&message.entries) else {
        return inconsistent("entries of an append do not follow each other");
    };
    if last.term > message.term { inconsistent("append of a term that has not begun") } else { Ok(()) }
}

fn check_snapshot(message: &Message) -> Result<(), StepError> {
    let metadata = &message.snapshot.metadata;
    let is_possible = (1..=NUMBER_MAX).contains(&metadata.index) && metadata.term <= message.term;
    if is_possible { Ok(()) } else { inconsistent("impossible position of a snapshot") }
}
