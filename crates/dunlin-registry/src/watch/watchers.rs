//! Indexes a store's watches by key, so that a change only wakes the affected watches.
//!
//! The thread that applies a command calls [`Watchers::mark`] while holding the store's lock, and
//! [`Watchers::wake`] after releasing it.
//!
//! Invariant: when [`Watchers::marked`] returns a revision, every watch with an event up to that revision is
//! marked.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::store::{KeyRange, Revision, Store};

/// The [`Signal`] value for no events since the last read.
const NONE: u64 = u64::MAX;

/// All watches of one store.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    index: Mutex<Index>,
    /// Number of watches, used to skip locking the index when it is zero.
    count: AtomicUsize,
    marked: AtomicU64,
}

/// Watches grouped by range type.
#[derive(Debug, Default)]
struct Index {
    last_id: u64,
    /// Single-key watches.
    keys: HashMap<Bytes, Signals>,
    /// Prefix watches.
    prefixes: HashMap<Bytes, Signals>,
    /// Number of prefixes of each length. Only prefixes of these lengths are looked up.
    prefix_lens: BTreeMap<usize, usize>,
    /// All other watches. Each is compared against every changed key.
    ranges: BTreeMap<u64, (KeyRange, Arc<Signal>)>,
}

type Signals = BTreeMap<u64, Arc<Signal>>;

/// Marks whether a watch's keys have changed.
#[derive(Debug)]
pub(crate) struct Signal {
    /// Revision of the first event since the last read.
    first: AtomicU64,
    wakes: Notify,
}

/// A watch's registration in the index. Removed on drop.
#[derive(Debug)]
pub(crate) struct Registered {
    watchers: Arc<Watchers>,
    signal: Arc<Signal>,
    range: KeyRange,
    id: u64,
}

/// Part of the index to which a range belongs.
enum Kind {
    Key,
    Prefix,
    Range,
}

impl Kind {
    fn of(range: &KeyRange) -> Self {
        match range.end {
            None => Self::Key,
            Some(_) if *range == KeyRange::prefix(range.start.clone()) => Self::Prefix,
            Some(_) => Self::Range,
        }
    }
}

impl Watchers {
    /// Creates an index for a store at the given revision.
    pub(crate) fn at(revision: Revision) -> Arc<Self> {
        Arc::new(Self { marked: AtomicU64::new(revision), ..Self::default() })
    }

    /// Registers a watch. Events that are applied from now on mark it.
    pub(crate) fn register(self: &Arc<Self>, range: KeyRange) -> Registered {
        let signal = Arc::new(Signal { first: AtomicU64::new(NONE), wakes: Notify::new() });
        let id = self.index.lock().insert(&range, &signal);
        self.count.fetch_add(1, Ordering::SeqCst);
        Registered { watchers: self.clone(), signal, range, id }
    }

    /// Marks the watches affected by the store's last revision, and adds those that need waking to `woken`.
    pub(crate) fn mark(&self, store: &Store, woken: &mut Vec<Arc<Signal>>) {
        let revision = store.revision();
        if self.count.load(Ordering::SeqCst) > 0 {
            let index = self.index.lock();
            for event in store.last_events() {
                index.find(&event.entry.key, |signal| signal.mark(revision, woken));
            }
        }
        self.marked.fetch_max(revision, Ordering::Release);
    }

    /// Marks all watches, because the store was replaced and the events in between are unknown.
    pub(crate) fn mark_all(&self, revision: Revision, woken: &mut Vec<Arc<Signal>>) {
        self.index.lock().for_each(|signal| signal.mark(0, woken));
        self.marked.store(revision, Ordering::Release);
    }

    /// Wakes marked watches.
    pub(crate) fn wake(woken: Vec<Arc<Signal>>) {
        for signal in woken {
            signal.wakes.notify_one();
        }
    }

    /// Revision up to which all watches are marked.
    pub(crate) fn marked(&self) -> u64 {
        self.marked.load(Ordering::Acquire)
    }
}

impl Index {
    fn insert(&mut self, range: &KeyRange, signal: &Arc<Signal>) -> u64 {
        self.last_id += 1;
        let id = self.last_id;
        let signal = signal.clone();
        match Kind::of(range) {
            Kind::Key => drop(self.keys.entry(range.start.clone()).or_default().insert(id, signal)),
            Kind::Prefix => {
                let signals = self.prefixes.entry(range.start.clone()).or_default();
                if signals.is_empty() {
                    *self.prefix_lens.entry(range.start.len()).or_default() += 1;
                }
                signals.insert(id, signal);
            }
            Kind::Range => drop(self.ranges.insert(id, (range.clone(), signal))),
        }
        id
    }

