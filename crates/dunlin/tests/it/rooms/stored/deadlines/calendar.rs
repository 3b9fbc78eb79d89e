//! An in-memory store that can wake rooms.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use dunlin::bytes::Bytes;
use dunlin::{RoomHolder, RoomStore, RoomStoreError, RoomToken, SaveId, TimedSave};

#[derive(Clone)]
struct Row {
    id: SaveId,
    value: Option<Bytes>,
    wake_at: Option<SystemTime>,
}

/// Clones share the rooms, which all belong to the `Duel` service.
#[derive(Clone, Default)]
pub(crate) struct Calendar {
    rows: Arc<Mutex<BTreeMap<String, Row>>>,
    polls: Arc<AtomicUsize>,
    pause_max: Duration,
}

impl Calendar {
    /// A store that lets an idle server pause its claims for up to `seconds`.
    pub(super) fn pausing(seconds: u64) -> Self {
        Self { pause_max: Duration::from_secs(seconds), ..Self::default() }
    }

    /// Counts the claims and the requests for a pause since the last call.
    pub(super) fn take_polls(&self) -> usize {
        self.polls.swap(0, Ordering::Relaxed)
    }

    /// Number of rooms with a wake time.
    pub(crate) fn waiting(&self) -> usize {
        self.rows.lock().unwrap().values().filter(|row| row.wake_at.is_some()).count()
    }

    /// Replaces a substring in a stored value, keeping its wake time.
    pub(super) fn replace(&self, key: &str, old: &str, new: &str) {
        let mut rows = self.rows.lock().unwrap();
        let stored = rows.get_mut(key).unwrap().value.as_mut().unwrap();
        let text = String::from_utf8(stored.to_vec()).unwrap();
        assert!(text.contains(old), "{text}");
        *stored = text.replace(old, new).into();
    }

    fn put(&self, key: &str, row: Row) -> Result<(), RoomStoreError> {
        let mut rows = self.rows.lock().unwrap();
        if rows.get(key).is_some_and(|stored| stored.id > row.id) {
            return Err(RoomStoreError::Superseded);
        }
        rows.insert(key.to_owned(), row);
        Ok(())
    }
}

impl RoomStore for Calendar {
    async fn load(&self, _: &str, key: &str, token: RoomToken) -> Result<Option<Bytes>, RoomStoreError> {
        match self.rows.lock().unwrap().get_mut(key) {
            None => Ok(None),
            Some(row) if row.id.token > token => Err(RoomStoreError::Superseded),
            Some(row) => {
                row.id = row.id.max(SaveId { token, number: 0 });
                Ok(row.value.clone())
            }
        }
    }

    async fn save_in_order(
        &self,
        _: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        self.put(key, Row { id, value, wake_at: None })
    }

    async fn contains(&self, _: &str, key: &str) -> Result<bool, RoomStoreError> {
        Ok(self.rows.lock().unwrap().get(key).is_some_and(|row| row.value.is_some()))
    }

    async fn stored_token(&self, _: &str, key: &str) -> Result<Option<RoomToken>, RoomStoreError> {
        Ok(self.rows.lock().unwrap().get(key).map(|row| row.id.token))
    }

    fn can_wake(&self) -> bool {
        true
    }

    async fn save_with_wake_time(&self, _: &str, key: &str, save: TimedSave) -> Result<(), RoomStoreError> {
        self.put(key, Row { id: save.id, value: Some(save.value), wake_at: Some(save.wake_at) })
    }

    async fn claim_due_rooms(
        &self,
        _: &[&str],
        due: SystemTime,
        retry_at: SystemTime,
        count_max: usize,
    ) -> Result<Vec<(String, String)>, RoomStoreError> {
        self.polls.fetch_add(1, Ordering::Relaxed);
        let mut rows = self.rows.lock().unwrap();
        let is_due = |row: &Row| row.wake_at.is_some_and(|time| time <= due);
        let mut rooms: Vec<_> = rows.iter_mut().filter(|(_, row)| is_due(row)).collect();
        rooms.sort_by_key(|(_, row)| row.wake_at);
        let claimed = rooms.into_iter().take(count_max).map(|(key, row)| {
            row.wake_at = Some(retry_at);
            ("Duel".to_owned(), key.clone())
        });
        Ok(claimed.collect())
    }

    async fn claim_pause(
        &self,
        _: &[&str],
        due: SystemTime,
        _: &RoomHolder,
    ) -> Result<Duration, RoomStoreError> {
        self.polls.fetch_add(1, Ordering::Relaxed);
        let next = self.rows.lock().unwrap().values().filter_map(|row| row.wake_at).min();
        Ok(next
            .map_or(Duration::MAX, |time| time.duration_since(due).unwrap_or_default())
            .min(self.pause_max))
    }
}
