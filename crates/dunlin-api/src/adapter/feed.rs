//! A protocol adapter's subscription. [`Feed`] decides which pushes reach the client and when to resubscribe,
//! so the connection survives a lost channel.
//!
//! Invariant: between `subscribe` responses, the client receives each item after its position once, in order.

use dunlin::internal::adapter::Effects;
use dunlin::{ChannelPosition, Error};
use dunlin_channels::SERVICE_PREFIX;
use dunlin_wire::Millis;
use serde::Serialize;

use crate::adapter::pushes::{Item, News, Page};

/// Initial and maximum backoff after `subscribe` fails. Half of each delay is jitter.
const PAUSE_MIN_MS: u64 = 100;
const PAUSE_MAX_MS: u64 = 3_200;

#[derive(Debug)]
pub(crate) struct Feed {
    /// The channel, as `namespace:key`.
    pub(crate) channel: Box<str>,
    pub(crate) position: Option<ChannelPosition>,
    state: State,
    failures: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// `subscribe` is due at this time.
    Due(Millis),
    /// The call with this ID is in flight. `is_stale` means the channel may have been lost after responding.
    Asking { id: u64, is_stale: bool },
    /// Pushes are forwarded to the client.
    Live,
}

#[derive(Serialize)]
struct Subscribe<'a, T> {
    key: &'a str,
    since: Option<ChannelPosition>,
    last: Option<u32>,
    data: &'a T,
    pages: bool,
}

/// Whether the error is transient.
pub(crate) fn is_temporary(error: &Error) -> bool {
    error.code() == Error::RATE_LIMITED || error.code() >= Error::CLOSED
}

impl Feed {
    pub(crate) fn new(channel: impl Into<Box<str>>, since: Option<ChannelPosition>) -> Self {
        Self { channel: channel.into(), position: since, state: State::Due(Millis::ZERO), failures: 0 }
    }

    /// Returns the route of a channel method, and the channel's key.
    pub(crate) fn route(&self, method: &str) -> (String, &str) {
        let (namespace, key) = self.channel.split_once(':').unwrap_or_default();
        ([SERVICE_PREFIX, namespace, ".", method].concat(), key)
    }

    pub(crate) fn is_live(&self) -> bool {
        self.state == State::Live
    }

    /// Whether [`subscribe`](Self::subscribe) is due now. Schedules a tick if it is due later.
    pub(crate) fn is_due(&self, effects: &mut Effects<'_>) -> bool {
        let State::Due(at) = self.state else { return false };
        if at > effects.now {
            effects.wake_by(at);
        }
        at <= effects.now
    }

    pub(crate) fn subscribe(
        &mut self,
        id: u64,
        last: Option<u32>,
        data: &impl Serialize,
        effects: &mut Effects<'_>,
    ) {
        let (route, key) = self.route("subscribe");
        let ask = Subscribe { key, since: self.position, last, data, pages: true };
        effects.call(id, route, serde_json::to_vec(&ask).unwrap_or_default());
        self.state = State::Asking { id, is_stale: false };
    }

    pub(crate) fn awaits(&self, response: u64) -> bool {
        matches!(self.state, State::Asking { id, .. } if id == response)
    }

    /// Records that this page's items were sent to the client.
    pub(crate) fn handle_page(&mut self, page: &Page) {
        let is_behind = page.more || matches!(self.state, State::Asking { is_stale: true, .. });
        self.state = if is_behind { State::Due(Millis::ZERO) } else { State::Live };
        self.position = Some(page.position);
        self.failures = 0;
    }

    /// Schedules a retry of the failed call, with backoff.
    pub(crate) fn handle_failure(&mut self, now: Millis, random: &mut fastrand::Rng) {
        let pause_ms = (PAUSE_MIN_MS << self.failures.min(8)).min(PAUSE_MAX_MS);
        self.state = State::Due(now.plus(random.u64(pause_ms / 2..=pause_ms)));
        self.failures = self.failures.saturating_add(1);
    }

    /// Pushes may be missing.
    pub(crate) fn handle_loss(&mut self) {
        match &mut self.state {
            State::Live => self.state = State::Due(Millis::ZERO),
            State::Asking { is_stale, .. } => *is_stale = true,
            State::Due(_) => {}
        }
    }

    /// Handles a push. Returns its item or ephemeral event if it is next in sequence.
    pub(crate) fn handle_news<'a>(&mut self, news: &'a News) -> Option<&'a Item> {
        let (item, is_passing) = match news {
            News::Item(item) => (item, false),
            News::Passing(item) => (item, true),
            // During a call, this refers to a previous subscription: anything after the join arrives after
            // the response.
            News::Left if !self.is_live() => return None,
            News::Lost | News::Left => {
                self.handle_loss();
                return None;
            }
            News::Removed | News::Bookmarked(_) | News::Member(_) => return None,
        };

        if !self.is_live() {
            return None;
        }
        let position = self.position?;
        let is_next = if is_passing { item.position == position } else { item.position.follows(position) };
        if is_next && item.event.is_some() {
            self.position = Some(item.position);
            return Some(item);
        }
        if !position.covers(item.position) {
            self.handle_loss();
        }
        None
    }
}
