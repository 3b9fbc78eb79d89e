//! Saves that arrive together share a thread and a sync of the directory, which halves their CPU time.
//!
//! A batch accepts saves only while its thread is still writing files. It then syncs and renames them all. So
//! no save waits for others to arrive, or for an earlier batch's syncs.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use bytes::Bytes;
use dunlin_cluster_proto::rooms::RoomToken;
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::threads::FileThreads;
use super::{Dir, RoomFile, cannot};
use crate::room::store::RoomStoreError;

/// The saves in one batch: those of a save group.
const BATCH_LEN_MAX: usize = 16;
/// A larger value has a batch to itself, because writing it would delay the others.
const SHARED_VALUE_LEN_MAX: usize = 64 << 10;

pub(super) struct Save {
    pub(super) file: RoomFile,
    pub(super) token: RoomToken,
    pub(super) value: Bytes,
    pub(super) wake_at: Option<SystemTime>,
    /// The batch owns the lock, so the order holds even if the caller cancels.
    pub(super) file_lock: OwnedMutexGuard<()>,
    pub(super) result: oneshot::Sender<Result<(), RoomStoreError>>,
}

#[derive(Debug, Default)]
pub(super) struct Batches {
    /// The thread's task owns a batch. If a runtime drops that task, its saves fail, and no later one joins.
    newest: Mutex<Weak<Mutex<Batch>>>,
}

struct Batch {
    unwritten: VecDeque<Save>,
    /// How many more saves it accepts.
    space: usize,
}

impl Batches {
    pub(super) fn add(&self, save: Save, threads: &FileThreads) {
        let mut newest = self.newest.lock();
        let is_small = save.value.len() <= SHARED_VALUE_LEN_MAX;
        if is_small && let Some(batch) = newest.upgrade() {
            let mut batch = batch.lock();
            if batch.space > 0 {
                batch.space -= 1;
                batch.unwritten.push_back(save);
                return;
            }
        }

        let dir = save.file.dir.clone();
        let batch = Arc::new(Mutex::new(Batch { unwritten: [save].into(), space: BATCH_LEN_MAX - 1 }));
        if is_small {
            *newest = Arc::downgrade(&batch);
        }
        drop(newest);
        threads.spawn(move || commit(write_files(&batch), dir));
    }
}

impl Batch {
    /// Returns the next save, or else closes the batch.
    fn take_next(&mut self) -> Option<Save> {
        if self.unwritten.is_empty() {
            self.space = 0;
        }
        self.unwritten.pop_front()
    }
}

impl Save {
    fn write(&self) -> Result<File, RoomStoreError> {
        self.file.open(self.token)?;
        Ok(self.file.write_temporary(self.token, &self.value, self.wake_at)?)
    }

    fn finish(self, result: Result<(), RoomStoreError>) {
        if result.is_ok() {
            self.file.dir.wake_times.set(self.file.name(), self.wake_at);
        }
        // A caller that drops the store next must find the directory unlocked.
        drop((self.file, self.file_lock));
        self.result.send(result).ok();
    }
}

/// Returns each save with its temporary file.
fn write_files(batch: &Mutex<Batch>) -> Vec<(Save, Result<File, RoomStoreError>)> {
    let mut written = Vec::new();
    loop {
        let Some(save) = batch.lock().take_next() else { return written };
        let temporary = save.write();
        written.push((save, temporary));
    }
}

fn commit(written: Vec<(Save, Result<File, RoomStoreError>)>, dir: Arc<Dir>) {
    #[cfg(target_os = "linux")]
    for temporary in written.iter().filter_map(|(_, temporary)| temporary.as_ref().ok()) {
        // This hint starts the writeback, so that the disk takes all files at once, and not one per sync.
        rustix::fs::fadvise(temporary, 0, None, rustix::fs::Advice::DontNeed).ok();
    }

    let mut replaced = Vec::new();
    for (save, temporary) in written {
        let result = temporary.and_then(|temporary| Ok(save.file.replace_with(&temporary)?));
        replaced.push((save, result));
    }

    if let Err(error) = dir.handle.sync_all() {
        for (_, result) in replaced.iter_mut().filter(|(_, result)| result.is_ok()) {
            let copy = io::Error::new(error.kind(), error.to_string());
            *result = Err(cannot("sync", &dir.path)(copy).into());
        }
    }

    drop(dir);
    for (save, result) in replaced {
        save.finish(result);
    }
}
