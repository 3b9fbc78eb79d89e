//! Loading and saving in a room's task. `state/life.rs` decides when to save.

use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin_cluster_proto::directory::Raise;
use dunlin_files::chain;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, sleep};

use super::draining::Drain;
use super::mounted::MountedService;
use super::{Actor, SUPERSEDED};
use crate::context::unix_ms;
use crate::error::{Error, Result};
use crate::room::handle::Room;
use crate::room::limits::{HOLD_TIME, ORIGIN_EVERY, RENEW_EVERY};
use crate::room::state::codec;
use crate::room::state::life::{Beginning, Content, Event};
use crate::room::state::packed::PackedRoom;
use crate::room::state::rejection;
use crate::room::state::saves::{Saved, Saves};
use crate::room::store::RoomStoreError;
use crate::room::store::storage::Storage;
use crate::service::{AnyValue, AppParts};

pub(super) enum NotLoaded {
    /// The room's token is too small. Its calls look up the room again.
    Outdated,
    /// The room's calls fail with this error.
    Rejected(Error),
}

pub(super) struct Saver {
    storage: Arc<Storage>,
    /// Receives the result of the running save. Dropping it cancels the save.
    pub(super) running: Option<oneshot::Receiver<Saved>>,
    /// The storage epoch that the save schedule refers to.
    epoch: u64,
    /// When a new room opened or was last saved, until the cluster can rely on the store to detect a successor.
    unstored_since: Option<Instant>,
    /// The last write whose failure was logged, so that its retries stay quiet.
    logged: Option<Content>,
    /// Whether the store knows that the room is closed.
    has_committed: bool,
    /// That of the last save, if it was optional.
    digest: Option<Digest>,
}

/// Tells whether two saves would store the same, apart from the room's clocks.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Digest {
    hash: u64,
    wake_ms: Option<u64>,
}

impl MountedService {
    pub(super) async fn load(&self, room: &Room) -> Result<Option<PackedRoom<AnyValue>>, NotLoaded> {
        let (Some(storage), Some(codec)) = (self.table.storage(), &self.codec) else { return Ok(None) };
        // A large room can take longer to open than its key's owner waits, so its calls wait here instead.
        let on_large = || room.report_opened(Ok(()));
        let error = match storage.load(&room.id(), on_large).await {
            Ok(value) => {
                // A failed move may have parked the room while it waited for its process or the store.
                self.table.reject_if_parked(room.key()).map_err(NotLoaded::Rejected)?;

                if value.is_none() && storage.is_behind() && !room.is_built_in() {
                    storage.log_backlog();
                    return Err(NotLoaded::Rejected(rejection::node_full()));
                }

                let error = match value.map(|value| self.decode(codec, &room.id(), &value)).transpose() {
                    Ok(loaded) => {
                        self.table.forget_unreadable(&room.id());
                        return Ok(loaded);
                    }
                    Err(error) => error,
                };
                self.table.handle_unreadable(room, &error.to_string()).await;
                rejection::unreadable(error)
            }
            // The directory already has a newer room, and the calls will go there.
            Err(RoomStoreError::Superseded) if room.is_ending() => return Err(NotLoaded::Outdated),
            Err(RoomStoreError::Superseded) => match raise_tokens(storage, room).await {
                Ok(()) => return Err(NotLoaded::Outdated),
                Err(error) => {
                    rejection::not_loaded(format!("the store has a higher fencing token: {}", chain(&error)))
                }
            },
            Err(error) => rejection::not_loaded(error),
        };

        self.table.log_unloadable(room, &chain(&error));
        Err(NotLoaded::Rejected(error))
    }
}

