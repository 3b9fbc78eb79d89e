//! Holds: expiring locks in the store that keep two servers from opening the same room.
//!
//! A holder is a whole cluster, or a standalone process. Within a cluster the directory decides where a room
//! runs, so moves and node crashes don't affect holds. If a holder stops renewing and loses its rooms, the
//! tokens still fence off its saves.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::rooms::RoomId;
use dunlin_files::chain;
use tokio::time::{sleep, timeout};

use super::RoomStoreError;
use super::storage::{Storage, within};
use crate::room::limits::{HOLD_PAUSE, HOLD_TIME, LOAD_TIME, RENEW_EVERY, SAVE_TIME};

/// Tells an operator what to do about two servers that share a store.
pub(super) const ADVICE: &str = "Stop one of them, or make them one cluster: give all nodes the same \
    `store.postgres_url` and `cluster.name`, and `cluster.registry = \"postgres\"`";

/// A server that opens rooms from a store: a whole cluster, or a standalone process.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoomHolder {
    /// Shared by all nodes of a cluster, and random for a standalone process. It fits in an `i64`.
    pub id: u64,
    /// Describes the calling process, so that another server can name it in its log.
    pub name: String,
}

/// The result of [`RoomStore::hold_room`](super::RoomStore::hold_room).
#[doc(alias = "Lease")]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hold {
    /// The caller now holds the room.
    Granted,
    /// Another live holder holds the room.
    Refused {
        /// The name from that holder's last renewal.
        name: String,
        /// How long that holder stays live unless it renews.
        time_left: Duration,
    },
}

impl RoomHolder {
    /// How long a holder stays live after a renewal.
    pub const TIME: Duration = HOLD_TIME;

    /// Creates a holder, for testing your store.
    #[must_use]
    pub fn new(id: u64, name: impl Into<String>) -> Self {
        Self { id, name: name.into() }
    }

    pub(super) fn of_process() -> Self {
        let process = std::process::id();
        let system = rustix::system::uname();
        let name = format!("process {process} on `{}`", system.nodename().to_string_lossy());
        Self::new(fastrand::u64(..) >> 1, name)
    }
}

impl Storage {
    pub(crate) fn holder(&self) -> RoomHolder {
        self.holder.lock().clone()
    }

    /// Acquires a room's hold. Waits for another holder to expire, but fails as soon as that holder renews.
    pub(super) async fn hold(&self, room: &RoomId) -> Result<(), RoomStoreError> {
        let service = &room.key.service;
        let key = &room.key.key;
        let mut least = Duration::MAX;
        loop {
            let hold =
                within(LOAD_TIME, self.store.hold_room(service, key, room.token, &self.holder())).await?;
            let Hold::Refused { name, time_left } = hold else { return Ok(()) };
            // More time than a renewal grants means that the store's clock was set back.
            if time_left >= least || time_left > HOLD_TIME {
                let cause = format!("another server with the same store has it open: {name}. {ADVICE}");
                return Err(RoomStoreError::failed(cause));
            }
            least = time_left;
            sleep(HOLD_PAUSE).await;
        }
    }

    pub(in crate::room) async fn release(self: Arc<Self>, room: RoomId) {
        // The semaphore is never closed.
        let Ok(_permit) = timeout(SAVE_TIME, self.permits.acquire()).await else { return };
        let service = &*room.key.service;
        let key = &*room.key.key;
        let holder = self.holder();
        if let Err(error) =
            within(LOAD_TIME, self.store.release_room(service, key, room.token, &holder)).await
        {
            tracing::debug!(key, error = chain(&error), "could not release a stored room");
        }
    }

    /// Releases all holds at shutdown, so that the next server doesn't have to wait for them to expire.
    pub(crate) async fn release_all(&self) {
        self.renew(Duration::ZERO).await;
    }

    pub(in crate::room) async fn renew(&self, time: Duration) {
        if let Err(error) = within(RENEW_EVERY * 2, self.store.renew_holder(&self.holder(), time)).await {
            tracing::debug!(error = chain(&error), "could not renew the holds of stored rooms");
        }
    }
}
