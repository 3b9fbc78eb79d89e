//! Per-application limits ([`PusherLimits`]), and how event size is measured.

use dunlin::{Error, Result};
use dunlin_channels::{Body, ChannelRules, Item, PAGE_LEN_MAX};
use serde_json::value::{RawValue, to_raw_value};

/// Default limit on channels per connection.
const SUBSCRIPTIONS_DEFAULT: usize = 1_000;

/// Per-application limits for [`Pusher::limits`](crate::Pusher::limits). Each is at least 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct PusherLimits {
    /// Event name length in bytes. Default 200, at most 1,024.
    pub event_name_len_max: usize,
    /// Event data length in bytes, as clients receive it. Default 64 KiB, at most 128 KiB.
    pub event_data_len_max: usize,
    /// Events per batch, or channels per event. Default 100, at most 1,000.
    pub events_per_request_max: usize,
    /// Bytes in a `user_info`. Default 1 KiB, at most 16 KiB.
    pub user_info_len_max: usize,
    /// Users in a presence channel. Default 1,000, at most 10,000.
    pub presence_users_max: usize,
    /// Client events per second per connection. Default 10, at most 1,000.
    pub client_events_per_second_max: usize,
    /// Channels per connection. Default 1,000, at most 10,000.
    pub subscriptions_max: usize,
    /// Connections on one node. Default: no limit.
    pub connections_max: Option<usize>,
}

impl Default for PusherLimits {
    fn default() -> Self {
        Self {
            event_name_len_max: 200,
            event_data_len_max: 64 << 10,
            events_per_request_max: 100,
            user_info_len_max: 1 << 10,
            presence_users_max: 1_000,
            client_events_per_second_max: 10,
            subscriptions_max: SUBSCRIPTIONS_DEFAULT,
            connections_max: None,
        }
    }
}

impl PusherLimits {
    /// Returns the name and maximum of the first out-of-range limit.
    #[must_use]
    pub fn out_of_range(mut self) -> Option<(&'static str, usize)> {
        let is_invalid = |(name, value, max): (_, &mut usize, usize)| {
            (!(1..=max).contains(&*value)).then_some((name, max))
        };
        self.ranges().into_iter().find_map(is_invalid)
    }

    pub(super) fn clamped(mut self) -> Self {
        for (_, value, max) in self.ranges() {
            *value = (*value).clamp(1, max);
        }
        self.connections_max = self.connections_max.map(|max| max.max(1));
        self
    }

    const fn ranges(&mut self) -> [(&'static str, &mut usize, usize); 7] {
        [
            ("event_name_len_max", &mut self.event_name_len_max, 1_024),
            // Escapes can double it, and an item has to fit in a page.
            ("event_data_len_max", &mut self.event_data_len_max, PAGE_LEN_MAX / 2),
            ("events_per_request_max", &mut self.events_per_request_max, 1_000),
            // Each subscriber gets all users in one message.
            ("user_info_len_max", &mut self.user_info_len_max, 16 << 10),
            ("presence_users_max", &mut self.presence_users_max, 10_000),
            // A connection's clock has millisecond resolution.
            ("client_events_per_second_max", &mut self.client_events_per_second_max, 1_000),
            ("subscriptions_max", &mut self.subscriptions_max, 10_000),
        ]
    }

    /// Adds the limits that a channel's node enforces.
    pub(super) fn apply(&self, rules: ChannelRules) -> ChannelRules {
        // Lower limits are left to the gate. Applying one here would also lower the rate limit on opening
        // channels.
        rules.subscriptions_max(self.subscriptions_max.max(SUBSCRIPTIONS_DEFAULT)).entrance_limits(
            self.event_name_len_max,
            self.user_info_len_max,
            self.presence_users_max,
        )
    }

    /// The item for an event. As with Pusher, the quotes and escapes of a string do not count.
    pub(super) fn item(&self, name: String, mut data: Box<RawValue>) -> Result<Item> {
        let name_max = self.event_name_len_max;
        let data_max = self.event_data_len_max;
        if !(1..=name_max).contains(&name.len()) || name.contains(|sign: char| sign.is_ascii_control()) {
            let message =
                format!("the event name must be 1 to {name_max} bytes long, without control characters");
            return Err(Error::bad_request(message));
        }
        // Most events are short enough even with their escapes, and need not be parsed.
        if data.get().len() > data_max {
            let text = dunlin_wire::parse_json::<String>(data.get().as_bytes()).ok();
            let len = text.as_ref().map_or_else(|| data.get().len(), String::len);
            if len > data_max {
                let message = format!("the event data is {len} bytes long; the limit is {data_max}");
                return Err(Error::new(413, message));
            }
            // Re-encoding drops optional escapes, which could make the item too long for a page.
            data = to_raw_value(&text).unwrap_or(data);
        }
        Ok(Item::new(name, Body::Json(data)))
    }
}
