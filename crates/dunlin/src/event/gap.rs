//! The event with which the framework tells a client that it may have missed something.

use serde::{Deserialize, Serialize};

use super::Event;
use crate::serializer::{SerializeError, SerializerKind};

/// The session continues, but another node has lost pushes or state of it. The client receives this as `$session.gap`, in JSON with every serializer, and before
/// any later push of that node. It should enter its rooms and groups again, and reload what it derives from pushes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionGap {
    /// Reason: [`LINK`](Self::LINK), [`STATE`](Self::STATE) or [`NOTIFICATION`](Self::NOTIFICATION).
    /// Later versions may have others.
    pub reason: String,
}

impl SessionGap {
    /// Pushes may be missing.
    pub const LINK: &'static str = "link";

    /// A node has lost its values, groups and timers of the session, and pushes may be missing.
    pub const STATE: &'static str = "state";

    /// Notifications of the client may not have reached their handlers.
    pub const NOTIFICATION: &'static str = "notification";

    /// The event for one session, which is counted.
    pub(crate) fn counted(reason: &'static str) -> Self {
        metrics::counter!("dunlin_session_gaps_total", "reason" => reason).increment(1);
        Self { reason: reason.to_owned() }
    }
}

impl Event for SessionGap {
    const ROUTE: &'static str = "$session.gap";

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(self, out)
    }
}
