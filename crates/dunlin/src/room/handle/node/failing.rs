//! Rooms that need an operator: those with strikes, and open ones that are slow or can't be saved. An
//! operator can list them, and release or delete those with strikes.
//!
//! Invariant: a parked room is deleted with the token of its last failure. The store therefore rejects the
//! deletion if any node has loaded the room since.

use std::fmt::Display;

use dunlin_cluster_proto::rooms::{RoomId, RoomKey};
use serde::{Deserialize, Serialize};

use super::LocalServices;
use super::table::Table;
use crate::context::runtime_unix_ms;
use crate::error::{Error, Result};
use crate::room::handle::Room;
use crate::room::limits::CAUSE_LEN_MAX;
use crate::room::state::saves::Saved;
use crate::room::state::strikes::StrikeRecord;
use crate::room::store::storage::Storage;

/// A room whose code keeps failing or is slow, or whose value can't be saved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailingRoom {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub key: String,
    /// What the failure means for the room.
    pub condition: RoomCondition,
    /// The number of its recent [strikes](crate::Room::strike).
    pub strikes: u32,
    /// Describes the latest failure. It may quote the room's value.
    pub cause: String,
    /// Whether it earned its first strike before any client had entered it, so that no player is to blame.
    #[serde(default)]
    pub was_untouched: bool,
}

/// The condition of a [`FailingRoom`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RoomCondition {
    /// It doesn't open until an operator releases it.
    Parked,
    /// It has recent strikes, but can still open.
    Struck,
    /// It is open, but its last save or move failed because of its value. The store keeps its last good save.
    Unsavable,
    /// It is open, but keeps blocking its thread for more than 50 ms. If that leaves other rooms no free
    /// thread, they move to other nodes, and new rooms avoid its node.
    Slow,
    /// A newer node has reported a condition that this version doesn't know.
    #[serde(other)]
    Unknown,
}

impl RoomCondition {
    /// Returns the name that JSON and `dunlin rooms` use, such as `parked`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Parked => "parked",
            Self::Struck => "struck",
            Self::Unsavable => "unsavable",
            Self::Slow => "slow",
            Self::Unknown => "unknown",
        }
    }

    /// Whether the condition is that of an open room, so that only its host reports it.
    #[must_use]
    pub const fn is_local(self) -> bool {
        matches!(self, Self::Unsavable | Self::Slow)
    }
}

impl LocalServices {
    /// Lists the cluster's rooms with strikes, and this node's unsavable and slow ones, sorted by service and
    /// key.
    pub(crate) fn failing(&self) -> Vec<FailingRoom> {
        let mut rooms: Vec<_> = self.strike_records().into_iter().map(struck_room).collect();
        for service in self.services(|_| true).into_values() {
            rooms.extend(service.table().unsavable_rooms());
        }
        rooms.extend(self.slow_rooms());

        rooms.sort_by(|one, other| (&one.service, &one.key).cmp(&(&other.service, &other.key)));
        rooms
    }

    pub(in crate::room) fn struck_rooms(&self, service: &str) -> Vec<FailingRoom> {
        let records = self.board.strikes.lock().of_service(runtime_unix_ms(), service);
        records.into_iter().map(struck_room).collect()
    }

    fn slow_rooms(&self) -> Vec<FailingRoom> {
        let rooms = self.monitor.slow_rooms().into_iter().map(|slow| FailingRoom {
            service: slow.room.service.to_string(),
            key: slow.room.key.to_string(),
            condition: RoomCondition::Slow,
            strikes: self.strikes_against(&slow.room).map_or(0, |record| record.strikes),
            cause: slow.cause(),
            was_untouched: false,
        });
        rooms.collect()
    }

    /// Forgets a room's strikes. Returns `false` if it has none.
    pub(crate) async fn release(&self, service: &str, key: &str) -> Result<bool> {
        let room = RoomKey::new(service, key);
        if !self.strike_records().iter().any(|(struck, _)| *struck == room) {
            return Ok(false);
        }

        tracing::info!(service, key, "releasing a room at an operator's request");
        self.forget_strikes(&room).await?;
        Ok(true)
    }

    /// Deletes a parked room from the store, and frees its key. Returns `false` if it isn't parked.
    pub(super) async fn remove_parked(&self, table: &Table, key: &str) -> Result<bool> {
        let Some(record) = table.strikes_of(key) else { return Ok(false) };
        if !record.is_parked() {
            return Ok(false);
        }
        let room = RoomId { key: RoomKey::new(table.name.clone(), key), token: record.token() };

        if let Some(storage) = table.storage() {
            match storage.change(&Storage::final_removal(room.clone())).await {
                Saved::Ok => {}
                Saved::Failed => return Err(Error::unavailable("cannot remove the room from its store")),
                Saved::Rejected => {
                    return Err(Error::conflict(
                        "a node has loaded the room since it was parked; release it first",
                    ));
                }
            }
        }

        tracing::warn!(service = &*table.name, key, "deleted a parked room at an operator's request");
        self.forget_strikes(&room.key).await?;
        Ok(true)
    }

    async fn forget_strikes(&self, room: &RoomKey) -> Result<()> {
        self.board.strikes.lock().release(room);
        self.count_parked();

        let shared = self.share_strikes().await;
        shared.map_err(|error| {
            Error::unavailable("only this node has released the room so far").with_cause(error)
        })
    }
}

fn struck_room((room, record): (RoomKey, StrikeRecord)) -> FailingRoom {
    FailingRoom {
        service: room.service.to_string(),
        key: room.key.to_string(),
        condition: if record.is_parked() { RoomCondition::Parked } else { RoomCondition::Struck },
        strikes: record.strikes,
        cause: record.cause,
        was_untouched: record.was_untouched,
    }
}

impl Table {
    /// Records why an open room can't be saved, or with `None`, that it can be saved again.
    pub(in crate::room) fn set_unsavable(&self, room: &Room, cause: Option<&dyn Display>) {
        let cause = cause.map(|cause| cause.to_string().chars().take(CAUSE_LEN_MAX).collect());
        let mut unsavable = self.unsavable.lock();
        match cause {
            Some(cause) => unsavable.insert(room.key().into(), cause),
            None => unsavable.remove(room.key()),
        };
        self.count(|meter| meter.unsavable.set(unsavable.len() as f64));
    }

    fn unsavable_rooms(&self) -> Vec<FailingRoom> {
        let unsavable = self.unsavable.lock().clone();
        let rooms = unsavable.into_iter().map(|(key, cause)| FailingRoom {
            service: self.name.to_string(),
            key: key.to_string(),
            condition: RoomCondition::Unsavable,
            strikes: self.strikes_of(&key).map_or(0, |record| record.strikes),
            cause,
            was_untouched: false,
        });
        rooms.collect()
    }
}
