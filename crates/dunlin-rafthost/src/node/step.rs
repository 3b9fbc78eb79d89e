//! Performs the driver's work: messages go to the transport, writes to the log thread, and committed entries
//! to the applier thread.
//!
//! Tracks how many bytes are waiting for the log or the state machine. Above a limit, the member stops
//! accepting entries, so a slow disk or command can't exhaust memory.

use std::time::SystemTime;

use dunlin_rafthttp::raftpb::{Entry, Message, SnapshotMetadata};
use tokio::sync::mpsc::error::TrySendError;

use super::run::{End, Runner};
use super::{Done, applier};
use crate::driver::{Step, WriteJob};
use crate::limits::{BEHIND_LEN_MAX, STEPS_MAX};
use crate::machine::{Machine, Observer as _};

/// Work to do once a write completes.
pub(super) struct Unwritten {
    number: u64,
    messages: Vec<Message>,
    /// A leader's snapshot to install.
    snapshot: Option<SnapshotMetadata>,
    /// Bytes of the entries in the write.
    len: u64,
}

impl<M: Machine> Runner<M> {
    /// Polls the driver and performs its work while the log thread has capacity for another write.
    pub(super) fn act(&mut self) -> Result<(), End> {
        let forgotten = self.shared.waiting.lock().take_forgotten();
        forgotten.into_iter().for_each(|request| self.driver.handle_forgotten(request));
        for (id, has_arrived) in self.outcomes.take() {
            self.driver.handle_snapshot_sent(id, has_arrived);
        }
        self.mark_image();
        self.look_behind();
        self.set_time();
        while self.to_write.capacity() > 1
            && let Some(step) = self.driver.poll()
        {
            self.take(step)?;
        }
        self.taken_len = 0;
        self.feed_applier()
    }

    /// Gives the driver the time for the commands that it proposes next.
    pub(super) fn set_time(&mut self) {
        if M::IS_TIMED {
            self.driver.set_time(SystemTime::now());
        }
    }

    /// Handles the writes up to step `number` becoming durable: sends the messages that were waiting on them,
    /// and installs any leader snapshot.
    pub(super) fn end_steps(&mut self, number: u64) {
        while self.unwritten.front().is_some_and(|step| step.number <= number) {
            let Some(step) = self.unwritten.pop_front() else { return };
            self.unwritten_len -= step.len;
            self.send(step.messages);
            if let Some(snapshot) = step.snapshot {
                self.apply(applier::Job::Install(snapshot));
            }
        }
    }

    /// Whether to accept an append. The leader resends a rejected one, whereas accepting it would only queue
    /// it in memory.
    pub(super) fn takes_append(&mut self, entries: &[Entry]) -> bool {
        let is_taken = !self.is_behind && self.unwritten_len + self.taken_len <= BEHIND_LEN_MAX;
        self.taken_len += if is_taken { len_of(entries) } else { 0 };
        is_taken
    }

    /// Updates whether the log or applier backlog is too large to accept more entries.
    fn look_behind(&mut self) {
        let is_behind = self.unwritten_len > BEHIND_LEN_MAX
            || self.unapplied_len > BEHIND_LEN_MAX
            || self.to_write.capacity() < STEPS_MAX / 2;
        if is_behind != std::mem::replace(&mut self.is_behind, is_behind) {
            self.driver.set_behind(is_behind);
            let unwritten = self.unwritten_len;
            let unapplied = self.unapplied_len;
            tracing::debug!(
                member = %self.shared.id.0, is_behind, unwritten, unapplied,
                "write backpressure changed"
            );
        }
    }

    /// Moves jobs into the applier's queue while it has capacity. Waiting entries use no extra memory, since
    /// they are shared with the log.
    fn feed_applier(&mut self) -> Result<(), End> {
        while let Some(job) = self.unapplied.pop_front() {
            match self.to_apply.try_send(job) {
                Ok(()) => {}
                Err(TrySendError::Full(job)) => {
                    self.unapplied.push_front(job);
                    break;
                }
                Err(TrySendError::Closed(_)) => return Err(End::ThreadEnded("the applier thread")),
            }
        }
        Ok(())
    }

    fn take(&mut self, step: Step) -> Result<(), End> {
        let look = self.driver.status();
        // Set this before sending the messages, because their responses are checked against it.
        self.transport.set_progress(look.term, look.last_index);
        if let Some(look) = step.look {
            tracing::info!(member = %self.shared.id.0, term = look.term, leader = look.leader, role = ?look.role, "Raft status changed");
            self.shared.observer.handle_election();
            self.publish_state();
        }
        self.send(step.messages);
        for message in step.snapshots {
            self.outcomes.send(message, &self.transport, &self.snapshots);
        }
        let mut waiting = self.shared.waiting.lock();
        for request in step.reads {
            waiting.complete(request, Done::Readable);
        }
        drop(waiting);
        for (request, error) in step.refused {
            self.refuse(request, error.into());
        }
        if step.number > 0 {
            let Step { number, messages_after: messages, persist, .. } = step;
            let snapshot = persist.snapshot.clone();
            let len = len_of(&persist.entries);
            self.unwritten_len += len;
            self.unwritten.push_back(Unwritten { number, messages, snapshot, len });
            let job = WriteJob::Step { number, persist };
            self.to_write.try_send(job).map_err(|_| End::ThreadEnded("the log thread"))?;
        }
        if !step.committed.is_empty() {
            self.unapplied_len += len_of(&step.committed);
            self.apply(applier::Job::Entries(step.committed));
        }
        self.feed_applier()
    }

    /// Queues a job for the applier.
    pub(super) fn apply(&mut self, job: applier::Job) {
        self.unapplied.push_back(job);
    }

    fn send(&self, messages: Vec<Message>) {
        if !messages.is_empty() {
            self.transport.send(messages);
        }
    }
}

fn len_of(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.data.len() as u64).sum()
}
