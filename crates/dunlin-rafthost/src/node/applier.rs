//! The thread that applies committed entries to the state machine, and completes the requests that wait for
//! them.
//!
//! No other thread modifies the machine's state. Readers wait for at most [`ENTRIES_AT_A_TIME`] entries. A
//! slow command doesn't block them at all if the machine offers [a copy](Machine::copy_for) to apply it to.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin_files::chain;
use dunlin_rafthttp::raftpb::{Entry, LogIndex, SnapshotMetadata};
use tokio::sync::mpsc;

use super::schedule;
use super::snapshots::Snapshots;
use super::{Done, Shared, state_dir};
use crate::driver::{AppliedChange, RequestId};
use crate::entry::{self, Effect, ReadEntry};
use crate::image::ImageError;
use crate::machine::{Machine, Observer};
use crate::roster::Roster;

/// A job for the applier thread.
#[derive(Debug)]
pub(super) enum Job {
    /// Apply these entries, in order.
    Entries(Vec<Entry>),
    /// Replace the machine with a fully received leader snapshot.
    Install(SnapshotMetadata),
    /// Return an image of the machine at this point of the log.
    Image,
}

/// Result of a [`Job`].
#[derive(Debug)]
pub(super) enum Applied<I> {
    /// Every entry up to this index is applied.
    Entries {
        /// Index of the last entry.
        index: LogIndex,
        /// Membership changes among the entries.
        changes: Vec<AppliedChange>,
        /// Count and total size of the entries.
        applied: schedule::Applied,
        /// Length of the state in bytes.
        state_len: u64,
    },
    /// The image that was requested, unless the machine is busy.
    Image(Option<I>),
    /// The machine was replaced by this snapshot.
    Installed(SnapshotMetadata),
    /// The machine failed permanently. No more results follow.
    Failed(ApplyError),
}

/// Why the machine cannot continue.
#[derive(Debug, thiserror::Error)]
pub(super) enum ApplyError {
    /// A snapshot file cannot be read.
    #[error("cannot install the snapshot at index {index}")]
    Install { index: LogIndex, source: ImageError },
    /// An entry cannot be applied.
    #[error(transparent)]
    Entry(#[from] entry::ApplyError),
}

/// State of the thread.
pub(super) struct Applier<M: Machine> {
    pub(super) shared: Arc<Shared<M>>,
    pub(super) snapshots: Snapshots,
}

/// Effects of applied entries that haven't been published yet.
struct Unpublished<M: Machine> {
    /// Last applied index.
    index: LogIndex,
    done: Vec<(RequestId, Done<M::Outcome>)>,
    /// The machine's roster, if it may have changed.
    roster: Option<Roster>,
    changes: Vec<AppliedChange>,
    observed: <M::Observer as Observer<M>>::Pending,
}

/// Maximum number of entries applied while blocking readers.
const ENTRIES_AT_A_TIME: usize = 64;

impl<M: Machine> Applier<M> {
    /// Runs until the queue is closed or an entry cannot be applied, and then closes the machine.
    pub(super) fn run(self, jobs: mpsc::Receiver<Job>, applied: &mpsc::Sender<Applied<M::Image>>) {
        self.work(jobs, applied);
        self.shared.machine.write().close();
    }

    fn work(&self, mut jobs: mpsc::Receiver<Job>, applied: &mpsc::Sender<Applied<M::Image>>) {
        while let Some(job) = jobs.blocking_recv() {
            let done = match job {
                Job::Entries(entries) => self.apply(&entries),
                Job::Install(snapshot) => self.install(snapshot),
                Job::Image => Ok(Applied::Image(self.shared.change_machine(M::image))),
            };
            let done = done.unwrap_or_else(Applied::Failed);
            let is_over = matches!(done, Applied::Failed(_));
            // The receiver is dropped when the member stops.
            if applied.blocking_send(done).is_err() || is_over {
                return;
            }
        }
    }

    fn apply(&self, entries: &[Entry]) -> Result<Applied<M::Image>, ApplyError> {
        let mut unpublished = Unpublished::new();
        for some in entries.chunks(ENTRIES_AT_A_TIME) {
            self.apply_some(some, &mut unpublished)?;
        }
        let len = entries.iter().map(|entry| entry.data.len() as u64).sum();
        let applied = schedule::Applied { count: entries.len() as u64, len };
        let machine = self.shared.machine.read();
        let Unpublished { changes, .. } = unpublished;
        Ok(Applied::Entries { index: machine.applied(), changes, applied, state_len: machine.state_len() })
    }

