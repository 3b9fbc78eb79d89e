//! Stored rooms that this node has loaded but couldn't read, so that an operator can list and end them.
//!
//! Invariant: such a room is removed with the token of its failed load. The store therefore rejects the
//! removal if any node has loaded the room since.

use dunlin_cluster_proto::rooms::RoomId;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::LocalServices;
use super::table::Table;
use crate::error::{Error, Result};
use crate::room::handle::Room;
use crate::room::limits::{CAUSE_LEN_MAX, INSPECTIONS_MAX, UNREADABLE_MAX};
use crate::room::state::saves::Saved;

/// A stored room that doesn't load, because this release can't read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UnreadableRoom {
    /// The name of the room's service.
    pub service: String,
    /// The room's key.
    pub key: String,
    /// Names the field or scheduled call that doesn't fit. It may quote a stored value.
    pub error: String,
}

#[derive(Clone)]
pub(super) struct FailedLoad {
    room: RoomId,
    error: String,
}

impl LocalServices {
    /// Lists the rooms whose latest load failed on this node, sorted by service and key.
    pub(crate) async fn unreadable(&self) -> Vec<UnreadableRoom> {
        let mut rooms = Vec::new();
        for service in self.services(|service| service.is_saved()).into_values() {
            let table = service.table();
            let loads: Vec<FailedLoad> = table.unreadable.lock().values().cloned().collect();
            for loads in loads.chunks(INSPECTIONS_MAX) {
                join_all(loads.iter().map(|load| table.forget_if_reloaded(&load.room))).await;
            }
            rooms.extend(table.unreadable.lock().iter().map(|(key, load)| UnreadableRoom {
                service: table.name.to_string(),
                key: key.to_string(),
                error: load.error.clone(),
            }));
        }
        rooms
    }

    /// Ends a room that is open or unreadable on this node, or parked. Returns `false` for any other.
    pub(crate) async fn end(&self, service: &str, key: &str) -> Result<bool> {
        let Some(local) = self.get(service) else { return Ok(false) };
        let open = local.table().lock().by_key.get(key).cloned();
        if let Some(room) = &open {
            tracing::info!(service, key, "ending a room at an operator's request");
            room.end();
        }
        let is_removed = local.table().remove_unreadable(key).await?;
        let was_parked = self.remove_parked(local.table(), key).await?;
        Ok(is_removed || was_parked || open.is_some())
    }
}

impl Table {
    /// Records that a room's stored state couldn't be read.
    pub(in crate::room) async fn handle_unreadable(&self, room: &Room, error: &str) {
        {
            let error = error.chars().take(CAUSE_LEN_MAX).collect();
            let mut loads = self.unreadable.lock();
            if loads.len() >= UNREADABLE_MAX && !loads.contains_key(room.key()) {
                loads.pop_last();
            }
            loads.insert(room.key().into(), FailedLoad { room: room.id(), error });
        }
        // Players keep retrying, so an operator's request can arrive in the middle of a load.
        let is_closing = room.lock().life.is_closing();
        if is_closing {
            // The storage logs a failure, and the room stays listed.
            self.remove_unreadable(room.key()).await.ok();
        }
    }

    /// Forgets a failed load of this room, or of an older one with its key.
    pub(in crate::room) fn forget_unreadable(&self, room: &RoomId) {
        let mut loads = self.unreadable.lock();
        if loads.get(&room.key.key).is_some_and(|load| load.room.token <= room.token) {
            loads.remove(&room.key.key);
        }
    }

    async fn forget_if_reloaded(&self, room: &RoomId) {
        let Some(storage) = self.storage() else { return };
        if storage.token(room).await.is_ok_and(|stored| stored > Some(room.token)) {
            self.forget_unreadable(room);
        }
    }

    async fn remove_unreadable(&self, key: &str) -> Result<bool> {
        let room = self.unreadable.lock().get(key).map(|load| load.room.clone());
        let Some((room, storage)) = room.zip(self.storage()) else { return Ok(false) };
        let saved = storage.change(&storage.next_change(room.clone(), None, None)).await;
        match saved {
            Saved::Failed => return Err(Error::unavailable("cannot remove the room from its store")),
            Saved::Rejected => {}
            Saved::Ok => {
                let service = &*self.name;
                tracing::warn!(service, key, "deleted an unreadable room at an operator's request");
            }
        }
        self.forget_unreadable(&room);
        Ok(saved == Saved::Ok)
    }
}
