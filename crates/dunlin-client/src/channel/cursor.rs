//! The position of one subscription and its unread items. Pure: it decides which items the program gets, and when `subscribe` is due again.
//!
//! Invariants: only erased items are missing between two queued ones, unless a [`SubscriptionEvent::Reset`] is
//! between them; the queue exceeds its limit by one answer at most.

use std::collections::VecDeque;

use super::values::{Answer, ChannelItem, ChannelPosition, SubscriptionEvent};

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
    queue: VecDeque<SubscriptionEvent>,
    queue_len_max: usize,
    /// Whether a push or an answer was ignored because the queue was full. All are ignored then, until the program has read half of it.
    is_behind: bool,
    has_more: bool,
}

impl Cursor {
    pub(super) fn new(since: Option<ChannelPosition>, queue_len_max: usize) -> Self {
        let queue_len_max = queue_len_max.max(1);
        let queue = VecDeque::new();
        Self { newest: since, read: since, queue, queue_len_max, is_behind: false, has_more: false }
    }

    /// The argument `since` of the next `subscribe`.
    pub(super) const fn since(&self) -> Option<ChannelPosition> {
        self.newest
    }

    /// The position up to which the program has read.
    pub(super) const fn read(&self) -> Option<ChannelPosition> {
        self.read
    }

    /// Whether the channel has pages that the queue lacks.
    pub(super) const fn has_more(&self) -> bool {
        self.has_more
    }

    /// Handles the answer of a call with the current [`since`](Self::since). The next page is due when the
    /// queue has room for it.
    pub(super) fn handle_answer(&mut self, answer: Answer) -> Next {
        let Answer { position, items, recovered, has_more, is_cut } = answer;
        self.has_more = has_more;
        let is_known = self.newest == Some(position) && recovered == Some(true);
        if !is_known && self.takes_more() {
            if self.newest.is_some() && recovered != Some(true) {
                self.queue.push_back(SubscriptionEvent::Reset);
            }
            self.queue.extend(is_cut.then_some(SubscriptionEvent::Cut));
            self.advance(position, items);
        }
        if has_more && self.takes_more() { Next::Subscribe } else { Next::Continue }
    }

    /// Handles a push with an item, or with only the channel's position. Between a notice of a loss and the next answer the caller must ignore pushes:
    /// they may be of a channel that has started again.
    pub(super) fn handle_push(&mut self, position: ChannelPosition, item: Option<ChannelItem>) -> Next {
        let Some(newest) = self.newest.filter(|_| !self.is_behind) else { return Next::Continue };
        if newest.covers(position) {
            return Next::Continue;
        }
        let Some(item) = item.filter(|_| position.follows(newest)) else { return Next::Subscribe };
        if self.takes_more() {
            self.advance(position, [item]);
        }
        Next::Continue
    }

    /// Handles a passing event, under the same condition as [`handle_push`](Self::handle_push). Such events
    /// fill only half of the queue, so that they do not displace items.
    pub(super) fn handle_passing(&mut self, event: ChannelItem) -> Next {
        if self.newest != Some(event.position) {
            return self.handle_push(event.position, None);
        }
        if !self.is_behind && self.queue.len() < self.queue_len_max.div_ceil(2) {
            self.queue.push_back(SubscriptionEvent::Passing(event));
        }
        Next::Continue
    }

    /// Takes the oldest entry of the queue.
    pub(super) fn pop(&mut self) -> Option<(SubscriptionEvent, Next)> {
        let event = self.queue.pop_front()?;
        match &event {
            _ if self.queue.is_empty() => self.read = self.newest,
            SubscriptionEvent::Item(item) | SubscriptionEvent::Passing(item) => {
                self.read = Some(item.position);
            }
            SubscriptionEvent::Erased(erasure) => self.read = Some(erasure.position),
            SubscriptionEvent::Reset | SubscriptionEvent::Cut => {}
        }
        let catches_up = self.is_behind && self.queue.len() <= self.queue_len_max / 2;
        self.is_behind &= !catches_up;
        Some((event, if catches_up { Next::Subscribe } else { Next::Continue }))
    }

    /// Queues the items up to a position. A notice of an erasure removes the unread items that it covers.
    fn advance(&mut self, position: ChannelPosition, items: impl IntoIterator<Item = ChannelItem>) {
        for event in items.into_iter().filter_map(SubscriptionEvent::of_item) {
            if let SubscriptionEvent::Erased(erasure) = &event {
                self.queue.retain(
                    |unread| !matches!(unread, SubscriptionEvent::Item(item) if erasure.covers(item.position)),
                );
            }
            self.queue.push_back(event);
        }
        self.newest = Some(position);
        if self.queue.is_empty() {
            self.read = self.newest;
        }
    }

    fn takes_more(&mut self) -> bool {
        self.is_behind |= self.queue.len() >= self.queue_len_max;
        !self.is_behind
    }
}

#[cfg(test)]
mod tests;
