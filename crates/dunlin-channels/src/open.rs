//! The table of this node's open channels. It limits their histories' memory, and tracks which are behind.
//!
//! Lock order: the table, then a history.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use dunlin::Room;
use dunlin_net::LogLimit;
use metrics::{Gauge, gauge};
use parking_lot::Mutex;

use crate::history::{History, fair_share};

pub(crate) type SharedHistory = Arc<Mutex<History>>;

/// A protocol adapter's channel that has subscribers.
#[derive(Clone)]
pub(crate) struct Occupied {
    pub(crate) name: Arc<str>,
    pub(crate) users: usize,
}

struct OpenChannel {
    history: SharedHistory,
    room: Room,
    occupied: Option<Box<Occupied>>,
}

pub(crate) struct OpenChannels {
    by_name: Mutex<HashMap<Arc<str>, OpenChannel>>,
    /// Channels that need to catch up with their store.
    pub(crate) behind: Mutex<HashSet<Arc<str>>>,
    memory: AtomicUsize,
    memory_max: usize,
    memory_gauge: Gauge,
    shortenings: LogLimit<60>,
}

impl OpenChannels {
    pub(crate) fn new(memory_max: usize) -> Self {
        Self {
            by_name: Mutex::default(),
            behind: Mutex::default(),
            memory: AtomicUsize::new(0),
            memory_max,
            memory_gauge: gauge!("dunlin_channel_history_bytes"),
            shortenings: LogLimit::default(),
        }
    }

    pub(crate) fn insert(&self, name: &Arc<str>, history: &SharedHistory, room: &Room) {
        let open = OpenChannel { history: history.clone(), room: room.clone(), occupied: None };
        self.by_name.lock().insert(name.clone(), open);
        self.change(history, History::restore);
    }

    pub(crate) fn remove(&self, name: &str, history: &SharedHistory) {
        self.change(history, |history| history.shorten(0));
        let mut by_name = self.by_name.lock();
        // A newer room with this name may already be open.
        if by_name.get(name).is_some_and(|open| Arc::ptr_eq(&open.history, history)) {
            by_name.remove(name);
        }
        if by_name.len() <= by_name.capacity() / 8 {
            by_name.shrink_to_fit();
        }
    }

    /// Modifies a history, then trims the longest histories if the total exceeds the memory limit.
    pub(crate) fn change<T>(&self, history: &SharedHistory, change: impl FnOnce(&mut History) -> T) -> T {
        let result = self.count(history, change);
        if self.memory.load(Ordering::Relaxed) > self.memory_max {
            self.shorten();
        }
        result
    }

    fn count<T>(&self, history: &SharedHistory, change: impl FnOnce(&mut History) -> T) -> T {
        let mut history = history.lock();
        let before = history.memory();
        let result = change(&mut history);
        if history.memory() != before {
            self.memory.fetch_add(history.memory().wrapping_sub(before), Ordering::Relaxed);
            self.memory_gauge.increment(history.memory() as f64 - before as f64);
        }
        result
    }

    /// Frees an eighth of the limit, so that this scan of all channels is rare.
    #[cold]
    fn shorten(&self) {
        let by_name = self.by_name.lock();
        if self.memory.load(Ordering::Relaxed) <= self.memory_max {
            return;
        }

        let memories = by_name.values().map(|open| open.history.lock().memory()).collect();
        let share = fair_share(memories, self.memory_max / 8 * 7);
        let mut excess = usize::MAX;
        for OpenChannel { history, .. } in by_name.values() {
            if excess > 0 {
                self.count(history, |history| history.shorten(share));
                // Stop once enough is freed, or histories with a single item would all become empty.
                excess = self.memory.load(Ordering::Relaxed).saturating_sub(self.memory_max / 8 * 7);
            }
        }

        if let Some(left_out) = self.shortenings.admit() {
            let limit = self.memory_max;
            let hint = "raise `store.history_memory_max`, or lower `history`";
            tracing::warn!(
                limit,
                share,
                hint,
                left_out,
                "channel histories reached the memory limit; trimming the longest ones"
            );
        }
    }

    /// Updates a channel's occupancy, unless a newer room has taken over its name.
    pub(crate) fn set_occupied(&self, name: &str, history: &SharedHistory, occupied: Option<Occupied>) {
        if let Some(open) = self.by_name.lock().get_mut(name)
            && Arc::ptr_eq(&open.history, history)
        {
            open.occupied = occupied.map(Box::new);
        }
    }

    pub(crate) fn occupied(&self, is_meant: &dyn Fn(&str) -> bool, count: usize) -> Vec<Occupied> {
        let by_name = self.by_name.lock();
        let occupied = by_name.values().filter_map(|open| open.occupied.as_deref());
        occupied.filter(|occupied| is_meant(&occupied.name)).take(count).cloned().collect()
    }

    pub(crate) fn occupied_rooms(&self) -> Vec<Room> {
        let by_name = self.by_name.lock();
        by_name.values().filter(|open| open.occupied.is_some()).map(|open| open.room.clone()).collect()
    }

    pub(crate) fn room(&self, name: &str) -> Option<Room> {
        self.by_name.lock().get(name).map(|open| open.room.clone())
    }

    pub(crate) fn history(&self, name: &str) -> Option<SharedHistory> {
        self.by_name.lock().get(name).map(|open| open.history.clone())
    }

    pub(crate) fn names(&self, is_meant: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
        self.by_name.lock().keys().filter(|name| is_meant(name)).cloned().collect()
    }

    /// Returns the channel's name if it's open and its history satisfies `is_meant`.
    pub(crate) fn find(&self, name: &str, is_meant: impl FnOnce(&History) -> bool) -> Option<Arc<str>> {
        let by_name = self.by_name.lock();
        let (name, open) = by_name.get_key_value(name)?;
        if is_meant(&open.history.lock()) { Some(name.clone()) } else { None }
    }
}
