//! Takes snapshots of a member's own state.
//!
//! The applier returns an image of the state machine, a blocking task writes it to a file, and a mark then
//! lets the log discard the preceding entries. A failed snapshot is retried later. The log can't be compacted
//! until one succeeds.

use std::time::Instant;

use dunlin_files::chain;
use dunlin_rafthttp::MemberId;
use dunlin_rafthttp::raftpb::LogIndex;

use super::applier;
use super::run::Runner;
use super::snapshots::WriteError;
use crate::consensus::Persist;
use crate::driver::WriteJob;
use crate::machine::{Image as _, Machine, Observer as _};

/// Progress of the current snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SnapshotPhase {
    /// No snapshot is being taken.
    Idle,
    /// The image was requested, or is being written.
    Writing,
    /// The snapshot at this index is durable and needs to be marked in the log.
    Written(u64),
    /// The mark is being written.
    Marking,
}

/// Result of writing a snapshot: its index.
pub(super) type SnapshotWritten = Result<u64, WriteError>;

impl<M: Machine> Runner<M> {
    /// Requests an image if a snapshot is due, or if a follower needs one.
    pub(super) fn snapshot_if_due(&mut self, is_wanted: bool) {
        let now = Instant::now();
        let is_due = self.schedule.is_due(now) && (self.schedule.is_overdue() || !self.feeds_follower());
        let is_time = is_due || (is_wanted && self.schedule.may_try(now));
        if self.snapshot_phase == SnapshotPhase::Idle && is_time {
            self.snapshot_phase = SnapshotPhase::Writing;
            self.apply(applier::Job::Image);
        }
    }

    /// Whether this leader's log holds entries that a connected follower still needs, and that a snapshot
    /// would discard. A follower that is loading a large snapshot would otherwise need one after another.
    fn feeds_follower(&self) -> bool {
        let kept_from = self.driver.applied().saturating_sub(self.snapshot_tail);
        let is_connected = |id| self.transport.active_since(MemberId(id)).is_some();
        self.driver.progress().iter().any(|other| other.matched < kept_from && is_connected(other.id))
    }

    /// Writes an image to a file, in a blocking task.
    pub(super) fn write_snapshot(&mut self, image: M::Image) {
        self.schedule.handle_begun();
        let snapshots = self.snapshots.clone();
        let tell = self.tell_snapshot_written.clone();
        let shared = self.shared.clone();
        self.tasks.spawn_blocking(move || {
            let begin = Instant::now();
            let snapshot_written = snapshots.write(&image).map(|()| image.applied());
            drop(image);
            if snapshot_written.is_ok() {
                shared.observer.handle_snapshot(begin.elapsed());
            }

            // The receiver is dropped when the member stops.
            tell.blocking_send(snapshot_written).ok();
        });
    }

    /// Handles the result of writing a snapshot.
    pub(super) fn handle_snapshot_written(&mut self, snapshot_written: SnapshotWritten) {
        match snapshot_written {
            Ok(index) => {
                if self.snapshot_failure.take().is_some() {
                    tracing::info!(member = %self.shared.id.0, index, "snapshots can be written again");
                }
                self.schedule.handle_written();
                self.snapshot_phase = SnapshotPhase::Written(index);
                self.mark_snapshot();
            }
            Err(error) => {
                self.schedule.handle_failed(Instant::now());
                self.snapshot_phase = SnapshotPhase::Idle;

                let why = chain(&error);
                // Don't log failed retries, whose messages differ only in their numbers.
                if self.snapshot_failure.replace(why.clone()).is_none() {
                    tracing::error!(
                        member = %self.shared.id.0, why,
                        "cannot write a snapshot; the Raft log will grow until a retry succeeds"
                    );
                }
            }
        }

        self.publish_state();
    }

    /// Queues a durable snapshot's mark once the writer has capacity.
    pub(super) fn mark_snapshot(&mut self) {
        let SnapshotPhase::Written(index) = self.snapshot_phase else { return };
        let Some(snapshot) = self.driver.snapshot_at(index) else {
            // A leader's snapshot has replaced the log in the meantime.
            self.snapshot_phase = SnapshotPhase::Idle;
            return;
        };

        // The mark is written with a commit index that covers it. The writer is idle while one is unsaved.
        if let Some(hard_state) = self.unsaved_commit.take() {
            let persist = Persist { hard_state: Some(hard_state), ..Persist::default() };
            self.to_write.try_send(WriteJob::Step { number: 0, persist }).ok();
        }
        if self.to_write.try_send(WriteJob::Mark(snapshot)).is_ok() {
            self.snapshot_phase = SnapshotPhase::Marking;
        }
    }

    /// Prunes old snapshots now that the log starts from the one at `index`.
    pub(super) fn purge_snapshots(&self, index: LogIndex) {
        let snapshots = self.snapshots.clone();
        self.tasks.spawn_blocking(move || {
            if let Err(error) = snapshots.purge(index) {
                tracing::warn!(%error, "cannot remove old snapshots");
            }
        });
    }
}
