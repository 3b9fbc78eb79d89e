//! The routes of synchronized state, and their payloads. These are JSON with every serializer.

use serde::{Deserialize, Serialize};

/// Route of the push with a snapshot or a patch. Its payload is binary.
pub const PATCH_ROUTE: &str = "$patch";

/// Method of the request for a snapshot, which every service with parts has.
pub const SYNC_METHOD: &str = "$sync";

/// Method of the notification that a client has applied a push.
pub const ACK_METHOD: &str = "$ack";

/// Payload of [`SYNC_METHOD`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SyncBody {
    /// Key of the room; only for services in which a session can be in many rooms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<String>,
}

/// Payload of [`ACK_METHOD`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckBody {
    /// Key of the room; only for services in which a session can be in many rooms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<String>,
    /// Time of the last push that the client has applied.
    pub time: u64,
}

/// A call that a client has to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// A request for a snapshot.
    Sync {
        /// `Service.$sync`.
        route: String,
        /// Payload, to be sent as JSON.
        body: SyncBody,
    },
    /// A notification that acknowledges pushes.
    Ack {
        /// `Service.$ack`.
        route: String,
        /// Payload, to be sent as JSON.
        body: AckBody,
    },
}
