//! One application's event queue. The caller supplies the time.

use std::collections::VecDeque;
use std::sync::Arc;

use super::deferred::Deferred;

/// Maximum number of queued events.
const EVENTS_MAX: usize = 100_000;
/// Maximum total size of queued events.
const BYTES_MAX: usize = 64 << 20;
/// Maximum events per request.
const BATCH_MAX: usize = 100;
/// Maximum total size of a request's events, unless it has only one. Express accepts 100 kB by default.
const BATCH_LEN_MAX: usize = 64 << 10;

/// A bounded queue that counts the events it drops.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Events with their enqueue times.
    events: VecDeque<(u64, Arc<str>)>,
    bytes: usize,
    lost: u64,
    /// Overrides [`BATCH_LEN_MAX`] once the application has rejected a request as too large.
    batch_len_max: Option<usize>,
    /// Number of events at the front that are sent one by one.
    singles: usize,
    /// These count toward the limits too.
    pub(super) deferred: Deferred,
}

impl Queue {
    /// Adds an event. Returns `false` if the queue is full and the event was dropped.
    pub(super) fn push(&mut self, now_ms: u64, event: Arc<str>) -> bool {
        let bytes = self.bytes + self.deferred.bytes + event.len();
        let has_place = self.len() < EVENTS_MAX && bytes <= BYTES_MAX;
        if has_place {
            self.bytes += event.len();
            self.events.push_back((now_ms, event));
        } else {
            self.lost += 1;
        }
        has_place
    }

    /// The events for the next request. They stay queued until [`remove`](Self::remove).
    pub(super) fn batch(&self) -> Vec<Arc<str>> {
        let len_max = self.batch_len_max.unwrap_or(BATCH_LEN_MAX);
        let mut len = 0;
        let fits = |(index, event): &(usize, &Arc<str>)| {
            len += event.len();
            *index == 0 || (self.singles == 0 && len <= len_max)
        };
        let events = self.events.iter().take(BATCH_MAX).map(|(_, event)| event);
        events.enumerate().take_while(fits).map(|(_, event)| event.clone()).collect()
    }

    /// Defers the event at this index.
    pub(super) fn defer(&mut self, now_ms: u64, index: usize, subject: impl Fn(&str) -> &str) {
        let Some((_, event)) = self.events.remove(index) else { return };
        self.bytes -= event.len();
        self.singles -= usize::from(index < self.singles);
        self.deferred.add(now_ms, subject(&event), event.clone());
    }

    /// Defers the events of the next batch that must not overtake a deferred one.
    pub(super) fn defer_followers(&mut self, now_ms: u64, subject: impl Fn(&str) -> &str) {
        let mut index = 0;
        while index < BATCH_MAX
            && let Some((_, event)) = self.events.get(index)
        {
            if self.deferred.has(subject(event)) {
                self.defer(now_ms, index, &subject);
            } else {
                index += 1;
            }
        }
    }

    /// Limits future batches to half this one's size.
    pub(super) fn shorten(&mut self, batch: &[Arc<str>]) {
        self.batch_len_max = Some(batch.iter().map(|event| event.len()).sum::<usize>() / 2);
    }

    /// Sends each of the first `count` events in its own batch.
    pub(super) const fn split(&mut self, count: usize) {
        self.singles = count;
    }

    /// Counts an event that is removed undelivered.
    pub(super) const fn count_lost(&mut self) {
        self.lost += 1;
    }

    /// Removes the first `count` events. If any were lost, `report` creates the event that says so.
    pub(super) fn remove(&mut self, now_ms: u64, count: usize, report: impl FnOnce(u64) -> Arc<str>) {
        let removed = self.events.drain(..count.min(self.events.len()));
        self.bytes -= removed.map(|(_, event)| event.len()).sum::<usize>();
        self.singles = self.singles.saturating_sub(count);
        if self.lost > 0 {
            let report = report(std::mem::take(&mut self.lost));
            self.bytes += report.len();
            self.events.push_back((now_ms, report));
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn len(&self) -> usize {
        self.events.len() + self.deferred.len
    }

    /// When the oldest event was added.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.events.front().map(|(added_ms, _)| *added_ms).into_iter().chain(self.deferred.oldest_ms()).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_do_not_fit_are_reported_at_their_place() {
        let mut queue = Queue::default();
        for number in 0..EVENTS_MAX {
            assert!(queue.push(0, number.to_string().into()));
        }
        assert!(!queue.push(1, "lost".into()) && !queue.push(1, "lost".into()));
        let first = queue.batch();
        assert_eq!((first.len(), &*first[99]), (BATCH_MAX, "99"));
        queue.remove(2, first.len(), |count| format!("{count} lost").into());
        assert!(queue.push(3, "next".into()));
        let last: Vec<_> = queue.events.iter().rev().take(3).map(|(_, event)| &**event).collect();
        assert_eq!(last, ["next", "2 lost", &(EVENTS_MAX - 1).to_string()]);
    }

    #[test]
    fn batch_is_limited_by_its_length_and_has_at_least_one_event() {
        let mut queue = Queue::default();
        for len in [BATCH_LEN_MAX + 1].into_iter().chain([BATCH_LEN_MAX / 8; 30]) {
            queue.push(0, "x".repeat(len).into());
        }
        let next = |queue: &mut Queue| {
            let count = queue.batch().len();
            queue.remove(0, count, |_| "lost".into());
            count
        };
        assert_eq!([next(&mut queue), next(&mut queue)], [1, 8]);
        queue.shorten(&queue.batch());
        queue.split(2);
        assert_eq!([(); 4].map(|()| next(&mut queue)), [1, 1, 4, 4]);
    }

    #[test]
    fn long_events_are_limited_by_their_length() {
        let (mut queue, long) = (Queue::default(), Arc::<str>::from("x".repeat(BYTES_MAX / 4)));
        assert_eq!((0..9).filter(|_| queue.push(0, long.clone())).count(), 4);
        queue.remove(0, 2, |_| "lost".into());
        assert_eq!(queue.bytes, BYTES_MAX / 2 + 4);
    }
}
