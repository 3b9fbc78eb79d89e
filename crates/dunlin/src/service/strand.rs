//! Which channel a call or a push belongs to. Each channel of a session is a strand with an order of its own.
//!
//! A gate may be built without `dunlin-channels`, so this reads routes and payloads as
//! `docs/protocol/channels.md` describes them. Read next: `call_order.rs`.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use dunlin_wire::sync::SYNC_METHOD;
use serde::Deserialize;

use super::entry::RouteEntry;

/// Prefix of the services whose rooms are channels.
pub(crate) const CHANNEL_PREFIX: &str = "$channel:";

/// Hashes of a channel's name. Two channels of a session that have the same ones share their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Strand {
    pub(crate) namespace: u32,
    key: u32,
}

/// A call of a client to a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChannelCall {
    pub(crate) strand: Strand,
    pub(crate) method: ChannelMethod,
}

/// The effect of such a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChannelMethod {
    Subscribe,
    Unsubscribe,
    /// Sends an item or an event, or changes the member's info.
    Write,
    Other,
}

impl ChannelMethod {
    /// Whether the call begins or ends a subscription.
    pub(crate) const fn changes_subscription(self) -> bool {
        matches!(self, Self::Subscribe | Self::Unsubscribe)
    }
}

impl Strand {
    fn new(namespace: &str, key: &str) -> Self {
        let hash = |text| {
            let [a, b, c, d, ..] =
                BuildHasherDefault::<DefaultHasher>::default().hash_one(text).to_le_bytes();
            u32::from_le_bytes([a, b, c, d])
        };
        Self { namespace: hash(namespace), key: hash(key) }
    }

    /// The strand of a room, if it is a channel.
    pub(crate) fn of_room(service: &str, key: &str) -> Option<Self> {
        Some(Self::new(service.strip_prefix(CHANNEL_PREFIX)?, key))
    }

    /// The strand of a push with an item of a channel, or with the end of a subscription.
    pub(crate) fn of_push(route: &str, body: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct OfChannel {
            channel: String,
        }
        #[derive(Deserialize)]
        struct OfRoom {
            service: String,
            room: String,
        }

        match route.split_once('.')?.0 {
            "$channel" => {
                let OfChannel { channel } = serde_json::from_slice(body).ok()?;
                channel.split_once(':').map(|(namespace, key)| Self::new(namespace, key))
            }
            "$room" => {
                let OfRoom { service, room } = serde_json::from_slice(body).ok()?;
                Self::of_room(&service, &room)
            }
            _ => None,
        }
    }
}

impl ChannelCall {
    /// `None` for calls to other services, and for those that have no order.
    #[inline]
    pub(crate) fn of(entry: &RouteEntry, body: &[u8]) -> Option<Self> {
        let is_ordered = entry.name().starts_with(CHANNEL_PREFIX) && !entry.is_concurrent();
        is_ordered.then(|| Self::read(entry.name(), body))
    }

    pub(super) fn read(route: &str, body: &[u8]) -> Self {
        let (service, method) = route.rsplit_once('.').unwrap_or_default();
        let method = match method {
            "subscribe" => ChannelMethod::Subscribe,
            "unsubscribe" => ChannelMethod::Unsubscribe,
            "send" | "pass" | "set_info" => ChannelMethod::Write,
            _ => ChannelMethod::Other,
        };
        let namespace = service.strip_prefix(CHANNEL_PREFIX).unwrap_or_default();
        // The channel refuses a payload without a key.
        Self { strand: Strand::new(namespace, &channel_key(route, body).unwrap_or_default()), method }
    }
}

/// The key in the payload of a call, if the call is for a channel.
pub(super) fn channel_key(route: &str, body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Keyed {
        key: String,
    }
    #[derive(Deserialize)]
    struct Synced {
        room: String,
    }

    let (_, method) = route.strip_prefix(CHANNEL_PREFIX)?.rsplit_once('.')?;
    if body.trim_ascii_start().starts_with(b"[") {
        // Serde also reads the fields of a payload from an array, in which the key is the first.
        let fields: Vec<serde_json::Value> = serde_json::from_slice(body).ok()?;
        return fields.first()?.as_str().map(str::to_owned);
    }
    if method == SYNC_METHOD {
        return serde_json::from_slice(body).ok().map(|Synced { room }| room);
    }
    serde_json::from_slice(body).ok().map(|Keyed { key }| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_pushes_and_the_room_of_a_channel_have_one_lane_however_the_key_is_written() {
        let pond = Strand::of_room("$channel:chat", "a:pond");
        let calls = [
            ("send", r#"{"body":{"key":"lake"},"key":"a:pond","room":"lake"}"#),
            ("subscribe", r#"{"k\u0065y":"a:p\u006fnd"}"#),
            ("subscribe", r#" ["a:pond",null,null]"#),
            ("$sync", r#"{"key":"lake","room":"a:pond"}"#),
        ];
        for (method, body) in calls {
            let call = ChannelCall::read(&format!("$channel:chat.{method}"), body.as_bytes());
            assert_eq!(Some(call.strand), pond, "{body}");
        }
        assert_eq!(Strand::of_push("$channel.item", br#"{"channel":"chat:a:pond"}"#), pond);
        assert_eq!(Strand::of_push("$room.left", br#"{"service":"$channel:chat","room":"a:pond"}"#), pond);
        assert_eq!(Strand::of_push("onLine", br#"{"channel":"chat:a:pond"}"#), None);
        assert_ne!(Strand::of_room("$channel:news", "a:pond"), pond);
        assert_eq!(Strand::of_room("Table", "a:pond"), None);
    }
}
