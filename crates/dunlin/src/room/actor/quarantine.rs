//! [`Quarantine`]: keeps a moving room from blocking this node again with each retry of its move.
//!
//! Decoding a room can run its code, and on Node a loop there blocks all rooms. The previous host times out
//! and retries before that ends, and its other rooms' retries queue up behind those. So one room's reads run
//! one at a time, and a strike rejects the ones that follow.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// How long a strike rejects further reads. It outlasts the retries of one move.
const DURATION_MS: u64 = 15_000;

/// One service's incoming rooms that are being read, or were struck recently.
#[derive(Default)]
pub(in crate::room) struct Quarantine {
    /// Each key's lock is held during a read.
    reading: Mutex<HashMap<Arc<str>, Arc<Mutex<()>>>>,
    struck_at_ms: Mutex<HashMap<Arc<str>, u64>>,
}

impl Quarantine {
    /// Waits for earlier reads of the room, then runs `read`, unless the room is in quarantine.
    pub(super) fn admit<T>(&self, key: &Arc<str>, now_ms: u64, read: impl FnOnce() -> T) -> Option<T> {
        let lock = self.reading.lock().entry(key.clone()).or_default().clone();
        let guard = lock.lock();
        let is_struck = self.struck_at_ms.lock().get(key).is_some_and(|at_ms| is_recent(*at_ms, now_ms));
        let result = if is_struck { None } else { Some(read()) };
        drop(guard);

        // References are only added and dropped under the map's lock, so the last read removes the entry.
        let mut reading = self.reading.lock();
        if Arc::strong_count(&lock) == 2 {
            reading.remove(key);
        }
        drop(lock);
        drop(reading);
        result
    }

    /// Records a strike. Call it within the read that has earned it.
    pub(super) fn handle_strike(&self, key: &Arc<str>, now_ms: u64) {
        let mut struck_at_ms = self.struck_at_ms.lock();
        struck_at_ms.retain(|_, at_ms| is_recent(*at_ms, now_ms));
        struck_at_ms.insert(key.clone(), now_ms);
    }
}

const fn is_recent(at_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(at_ms) < DURATION_MS
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_strike_rejects_only_its_room_and_only_for_a_while() {
        let quarantine = Quarantine::default();
        let bad = Arc::from("bad");
        quarantine.handle_strike(&bad, 1_000);

        assert_eq!(quarantine.admit(&Arc::from("good"), 1_000, || 1), Some(1));
        assert_eq!(quarantine.admit(&bad, 999 + DURATION_MS, || 2), None);
        assert_eq!(quarantine.admit(&bad, 1_000 + DURATION_MS, || 3), Some(3));
        assert!(quarantine.reading.lock().is_empty());
    }

    #[test]
    fn a_retry_that_arrives_before_the_strike_is_rejected_too() {
        let quarantine = Quarantine::default();
        let key = Arc::from("bad");

        thread::scope(|scope| {
            let retry = quarantine.admit(&key, 0, || {
                let retry = scope.spawn(|| quarantine.admit(&key, 2_000, || ()));
                while Arc::strong_count(&quarantine.reading.lock()[&key]) < 3 {
                    thread::yield_now();
                }
                quarantine.handle_strike(&key, 5_000);
                retry
            });
            assert_eq!(retry.unwrap().join().unwrap(), None);
        });
        assert!(quarantine.reading.lock().is_empty());
    }
}
