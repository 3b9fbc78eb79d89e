//! The `$room` events that the framework pushes to clients.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Left;
use super::packed::{Opening, PastTimeline};
use crate::context::ms;
use crate::event::Event;
use crate::room::limits::{PACE_MAX, PACE_MIN, PACES_PER_REJOIN};
use crate::serializer::{SerializeError, SerializerKind};

/// The `$room.ended` event, which members receive when their room ends. It is JSON with every serializer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomEnded {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub room: String,
    /// `closed` if the service ended the room, `stopped` if its node shut down, or `superseded` if another
    /// node runs a newer room with this key. Future versions may add reasons.
    pub reason: String,
}

/// The `$room.lost` event, which members receive when their room's host is lost. Clients can then enter the
/// room again. It is JSON with every serializer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomLost {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub room: String,
}

/// The `$room.left` event, which a session receives when it is removed from a room that keeps running. It is
/// JSON with every serializer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomLeft {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub room: String,
    /// `removed` if the service removed the session, `replaced` if a newer session of the same user took its
    /// seat, `changed` if a handler entered another room for it, or `logged_out` if its user logged out.
    /// Future versions may add reasons.
    pub reason: String,
}

/// The `$room.opened` event, which a client receives before its snapshot when it enters a room with `stay` or
/// `sync`. It is JSON with every serializer.
///
/// If `id` has changed since the client last entered, everything after `time` was rolled back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RoomOpened {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub room: String,
    /// A random ID, generated when the room is created or loaded from its store. A move changes it only if
    /// no member follows the room.
    pub id: String,
    /// The [room's clock](crate::Room::time) in the loaded save, or 0 for a new room.
    pub time: u64,
    /// The longest time for which the client should wait before it probes a silent gate or retries, so that
    /// it returns within `rejoin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pace_ms: Option<u64>,
    /// The room's most recent previous IDs, each with the time up to which its changes were kept. A client
    /// that has missed a load needs this instead of `time`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kept: BTreeMap<String, u64>,
    /// The client's number for the stay that has entered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stay: Option<u64>,
    /// What that stay presents to return to this room, and to no other with its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<String>,
}

impl RoomOpened {
    pub(in crate::room) fn new(
        service: &str,
        room: &str,
        Opening { id, time_ms }: Opening,
        rejoin: Option<Duration>,
    ) -> Self {
        let pace_ms = rejoin.map(|time| ms((time / PACES_PER_REJOIN).clamp(PACE_MIN, PACE_MAX)));
        Self {
            service: service.to_owned(),
            room: room.to_owned(),
            id: timeline_name(id),
            time: time_ms,
            pace_ms,
            kept: BTreeMap::new(),
            stay: None,
            ticket: None,
        }
    }

    pub(in crate::room) fn with_past(self, timelines: &[PastTimeline]) -> Self {
        let kept = timelines.iter().map(|past| (timeline_name(past.id), past.kept_until_ms)).collect();
        Self { kept, ..self }
    }
}

fn timeline_name(id: u64) -> String {
    format!("{id:016x}")
}

impl Event for RoomOpened {
    const ROUTE: &'static str = "$room.opened";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}

/// The `$room.called` event: only a save from its `time` on contains the session's latest request.
#[derive(Serialize)]
#[serde(transparent)]
pub(in crate::room) struct RoomCalled(pub(in crate::room) RoomOpened);

impl Event for RoomCalled {
    const ROUTE: &'static str = "$room.called";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}

impl RoomLeft {
    /// Returns `None` if the client itself caused the departure, or receives a different event.
    pub(in crate::room) fn new(service: &str, room: &str, why: Left) -> Option<Self> {
        let reason = match why {
            Left::Removed => "removed",
            Left::Replaced => "replaced",
            // The session's gate reports a logout, even if it can't reach the room.
            Left::LoggedOut
            | Left::Closed
            | Left::Changed
            | Left::Ended
            | Left::Unanswered
            | Left::Released
            | Left::Failed => return None,
        };
        Some(Self { service: service.to_owned(), room: room.to_owned(), reason: reason.to_owned() })
    }

    pub(in crate::room) fn logged_out(service: &str, room: &str) -> Self {
        Self { service: service.to_owned(), room: room.to_owned(), reason: "logged_out".to_owned() }
    }
}

impl Event for RoomLeft {
    const ROUTE: &'static str = "$room.left";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}

impl RoomLost {
    /// Creates the event. Push it to a member whose client should enter the room again.
    #[must_use]
    pub fn new(service: &str, room: &str) -> Self {
        Self { service: service.to_owned(), room: room.to_owned() }
    }
}

impl Event for RoomLost {
    const ROUTE: &'static str = "$room.lost";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}

impl RoomEnded {
    pub(in crate::room) fn new(service: &str, room: &str, reason: &str) -> Self {
        Self { service: service.to_owned(), room: room.to_owned(), reason: reason.to_owned() }
    }
}

impl Event for RoomEnded {
    const ROUTE: &'static str = "$room.ended";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}
