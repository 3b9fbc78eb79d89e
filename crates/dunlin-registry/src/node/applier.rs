//! The thread that applies committed entries to the store, and completes the requests that wait for them.
//!
//! No other thread modifies the store. Readers wait for at most [`ENTRIES_AT_A_TIME`] entries. A slow command
//! doesn't block them at all, because it is applied to a copy of the store that shares all unchanged data and
//! then replaces the original.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin_rafthttp::GroupId;
use dunlin_rafthttp::raftpb::{self, ConfChange, Entry, EntryType, LogIndex, SnapshotMetadata};
use tokio::sync::mpsc;

use super::mirror::{Mirror, MirrorUpdate};
use super::schedule;
use super::snapshots::Snapshots;
use super::{Done, Shared};
use crate::driver::{self, AppliedChange, AppliedEntry, ReadEntry, RequestId};
use crate::store::{Image, ImageError, Store};
use crate::watch::{Signal, Watchers};

/// A job for the applier thread.
#[derive(Debug)]
pub(super) enum Job {
    /// Apply these entries, in order.
    Entries(Vec<Entry>),
    /// Replace the store with a fully received leader snapshot.
    Install(SnapshotMetadata),
    /// Return an image of the store at this point of the log.
    Image,
}

/// Result of a [`Job`].
#[derive(Debug)]
pub(super) enum Applied {
    /// Every entry up to this index is applied.
    Entries {
        /// Index of the last entry.
        index: LogIndex,
        /// Membership changes among the entries.
        changes: Vec<AppliedChange>,
        /// Count and total size of the entries.
        applied: schedule::Applied,
        /// Length of the store in bytes.
        state_len: u64,
    },
    /// The image that was requested.
    Image(Image),
    /// The store was replaced by this snapshot.
    Installed(SnapshotMetadata),
    /// The store failed permanently. No more results follow.
    Failed(ApplyError),
}

/// Why the store cannot continue.
#[derive(Debug, thiserror::Error)]
pub(super) enum ApplyError {
    /// A snapshot file cannot be read.
    #[error("cannot install the snapshot at index {index}")]
    Install { index: LogIndex, source: ImageError },
    /// An entry cannot be applied.
    #[error(transparent)]
    Entry(#[from] driver::ApplyError),
}

/// State of the thread.
pub(super) struct Applier {
    pub(super) shared: Arc<Shared>,
    pub(super) snapshots: Snapshots,
}

/// Effects of applied entries that haven't been published yet.
#[derive(Debug, Default)]
struct Unpublished {
    done: Vec<(RequestId, Done)>,
    updates: Vec<MirrorUpdate>,
    changes: Vec<AppliedChange>,
    /// Signals for the watches that have new events.
    woken: Vec<Arc<Signal>>,
    /// Last applied index.
    index: LogIndex,
    state_len: u64,
}

/// Maximum number of entries applied while blocking readers.
const ENTRIES_AT_A_TIME: usize = 64;

impl Applier {
    /// Runs until the queue is closed or an entry cannot be applied.
    pub(super) fn run(self, mut jobs: mpsc::Receiver<Job>, applied: &mpsc::Sender<Applied>) {
        while let Some(job) = jobs.blocking_recv() {
            let done = match job {
                Job::Entries(entries) => self.apply(&entries),
                Job::Install(snapshot) => self.install(snapshot),
                Job::Image => Ok(Applied::Image(self.shared.store.read().image())),
            };
            let done = done.unwrap_or_else(Applied::Failed);
            let is_over = matches!(done, Applied::Failed(_));
            // The receiver is dropped when the member stops.
            if applied.blocking_send(done).is_err() || is_over {
                return;
            }
        }
    }

    fn apply(&self, entries: &[Entry]) -> Result<Applied, ApplyError> {
        let mut unpublished = Unpublished::default();
        for some in entries.chunks(ENTRIES_AT_A_TIME) {
            self.apply_some(some, &mut unpublished)?;
        }
        let len = entries.iter().map(|entry| entry.data.len() as u64).sum();
        let applied = schedule::Applied { count: entries.len() as u64, len };
        let Unpublished { index, state_len, changes, .. } = unpublished;
        Ok(Applied::Entries { index, changes, applied, state_len })
    }

