//! The notifications with which a client ties the membership of a room to a handle of its state. Their
//! payloads are JSON with every serializer. Rules: `docs/protocol/state.md` in the repository.

use serde::{Deserialize, Serialize};

/// The gate takes the notifications of this module. Like [`CAP_RENEW`](crate::CAP_RENEW), it is not among the
/// [`ClientAbilities`](crate::ClientAbilities).
pub const CAP_MEMBER: &str = "member/1";

/// Route of the announcement that the client follows the state of the room which its next call enters.
pub const FOLLOW_NEXT_ROUTE: &str = "$member.follow";

/// Route with which a client leaves a room, see [`ReleaseBody`].
pub const RELEASE_ROUTE: &str = "$member.release";

/// Payload of [`RELEASE_ROUTE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReleaseBody {
    /// Name of the service.
    pub service: String,
    /// Key of the room; without it the session leaves all its rooms of the service.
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