    fn remove(&mut self, range: &KeyRange, id: u64) {
        match Kind::of(range) {
            Kind::Key => drop(remove(&mut self.keys, &range.start, id)),
            Kind::Prefix => {
                let len = range.start.len();
                if remove(&mut self.prefixes, &range.start, id)
                    && let Some(count) = self.prefix_lens.get_mut(&len)
                {
                    *count -= 1;
                    if *count == 0 {
                        self.prefix_lens.remove(&len);
                    }
                }
            }
            Kind::Range => drop(self.ranges.remove(&id)),
        }
    }

    /// Calls `found` for each watch affected by a change to `key`.
    fn find(&self, key: &[u8], mut found: impl FnMut(&Arc<Signal>)) {
        self.keys.get(key).into_iter().flat_map(BTreeMap::values).for_each(&mut found);
        for len in self.prefix_lens.keys() {
            let Some(prefix) = key.get(..*len) else { break };
            self.prefixes.get(prefix).into_iter().flat_map(BTreeMap::values).for_each(&mut found);
        }
        let ranges = self.ranges.values().filter(|(range, _)| range.contains(key));
        ranges.for_each(|(_, signal)| found(signal));
    }

    fn for_each(&self, mut each: impl FnMut(&Arc<Signal>)) {
        self.keys.values().chain(self.prefixes.values()).flat_map(BTreeMap::values).for_each(&mut each);
        self.ranges.values().for_each(|(_, signal)| each(signal));
    }
}

/// Removes a watch. Returns whether it was the last for its key or prefix.
fn remove(signals: &mut HashMap<Bytes, Signals>, start: &Bytes, id: u64) -> bool {
    let Some(of_start) = signals.get_mut(start) else { return false };
    of_start.remove(&id);
    let is_last = of_start.is_empty();
    if is_last {
        signals.remove(start);
    }
    is_last
}

impl Signal {
    fn mark(self: &Arc<Self>, revision: Revision, woken: &mut Vec<Arc<Self>>) {
        // A watch that is already marked has been woken and hasn't read since.
        if self.first.fetch_min(revision, Ordering::AcqRel) == NONE {
            woken.push(self.clone());
        }
    }
}

impl Registered {
    /// Takes the mark: the revision of the first event since the last call, if there was one.
    pub(crate) fn take(&self) -> Option<u64> {
        match self.signal.first.swap(NONE, Ordering::AcqRel) {
            NONE => None,
            revision => Some(revision),
        }
    }

    /// Waits until the watch is woken. A wakeup that arrives with no waiter is stored for the next call.
    pub(crate) async fn woken(&self) {
        self.signal.wakes.notified().await;
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.watchers.index.lock().remove(&self.range, self.id);
        self.watchers.count.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::{Command, Operation, Put};

    fn put(store: &mut Store, key: &str) {
        let put = Put { key: key.to_owned().into(), ..Put::default() };
        let command = Command { operation: Some(Operation::Put(put)), ..Command::default() };
        store.apply(store.applied() + 1, &command).unwrap();
    }

    fn any_range() -> impl Strategy<Value = KeyRange> {
        prop_oneof![
            "[ab]{1,3}".prop_map(KeyRange::key),
            "[ab]{0,3}".prop_map(KeyRange::prefix),
            ("[ab]{0,3}", "[ab]{0,3}").prop_map(|(start, end)| KeyRange::between(start, end)),
        ]
    }

    proptest! {
        #[test]
        fn a_change_marks_the_watches_of_its_key_and_no_others(
            ranges in prop::collection::vec((any_range(), any::<bool>()), 0..12),
            keys in prop::collection::vec("[ab]{1,4}", 1..5),
        ) {
            let (watchers, mut store) = (Watchers::at(0), Store::new());
            let all: Vec<_> = ranges.into_iter().map(|(range, stays)| (watchers.register(range), stays)).collect();
            let watches: Vec<_> = all.into_iter().filter_map(|(watch, stays)| stays.then_some(watch)).collect();
            for key in &keys {
                put(&mut store, key);
                watchers.mark(&store, &mut Vec::new());
            }
            for watch in &watches {
                let first = keys.iter().zip(1..).find(|(key, _)| watch.range.contains(key.as_bytes()));
                prop_assert_eq!(watch.take(), first.map(|(_, revision)| revision));
            }
            drop(watches);
            let index = watchers.index.lock();
            prop_assert!(index.keys.is_empty() && index.prefixes.is_empty() && index.ranges.is_empty());
            prop_assert!(index.prefix_lens.is_empty());
        }
    }

    #[test]
    fn a_watch_is_woken_once_until_it_reads() {
        let (watchers, mut store) = (Watchers::at(0), Store::new());
        let watch = watchers.register(KeyRange::key("a"));
        let mut woken = Vec::new();
        for _ in 0..3 {
            put(&mut store, "a");
            watchers.mark(&store, &mut woken);
        }
        assert_eq!((woken.len(), watch.take(), watch.take()), (1, Some(1), None));
        put(&mut store, "a");
        watchers.mark(&store, &mut woken);
        assert_eq!((woken.len(), watch.take(), watchers.marked()), (2, Some(4), 4));
    }
}
