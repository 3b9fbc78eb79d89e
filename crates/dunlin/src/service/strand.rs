//! Strands: a session's calls to one room form a strand if the service is ordered per room (`room_order.rs`).

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use serde::Deserialize;

use super::entry::RouteEntry;
use super::room_order::{CallRole, RoomOrder};

/// Hashes of a room's service and key. If two of a session's rooms collide, they share their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Strand {
    pub(crate) service: u32,
    key: u32,
}

/// A client's call to a service that is ordered per room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PerRoomCall {
    pub(crate) strand: Strand,
    pub(crate) role: CallRole,
}

impl Strand {
    pub(crate) fn of_room(service: &str, key: &str) -> Self {
        let hash = |text| {
            let [a, b, c, d, ..] =
                BuildHasherDefault::<DefaultHasher>::default().hash_one(text).to_le_bytes();
            u32::from_le_bytes([a, b, c, d])
        };
        Self { service: hash(service), key: hash(key) }
    }

    /// Returns the strand of a framework event about a room, or of a push that one of `orders` declares.
    pub(crate) fn of_push<'a>(
        orders: impl Iterator<Item = &'a Arc<RoomOrder>>,
        route: &str,
        body: &[u8],
    ) -> Option<Self> {
        #[derive(Deserialize)]
        struct OfRoom {
            service: String,
            room: String,
        }

        if route.starts_with("$room.") {
            let OfRoom { service, room } = serde_json::from_slice(body).ok()?;
            return Some(Self::of_room(&service, &room));
        }
        RoomOrder::room_of_push(orders, route, body).map(|(service, key)| Self::of_room(service, &key))
    }
}

impl PerRoomCall {
    /// Returns `None` for calls to other services and to concurrent routes.
    #[inline]
    pub(crate) fn of(entry: &RouteEntry, body: &[u8]) -> Option<Self> {
        if entry.is_concurrent() {
            return None;
        }
        let order = entry.room_order.as_ref()?;
        Some(Self::read(order, entry.name(), body))
    }

    pub(super) fn read(order: &RoomOrder, route: &str, body: &[u8]) -> Self {
        let (role, key) = order.read_call(route, body);
        // The service rejects a payload without a key.
        Self { strand: Strand::of_room(&order.service, &key.unwrap_or_default()), role }
    }

    pub(crate) const fn enters_or_leaves(self) -> bool {
        matches!(self.role, CallRole::Enter | CallRole::Leave)
    }
}
