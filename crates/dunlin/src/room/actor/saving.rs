//! Loading and saving in a room's task. `state/saves.rs` decides when to save.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use dunlin_directory::Raise;
use dunlin_files::chain;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, sleep, timeout};

use super::host::RoomHost;
use super::{Actor, Beginning, SUPERSEDED};
use crate::context::unix_ms;
use crate::error::{Error, Result};
use crate::room::handle::Room;
use crate::room::handle::node::cluster::RoomCluster;
use crate::room::limits::{HOLD_TIME, LAST_SAVE_PATIENCE, ORIGIN_EVERY, RENEW_EVERY};
use crate::room::state::packed::{Finished, PackedRoom};
use crate::room::state::saves::{Saved, Saves};
use crate::room::state::{EndReason, refusal};
use crate::room::store::RoomStoreError;
use crate::room::store::storage::Storage;
use crate::serializer::exact::is_tagged;
use crate::service::{AnyValue, AppParts};

pub(super) enum NotLoaded {
    /// The room's token is too small. Its calls look up the room again.
    Outdated,
    /// The room's calls fail with this error.
    Refused(Error),
}

pub(super) struct Saver {
    storage: Arc<Storage>,
    pub(super) saves: Saves,
    /// Receives the result of the running save. Dropping it cancels the save.
    running: Option<oneshot::Receiver<Saved>>,
    /// The storage epoch that `saves` refers to.
    epoch: u64,
    /// When a new room opened or was last saved, until the cluster can rely on the store to detect a successor.
    unstored_since: Option<Instant>,
}

impl Saver {
    /// Treats the room as unsaved if the storage has a new epoch, in which the store may have lost it.
    fn follow_epoch(&mut self) {
        if std::mem::replace(&mut self.epoch, self.storage.epoch()) != self.epoch {
            self.saves.handle_loss(Instant::now());
        }
    }

    fn take_result(&mut self, room: &Room) {
        let result = match self.running.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Ok(result)) => result,
            Some(Err(TryRecvError::Closed)) => Saved::Failed,
            Some(Err(TryRecvError::Empty)) | None => return,
        };
        self.end_save(result);
        if let Some(since) = self.unstored_since.filter(|_| result == Saved::Ok) {
            let is_stored = cluster_of(room).is_none_or(|cluster| cluster.handle_stored(&room.id(), since));
            self.unstored_since = (!is_stored).then(Instant::now);
        }
    }

    fn end_save(&mut self, result: Saved) {
        self.running = None;
        self.saves.handle_result(result, Instant::now());
    }

    /// Waits for the running save, and cancels it after [`LAST_SAVE_PATIENCE`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the save continues.
    pub(super) async fn settle(&mut self) {
        if let Some(running) = &mut self.running {
            let result = timeout(LAST_SAVE_PATIENCE, running).await;
            self.end_save(result.ok().and_then(Result::ok).unwrap_or(Saved::Failed));
        }
    }
}

impl RoomHost {
    pub(super) fn saver(
        &self,
        parts: &AppParts,
        room: &Room,
        beginning: Beginning,
        save_wait: Option<Duration>,
    ) -> Option<Saver> {
        let (storage, interval) = parts.rooms.storage.clone().zip(self.table.options.saved)?;
        let now = Instant::now();
        let mut saves = match beginning {
            Beginning::New | Beginning::Loaded => Saves::new(interval, beginning == Beginning::Loaded, now),
            Beginning::Moved => Saves::resume(interval, save_wait, now),
        };
        // Only align saves on room threads, so that tests see exact times.
        if parts.tasks.room_threads_began().is_some() {
            saves.align(storage.join_group(now), now);
        }
        let unstored_since = (beginning == Beginning::New).then_some(now);
        if let Some(cluster) = unstored_since.and_then(|_| cluster_of(room)) {
            cluster.handle_unstored(&room.id());
        }
        Some(Saver { epoch: storage.epoch(), storage, saves, running: None, unstored_since })
    }

    pub(super) async fn load(
        &self,
        parts: &AppParts,
        room: &Room,
    ) -> Result<Option<PackedRoom<AnyValue>>, NotLoaded> {
        let storage = parts.rooms.storage.as_ref().filter(|_| self.table.is_saved());
        let (Some(storage), Some(codec)) = (storage, &self.codec) else { return Ok(None) };
        let error = match storage.load(&room.id()).await {
            Ok(None) => return Ok(None),
            Ok(Some(value)) => match codec.read(&value) {
                Ok((loaded, unread)) => {
                    self.table.log_unread(room.key(), &unread);
                    return Ok(Some(loaded));
                }
                Err(error) => refusal::not_loaded(error),
            },
            // The directory already has a newer room, and the calls will go there.
            Err(RoomStoreError::Superseded) if room.is_ending() => return Err(NotLoaded::Outdated),
            Err(RoomStoreError::Superseded) => match raise_tokens(storage, room).await {
                Ok(()) => return Err(NotLoaded::Outdated),
                Err(error) => {
                    refusal::not_loaded(format!("the store has a higher fencing token: {}", chain(&error)))
                }
            },
            Err(error) => refusal::not_loaded(error),
        };
        self.table.log_unloadable(room, &chain(&error));
        Err(NotLoaded::Refused(error))
    }
}