    fn apply_some(&self, entries: &[Entry], unpublished: &mut Unpublished) -> Result<(), ApplyError> {
        let read: Vec<ReadEntry> = entries.iter().map(ReadEntry::read).collect::<Result<_, _>>()?;
        let mut store = self.shared.store.write();
        for (entry, read) in entries.iter().zip(read) {
            if read.is_long(&store) {
                drop(store);
                self.publish(unpublished);
                self.apply_to_copy(entry, read, unpublished)?;
                store = self.shared.store.write();
                continue;
            }
            let before = store.revision();
            let applied = read.apply(&mut store)?;
            if store.revision() != before {
                self.shared.watchers.mark(&store, &mut unpublished.woken);
            }
            unpublished.take(entry, applied, &store);
        }
        drop(store);
        self.publish(unpublished);
        Ok(())
    }

    /// Applies an entry to a copy of the store, which then replaces the original.
    fn apply_to_copy(
        &self,
        entry: &Entry,
        read: ReadEntry,
        unpublished: &mut Unpublished,
    ) -> Result<(), ApplyError> {
        let mut store = self.shared.store.read().clone();
        let applied = read.apply(&mut store)?;
        unpublished.take(entry, applied, &store);
        let before = std::mem::replace(&mut *self.shared.store.write(), store);
        // Watches can't read the events until now. There may be many, so do this without blocking readers.
        self.shared.watchers.mark(&self.shared.store.read(), &mut unpublished.woken);
        self.publish(unpublished);
        // Free the old store's unshared data outside the lock.
        drop(before);
        Ok(())
    }

    /// Publishes the entries' effects to watches, the mirror and pending requests.
    fn publish(&self, unpublished: &mut Unpublished) {
        Watchers::wake(std::mem::take(&mut unpublished.woken));
        if !unpublished.updates.is_empty() {
            let is_about_group =
                unpublished.updates.iter().any(|update| matches!(update, MirrorUpdate::Group(_)));
            self.shared.mirror.lock().update(unpublished.updates.drain(..));
            if is_about_group {
                self.publish_identities();
            }
        }
        let mut waiting = self.shared.waiting.lock();
        for (request, done) in unpublished.done.drain(..) {
            waiting.complete(request, done);
        }
    }

    /// Publishes the group's identities, which may have changed.
    fn publish_identities(&self) {
        let group = self.shared.mirror.lock().group().group().map_or(0, GroupId::get);
        self.shared.group.store(group, Ordering::Relaxed);
        self.shared.identity_changes.send_modify(|count| *count += 1);
    }

    fn install(&self, snapshot: SnapshotMetadata) -> Result<Applied, ApplyError> {
        let index = snapshot.index;
        let store = self.snapshots.read(index).map_err(|source| ApplyError::Install { index, source })?;
        let mirror = Mirror::of(&store);
        let mut woken = Vec::new();
        let mut replaced = self.shared.store.write();
        self.shared.installed.fetch_add(1, Ordering::AcqRel);
        self.shared.watchers.mark_all(store.revision(), &mut woken);
        let before = std::mem::replace(&mut *replaced, store);
        drop(replaced);
        *self.shared.mirror.lock() = mirror;
        Watchers::wake(woken);
        self.publish_identities();
        drop(before);
        Ok(Applied::Installed(snapshot))
    }
}

impl Unpublished {
    /// Adds the effects of an entry; `store` is the state after it.
    fn take(&mut self, entry: &Entry, applied: AppliedEntry, store: &Store) {
        self.index = store.applied();
        self.state_len = store.len() as u64;
        self.updates.extend(MirrorUpdate::of(&applied, store));
        match applied {
            AppliedEntry::Command(command, outcome) if command.request != 0 => {
                self.done.push((command.request, Done::Command(outcome)));
            }
            AppliedEntry::Command(..) | AppliedEntry::Nothing => {}
            AppliedEntry::Change(change) => {
                self.changes.push(change);
                self.done.extend(request_of(entry).map(|request| (request, Done::Change)));
            }
        }
    }
}

/// Extracts the request ID that a membership change carries as its own ID.
fn request_of(entry: &Entry) -> Option<u64> {
    if entry.entry_type() != Ok(EntryType::ConfChange) {
        return None;
    }
    let limits = dunlin_rafthttp::RaftLimits::DEFAULT;
    raftpb::decode::<ConfChange>(&entry.data, &limits).ok().map(|change| change.id)
}

#[cfg(test)]
mod tests;
