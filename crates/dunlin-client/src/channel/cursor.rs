//! A subscription's position and unread items. Pure logic that decides which items to deliver and when to
//! resubscribe.
//!
//! Invariants: only erased items are missing between two queued ones, unless a [`SubscriptionEvent::Reset`]
//! is between them; the queue exceeds its limit by one response at most.

use std::collections::VecDeque;

use super::values::{ChannelItem, ChannelPosition, ChannelResponse, SubscriptionEvent};

/// Whether the client must resubscribe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(super) enum Next {
    Continue,
    Subscribe,
}

#[derive(Debug)]
pub(super) struct Cursor {
    /// The position after the last queued entry.
    newest: Option<ChannelPosition>,
    /// The position before the first queued entry.
    read: Option<ChannelPosition>,
    queue: VecDeque<SubscriptionEvent>,
    queue_len_max: usize,
    /// Whether a push or response was dropped because the queue was full. Later ones are dropped too, until
    /// the application has drained half the queue.
    is_behind: bool,
    has_more: bool,
}

impl Cursor {
    pub(super) fn new(since: Option<ChannelPosition>, queue_len_max: usize) -> Self {
        let queue_len_max = queue_len_max.max(1);
        let queue = VecDeque::new();
        Self { newest: since, read: since, queue, queue_len_max, is_behind: false, has_more: false }
    }

    /// The `since` argument for the next `subscribe`.
    pub(super) const fn since(&self) -> Option<ChannelPosition> {
        self.newest
    }

    /// The application's read position.
    pub(super) const fn read(&self) -> Option<ChannelPosition> {
        self.read
    }

    /// Whether there are more pages to fetch.
    pub(super) const fn has_more(&self) -> bool {
        self.has_more
    }

    /// Handles the response to a call with the current [`since`](Self::since). The next page is due when the
    /// queue has room for it.
    pub(super) fn handle_response(&mut self, response: ChannelResponse) -> Next {
        let ChannelResponse { position, items, recovered, has_more, is_cut } = response;
        self.has_more = has_more;
        let is_known = self.newest == Some(position) && recovered == Some(true);
        if !is_known && self.takes_more() {
            if self.newest.is_some() && recovered != Some(true) {
                self.queue.push_back(SubscriptionEvent::Reset);
            }
            if is_cut {
                self.queue.push_back(SubscriptionEvent::Cut);
            }
            self.advance(position, items);
        }
        if has_more && self.takes_more() { Next::Subscribe } else { Next::Continue }
    }

    /// Handles a push that carries an item or just the channel's position. Between a loss notice and the next
    /// response, the caller must ignore pushes, because the channel may have restarted.
    pub(super) fn handle_push(&mut self, position: ChannelPosition, item: Option<ChannelItem>) -> Next {
        let Some(newest) = self.newest else { return Next::Continue };
        if self.is_behind || newest.covers(position) {
            return Next::Continue;
        }

        let Some(item) = item else { return Next::Subscribe };
        if !position.follows(newest) {
            return Next::Subscribe;
        }
        if self.takes_more() {
            self.advance(position, [item]);
        }
        Next::Continue
    }

    /// Handles an ephemeral event, with the same precondition as [`handle_push`](Self::handle_push). These
    /// events may only fill half the queue, so they can't crowd out items.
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

    /// Queues the items up to a position. An erasure notice removes the unread items it covers.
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
