//! The position of one subscription and its unread items. Pure: it decides which items the program gets, and when `subscribe` is due again.
//!
//! Invariants: each queued item follows the one before it, or a [`Received::Reset`]; the queue exceeds its limit by one answer at most.

use std::collections::VecDeque;

use super::values::{Answer, ChannelItem, ChannelPosition, Received};

/// Whether the subscription has to be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(super) enum Next {
    Continue,
    Subscribe,
}

#[derive(Debug)]
pub(super) struct Cursor {
    /// Position after all of the queue.
    newest: Option<ChannelPosition>,
    /// Position before all of the queue.
    read: Option<ChannelPosition>,
    queue: VecDeque<Received>,
    queue_len_max: usize,
    /// Whether a push or an answer was ignored because the queue was full. All are ignored then, until the program has read half of it.
    is_behind: bool,
}

impl Cursor {
    pub(super) fn new(since: Option<ChannelPosition>, queue_len_max: usize) -> Self {
        let queue_len_max = queue_len_max.max(1);
        Self { newest: since, read: since, queue: VecDeque::new(), queue_len_max, is_behind: false }
    }

    /// The argument `since` of the next `subscribe`.
    pub(super) const fn since(&self) -> Option<ChannelPosition> {
        self.newest
    }

    /// The position up to which the program has read.
    pub(super) const fn read(&self) -> Option<ChannelPosition> {
        self.read
    }

    /// Handles the answer of a call with the current [`since`](Self::since).
    pub(super) fn handle_answer(&mut self, answer: Answer) {
        let Answer { position, items, recovered } = answer;
        if self.newest == Some(position) && recovered == Some(true) || !self.takes_more() {
            return;
        }
        if self.newest.is_some() && recovered != Some(true) {
            self.queue.push_back(Received::Reset);
        }
        self.queue.extend(items.into_iter().map(Received::Item));
        self.newest = Some(position);
        if self.queue.is_empty() {
            self.read = self.newest;
        }
    }

    /// Handles a push with an item, or with only the channel's position. Between a notice of a loss and the next answer the caller must ignore pushes:
    /// they may be of a channel that has started again.
    pub(super) fn handle_push(&mut self, position: ChannelPosition, item: Option<ChannelItem>) -> Next {
        let Some(newest) = self.newest.filter(|_| !self.is_behind) else { return Next::Continue };
        let is_older = position.number < newest.number && position.time_us < newest.time_us;
        if is_older || position == newest {
            return Next::Continue;
        }
        let follows =
            position.number.checked_sub(1) == Some(newest.number) && position.time_us > newest.time_us;
        let Some(item) = item.filter(|_| follows) else { return Next::Subscribe };
        if self.takes_more() {
            self.queue.push_back(Received::Item(item));
            self.newest = Some(position);
        }
        Next::Continue
    }

    /// Takes the oldest entry of the queue.
    pub(super) fn pop(&mut self) -> Option<(Received, Next)> {
        let received = self.queue.pop_front()?;
        match &received {
            _ if self.queue.is_empty() => self.read = self.newest,
            Received::Item(item) => self.read = Some(item.position),
            Received::Reset => {}
        }
        let catches_up = self.is_behind && self.queue.len() <= self.queue_len_max / 2;
        self.is_behind &= !catches_up;
        Some((received, if catches_up { Next::Subscribe } else { Next::Continue }))
    }

    fn takes_more(&mut self) -> bool {
        self.is_behind |= self.queue.len() >= self.queue_len_max;
        !self.is_behind
    }
}

#[cfg(test)]
mod tests;
