//! The two facts about `dunlin-channels` that the core needs in cases where no node can declare them.
//!
//! A node's record is too small to announce a [`RoomOrder`](super::RoomOrder) for each of hundreds of
//! namespaces, so a node announces a channel's order only if it differs from the implied one. The error for a
//! namespace that no node hosts is part of the client protocol.
//! No other module may use the names of channel routes, which `cargo xtask tidy` checks.

use crate::error::Error;

const SERVICE_PREFIX: &str = "$channel:";

/// Returns the order that gates assume for a channel service. It is part of the cluster's protocol.
pub(crate) fn implied_order(service: &str) -> Option<super::RoomOrder> {
    let namespace = service.strip_prefix(SERVICE_PREFIX)?;
    let order = super::RoomOrder::by_field("key").enters(&["subscribe"]).leaves(&["unsubscribe"]);
    let order = order.writes(&["send", "pass", "set_info"]).logout_push("$channel.removed");
    Some(order.pushes("$channel.", "channel", &format!("{namespace}:")))
}

impl Error {
    /// The error for a service that no node hosts. For a channel it names the namespace, because the caller
    /// never saw a route.
    pub(crate) fn unknown_service(service: &str) -> Self {
        service.strip_prefix(SERVICE_PREFIX).map_or_else(Self::unknown_route, |name| {
            Self::not_found(format!("no node serves channels of the namespace {name:?}"))
        })
    }

    /// The error for a client's call to an unknown route. Every namespace has the method `subscribe`.
    pub(crate) fn unknown_client_route(route: &[u8]) -> Self {
        let service = route.strip_suffix(b".subscribe").unwrap_or_default();
        Self::unknown_service(&String::from_utf8_lossy(service))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::{PerRoomCall, Strand};

    #[test]
    fn calls_pushes_and_the_room_of_a_channel_have_one_strand_however_the_key_is_written() {
        let order = |service: &str| implied_order(service).unwrap().for_service(service);
        let orders = ["$channel:news", "$channel:chat"].map(order);
        let pond = Strand::of_room("$channel:chat", "a:pond");
        let calls = [
            ("send", r#"{"body":{"key":"lake"},"key":"a:pond","room":"lake"}"#),
            ("subscribe", r#"{"k\u0065y":"a:p\u006fnd"}"#),
            ("subscribe", r#" ["a:pond",null,null]"#),
            ("$sync", r#"{"key":"lake","room":"a:pond"}"#),
        ];
        for (method, body) in calls {
            let call = PerRoomCall::read(&orders[1], &format!("$channel:chat.{method}"), body.as_bytes());
            assert_eq!(call.strand, pond, "{body}");
        }
        let of_push = |route: &str, body: &str| Strand::of_push(orders.iter(), route, body.as_bytes());
        assert_eq!(of_push("$channel.item", r#"{"channel":"chat:a:pond"}"#), Some(pond));
        assert_eq!(of_push("$room.left", r#"{"service":"$channel:chat","room":"a:pond"}"#), Some(pond));
        assert_eq!(of_push("onLine", r#"{"channel":"chat:a:pond"}"#), None);
        assert_ne!(Strand::of_room("$channel:news", "a:pond"), pond);
        assert_eq!(implied_order("Table"), None);
    }
}
