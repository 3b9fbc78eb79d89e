//! Tracks *stalled* channels, which can't get their new items from the store, so that members don't assume
//! they're up to date.
//!
//! A stalled channel rejects `subscribe`, and sends its members `$room.lost` once. Clients
//! then resubscribe until that succeeds. They stay members meanwhile, so presence doesn't change. If the
//! channel moves, its next node sends `$room.lost` again after its first read, which ends their backoff.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use tokio::time::Instant;

use crate::limits::{BLOCK_TIME, STALL_NOTICE_DELAY, STALL_TIME};

#[derive(Default)]
pub(crate) struct Stalls {
    has_polled: bool,
    /// When polls started failing, and the latest error.
    down: Option<(Instant, String)>,
    /// When each channel started failing to catch up, even though polls work.
    failing: HashMap<Arc<str>, Instant>,
    /// The channels and namespaces whose queued items the store can't publish.
    blocked: HashMap<String, Block>,
    notified: HashSet<Arc<str>>,
}

struct Block {
    since: Instant,
    last_listed: Instant,
}

impl Stalls {
    /// Records a poll's result, and returns whether the previous poll failed.
    pub(crate) fn handle_poll(&mut self, began: Instant, error: Option<String>) -> bool {
        let since = self.down.take().map(|(since, _)| since);
        self.has_polled = true;
        self.down = error.map(|error| (since.unwrap_or(began), error));
        if self.down.is_none() && since.is_some() {
            self.forget_ended_notices();
        }
        since.is_some()
    }

    pub(crate) fn last_poll(&self) -> Option<Result<(), String>> {
        if !self.has_polled {
            return None;
        }
        match &self.down {
            Some((_, error)) => Some(Err(error.clone())),
            None => Some(Ok(())),
        }
    }

    pub(crate) fn handle_read(&mut self, began: Instant, name: &Arc<str>, has_failed: bool) {
        if has_failed {
            self.failing.entry(name.clone()).or_insert(began);
        } else if self.failing.remove(name).is_some() && self.since(name).is_none() {
            self.notified.remove(name);
        }
    }

    /// Records what a successful poll has [listed as blocked](crate::HistoryStore::blocked).
    pub(crate) fn handle_blocked(&mut self, now: Instant, names: Vec<String>) {
        for name in names {
            self.blocked.entry(name).or_insert(Block { since: now, last_listed: now }).last_listed = now;
        }
    }

    /// Forgets the channels that have closed, and the blocks that have ended.
    pub(crate) fn retain(&mut self, now: Instant, is_open: impl Fn(&str) -> bool) {
        self.failing.retain(|name, _| is_open(name));
        self.blocked.retain(|_, block| now < block.last_listed + BLOCK_TIME);
        self.notified.retain(|name| is_open(name));
        self.forget_ended_notices();
    }

    fn forget_ended_notices(&mut self) {
        let mut notified = std::mem::take(&mut self.notified);
        notified.retain(|name| self.since(name).is_some());
        self.notified = notified;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.down.is_none() && self.failing.is_empty() && self.blocked.is_empty()
    }

    pub(crate) fn is_stalled(&self, now: Instant, name: &str) -> bool {
        self.since(name).is_some_and(|since| now >= since + STALL_TIME)
    }

    /// Whether to notify the channel's members now. Returns `true` once per stall.
    pub(crate) fn take_notice(&mut self, now: Instant, name: &Arc<str>) -> bool {
        self.since(name).is_some_and(|since| now >= since + STALL_TIME + STALL_NOTICE_DELAY)
            && self.notified.insert(name.clone())
    }

    fn since(&self, name: &str) -> Option<Instant> {
        let (namespace, _) = name.split_once(':').unwrap_or_default();
        let causes = [
            self.down.as_ref().map(|(since, _)| *since),
            self.failing.get(name).copied(),
            self.blocked.get(name).map(|block| block.since),
            self.blocked.get(namespace).map(|block| block.since),
        ];
        causes.into_iter().flatten().min()
    }
}
