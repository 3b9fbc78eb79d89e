//! [`LocalServices`]: this node's room services, through which the cluster opens, moves and ends rooms.

pub(in crate::room) mod checks;
pub(in crate::room) mod cluster;
pub(in crate::room) mod failing;
mod lists;
pub(in crate::room) mod meter;
mod movable;
pub(in crate::room) mod pauses;
pub(in crate::room) mod seats;
mod slow;
pub(in crate::room) mod strikes;
pub(in crate::room) mod table;
pub(in crate::room) mod unreadable;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use dunlin_cluster_proto::directory::Raise;
use dunlin_cluster_proto::rooms::{RoomId, RoomToken};
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;

use self::lists::Lists;
use self::movable::LateServices;
use self::pauses::Pauses;
use self::seats::UserSeats;
use self::strikes::StrikeBoard;
use self::table::Table;
use super::Room;
use crate::context::AppContext;
use crate::error::{Error, Result};
use crate::room::state::followers::Followers;
use crate::room::state::openings::Ledger;
use crate::room::state::samples::{Mismatch, Sample};
use crate::room::store::storage::Storage;
use crate::room::utilization::{ExternalUsage, Monitor};
use crate::service::{BoxFuture, RoomOrder, Tasks};

pub(crate) type OnOpened = Box<dyn FnOnce(Result<()>) + Send>;

/// Receives a stopped room's serialized state, or `None` if the room can't move.
pub(crate) type OnStopped = Box<dyn FnOnce(Option<Bytes>) + Send>;

/// A room service as seen by the directory, which tracks where each room runs.
pub(crate) trait LocalService: Send + Sync {
    fn table(&self) -> &Table;

    fn is_saved(&self) -> bool {
        self.table().is_saved()
    }

    fn is_external(&self) -> bool {
        self.table().options.is_external
    }

    /// Why the code of external rooms can't run.
    fn external_fault(&self) -> Option<String>;

    fn external_usage(&self) -> Option<ExternalUsage>;

    /// Whether a room can continue from the room store or its own database after a crash.
    fn is_stored(&self) -> bool {
        self.is_saved() || self.table().options.is_durable
    }

    /// The newest version of the rooms' type that this node reads, and the one that it writes.
    fn versions(&self) -> (u32, u32);

    /// Starts a health check of the history store. Returns `None` if the service doesn't use one.
    fn check_history_store(&self) -> Option<BoxFuture<'static, Result<(), String>>>;

    fn outlasts_logout(&self) -> bool {
        self.table().options.on_logout.is_some()
    }

    /// Opens a room. Unless this returns an error, `on_opened` is called once the room's hooks have run.
    fn open(self: Arc<Self>, key: &Arc<str>, token: RoomToken, on_opened: OnOpened) -> Result<()>;

    /// All rooms, for operators.
    fn rooms(&self) -> Vec<Room> {
        self.table().lock().by_key.values().cloned().collect()
    }

    fn count(&self) -> usize {
        self.table().lock().by_key.len()
    }

    /// Whether the rooms move when their node shuts down.
    fn may_move(&self) -> bool {
        self.table().options.survival.moves()
    }

    /// Whether the rooms move after all others. The process of external rooms ends with the other rooms.
    fn moves_late(&self) -> bool {
        self.table().options.moves_late && !self.is_external()
    }

    /// The rooms that are ready to move.
    fn movable(&self) -> Vec<RoomId> {
        let rooms = self.table().lock();
        rooms.by_key.values().filter(|room| room.can_move()).map(Room::id).collect()
    }

    /// Copies some open rooms for a joining node. The rooms keep running.
    fn sample(self: Arc<Self>) -> BoxFuture<'static, Vec<Sample>>;

    /// The tasks whose blocking threads must decode the rooms, if decoding may block or take long.
    fn decoding_tasks(&self, state_len: usize) -> Option<Tasks>;

    /// Decodes a sample without opening it, and returns the parts that this node can't read.
    fn mismatches(&self, sample: &Sample) -> Vec<Mismatch>;

    /// The same on a running host, for a sample that a joining node can't read. It may count a strike.
    fn confirm_mismatches(&self, sample: &Sample) -> Vec<Mismatch>;

    /// Decodes a room that is arriving from another node. Returns `false` on failure.
    fn read(&self, key: &Arc<str>, token: RoomToken, state: &[u8]) -> bool;

    /// Starts a room that `read` decoded, and counts its members in `followers`. Returns `false` on failure.
    fn begin(self: Arc<Self>, key: &Arc<str>, token: RoomToken, followers: Followers) -> bool;

    /// Drops a room that `read` decoded.
    fn discard(&self, key: &Arc<str>, token: RoomToken);
}

