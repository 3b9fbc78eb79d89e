//! Counts strikes against this node's rooms, shares them, and keeps parked rooms from opening.
//! `state/strikes.rs` decides.
//!
//! A cluster shares its strikes through the registry. A standalone server keeps them in its room store, so
//! that a room stays parked after a restart.
//!
//! Invariant: a failed room shares its strike before it frees its key, and a room with strikes reads its
//! record before it opens. So no node opens a parked room while sharing works.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use dunlin_cluster_proto::rooms::{RoomId, RoomKey};
use dunlin_files::chain;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::LocalServices;
use super::table::Table;
use crate::context::runtime_unix_ms;
use crate::error::{Error, Result};
use crate::room::handle::Room;
use crate::room::limits::SHARE_STRIKES_TIME;
use crate::room::state::rejection;
use crate::room::state::strikes::{Exposure, StrikeRecord, Strikes};
use crate::room::store::storage::Storage;
use crate::service::{BoxFuture, is_application_name};

/// The records in a cluster's registry, implemented in `cluster/rooms`.
pub(crate) trait SharedStrikes: Send + Sync {
    fn read(&self, key: RoomKey) -> BoxFuture<'_, Result<Option<StrikeRecord>>>;

    /// `None` removes the record.
    fn write(&self, key: RoomKey, record: Option<StrikeRecord>) -> BoxFuture<'_, Result<()>>;
}

/// What this node knows about all rooms' strikes.
#[derive(Default)]
pub(crate) struct StrikeBoard {
    pub(super) strikes: Mutex<Strikes>,
    /// Set in a cluster.
    pub(crate) registry: OnceLock<Box<dyn SharedStrikes>>,
    /// Whether the node has read all shared records.
    is_loaded: AtomicBool,
    /// Locked during a write, so that an older record never replaces a newer one.
    writing: tokio::sync::Mutex<()>,
}

impl Room {
    /// [Aborts](Self::abort) the room, and counts a *strike* against it. Use it when the room's own code
    /// keeps it from running. Operators see `cause`.
    ///
    /// The third strike *parks* the room: it stays in its store, and calls fail with 503 `parked` on all
    /// nodes until an operator [releases](crate::Node::release_room) or [ends](crate::Node::end_room) it.
    /// Strikes are forgotten after ten minutes without one.
    ///
    /// A cluster keeps the strikes of up to 1,000 rooms in its registry, and each node counts its own while
    /// that is down. A single server keeps them in its store, unless that is a custom one without
    /// `keeps_strikes`.
    pub fn strike(&self, cause: &str) {
        // The strike comes first, because the room's task shares it as soon as the room has ended.
        if !self.is_closing() {
            let exposure = self.lock().exposure;
            self.table().strike(&self.id(), cause, exposure);
        }
        self.abort();
    }
}

impl Table {
    /// Returns the node's rooms, if this service's rooms can be parked.
    pub(in crate::room) fn parking_services(&self) -> Option<&LocalServices> {
        if !is_application_name(&self.name) {
            return None;
        }
        Some(&self.started().ok()?.parts.rooms)
    }

    /// Counts a strike. Call [`LocalServices::share_strikes`] afterward.
    pub(in crate::room) fn strike(&self, room: &RoomId, cause: &str, exposure: Exposure) {
        let Some(services) = self.parking_services() else { return };
        let record = services.board.strikes.lock().handle_strike(runtime_unix_ms(), room, cause, exposure);
        let Some(record) = record else { return };
        services.count_parked();

        let service = &*self.name;
        let key = &*room.key.key;
        counter!("dunlin_room_strikes_total", "service" => service.to_owned()).increment(1);
        if record.is_parked() {
            let hint = "fix the cause, then release it on the cluster page, or with `dunlin rooms release`";
            tracing::error!(service, key, cause, hint, "parked a room that keeps failing");
        } else {
            tracing::warn!(service, key, cause, strikes = record.strikes, "counted a strike against a room");
        }
    }

    /// Fails if this node knows that the room is parked.
    pub(in crate::room) fn reject_if_parked(&self, key: &str) -> Result<()> {
        match self.strikes_of(key) {
            Some(record) if record.is_parked() => Err(rejection::parked()),
            Some(_) | None => Ok(()),
        }
    }

    /// Same as `reject_if_parked`, but first reads the room's record if this node may have missed a strike.
    pub(in crate::room) async fn check_parking(&self, key: &str) -> Result<()> {
        let Some(services) = self.parking_services() else { return Ok(()) };
        if self.strikes_of(key).is_some() || !services.board.is_loaded.load(Ordering::Relaxed) {
            let reading = services.read_strikes(RoomKey::new(self.name.clone(), key));
            timeout(SHARE_STRIKES_TIME, Box::pin(reading)).await.ok();
        }
        self.reject_if_parked(key)
    }

