//! Checks and applies [`PusherLimits`], and measures events.

use dunlin::{Error, Result};
use dunlin_channels::{Body, ChannelRules, Item, PAGE_LEN_MAX};
use serde_json::value::{RawValue, to_raw_value};

use super::PusherLimits;
use crate::http_services::SetupError;

impl PusherLimits {
    pub(super) fn check(&self) -> Result<(), SetupError> {
        let ranges = [
            ("event_name_len_max", self.event_name_len_max, 1_024),
            // Escapes can double it, and an item has to fit in a page.
            ("event_data_len_max", self.event_data_len_max.len(), PAGE_LEN_MAX / 2),
            ("events_per_request_max", self.events_per_request_max, 1_000),
            // Each subscriber gets all users in one message.
            ("user_info_len_max", self.user_info_len_max.len(), 16 << 10),
            ("presence_users_max", self.presence_users_max, 10_000),
            // A connection's clock has millisecond resolution.
            ("client_events_per_second_max", self.client_events_per_second_max, 1_000),
            ("subscriptions_max", self.subscriptions_max, 10_000),
        ];

        for (name, value, max) in ranges {
            if !(1..=max).contains(&value) {
                return Err(SetupError::Limit { name, max });
            }
        }

        if self.connections_max.0 == Some(0) {
            return Err(SetupError::Limit { name: "connections_max", max: u32::MAX as usize });
        }
        Ok(())
    }

    /// Adds the limits that a channel's node enforces.
    pub(super) fn apply(&self, rules: ChannelRules) -> ChannelRules {
        // Lower limits are left to the gate. Applying one here would also lower the rate limit on opening
        // channels.
        let subscriptions_max = self.subscriptions_max.max(Self::default().subscriptions_max);
        rules.subscriptions_max(subscriptions_max).adapter_limits(
            self.event_name_len_max,
            self.user_info_len_max.len(),
            self.presence_users_max,
        )
    }

    /// The item for an event. As with Pusher, the quotes and escapes of a string do not count.
    pub(super) fn item(&self, name: String, mut data: Box<RawValue>) -> Result<Item> {
        let name_max = self.event_name_len_max;
        let data_max = self.event_data_len_max.len();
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