fn cluster_of(room: &Room) -> Option<Arc<dyn RoomCluster>> {
    room.app().ok()?.room_cluster.get().cloned()
}

/// Wakes all saved rooms to save again whenever the store may have lost data. Runs until shutdown, and only
/// polls the store while the service has open rooms.
pub(in crate::room) async fn follow_store(service: Weak<RoomHost>, parts: Weak<AppParts>) {
    loop {
        sleep(ORIGIN_EVERY).await;
        let has_rooms = service.upgrade().is_some_and(|service| service.table.has_rooms());
        let Some(parts) = parts.upgrade().filter(|parts| !parts.losses.is_stopping()) else { return };
        if let Some(storage) = parts.rooms.storage.as_ref().filter(|_| has_rooms)
            && storage.check_origin().await
        {
            parts.rooms.rooms().iter().filter(|room| room.table().is_saved()).for_each(Room::wake);
        }
    }
}

/// Renews this server's holds while any service has saved rooms open, even during shutdown. One renewal
/// covers all services, so each node runs this task only once.
pub(in crate::room) async fn keep_holding(storage: Weak<Storage>, parts: Weak<AppParts>) {
    loop {
        sleep(RENEW_EVERY).await;
        let services = parts.upgrade().map(|parts| parts.rooms.services(|service| service.is_saved()));
        let has_rooms = services.map(|services| services.values().any(|service| service.count() > 0));
        let (Some(storage), Some(has_rooms)) = (storage.upgrade(), has_rooms) else { return };
        if has_rooms {
            storage.renew(HOLD_TIME).await;
        }
    }
}

/// Lets other servers open a saved room that has ended here. A shutdown releases all rooms at once instead.
pub(super) fn release(room: &Room) {
    let Ok(started) = room.table().started() else { return };
    let is_meant = room.table().is_saved() && !started.parts.losses.is_stopping() && !room.is_lingering();
    if let Some(storage) = started.parts.rooms.storage.clone().filter(|_| is_meant) {
        // The next room with this key need not wait, because it has a greater token.
        tokio::spawn(storage.release(room.id()));
    }
}

/// Logs a failed store write that could revive a closed room, or keep a finished one past its expiry.
pub(super) fn log_still_stored(room: &Room) {
    let (service, key) = (&**room.service(), room.key());
    tracing::error!(service, key, "cannot record in the store that a room was closed");
}

/// Makes the next room's token exceed the stored one. This room keeps its token, since it may be superseded.
async fn raise_tokens(storage: &Storage, room: &Room) -> Result<()> {
    let stored = storage.token(&room.id()).await.map_err(refusal::not_loaded)?;
    let raise = match stored.filter(|stored| *stored > room.token()) {
        Some(stored) => Raise::above(stored.view(), unix_ms()),
        None => Raise::guess(room.token().view(), unix_ms()),
    };
    room.app()?.raise_room_tokens(raise).await?;
    let (service, key, token) = (&**room.service(), room.key(), room.token());
    tracing::warn!(
        service,
        key,
        %token,
        ?stored,
        "the stored room has a higher fencing token; reopening it with a new token"
    );
    Ok(())
}

impl Actor {
    /// Ends a strict room that resumes after a pause if the store has a newer one. The directory may not know
    /// of the newer room if that room's node is gone.
    pub(super) async fn check_store(&mut self) {
        let room = &self.instance.room;
        if let Some(saver) = &mut self.saver
            && saver.storage.token(&room.id()).await.is_ok_and(|stored| stored > Some(room.token()))
        {
            saver.saves.handle_result(Saved::Refused, Instant::now());
        }
    }

    /// Whether the room is strict and another room with its key may be running.
    pub(super) fn may_be_replaced(&self) -> bool {
        let is_refused = || self.saver.as_ref().is_some_and(|saver| saver.saves.is_refused());
        self.host.table.options.is_strict && (is_refused() || self.instance.room.is_cut_off())
    }

    /// Serializes the room in a format that every node can load, if possible.
    fn pack_for_store(&mut self) -> Option<Bytes> {
        let state = self.pack(None)?;
        let needs_both = is_tagged(&state)
            && self.instance.room.app().is_ok_and(|app| {
                let (cluster, service) = (app.room_cluster.get(), &self.host.table.name);
                app.gate.saves_format_1 || cluster.is_some_and(|cluster| cluster.needs_format_1(service))
            });
        let codec = self.host.codec.as_ref().filter(|_| needs_both);
        Some(codec.and_then(|codec| codec.in_both_formats(&state)).unwrap_or(state))
    }

