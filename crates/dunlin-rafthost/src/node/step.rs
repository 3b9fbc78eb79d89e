//! Performs the driver's work: messages go to the transport, writes to the log thread, and committed entries
//! to the applier thread.
//!
//! Tracks how many bytes are waiting for the log or the state machine. Above a limit, the member stops
//! accepting entries, so a slow disk or command can't exhaust memory.

use std::time::SystemTime;

use dunlin_rafthttp::raftpb::{Entry, Message, MessageType, SnapshotMetadata};
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::Instant;

use super::run::{End, Runner};
use super::{Done, applier};
use crate::consensus::{CoreStatus, Persist};
use crate::driver::{RequestId, Step, WriteJob};
use crate::limits::{BATCH_DELAY_MAX, BEHIND_LEN_MAX, STEPS_MAX};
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
    pub(super) fn perform_steps(&mut self) -> Result<(), End> {
        let forgotten = self.shared.waiting.lock().take_forgotten();
        for request in forgotten {
            self.driver.handle_forgotten(request);
        }
        for (id, has_arrived) in self.outcomes.take() {
            self.driver.handle_snapshot_sent(id, has_arrived);
        }

        self.mark_snapshot();
        self.update_backpressure();
        self.set_time();
        self.driver.set_batching(Instant::now() < self.batch_deadline);

        while self.to_write.capacity() > 1
            && let Some(step) = self.driver.poll()
        {
            self.perform(step)?;
        }

        self.admitted_len = 0;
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
    pub(super) fn finish_writes(&mut self, number: u64) {
        while self.unwritten.front().is_some_and(|step| step.number <= number) {
            let Some(step) = self.unwritten.pop_front() else { return };
            self.unwritten_len -= step.len;
            if let Some(snapshot) = step.snapshot {
                let member = self.shared.id.0;
                tracing::info!(%member, index = snapshot.index, "received the leader's snapshot, and is loading it");
                self.is_loading_learner = snapshot.conf_state.learners.contains(&member);
                self.apply(applier::Job::Install(snapshot));
            }
            self.send(step.messages);
        }
    }

    /// Whether to accept an append. The leader resends a rejected one, whereas accepting it would only queue
    /// it in memory.
    pub(super) fn admit_append(&mut self, entries: &[Entry]) -> bool {
        let is_admitted = !self.is_behind && self.unwritten_len + self.admitted_len <= BEHIND_LEN_MAX;
        self.admitted_len += if is_admitted { len_of(entries) } else { 0 };
        is_admitted
    }

    /// Updates whether the log or applier backlog is too large to accept more entries.
    fn update_backpressure(&mut self) {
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

    /// Performs one step's work, in the order that the driver requires.
    fn perform(&mut self, step: Step) -> Result<(), End> {
        // Set this before sending the messages, because their responses are checked against it.
        let status = self.driver.status();
        self.transport.set_progress(status.term, status.last_index);
        if let Some(status) = step.look {
            self.announce(status);
        }

        self.send(step.messages);
        for message in step.snapshots {
            self.send_snapshot(message);
        }

        self.release_reads(step.reads);
        for (request, error) in step.rejected {
            self.reject(request, error.into());
        }

        if !step.persist.entries.is_empty() {
            self.batch_deadline = Instant::now() + BATCH_DELAY_MAX;
        }
        if step.number > 0 {
            self.write(step.number, step.persist, step.messages_after)?;
        }

        if !step.committed.is_empty() {
            self.unapplied_len += len_of(&step.committed);
            self.apply(applier::Job::Entries(step.committed));
        }
        self.feed_applier()
    }

    fn announce(&self, CoreStatus { term, leader, role, .. }: CoreStatus) {
        tracing::info!(member = %self.shared.id.0, term, leader, ?role, "Raft status changed");
        self.shared.observer.handle_election();
        self.publish_state();
    }

    fn release_reads(&self, reads: Vec<RequestId>) {
        let mut waiting = self.shared.waiting.lock();
        for request in reads {
            waiting.complete(request, Done::Readable);
        }
    }

    /// Queues a job for the writer, and keeps the messages that must wait for it.
    fn write(&mut self, number: u64, mut persist: Persist, messages: Vec<Message>) -> Result<(), End> {
        // The writer would only keep a new commit index for its next batch, so don't wake it for that.
        let has_data = persist.must_sync || !persist.entries.is_empty() || persist.snapshot.is_some();
        persist.hard_state = persist.hard_state.or(self.unsaved_commit.take());
        if !has_data && self.unwritten.is_empty() {
            self.unsaved_commit = persist.hard_state;
            self.driver.handle_persisted(number);
            self.send(messages);
            return Ok(());
        }

        let snapshot = persist.snapshot.clone();
        let len = len_of(&persist.entries);
        self.unwritten_len += len;
        self.unwritten.push_back(Unwritten { number, messages, snapshot, len });

        let job = WriteJob::Step { number, persist };
        self.to_write.try_send(job).map_err(|_| End::ThreadEnded("the log thread"))
    }

    /// Queues a job for the applier.
    pub(super) fn apply(&mut self, job: applier::Job) {
        self.unapplied.push_back(job);
    }

    fn send(&self, mut messages: Vec<Message>) {
        if self.is_loading_learner {
            // The leader asks again with each heartbeat.
            messages.retain(|message| message.msg_type() != Ok(MessageType::AppResp) || message.reject);
        }
        if !messages.is_empty() {
            self.transport.send(messages);
        }
    }
}

fn len_of(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.data.len() as u64).sum()
}
