//! A room on its way to another node or in a store. `codec.rs` writes and reads it.
//!
//! Another version of dunlin may read it, so new fields need `#[serde(default)]`.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin_ids::SessionId;
use serde::{Deserialize, Serialize};

/// The value of a room, and what the framework knows of it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PackedRoom<V> {
    pub(super) value: V,
    /// Version of the value's type, if it is greater than 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<u32>,
    pub(super) members: Vec<PackedMember>,
    pub(super) members_max: usize,
    /// Time until each tick, in the order of their definition.
    pub(super) tick_waits: Vec<Duration>,
    pub(super) scheduled: Vec<PackedCall>,
    /// Users with reserved seats, each with the time that is left.
    #[serde(default)]
    pub(super) seats: Vec<(String, Duration)>,
    /// Unset by earlier versions.
    #[serde(default)]
    pub(super) entry: Option<PackedEntry>,
    /// Time until the next save, for the next node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) save_wait: Option<Duration>,
    /// Set for the next node, if the room has synchronized state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sync: Option<PackedSync>,
}

/// The synchronized state of a room that moves. It has no bases, so the next node may have other parts.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PackedSync {
    pub(super) stream: u32,
    /// The room's clock.
    pub(super) time_ms: u64,
    /// The members that have asked for the state.
    pub(super) members: BTreeSet<SessionId>,
}

/// The room in lists.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PackedEntry {
    /// Information about the room, as JSON.
    pub(super) info: String,
    pub(super) is_listed: bool,
    /// Time since it was opened.
    pub(super) age: Duration,
}

/// A session that follows the room.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct PackedMember {
    pub(super) session: SessionId,
    /// Its user, for the application if the session ends on the way.
    pub(super) uid: Option<String>,
}

/// A call that the room has scheduled.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PackedCall {
    pub(super) wait: Duration,
    pub(super) route: String,
    pub(super) body: Vec<u8>,
}

impl<V> PackedRoom<V> {
    /// The same room with another value.
    pub(super) fn with_value<W>(self, value: W) -> PackedRoom<W> {
        let Self {
            value: _,
            version,
            members,
            members_max,
            tick_waits,
            scheduled,
            seats,
            entry,
            save_wait,
            sync,
        } = self;
        PackedRoom {
            value,
            version,
            members,
            members_max,
            tick_waits,
            scheduled,
            seats,
            entry,
            save_wait,
            sync,
        }
    }
}