    /// Starts a save if one is due. Returns when to call this again.
    pub(super) fn save(&mut self, is_urgent: bool) -> Option<Instant> {
        let saver = self.saver.as_mut()?;
        // Record the previous save's result first: saves never overlap, and a rejected one ends the room.
        saver.take_result(&self.instance.room);
        saver.follow_epoch();
        if self.has_begun {
            self.instance.room.save_deadline_change();
        }
        let is_awaited = self.instance.room.is_save_awaited();
        // Another task may have scheduled a call or requested a save through a `Room` clone.
        if self.has_begun && self.instance.room.take_schedule_change() || is_awaited {
            saver.saves.handle_change();
        }
        if saver.saves.is_refused() {
            self.instance.room.end_because(EndReason::Superseded);
            return None;
        }
        let now = Instant::now();
        let due = saver.saves.due(is_urgent || is_awaited, now)?;
        if due > now {
            return Some(due);
        }
        // A room whose first call fails must leave nothing in the store. An ending room uses `save_last`.
        if !self.instance.room.is_used() || self.instance.room.is_ending() {
            return None;
        }
        // Take the waiters before packing. Another task can change the schedule and call `Room::save`
        // meanwhile, and this save must not confirm a change that it may lack.
        let (waiters, value) = (self.instance.room.take_save_waiters(), self.pack_for_store());
        let saver = self.saver.as_mut()?;
        let Some(value) = value else {
            saver.saves.skip(now);
            // Come back right away, so that an idle room can still end.
            return Some(now);
        };
        saver.saves.begin(now);
        let (mut sender, running) = oneshot::channel();
        saver.running = Some(running);
        let (storage, room) = (saver.storage.clone(), self.instance.room.clone());
        // Number the save here, not in the spawned task, so that save IDs follow the order of the values.
        let change = room.next_change(&storage, Some(value));
        let saving = async move {
            let saved = tokio::select! {
                biased;
                () = sender.closed() => return,
                saved = storage.change(&change) => saved,
            };
            // The room may have ended. If not, it must find the result when it wakes, so send that first.
            sender.send(saved).ok();
            waiters.confirm(saved == Saved::Ok);
            room.wake();
        };
        // Spawning only fails during shutdown, which also ends the room.
        self.parts.tasks.spawn(saving).ok();
        None
    }

    /// Waits for the running save, and for any save that the application has requested since it started.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the running save continues.
    pub(super) async fn settle_saves(&mut self) {
        if let Some(saver) = &mut self.saver {
            saver.settle().await;
        }
        if self.instance.room.is_save_awaited() {
            self.save(true);
        }
        if let Some(saver) = &mut self.saver {
            saver.settle().await;
        }
    }

    /// Same as [`is_kept`](Self::is_kept), but also confirms the saves that the application is waiting for.
    /// For a closed room, [`close`](Self::close) confirms them instead.
    pub(super) async fn save_last(&mut self, why: EndReason) -> bool {
        if why == EndReason::Closed {
            return false;
        }
        if self.instance.room.is_save_awaited() {
            self.changed();
        }
        let waiters = self.instance.room.take_save_waiters();
        let is_kept = self.is_kept(why).await;
        waiters.confirm(is_kept);
        is_kept
    }

    /// Saves an ending room's unsaved changes, or reports them as lost. Returns whether the room stays in the
    /// store, so that it continues when it is entered again.
    async fn is_kept(&mut self, why: EndReason) -> bool {
        let Some(saver) = &mut self.saver else { return false };
        if matches!(why, EndReason::Closed | EndReason::Superseded) {
            return false;
        }
        saver.settle().await;
        saver.follow_epoch();
        // A room's expiry counts from its end, so such a room is saved even if it is unchanged.
        let is_current = saver.saves.is_stored() && self.host.table.options.expires.is_none();
        if is_current || !self.instance.room.is_used() {
            return saver.saves.is_stored();
        }
        let storage = saver.storage.clone();
        let cause = match self.pack_for_store() {
            None => "its value cannot be written as JSON",
            Some(value) => {
                let room = &self.instance.room;
                match storage.change_last(&room.next_change(&storage, Some(value))).await {
                    Saved::Ok => return true,
                    Saved::Failed => "the store is failing or not responding",
                    Saved::Refused => SUPERSEDED,
                }
            }
        };
        self.parts.report_lost_room(&self.instance.room, cause);
        false
    }

    /// Removes a closed room from the store. A `finished` room stays, and `linger` saves it.
    pub(super) async fn close(&mut self, finished: Option<Finished>) {
        if let Some(saver) = &mut self.saver {
            saver.settle().await;
        }
        let room = &self.instance.room;
        if let Some(finished) = finished {
            return room.set_finished(finished);
        }
        let Some(storage) = room.table().storage() else { return };
        let waiters = room.take_save_waiters();
        let saved = storage.change_last(&room.next_change(storage, None)).await;
        waiters.confirm(saved == Saved::Ok);
        if saved == Saved::Failed {
            log_still_stored(room);
        }
    }
}
