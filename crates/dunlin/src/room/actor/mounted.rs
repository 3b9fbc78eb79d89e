//! [`MountedService`]: one room service on this node. It spawns room tasks on behalf of calls and the
//! directory.

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::Arc;

use dunlin_cluster_proto::rooms::{RoomId, RoomKey, RoomToken};
use parking_lot::Mutex;

use super::draining::ExternalRooms;
use super::quarantine::Quarantine;
use crate::context::{contain, runtime_unix_ms};
use crate::error::Result;
use crate::room::handle::Room;
use crate::room::handle::node::table::{OpenRooms, Table};
use crate::room::handle::node::{LocalService, OnOpened};
use crate::room::large::is_large;
use crate::room::state::codec::{Codec, CodecError};
use crate::room::state::followers::Followers;
use crate::room::state::packed::PackedRoom;
use crate::room::state::presence::PresenceChange;
use crate::room::state::samples::{Mismatch, Sample};
use crate::room::state::{Left, rejection};
use crate::room::sync::SyncSpec;
use crate::room::utilization::{ExternalUsage, LONG_RUN, TaskTimer};
use crate::service::{AnyValue, AppParts, BoxFuture, Hooks, Mailbox, Tasks};
use crate::session::Session;

/// A [`RoomHook`](crate::service::RoomHook) with its type erased.
pub(in crate::room) type Hook =
    Arc<dyn for<'a> Fn(&'a mut AnyValue, &'a Room, &'a AppParts) -> BoxFuture<'a, Result<()>> + Send + Sync>;

/// A [`LeftHook`](crate::service::LeftHook) with its type erased.
pub(in crate::room) type OnLeft = Box<
    dyn for<'a> Fn(&'a mut AnyValue, &'a Leaver, &'a Room, &'a AppParts) -> BoxFuture<'a, Result<()>>
        + Send
        + Sync,
>;

/// A [`MemberHook`](crate::service::MemberHook) with its type erased.
pub(in crate::room) type OnMember = Box<
    dyn for<'a> Fn(&'a mut AnyValue, &'a Session, &'a Room, &'a AppParts) -> BoxFuture<'a, Result<()>>
        + Send
        + Sync,
>;

/// A member that has left its room.
#[derive(Debug, Clone)]
pub struct Leaver {
    pub(in crate::room) session: Session,
    pub(in crate::room) why: Left,
}

pub(in crate::room) struct MountedService {
    pub(in crate::room) table: Arc<Table>,
    pub(in crate::room) make: Make,
    pub(in crate::room) hooks: Hooks<Hook>,
    pub(in crate::room) left: Vec<OnLeft>,
    pub(in crate::room) presence: Vec<(PresenceChange, OnMember)>,
    pub(in crate::room) synced: SyncSpec,
    /// Set if the service's rooms can move or are saved.
    pub(in crate::room) codec: Option<Codec>,
    /// Whether the value is written through a conversion, as a script's is, or would be if it weren't
    /// ephemeral.
    pub(in crate::room) is_converted: bool,
    /// Set if the rooms' code runs elsewhere.
    pub(in crate::room) external: Option<Box<dyn ExternalRooms<AnyValue>>>,
    /// Rooms that are moving here: already decoded, but not started yet.
    pub(in crate::room) arriving: Mutex<Arriving>,
    pub(in crate::room) quarantine: Quarantine,
    /// Set for channels whose items are in a store.
    pub(in crate::room) history_check: Option<StoreCheck>,
}

/// Incoming rooms, by key and by the token that they will have on this node.
pub(in crate::room) type Arriving = HashMap<(Arc<str>, RoomToken), PackedRoom<AnyValue>>;

/// Checks that a store responds within a few seconds. The error describes the failure.
pub(in crate::room) type StoreCheck = Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

pub(in crate::room) type Make = Box<dyn Fn() -> AnyValue + Send + Sync>;

#[expect(clippy::large_enum_variant, reason = "it is only an argument, and is not stored")]
pub(in crate::room) enum Origin {
    /// The room is opened here. The callback runs after its hooks, but not if `open_in` fails.
    New(OnOpened),
    /// The room moved here from another node.
    Moved(PackedRoom<AnyValue>),
}