    pub(in crate::room) fn strikes_of(&self, key: &str) -> Option<StrikeRecord> {
        self.parking_services()?.strikes_against(&RoomKey::new(self.name.clone(), key))
    }
}

impl LocalServices {
    /// Whether any service's rooms can be parked.
    pub(crate) fn parks_rooms(&self) -> bool {
        !self.services(|service| service.table().parking_services().is_some()).is_empty()
    }

    pub(super) fn strikes_against(&self, room: &RoomKey) -> Option<StrikeRecord> {
        self.board.strikes.lock().get(runtime_unix_ms(), room).cloned()
    }

    pub(crate) fn handle_shared_strikes(&self, key: RoomKey, record: Option<StrikeRecord>) {
        self.board.strikes.lock().handle_shared(key, record);
        self.count_parked();
    }

    pub(crate) fn handle_all_shared_strikes(&self, records: Vec<(RoomKey, StrikeRecord)>) {
        self.board.strikes.lock().handle_all_shared(records);
        self.board.is_loaded.store(true, Ordering::Relaxed);
        self.count_parked();
    }

    async fn read_strikes(&self, key: RoomKey) {
        let Some(registry) = self.board.registry.get() else { return self.load_strikes().await };
        // If this fails, the node goes by what it knows.
        if let Ok(record) = registry.read(key.clone()).await {
            self.handle_shared_strikes(key, record);
        }
    }

    /// Reads a standalone server's strikes from its store, unless that has succeeded before.
    pub(crate) async fn load_strikes(&self) {
        let Some(storage) = self.strike_storage() else { return };
        if self.board.is_loaded.load(Ordering::Relaxed) {
            return;
        }

        match storage.load_strikes().await {
            Ok(records) => self.handle_all_shared_strikes(records),
            Err(error) => tracing::debug!(error = chain(&error), "cannot load the rooms' strikes"),
        }
    }

    /// The store in which a standalone server keeps its strikes.
    fn strike_storage(&self) -> Option<&Arc<Storage>> {
        let storage = self.storage.as_ref()?;
        if storage.keeps_strikes && self.board.registry.get().is_none() { Some(storage) } else { None }
    }

    /// Writes this node's changes. After a failure, they count here until a later call writes them.
    pub(crate) async fn share_strikes(&self) -> Result<()> {
        let writing = timeout(SHARE_STRIKES_TIME, Box::pin(self.write_strikes())).await;
        let result = writing.unwrap_or_else(|late| Err(Error::unavailable("timed out").with_cause(late)));
        if let Err(error) = &result {
            tracing::warn!(error = %chain(error), "cannot record the rooms' strikes, so only this node knows them");
        }
        result
    }

    async fn write_strikes(&self) -> Result<()> {
        let _writing = self.board.writing.lock().await;
        let changes = self.board.strikes.lock().unshared();
        if let Some(storage) = self.strike_storage()
            && !changes.is_empty()
        {
            self.save_strikes(storage).await?;
        }

        for (key, record) in changes {
            if let Some(registry) = self.board.registry.get() {
                registry.write(key.clone(), record.clone()).await?;
            }
            self.board.strikes.lock().handle_written(&key, record.as_ref());
        }
        Ok(())
    }

    async fn save_strikes(&self, storage: &Storage) -> Result<()> {
        // The save replaces all stored records.
        self.load_strikes().await;
        if !self.board.is_loaded.load(Ordering::Relaxed) {
            return Err(Error::unavailable("cannot read the room store"));
        }

        let records = self.strike_records();
        let saved = storage.save_strikes(&records).await;
        saved.map_err(|error| Error::unavailable("cannot write to the room store").with_cause(error))
    }

    pub(super) fn strike_records(&self) -> Vec<(RoomKey, StrikeRecord)> {
        let strikes = self.board.strikes.lock();
        strikes.all(runtime_unix_ms()).map(|(key, record)| (key.clone(), record.clone())).collect()
    }

    pub(super) fn count_parked(&self) {
        let services = self.services(|service| is_application_name(&service.table().name));
        let strikes = self.board.strikes.lock();
        for service in services.keys() {
            let records = strikes.all(runtime_unix_ms());
            let parked = records.filter(|(key, record)| key.service == *service && record.is_parked());
            gauge!("dunlin_rooms_parked", "service" => service.to_string()).set(parked.count() as f64);
        }
    }
}