    fn apply_some(&self, entries: &[Entry], unpublished: &mut Unpublished<M>) -> Result<(), ApplyError> {
        let read: Vec<ReadEntry<M>> = entries.iter().map(ReadEntry::read).collect::<Result<_, _>>()?;

        let mut machine = self.shared.machine.write();
        let mut upcoming = read.into_iter();
        loop {
            // A panic may leave the machine half changed, so stop the member before a reader gets the lock.
            let fail = |error: &entry::ApplyError| self.shared.fail(chain(error));
            ReadEntry::prepare(upcoming.as_mut_slice(), &mut machine).inspect_err(fail)?;
            let Some(entry) = upcoming.next() else { break };

            if let Some(copy) = entry.command().and_then(|command| machine.copy_for(command)) {
                drop(machine);
                self.publish(unpublished);
                self.apply_to_copy(entry, copy, unpublished)?;
                machine = self.shared.machine.write();
                continue;
            }

            let (request, affects_roster) = (entry.request(), entry.affects_roster());
            let effect = entry.apply(&mut machine).inspect_err(fail)?;
            if affects_roster {
                unpublished.roster = Some(M::as_ref(&machine).clone());
            }
            unpublished.take(request, effect, &machine, &self.shared.observer);
        }

        drop(machine);
        self.publish(unpublished);
        Ok(())
    }

    /// Applies a command to a copy of the machine, which then replaces the original.
    fn apply_to_copy(
        &self,
        entry: ReadEntry<M>,
        mut copy: M,
        unpublished: &mut Unpublished<M>,
    ) -> Result<(), ApplyError> {
        let request = entry.request();
        let effect = entry.apply(&mut copy)?;
        let before = std::mem::replace(&mut *self.shared.machine.write(), copy);
        // The observer may have a lot to do, so don't block readers.
        unpublished.take(request, effect, &self.shared.machine.read(), &self.shared.observer);
        self.publish(unpublished);
        // Free the old machine's unshared data outside the lock.
        drop(before);
        Ok(())
    }

    /// Publishes the entries' effects to the observer, the copy of the roster and pending requests.
    fn publish(&self, unpublished: &mut Unpublished<M>) {
        self.shared.observer.publish(std::mem::take(&mut unpublished.observed));
        if let Some(roster) = unpublished.roster.take() {
            self.shared.set_roster(roster);
        }
        self.shared.set_applied(unpublished.index);

        let mut waiting = self.shared.waiting.lock();
        let with_caller = |(request, done)| Some((waiting.take(request)?, done));
        let awaited: Vec<_> = unpublished.done.drain(..).filter_map(with_caller).collect();
        // A caller that wakes up takes this lock first.
        drop(waiting);

        for (caller, done) in awaited {
            // The caller may stop waiting at the same moment.
            caller.send(done).ok();
        }
    }

    fn install(&self, snapshot: SnapshotMetadata) -> Result<Applied<M::Image>, ApplyError> {
        let index = snapshot.index;
        let installed = self.snapshots.read(index, &state_dir(&self.shared.dir));
        let mut installed: M = installed.map_err(|source| ApplyError::Install { index, source })?;
        self.snapshots.slim(&mut installed);

        let mut unpublished = Unpublished::<M>::new();
        unpublished.index = index;
        unpublished.roster = Some(installed.as_ref().clone());

        let mut machine = self.shared.machine.write();
        self.shared.installed.fetch_add(1, Ordering::AcqRel);
        let before = std::mem::replace(&mut *machine, installed);
        self.shared.observer.handle_installed(&machine, &mut unpublished.observed);
        drop(machine);

        self.publish(&mut unpublished);
        drop(before);
        self.shared.machine.read().remove_unused();
        Ok(Applied::Installed(snapshot))
    }
}

impl<M: Machine> Unpublished<M> {
    fn new() -> Self {
        Self { index: 0, done: Vec::new(), roster: None, changes: Vec::new(), observed: Default::default() }
    }

    /// Adds the effect of an entry; `machine` is the state after it.
    fn take(&mut self, request: RequestId, effect: Effect<M::Outcome>, machine: &M, observer: &M::Observer) {
        self.index = machine.applied();
        let done = match effect {
            Effect::Nothing => return,
            Effect::Command(outcome) => {
                observer.handle_outcome(machine, &outcome, &mut self.observed);
                Done::Command(outcome)
            }
            Effect::Change(change) => {
                self.changes.push(change);
                Done::Change
            }
        };
        if request != 0 {
            self.done.push((request, done));
        }
    }
}

#[cfg(test)]
mod tests;
