//! Proposals and read index requests that other members forward to the leader.
//!
//! Commands are proposed unchanged in the next step. Membership changes are validated like local ones,
//! because the sender may know less about the other members, or may be another implementation that does no
//! validation. A change that arrives while another is in progress is queued, since the sender may have
//! applied the first one before the leader did.
//!
//! Invariant: the queue is bounded, and a queued change is checked again before it is proposed.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};

use super::{ChangeError, Driver, leads, old_copy};
use crate::consensus::{CoreError, RaftCore, change_of};
use crate::limits::{FORWARDED_CHANGES_LEN_MAX, FORWARDED_CHANGES_MAX};
use crate::roster::MemberError;

/// Why a forwarded membership change was not proposed. The sender is not notified.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForwardedChangeError {
    /// The change could not be decoded.
    #[error("malformed membership change")]
    Unreadable,
    /// The state machine rejected the change.
    #[error("the state machine rejected the membership change")]
    Member(#[from] MemberError),
    /// The change is not safe.
    #[error("the membership change is not safe right now")]
    Change(#[from] ChangeError),
    /// The core rejected the proposal.
    #[error("the Raft core rejected the membership change")]
    Core(#[from] CoreError),
}

impl<C: RaftCore> Driver<C> {
    /// Handles an admitted message from another member. If the core rejects the message, it is dropped as
    /// though the network had lost it. `check` decides whether the state machine accepts a membership change,
    /// and is only called for changes forwarded to this member while it is the leader.
    ///
    /// # Errors
    ///
    /// [`ForwardedChangeError`] for the first forwarded membership change that is not proposed.
    pub fn handle_message(
        &mut self,
        message: Message,
        check: impl Fn(&ConfChangeV2) -> Result<(), MemberError>,
    ) -> Result<(), ForwardedChangeError> {
        self.old_copy = self.old_copy.or_else(|| old_copy::proven_by(&self.core, &message));
        if self.old_copy.is_some() {
            return Ok(());
        }

        let is_from_leader = message.is(MessageType::Heartbeat) || message.is(MessageType::App);
        if is_from_leader && message.term >= self.status.term {
            self.stalls.handle_leader();
        }

        if message.is(MessageType::ReadIndex) && leads(&self.core.look()) {
            let ask = self.reads.insert_forwarded(message);
            self.ask_read(ask);
            return Ok(());
        }

        let has_change = !message.entries.iter().all(is_normal);
        // A follower forwards the change in turn, and the leader checks it.
        if !message.is(MessageType::Prop) || (has_change && !leads(&self.core.look())) {
            self.core.handle_message(message).ok();
            return Ok(());
        }

        let mut result = Ok(());
        for entry in message.entries {
            if is_normal(&entry) {
                self.forwarded.push(entry.data);
            } else {
                result = result.and(self.propose_forwarded_change(entry, &check));
            }
        }
        result
    }

    /// Proposes a fire-and-forget entry. It may be lost, and is never retried.
    pub fn handle_unattended(&mut self, data: Bytes) {
        self.forwarded.push(data);
    }

    /// Takes the queued membership changes once the preceding change has been applied. Call this after every
    /// applied entry, and pass the result back to [`handle_message`](Self::handle_message).
    #[must_use]
    pub fn take_forwarded_changes(&mut self) -> Option<Message> {
        if self.forwarded_changes.is_empty() || self.core.has_pending_change() {
            return None;
        }
        let entries = std::mem::take(&mut self.forwarded_changes);
        Some(Message { msg_type: MessageType::Prop.into(), entries, ..Message::default() })
    }

    /// Proposes a forwarded change if it is valid, or queues it while another one is in progress.
    fn propose_forwarded_change(
        &mut self,
        entry: Entry,
        check: impl Fn(&ConfChangeV2) -> Result<(), MemberError>,
    ) -> Result<(), ForwardedChangeError> {
        if self.core.has_pending_change() {
            let len: usize = self.forwarded_changes.iter().map(|waiting| waiting.data.len()).sum();
            let has_room = self.forwarded_changes.len() < FORWARDED_CHANGES_MAX
                && len.saturating_add(entry.data.len()) <= FORWARDED_CHANGES_LEN_MAX;
            if !has_room {
                return Err(ChangeError::OneAtATime.into());
            }
            self.forwarded_changes.push(entry);
            return Ok(());
        }

        let entry_type = entry.entry_type().map_err(|_| ForwardedChangeError::Unreadable)?;
        let change = change_of(&entry).ok_or(ForwardedChangeError::Unreadable)?;
        check(&change)?;
        self.check_change(&change)?;
        Ok(self.core.propose(entry_type, entry.data)?)
    }
}

fn is_normal(entry: &Entry) -> bool {
    entry.entry_type() == Ok(EntryType::Normal)
}
