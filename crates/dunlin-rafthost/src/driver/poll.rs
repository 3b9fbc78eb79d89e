//! Collects the driver's next [`Step`]: what to send, write and apply, and which reads are ready.
//!
//! Invariant: a message that depends on a write leaves only with that write, or once it is durable.

use dunlin_rafthttp::raftpb::{Entry, EntryType, LogIndex, Message, MessageType};

use super::{Driver, Step};
use crate::consensus::{CoreStatus, Persist, RaftCore, Ready};
use crate::limits::HELD_MESSAGES_MAX;

impl<C: RaftCore> Driver<C> {
    /// Returns the work accumulated since the last call, if any.
    pub fn poll(&mut self) -> Option<Step> {
        if self.old_copy.is_some() {
            return None;
        }

        let new_status = self.take_status();
        if !self.holds_commands() {
            self.propose_waiting();
        }
        let ready = self.poll_core();

        let mut step = Step {
            reads: std::mem::take(&mut self.ready_reads),
            rejected: std::mem::take(&mut self.rejected),
            look: new_status,
            ..Step::default()
        };
        let Some(ready) = ready else { return self.finish_without_core(step) };

        // If a crash made a member forget that a change was committed, it might wait for a removed member's
        // vote.
        let is_change = |entry: &Entry| entry.entry_type() != Ok(EntryType::Normal);
        let must_sync = ready.persist.must_sync || ready.committed.iter().any(is_change);
        step.persist = Persist { must_sync, ..ready.persist };
        step.committed = ready.committed;
        self.hand_out(&step);

        step.messages = ready.messages;
        self.delayed.extend(ready.messages_after);
        self.schedule_write(&mut step, ready.number);
        step.snapshots = take_snapshots(&mut step.messages);

        for (question, index) in ready.read_states {
            self.confirm_reads(&mut step, question, index);
        }
        Some(step)
    }

    /// Returns the status if it has changed. Pending requests are retried after a leader change.
    fn take_status(&mut self) -> Option<CoreStatus> {
        let before = self.status;
        let now = self.core.look();
        self.status = now;

        let of = |status: CoreStatus| (status.term, status.leader, status.role, status.is_voter);
        if of(before) == of(now) {
            return None;
        }

        if (before.term, before.leader) != (now.term, now.leader) {
            // The senders will resend them to the new leader.
            self.forwarded_changes.clear();
            self.reads.forget_forwarded();

            if now.leader != 0 {
                self.proposals.handle_leader();
                let ask = self.reads.handle_leader();
                self.ask_read(ask);
            }
        }
        Some(now)
    }

    /// Polls the core for work and keeps the acknowledgment record up to date.
    fn poll_core(&mut self) -> Option<Ready> {
        let mut ready = self.core.poll()?;
        for entry in &ready.persist.entries {
            self.acknowledged.handle_entry(entry);
        }
        for message in ready.messages.iter_mut().chain(&mut ready.messages_after) {
            self.acknowledged.add_to(message);
        }
        Some(ready)
    }

    /// Completes a step for which the core has nothing. Returns `None` if the driver has nothing either.
    fn finish_without_core(&mut self, mut step: Step) -> Option<Step> {
        if self.is_persisted() {
            step.messages = std::mem::take(&mut self.delayed);
        }

        let is_idle = step.reads.is_empty() && step.rejected.is_empty() && step.look.is_none();
        (!is_idle || !step.messages.is_empty()).then_some(step)
    }

    /// Records how far the caller will have applied the log after this step.
    fn hand_out(&mut self, step: &Step) {
        if let Some(last) = step.committed.last() {
            debug_assert!(last.index > self.handed_out, "entry {} was handed out before", last.index);
            self.handed_out = last.index;
        }
        if let Some(snapshot) = &step.persist.snapshot {
            self.handed_out = snapshot.index;
        }
    }

    /// Decides whether the step needs the disk, and so when the delayed messages may leave.
    fn schedule_write(&mut self, step: &mut Step, number: u64) {
        self.last_step = number;

        if step.persist.must_sync || !step.persist.is_empty() {
            self.last_write = number;
            step.number = number;
            step.messages_after = std::mem::take(&mut self.delayed);
        } else if self.is_persisted() {
            step.messages.append(&mut self.delayed);
            self.core.handle_persisted(number);
        } else {
            // An earlier write is still running, and its completion releases them.
            self.delayed.truncate(HELD_MESSAGES_MAX);
        }
    }

    /// Handles a read index that a quorum has confirmed.
    fn confirm_reads(&mut self, step: &mut Step, question: u64, index: LogIndex) {
        let confirmed = self.reads.handle_confirmed(question, index, self.applied);
        step.reads.extend(confirmed.ready);

        // Only the leader responds to other members' reads.
        let CoreStatus { leader: from, term, .. } = self.status;
        step.messages.extend(confirmed.messages.into_iter().map(|message| Message { from, term, ..message }));
        self.ask_read(confirmed.ask);
    }
}

/// Removes the snapshot messages from a list, since they are sent with their databases.
fn take_snapshots(messages: &mut Vec<Message>) -> Vec<Message> {
    messages.extract_if(.., |message| message.is(MessageType::Snap)).collect()
}
