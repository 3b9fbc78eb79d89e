//! A map with lock striping: entries are spread over many stripes, each with its own lock. Iterating or
//! resizing blocks other threads only for as long as one stripe takes.

use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};

type RandomState = foldhash::fast::RandomState;

/// With a million names, a stripe holds about four thousand, which takes under a millisecond to iterate.
const STRIPES: usize = 256;

pub(crate) type Stripe<V> = HashMap<Arc<str>, V, RandomState>;

pub(crate) struct StripedMap<V> {
    /// Selects a name's stripe. Each stripe uses its own hasher, so that its names spread evenly within it.
    hasher: RandomState,
    stripes: Box<[Mutex<Stripe<V>>]>,
}

impl<V> StripedMap<V> {
    /// Locks the stripe of `name`.
    pub(crate) fn lock(&self, name: &str) -> MutexGuard<'_, Stripe<V>> {
        let hash = self.hasher.hash_one(name);
        let stripe = usize::try_from(hash % STRIPES as u64).unwrap_or_default();
        self.stripes[stripe].lock()
    }

    /// Locks each stripe in turn. The caller must drop each guard before taking the next.
    pub(crate) fn stripes(&self) -> impl Iterator<Item = MutexGuard<'_, Stripe<V>>> {
        self.stripes.iter().map(Mutex::lock)
    }

    pub(crate) fn len(&self) -> usize {
        self.stripes().map(|stripe| stripe.len()).sum()
    }
}

impl<V> Default for StripedMap<V> {
    fn default() -> Self {
        let stripes = (0..STRIPES).map(|_| Mutex::new(HashMap::default())).collect();
        Self { hasher: RandomState::default(), stripes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_has_more_than_a_hundredth_of_many_names() {
        let map = StripedMap::default();
        for number in 0..100_000 {
            let name = format!("room-{number}");
            map.lock(&name).insert(name.into(), number);
        }
        assert_eq!(map.len(), 100_000);
        assert_eq!(map.lock("room-77").get("room-77"), Some(&77));
        let largest = map.stripes().map(|stripe| stripe.len()).max().unwrap();
        assert!(largest < 1_000, "{largest} names behind one lock");
    }
}
