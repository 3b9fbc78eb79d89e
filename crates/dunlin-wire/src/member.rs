//! Notifications that let a client tie its room membership to a state handle. Their payloads are JSON
//! regardless of the serializer. Rules: `docs/protocol/state.md` in the repository.

use serde::{Deserialize, Serialize};

/// The gate supports this module's notifications. Like [`CAP_RENEW`](crate::CAP_RENEW), this is not part of
/// [`ClientAbilities`](crate::ClientAbilities).
pub const CAP_MEMBER: &str = "member/1";

/// The gate supports [`STAY_ROUTE`].
pub const CAP_STAY: &str = "stay/1";

/// Announces that the client's next call belongs to one of its stays. See [`StayBody`].
pub const STAY_ROUTE: &str = "$member.stay";

/// Announces that the client will follow the state of the room that its next call enters.
pub const FOLLOW_NEXT_ROUTE: &str = "$member.follow";

/// The route for leaving a room. See [`ReleaseBody`].
pub const RELEASE_ROUTE: &str = "$member.release";

/// Payload of [`STAY_ROUTE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StayBody {
    /// The client's number for the stay, which `$room.opened` repeats.
    pub id: u64,
    /// The route of the next call.
    pub route: String,
    /// The ticket from the stay's last `$room.opened`. With it, the call enters only that room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<String>,
    /// Whether the call may enter or open another room with the same key, once the ticket's room is gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub opens: bool,
}

impl StayBody {
    /// The payload that precedes a stay's call.
    #[must_use]
    pub fn new(id: u64, route: &str, ticket: Option<&str>, opens: bool) -> Self {
        Self { id, route: route.to_owned(), ticket: ticket.map(str::to_owned), opens }
    }
}

/// Payload of [`RELEASE_ROUTE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReleaseBody {
    /// The service's name.
    pub service: String,
    /// The room's key. If unset, the session leaves all of its rooms in the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<String>,
}

impl ReleaseBody {
    /// The payload for a room of a service.
    #[must_use]
    pub fn new(service: &str, room: Option<&str>) -> Self {
        Self { service: service.to_owned(), room: room.map(str::to_owned) }
    }
}
