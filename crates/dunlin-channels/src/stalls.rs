//! Which channels cannot get their items from the store. Their members must not take them for current.
//!
//! A stalled channel refuses `subscribe`, and its members get `$room.lost` once. Clients of all versions then
//! subscribe again until that succeeds. They stay members meanwhile, so presence does not change. If the
//! channel moves, its next node sends `$room.lost` again after its first read, which ends their backoff.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use tokio::time::Instant;

use crate::limits::{STALL_NOTICE_DELAY, STALL_TIME};

/// The failures of polls and reads on this node.
#[derive(Default)]
pub(crate) struct Stalls {
    has_polled: bool,
    /// When the first of the failing polls began, and the error of the last one.
    down: Option<(Instant, String)>,
    /// Since when each channel has failed to catch up although polls work.
    failing: HashMap<Arc<str>, Instant>,
    notified: HashSet<Arc<str>>,
}

impl Stalls {
    /// Takes the result of a poll, and returns whether the poll before it had failed.
    pub(crate) fn handle_poll(&mut self, began: Instant, error: Option<String>) -> bool {
        let since = self.down.take().map(|(since, _)| since);
        (self.has_polled, self.down) = (true, error.map(|error| (since.unwrap_or(began), error)));
        if self.down.is_none() && since.is_some() {
            self.notified.retain(|name| self.failing.contains_key(name));
        }
        since.is_some()
    }

    /// The result of the last poll; `None` before the first one.
    pub(crate) fn last_poll(&self) -> Option<Result<(), String>> {
        self.has_polled.then(|| self.down.as_ref().map_or(Ok(()), |(_, error)| Err(error.clone())))
    }

    /// A channel has read a page, or has failed to.
    pub(crate) fn handle_read(&mut self, began: Instant, name: &Arc<str>, has_failed: bool) {
        if has_failed {
            self.failing.entry(name.clone()).or_insert(began);
        } else if self.failing.remove(name).is_some() {
            self.notified.remove(name);
        }
    }

    /// Forgets the channels that have ended or moved.
    pub(crate) fn retain(&mut self, is_open: impl Fn(&str) -> bool) {
        self.failing.retain(|name, _| is_open(name));
        self.notified.retain(|name| is_open(name));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.down.is_none() && self.failing.is_empty()
    }

    pub(crate) fn is_stalled(&self, now: Instant, name: &str) -> bool {
        self.since(name).is_some_and(|since| now >= since + STALL_TIME)
    }

    /// Whether the members of a channel have to be notified now. That is so once for each stall.
    pub(crate) fn take_notice(&mut self, now: Instant, name: &Arc<str>) -> bool {
        self.since(name).is_some_and(|since| now >= since + STALL_TIME + STALL_NOTICE_DELAY)
            && self.notified.insert(name.clone())
    }

    fn since(&self, name: &str) -> Option<Instant> {
        self.down.iter().map(|(since, _)| since).chain(self.failing.get(name)).min().copied()
    }
}