impl MountedService {
    /// Adds a room to the table, and starts its task.
    pub(in crate::room) fn open_in(
        self: &Arc<Self>,
        rooms: &mut OpenRooms,
        key: Arc<str>,
        token: RoomToken,
        origin: Origin,
    ) -> Result<Room> {
        if rooms.is_stopping {
            return Err(rejection::no_host("the node is stopping"));
        }

        self.make_space(rooms, &origin)?;
        if rooms.by_key.contains_key(&key) {
            return Err(rejection::no_host("the previous room with this key has not ended"));
        }

        let started = self.table.started()?;
        let (mailbox, jobs) = Mailbox::new(self.table.options.mailbox);
        let (on_opened, moved) = match origin {
            Origin::New(on_opened) => (Some(on_opened), None),
            Origin::Moved(moved) => (None, Some(moved)),
        };

        let room = Room::new(key.clone(), token, self.table.clone(), mailbox, on_opened)?;
        if let Some(moved) = &moved {
            room.unpack(moved);
        }

        let task = super::run(self.clone(), started.parts.clone(), room.clone(), jobs, moved);
        let task = timed(&started.parts, room.clone(), task);
        let tasks = &started.parts.tasks;
        let spawned = if self.table.options.is_light { tasks.spawn(task) } else { tasks.spawn_actor(task) };
        spawned.map_err(|_| rejection::no_host("the node is stopping"))?;
        rooms.by_key.insert(key, room.clone());
        started.meter.rooms.increment(1.0);
        Ok(room)
    }
}

/// Counts the time of a room's task toward the node's utilization.
fn timed<F: Future>(parts: &AppParts, room: Room, task: F) -> impl Future<Output = F::Output> + use<F> {
    let monitor = parts.rooms.monitor.clone();
    let mut timer = if monitor.is_measuring() { Some(TaskTimer::new(&monitor.work)) } else { None };
    let mut task = Box::pin(task);
    poll_fn(move |context| {
        let Some(timer) = &mut timer else { return task.as_mut().poll(context) };
        let (output, time) = timer.time(&monitor.work, || task.as_mut().poll(context));

        // The process of an external room reports the runs of its code.
        if time > LONG_RUN && !room.table().options.is_external {
            room.count_long_run(time);
        }
        output
    })
}

impl LocalService for MountedService {
    fn table(&self) -> &Table {
        &self.table
    }

    fn versions(&self) -> (u32, u32) {
        self.codec.as_ref().map_or((1, 1), |codec| (codec.newest_version(), codec.written_version()))
    }

    fn external_fault(&self) -> Option<String> {
        self.external.as_ref()?.fault()
    }

    fn external_usage(&self) -> Option<ExternalUsage> {
        self.external.as_ref()?.usage()
    }

    fn check_history_store(&self) -> Option<BoxFuture<'static, Result<(), String>>> {
        self.history_check.as_ref().map(|check| check())
    }

    fn open(self: Arc<Self>, key: &Arc<str>, token: RoomToken, on_opened: OnOpened) -> Result<()> {
        let mut rooms = self.table.lock();
        self.open_in(&mut rooms, key.clone(), token, Origin::New(on_opened)).map(drop)
    }

    fn sample(self: Arc<Self>) -> BoxFuture<'static, Vec<Sample>> {
        Box::pin(self.sample_open_rooms())
    }

    fn decoding_tasks(&self, state_len: usize) -> Option<Tasks> {
        if !self.codec.as_ref()?.is_converted() && !is_large(state_len) {
            return None;
        }
        Some(self.table.started().ok()?.parts.tasks.clone())
    }

    fn mismatches(&self, sample: &Sample) -> Vec<Mismatch> {
        self.try_sample(sample)
    }

    fn confirm_mismatches(&self, sample: &Sample) -> Vec<Mismatch> {
        self.confirm_sample(sample)
    }

    fn read(&self, key: &Arc<str>, token: RoomToken, state: &[u8]) -> bool {
        let Some(codec) = &self.codec else { return false };
        if !self.admits_move() || self.table.reject_if_parked(key).is_err() {
            return false;
        }

        let id = RoomId { key: RoomKey::new(self.table.name.clone(), key.clone()), token };
        let decode = || {
            let decoded = self.decode(codec, &id, state);
            if matches!(decoded, Err(CodecError::Strike(_))) {
                self.quarantine.handle_strike(key, runtime_unix_ms());
            }
            decoded
        };
        let Some(decoded) = self.quarantine.admit(key, runtime_unix_ms(), decode) else { return false };

        match decoded {
            Ok(room) => {
                self.arriving.lock().insert((key.clone(), token), room);
                true
            }
            Err(error) => {
                let service = &*self.table.name;
                let hint = "keep the room's type and scheduled routes compatible between releases";
                tracing::error!(
                    service,
                    key = &**key,
                    %error,
                    hint, "cannot deserialize a room from another node, so it stays there"
                );
                false
            }
        }
    }

    fn begin(self: Arc<Self>, key: &Arc<str>, token: RoomToken, followers: Followers) -> bool {
        let Some(moving) = self.arriving.lock().remove(&(key.clone(), token)) else { return false };
        let mut rooms = self.table.lock();
        let room = self.open_in(&mut rooms, key.clone(), token, Origin::Moved(moving));
        drop(rooms);

        let Ok(room) = room else { return false };
        room.count_followers(followers);
        true
    }

    fn discard(&self, key: &Arc<str>, token: RoomToken) {
        // Dropping the value runs application code, so release the lock first.
        let discarded = self.arriving.lock().remove(&(key.clone(), token));
        contain("dropping a room", || drop(discarded));
    }
}