/// Wakes all saved rooms to save again whenever the store may have lost data. Runs until shutdown, and only
/// polls the store while the service has open rooms.
pub(in crate::room) async fn follow_store(service: Weak<MountedService>, parts: Weak<AppParts>) {
    loop {
        sleep(ORIGIN_EVERY).await;
        let has_rooms = service.upgrade().is_some_and(|service| !service.table.lock().by_key.is_empty());
        let Some(parts) = parts.upgrade() else { return };
        if parts.losses.is_stopping() {
            return;
        }

        if let Some(storage) = parts.rooms.storage.as_ref()
            && has_rooms
            && storage.check_origin().await
        {
            for room in parts.rooms.rooms().iter().filter(|room| room.table().is_saved()) {
                room.wake();
            }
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

/// Makes the next room's token exceed the stored one. This room keeps its token, since it may be superseded.
async fn raise_tokens(storage: &Storage, room: &Room) -> Result<()> {
    let stored = storage.token(&room.id()).await.map_err(rejection::not_loaded)?;
    let raise = match stored {
        Some(stored) if stored > room.token() => Raise::above(stored.view(), unix_ms()),
        _ => Raise::guess(room.token().view(), unix_ms()),
    };

    room.app()?.raise_room_tokens(raise).await?;
    let service = &**room.service();
    let key = room.key();
    let token = room.token();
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
    /// Prepares a saved room for saving, and returns its schedule. A moved room's next save is due in `wait`.
    pub(super) fn start_saving(
        &mut self,
        beginning: Beginning,
        wait: Option<Duration>,
    ) -> Option<Box<Saves>> {
        let room = &self.instance.room;
        let now = Instant::now();
        let storage = room.table().storage()?.clone();
        let interval = room.table().options.survival.save_interval()?;
        let mut saves = match beginning {
            Beginning::New | Beginning::Loaded => Saves::new(interval, beginning == Beginning::Loaded, now),
            Beginning::Moved => Saves::resume(interval, wait, now),
        };

        // Only align saves on room threads, so that tests see exact times.
        if self.parts.tasks.room_runtime().is_some() {
            saves.align(storage.groups.lock().join(now), now);
        }

        let epoch = storage.epoch();
        let unstored_since = if beginning == Beginning::New { Some(now) } else { None };
        if beginning == Beginning::New
            && let Some(cluster) = room.cluster()
        {
            cluster.handle_unstored(&room.id());
        }

        self.saver = Some(Box::new(Saver {
            storage,
            running: None,
            epoch,
            unstored_since,
            logged: None,
            has_committed: false,
            digest: None,
        }));
        Some(Box::new(saves))
    }

    /// Reports a new storage epoch, and the result of the running save.
    pub(super) fn follow_saves(&mut self) {
        let Some(saver) = &mut self.saver else { return };
        let room = &self.instance.room;

        let epoch = saver.storage.epoch();
        if epoch != saver.epoch {
            saver.epoch = epoch;
            room.record(Event::StoreReset);
        }

        let Some(running) = &mut saver.running else { return };
        let result = match running.try_recv() {
            Ok(result) => result,
            Err(TryRecvError::Closed) => Saved::Failed,
            Err(TryRecvError::Empty) => return,
        };

        saver.running = None;
        room.record(Event::Saved(result));
        if let Some(since) = saver.unstored_since
            && result == Saved::Ok
        {
            let is_stored = match room.cluster() {
                Some(cluster) => cluster.handle_stored(&room.id(), since),
                None => true,
            };
            saver.unstored_since = if is_stored { None } else { Some(Instant::now()) };
        }
    }

    /// Lets other servers open a saved room that has ended here. A shutdown releases all rooms at once.
    pub(super) fn release(&self) {
        if let Some(storage) = self.mounted.table.storage()
            && !self.parts.losses.is_stopping()
        {
            // The next room with this key need not wait, because it has a greater token.
            tokio::spawn(storage.clone().release(self.instance.room.id()));
        }
    }

    /// Ends a room that resumes after a pause if the store has a newer one. The directory may not know of the
    /// newer room if that room's node is gone.
    pub(super) async fn check_store(&mut self) {
        let room = &self.instance.room;
        if let Some(saver) = &mut self.saver
            && saver.storage.token(&room.id()).await.is_ok_and(|stored| stored > Some(room.token()))
        {
            room.record(Event::Saved(Saved::Rejected));
        }
    }

    /// Starts a save that runs alongside the room's calls. `follow_saves` reports its result.
    pub(super) async fn save(&mut self) {
        let room = self.instance.room.clone();
        // Serializing a large value must not delay a round that is due.
        self.sync().await;
        if !self.drain_value().await {
            return room.record(Event::SaveSkipped);
        }

        // Take the waiters before packing. Another task can change the schedule and call `Room::save`
        // meanwhile, and this save must not confirm a change that it may lack.
        let waiters = room.take_save_waiters();
        let value = match self.pack_for_store() {
            Ok(value) => value,
            Err(error) => {
                self.abort_unsavable(&error);
                return room.record(Event::SaveSkipped);
            }
        };

        room.record(Event::Serialized(value.len()));
        if self.is_stored_already(&value) {
            waiters.confirm(true);
            return room.record(Event::Saved(Saved::Ok));
        }

        let (mut sender, running) = oneshot::channel();
        let storage = self.replace_save(Some(running));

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
    }

    /// Whether the store already has this state, apart from the room's clocks. Otherwise the caller must save it.
    fn is_stored_already(&mut self, state: &[u8]) -> bool {
        // The cluster waits for a new room's next save.
        let is_optional = self.saver().unstored_since.is_none() && self.instance.room.is_save_optional();
        let hash = if is_optional { codec::digest(state) } else { None };
        let digest = hash.map(|hash| Digest { hash, wake_ms: self.instance.room.wake_time() });

        let previous = std::mem::replace(&mut self.saver().digest, digest);
        digest.is_some() && digest == previous
    }

    /// Saves a closed room, and waits for the result. If the store is down, the members can't wait for it, and
    /// the room's later writes keep trying.
    pub(super) async fn commit(&mut self) {
        let room = self.instance.room.clone();
        let storage = self.replace_save(None);
        let value = if self.drain(Drain::Value).await { self.pack_for_store().ok() } else { None };
        let saved = match value {
            Some(value) => storage.change_last(&room.next_change(&storage, Some(value))).await,
            None => Saved::Failed,
        };

        self.saver().has_committed = saved == Saved::Ok;
        if saved != Saved::Ok {
            // Their calls would time out during the next write.
            room.take_save_waiters().confirm(false);
        }
        room.record(Event::Committed(saved));
    }

    /// Writes an ending or finished room to the store, and waits for the result.
    pub(super) async fn write(&mut self, content: Content) {
        let room = self.instance.room.clone();
        let storage = self.replace_save(None);
        let waiters = room.take_save_waiters();
        let value = match content {
            Content::Value if self.drain(Drain::Value).await => self.pack_for_store().ok(),
            Content::Value => None,
            // A final state that can't be serialized removes the room instead.
            Content::FinalState => room.pack_finished(),
            Content::Nothing => None,
        };

        let saved = if content == Content::Value && value.is_none() {
            let cause = match self.is_unsavable {
                true => "its value cannot be written as JSON",
                false => "the process that runs it did not return its value",
            };
            self.parts.report_lost_room(&room, cause);
            Saved::Failed
        } else {
            let saved = storage.change_last(&room.next_change(&storage, value)).await;
            self.report_write(&room, content, saved);
            saved
        };

        waiters.confirm(saved == Saved::Ok);
        room.record(Event::Written(saved));
    }

    /// Reports a last write that didn't succeed.
    fn report_write(&mut self, room: &Room, content: Content, saved: Saved) {
        if content == Content::Value && saved != Saved::Ok {
            let cause =
                if saved == Saved::Rejected { SUPERSEDED } else { "the store is failing or not responding" };
            self.parts.report_lost_room(room, cause);
        } else if saved == Saved::Failed && self.parts.losses.is_stopping() && !self.saver().has_committed {
            self.parts.report_lost_room(room, "the store has not recorded its end, so it can open again");
        } else if saved == Saved::Failed && self.saver().logged != Some(content) {
            self.saver().logged = Some(content);

            // This could revive a closed room, or keep a finished one past its expiry.
            let service = &**room.service();
            let key = room.key();
            tracing::error!(service, key, "cannot record in the store that a room was closed");
        }
    }

    /// Cancels the running save, if any, and returns the storage for the next one.
    fn replace_save(&mut self, next: Option<oneshot::Receiver<Saved>>) -> Arc<Storage> {
        self.saver().running = next;
        self.saver().storage.clone()
    }

    fn saver(&mut self) -> &mut Saver {
        self.saver.as_mut().expect("only a room with a save schedule is written")
    }
}
