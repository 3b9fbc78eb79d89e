//! The gap notice, which tells a client that it may have missed something.

use serde::{Deserialize, Serialize};

use super::Event;
use crate::serializer::{SerializeError, SerializerKind};

/// The gap notice: the session continues, but some of its pushes, state or notifications were lost.
///
/// The client receives it as `$session.gap`, always as JSON. If another node has lost pushes or state, it
/// precedes that node's later pushes. The client should then rejoin its rooms and groups, and reload any data
/// that it derives from pushes.
///
/// A notification that is already on its way to a room on Node causes no gap if that room ends, is aborted or
/// removes the sender first. The sender receives the room's own notice instead. One that holds back later
/// calls for 90% of `request_timeout` does cause a gap.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SessionGap {
    /// What was lost: [`LINK`](Self::LINK), [`STATE`](Self::STATE) or [`NOTIFICATION`](Self::NOTIFICATION).
    /// Future versions may add reasons.
    pub reason: String,
}

impl SessionGap {
    /// Pushes may be missing.
    pub const LINK: &'static str = "link";

    /// A node has lost the session's values, groups and timers. Pushes may be missing too.
    pub const STATE: &'static str = "state";

    /// Some of the client's notifications may not have run. It has missed no push, and needn't rejoin.
    pub const NOTIFICATION: &'static str = "notification";

    /// Creates the notice for one session, and counts it in the metrics.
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
