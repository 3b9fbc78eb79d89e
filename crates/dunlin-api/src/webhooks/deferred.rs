//! Events that an otherwise healthy application failed to handle. They are retried here while others proceed.
//! Only events about the same *subject* stay in order, so those wait here too. The caller supplies the time.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use super::retry::FAILED_PATIENCE;

const PATIENCE_MS: u64 = FAILED_PATIENCE.as_secs() * 1_000;
const PAUSE_MIN_MS: u64 = 1_000;
const PAUSE_MAX_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// Each subject's events, with the time each was deferred.
    subjects: HashMap<String, VecDeque<(u64, Arc<str>)>>,
    /// When each subject is retried.
    due: BTreeSet<(u64, String)>,
    pub(super) len: usize,
    pub(super) bytes: usize,
    /// When the application last accepted an event.
    pub(super) accepted_ms: Option<u64>,
    dropped_ms: u64,
}

impl Deferred {
    pub(super) fn has(&self, subject: &str) -> bool {
        self.subjects.contains_key(subject)
    }

    pub(super) fn add(&mut self, now_ms: u64, subject: &str, event: Arc<str>) {
        if !self.has(subject) {
            self.due.insert((now_ms + PAUSE_MIN_MS, subject.to_owned()));
        }
        self.len += 1;
        self.bytes += event.len();
        self.subjects.entry(subject.to_owned()).or_default().push_back((now_ms, event));
    }

    /// The next event to retry. Report the result with `handle_failure` or `remove`.
    pub(super) fn poll(&mut self, now_ms: u64) -> Option<Arc<str>> {
        let (due_ms, _) = self.due.first()?;
        if *due_ms > now_ms {
            return None;
        }

        let (_, subject) = self.due.pop_first()?;
        self.subjects.get(&subject)?.front().map(|(_, event)| event.clone())
    }

    /// Schedules the next retry, or removes the event and returns `true`.
    pub(super) fn handle_failure(&mut self, now_ms: u64, subject: &str, is_stopping: bool) -> bool {
        let Some(&(since_ms, _)) = self.subjects.get(subject).and_then(VecDeque::front) else { return false };
        let is_old = now_ms >= since_ms + PATIENCE_MS;
        // An application that fails every event may have lost its database, so drop its events slowly.
        let is_dropped = if self.accepted_ms.is_some_and(|accepted_ms| accepted_ms >= since_ms) {
            is_old || is_stopping
        } else {
            is_old && now_ms >= self.dropped_ms + PATIENCE_MS
        };
        if is_dropped {
            self.dropped_ms = now_ms;
            self.remove(now_ms, subject);
        } else {
            let pause_ms = now_ms.saturating_sub(since_ms).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS);
            self.due.insert((now_ms + pause_ms, subject.to_owned()));
        }
        is_dropped
    }

    /// Removes a subject's first event. The next one is due immediately.
    pub(super) fn remove(&mut self, now_ms: u64, subject: &str) {
        let Some(events) = self.subjects.get_mut(subject) else { return };
        if let Some((_, event)) = events.pop_front() {
            self.len -= 1;
            self.bytes -= event.len();
        }
        if events.is_empty() {
            self.subjects.remove(subject);
        } else {
            self.due.insert((now_ms, subject.to_owned()));
        }
    }

    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.subjects.values().filter_map(VecDeque::front).map(|(since_ms, _)| *since_ms).min()
    }
}