/// Runs `work`, which decodes `state_len` bytes of rooms, without stalling the caller's links or health
/// checks. Returns `None` if the node has stopped.
pub(crate) async fn run_decoding<T: Send + 'static>(
    service: Arc<dyn LocalService>,
    state_len: usize,
    work: impl FnOnce(&dyn LocalService) -> T + Send + 'static,
) -> Option<T> {
    match service.decoding_tasks(state_len) {
        Some(tasks) => tasks.run_beside_rooms(move || work(&*service)).await,
        None => Some(work(&*service)),
    }
}

/// The application's room services, by name.
pub(crate) struct LocalServices {
    /// Weak to avoid a cycle: each service owns the application's parts, which include this table.
    by_name: RwLock<HashMap<Arc<str>, Weak<dyn LocalService>>>,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) board: StrikeBoard,
    pub(crate) pauses: Pauses,
    /// The minimum view for new room tokens on a standalone node.
    pub(crate) raised_view: AtomicU64,
    /// Set in a shutdown. From this time on, moving a room matters more than the order of its own calls.
    pub(crate) hurries_from: OnceLock<Instant>,
    late: Mutex<LateServices>,
    lists: Lists,
    seats: Arc<UserSeats>,
    pub(in crate::room) ledger: Arc<Mutex<Ledger>>,
    /// Set if any service saves its rooms.
    pub(crate) storage: Option<Arc<Storage>>,
    /// The same store if it accepts the server API's journal, even if no room is saved.
    pub(crate) journal_storage: Option<Arc<Storage>>,
    /// The declarations of this node's services that are ordered per room.
    pub(crate) orders: BTreeMap<String, Arc<RoomOrder>>,
    /// This node's services that take bytes only within JSON.
    pub(crate) tagging_bytes: Vec<String>,
}

impl LocalServices {
    pub(crate) fn new(storage: Option<Arc<Storage>>) -> Self {
        Self {
            by_name: RwLock::default(),
            monitor: Arc::default(),
            board: StrikeBoard::default(),
            pauses: Pauses::new(),
            raised_view: AtomicU64::new(0),
            hurries_from: OnceLock::new(),
            late: Mutex::default(),
            lists: Lists::default(),
            seats: Arc::default(),
            ledger: Arc::default(),
            storage,
            journal_storage: None,
            orders: BTreeMap::new(),
            tagging_bytes: Vec::new(),
        }
    }

    pub(in crate::room) fn add(&self, name: Arc<str>, service: Weak<dyn LocalService>) {
        self.by_name.write().insert(name, service);
    }

    /// Returns one report for each process that runs external rooms. Services can share a process.
    pub(crate) fn external_usage(&self) -> Vec<ExternalUsage> {
        let services = self.services(|service| service.is_external());
        let mut reports: Vec<_> = services.values().filter_map(|service| service.external_usage()).collect();
        reports.sort_unstable_by_key(|usage| usage.pid);
        reports.dedup_by_key(|usage| usage.pid);
        reports
    }

    pub(crate) fn rooms(&self) -> Vec<Room> {
        self.rooms_of(&|_| true)
    }

    pub(crate) fn rooms_of(&self, filter: &dyn Fn(&str) -> bool) -> Vec<Room> {
        let services = self.services(|service| filter(&service.table().name));
        services.values().flat_map(|service| service.rooms()).collect()
    }

    pub(crate) fn services(
        &self,
        is_meant: impl Fn(&dyn LocalService) -> bool,
    ) -> BTreeMap<Arc<str>, Arc<dyn LocalService>> {
        let by_name = self.by_name.read();
        let services = by_name.iter().filter_map(|(name, service)| Some((name.clone(), service.upgrade()?)));
        services.filter(|(_, service)| is_meant(&**service)).collect()
    }

    pub(crate) fn room(&self, service: &str, key: &str, token: RoomToken) -> Option<Room> {
        let room = self.get(service)?.table().lock().by_key.get(key).cloned();
        room.filter(|room| room.token() == token)
    }

    pub(crate) fn get(&self, service: &str) -> Option<Arc<dyn LocalService>> {
        self.by_name.read().get(service)?.upgrade()
    }
}

impl AppContext {
    /// Makes the tokens of future rooms greater than one that another cluster, a standalone run or a wrong
    /// clock left in a database. `raise` is `None` if no greater token exists.
    pub(crate) async fn raise_room_tokens(&self, raise: Option<Raise>) -> Result<()> {
        let raise = raise.ok_or_else(Error::token_too_great)?;
        if !self.wait_until_joined().await {
            return Err(Error::unavailable("cannot raise the fencing tokens while the node is starting"));
        }
        if let Some(cluster) = self.room_cluster.get() {
            return cluster.raise_tokens(raise).await;
        }
        let view = &self.own_routes()?.parts().rooms.raised_view;
        // An error means that the view is already high enough.
        view.try_update(Ordering::Relaxed, Ordering::Relaxed, |view| raise.number(view)).ok();
        Ok(())
    }
}
