//! The inputs that peers and local callers send to the member's task, and how each reaches the driver.

use dunlin_files::chain;
use dunlin_rafthttp::raftpb::{ConfChangeV2, EntryType, Message, MessageType};
use tokio::time::Instant;

use super::Runner;
use crate::driver::{ChangeError, ForwardedChangeError, Proposal, RequestId};
use crate::limits::CHANGE_QUORUM_WAIT;
use crate::machine::Machine;
use crate::node::NodeError;

/// An input to the task.
#[derive(Debug)]
pub(crate) enum Input {
    /// An admitted message from another member.
    Message(Message),
    /// A message to this peer could not be delivered.
    Unreachable(u64),
    /// Propose a command.
    Propose(RequestId, Proposal),
    /// Give up on a command, and report whether it may have been proposed.
    Withdraw(RequestId),
    /// Propose a membership change.
    Change(RequestId, ConfChangeV2, Proposal),
    /// Report when a linearizable read is possible.
    Read(RequestId),
    /// Transfer leadership to this member.
    Transfer(u64),
    /// If this member is the leader, transfer leadership to the most suitable voter.
    HandOver,
}

impl Input {
    /// Whether the input begins a linearizable read, or may confirm one.
    pub(super) fn is_read(&self) -> bool {
        use MessageType::{Heartbeat, HeartbeatResp, ReadIndex, ReadIndexResp};
        match self {
            Self::Read(_) => true,
            Self::Message(message) => {
                [Heartbeat, HeartbeatResp, ReadIndex, ReadIndexResp].iter().any(|kind| message.is(*kind))
            }
            Self::Unreachable(_)
            | Self::Propose(..)
            | Self::Withdraw(_)
            | Self::Change(..)
            | Self::Transfer(_)
            | Self::HandOver => false,
        }
    }
}

impl<M: Machine> Runner<M> {
    pub(super) fn handle_input(&mut self, input: Input) {
        self.run_due_ticks();

        match input {
            Input::Message(message) => {
                if self.is_idle_heartbeat(&message) {
                    self.ticks.defer();
                }
                self.handle_message(message);
            }
            Input::Unreachable(id) => self.driver.handle_unreachable(id),
            Input::Propose(request, proposal) => {
                if self.driver.handle_proposal(request, proposal).is_err() {
                    self.reject(request, NodeError::Overloaded);
                }
            }
            Input::Withdraw(request) => {
                let is_unproposed = self.driver.withdraw(request);
                self.reject(request, if is_unproposed { NodeError::Unproposed } else { NodeError::TimedOut });
            }
            Input::Change(request, change, proposal) => {
                if let Err(error) = self.propose_change(request, &change, proposal) {
                    self.reject(request, error);
                }
            }
            Input::Read(request) => {
                if self.driver.handle_read(request).is_err() {
                    self.reject(request, NodeError::Overloaded);
                }
            }
            Input::Transfer(to) => self.driver.handle_transfer(to),
            Input::HandOver => self.hand_over(),
        }
    }

    fn propose_change(
        &mut self,
        request: RequestId,
        change: &ConfChangeV2,
        proposal: Proposal,
    ) -> Result<(), NodeError> {
        // The driver proposes a change at once, together with the commands before it.
        self.set_time();
        self.shared.roster.lock().check_change(change)?;
        Ok(self.driver.handle_change(request, (change, proposal))?)
    }

    /// Whether a message resets the election timeout while no local request could need a retry.
    fn is_idle_heartbeat(&self, message: &Message) -> bool {
        message.is(MessageType::Heartbeat) && {
            let status = self.driver.status();
            (message.from, message.term) == (status.leader, status.term)
                && self.shared.waiting.lock().is_empty()
        }
    }

    fn handle_message(&mut self, message: Message) {
        if message.is(MessageType::App) && !message.entries.is_empty() && !self.admit_append(&message.entries)
        {
            return;
        }
        self.pass_to_driver(message, None);
    }

    /// `until` is set when rechecking a forwarded membership change.
    pub(super) fn pass_to_driver(&mut self, message: Message, until: Option<Instant>) {
        let changes = changes_in(&message);
        let from = message.from;
        let shared = self.shared.clone();
        let check = |change: &ConfChangeV2| shared.roster.lock().check_change(change);
        let Err(error) = self.driver.handle_message(message, check) else { return };

        let until = until.unwrap_or_else(|| Instant::now() + CHANGE_QUORUM_WAIT);
        // No voter counts as active just after an election, or after the leader has checked its quorum.
        let is_early = matches!(error, ForwardedChangeError::Change(ChangeError::Quorum { .. }));
        if is_early && self.early_change.is_none() && Instant::now() < until {
            self.early_change = changes.map(|changes| (changes, until));
        } else {
            let why = chain(&error);
            tracing::warn!(member = %self.shared.id.0, from, why, "rejected a forwarded membership change");
        }
    }

    /// Handles the forwarded changes that were queued behind the one just applied.
    pub(super) fn take_forwarded_changes(&mut self) {
        if let Some(message) = self.driver.take_forwarded_changes() {
            self.handle_message(message);
        }
    }
}

/// Strips the commands from a proposal that contains membership changes.
fn changes_in(message: &Message) -> Option<Message> {
    let entries = message.is(MessageType::Prop).then_some(&message.entries)?;
    let changes = entries.iter().filter(|entry| entry.entry_type() != Ok(EntryType::Normal));
    let entries: Vec<_> = changes.cloned().collect();
    let Message { msg_type, from, to, .. } = *message;
    (!entries.is_empty()).then(|| Message { msg_type, from, to, entries, ..Message::default() })
}
