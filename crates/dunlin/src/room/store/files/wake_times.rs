//! In-memory index of a file store's wake times. The files are the durable copy, and are scanned once.
//!
//! Invariant: a save writes the file before it updates the index, and the scan locks the index while it reads
//! a file. The scan therefore never restores a time that a save has replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use dunlin_files::chain;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::{FileStoreError, cannot, open_file};
use crate::room::store::RoomStoreError;

/// A room's service and key.
type Name = (String, String);

#[derive(Debug, Default)]
pub(super) struct WakeTimes {
    index: Mutex<Index>,
    has_scan_begun: AtomicBool,
}

#[derive(Debug, Default)]
struct Index {
    by_room: BTreeMap<Name, SystemTime>,
    by_time: BTreeSet<(SystemTime, Name)>,
}

impl WakeTimes {
    /// Records a save or a removal.
    pub(super) fn set(&self, room: Name, time: Option<SystemTime>) {
        self.index.lock().set(room, time);
    }

    /// Records a time read from a file, unless the room is already indexed: a claim may have postponed it.
    pub(super) fn discover(&self, room: Name, time: Option<SystemTime>) {
        self.index.lock().discover(room, time);
    }

    /// See [`RoomStore::claim_due_rooms`](crate::RoomStore::claim_due_rooms).
    pub(super) fn claim(
        &self,
        services: &[&str],
        due: SystemTime,
        retry_at: SystemTime,
        count_max: usize,
    ) -> Vec<Name> {
        let mut index = self.index.lock();
        let rooms = index.by_time.iter().take_while(|(time, _)| *time <= due).map(|(_, room)| room);
        let rooms = rooms.filter(|(service, _)| services.contains(&service.as_str()));
        let rooms: Vec<Name> = rooms.take(count_max).cloned().collect();
        for room in &rooms {
            index.set(room.clone(), Some(retry_at));
        }
        rooms
    }

    /// Indexes every file's header, unless a scan has already succeeded or is running.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the scan continues.
    pub(super) async fn scan_once(self: &Arc<Self>, dir: &Path) -> Result<(), RoomStoreError> {
        if self.has_scan_begun.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let times = self.clone();
        let dir = dir.to_owned();
        let scanning = spawn_blocking(move || {
            let scanned = times.scan(&dir);
            if scanned.is_err() {
                times.has_scan_begun.store(false, Ordering::Relaxed);
            }
            scanned
        });
        Ok(scanning.await.map_err(RoomStoreError::failed)??)
    }

    fn scan(&self, dir: &Path) -> Result<(), FileStoreError> {
        for entry in fs::read_dir(dir).map_err(cannot("list", dir))? {
            let path = entry.map_err(cannot("list", dir))?.path();
            if path.extension().is_none_or(|extension| extension != "room") {
                continue;
            }
            let mut index = self.index.lock();
            match open_file(&path) {
                Ok(Some((header, _))) => {
                    let time = header.wake_at();
                    index.discover((header.service, header.key), time);
                }
                Ok(None) => {}
                // One damaged file must not keep the other rooms closed.
                Err(error) => tracing::error!(error = chain(&error), "cannot read a room's wake time"),
            }
        }
        Ok(())
    }
}

impl Index {
    fn set(&mut self, room: Name, time: Option<SystemTime>) {
        if let Some(previous) = self.by_room.remove(&room) {
            self.by_time.remove(&(previous, room.clone()));
        }
        if let Some(time) = time {
            self.by_time.insert((time, room.clone()));
            self.by_room.insert(room, time);
        }
    }

    fn discover(&mut self, room: Name, time: Option<SystemTime>) {
        if !self.by_room.contains_key(&room) {
            self.set(room, time);
        }
    }
}
