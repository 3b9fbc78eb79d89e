//! Room persistence: the [`RoomStore`] trait, which lets rooms outlive their nodes.
//!
//! Read next: `store/storage.rs` wraps a store for the rooms, and `state/saves.rs` decides when they save.

pub(crate) mod api_journal;
pub(super) mod files;
pub(super) mod holds;
mod lookups;
pub(crate) mod revocations;
pub(super) mod seats;
pub(super) mod storage;
mod strikes;

use std::error::Error;
use std::future::Future;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dunlin_cluster_proto::rooms::RoomToken;

use self::holds::{Hold, RoomHolder};
use crate::service::BoxFuture;

/// Persists rooms, so that they survive a restart or a crash. Register your store with
/// [`App::room_store`](crate::App::room_store).
///
/// A room is identified by its service name and its key, which can contain any character, including NUL. Its
/// value is at most 96 MiB of JSON. A save times out after 10 s, and a load after 3 s. Both get another
/// second for every 4 MiB, the load only if you implement [`stored_len`](Self::stored_len).
///
/// dunlin also keeps its own records as rooms, of services whose names start with `$`. For example,
/// `$seats:Zone` has the rooms of `Zone` that each user has entered last. Those are loaded without a hold.
///
/// Calls can arrive late. A call that times out is dropped but may still take effect, and after a network
/// partition two nodes can briefly run a room with the same key. Your store must therefore keep a [`SaveId`]
/// for each room, even after the room is closed, and reject older writes with [`RoomStoreError::Superseded`].
/// The comparison and the write must be atomic. The `dunlin-postgres` crate is such a store, and you can test
/// your own with `dunlin-store-suite`.
///
/// Implement [`load`](Self::load), [`save_in_order`](Self::save_in_order), [`contains`](Self::contains) and
/// [`stored_token`](Self::stored_token). If no call can reach your store late, you may implement
/// [`save`](Self::save) and [`remove`](Self::remove) instead of `save_in_order`.
///
/// Add [`hold_room`](Self::hold_room), [`release_room`](Self::release_room) and
/// [`renew_holder`](Self::renew_holder) to keep servers that share the store, but aren't one cluster, from
/// taking each other's open rooms.
///
/// Add [`can_wake`](Self::can_wake), [`save_with_wake_time`](Self::save_with_wake_time) and
/// [`claim_due_rooms`](Self::claim_due_rooms) to reopen stored rooms for their
/// [deadlines](crate::Room::set_deadline). Without these methods a room stays open until its deadlines have
/// run, and after a restart they wait for the room's next call.
///
/// An abandoned room's record then stays until its key is called, and `expires` may drop a room before its
/// deadline. Without [`sample_rooms`](Self::sample_rooms), a starting node checks only open rooms: up to 128
/// or 1 MiB per service and host.
pub trait RoomStore: Send + Sync + 'static {
    /// Returns the last saved value, or `None` if the room isn't stored or was closed. If the stored token is
    /// less than `token`, this must also set the stored ID to `token` with number 0.
    ///
    /// # Errors
    ///
    /// [`Superseded`](RoomStoreError::Superseded) if the stored token is greater; dunlin then reopens the
    /// room with a greater one. After [`Failed`](RoomStoreError::Failed), the room doesn't open.
    fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> impl Future<Output = Result<Option<Bytes>, RoomStoreError>> + Send;

    /// Replaces the stored ID and value. A `value` of `None` means that the room was closed: keep only its
    /// ID. The write must be durable, even against a machine crash, by the time this returns.
    ///
    /// # Errors
    ///
    /// [`Superseded`](RoomStoreError::Superseded) if the stored ID is greater, which ends the room. After
    /// [`Failed`](RoomStoreError::Failed), dunlin retries with the same ID or a greater one.
    fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        async move {
            match value {
                Some(value) => RoomStore::save(self, service, key, id.token, value).await,
                None => self.remove(service, key, id.token).await,
            }
        }
    }

    /// Returns whether the store has a value for the room. dunlin calls this before it opens a room for a
    /// call that may not create one, and in the default [`check_health`](Self::check_health).
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn contains(&self, service: &str, key: &str)
    -> impl Future<Output = Result<bool, RoomStoreError>> + Send;

    /// Checks that this node can reach the store. A cluster node calls this at startup and then once a
    /// second. While the check fails, the node leaves saved rooms to other nodes. A standalone server
    /// delays its start by up to about 10 s until the check succeeds.
    ///
    /// `key` names the room of `service` that this node last loaded or saved. The default passes it to
    /// [`contains`](Self::contains), and succeeds while there is no key, because a store may reject
    /// unexpected keys. Override it to make a rollout stop at a node that starts without access to the store.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store is unreachable.
    fn check_health(
        &self,
        service: &str,
        key: Option<&str>,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        async move {
            match key {
                Some(key) => RoomStore::contains(self, service, key).await.map(drop),
                None => Ok(()),
            }
        }
    }

    /// Returns the stored ID's token, even for a closed room, or `None` if there is none. dunlin calls this
    /// after a rejected load, and when a strict room resumes after a pause. Without this method, a node needs
    /// several attempts to find a greater token.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn stored_token(
        &self,
        service: &str,
        key: &str,
    ) -> impl Future<Output = Result<Option<RoomToken>, RoomStoreError>> + Send {
        let _ = (service, key);
        std::future::ready(Ok(None))
    }

    /// Returns the size of the room's value in bytes, without waiting for a running [`load`](Self::load).
    /// dunlin calls this if that takes a second, to give a large room more time. The default returns `None`,
    /// as for a room that isn't stored.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn stored_len(
        &self,
        service: &str,
        key: &str,
    ) -> impl Future<Output = Result<Option<usize>, RoomStoreError>> + Send {
        let _ = (service, key);
        std::future::ready(Ok(None))
    }

    /// Same as [`save_in_order`](Self::save_in_order) with a value, but without a save number.
    ///
    /// # Errors
    ///
    /// Same as `save_in_order`.
    fn save(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        value: Bytes,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        self.save_in_order(service, key, SaveId { token, number: 0 }, Some(value))
    }

    /// Same as [`save_in_order`](Self::save_in_order) for a closed room, but without a save number. The store
    /// may forget the token.
    ///
    /// # Errors
    ///
    /// Same as `save_in_order`.
    fn remove(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        self.save_in_order(service, key, SaveId { token, number: 0 }, None)
    }

    /// Deletes a service's rooms that were last saved before `before`, except those with a
    /// [wake time](Self::save_with_wake_time). Each node calls this every few minutes for services with
    /// [`expires`](crate::service::RoomMount::expires). The default deletes nothing. A store may defer the
    /// work, as `dunlin-postgres` does while its database is idle.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn expire(
        &self,
        service: &str,
        before: SystemTime,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        let _ = (service, before);
        std::future::ready(Ok(()))
    }

    /// Returns the keys of a service's stored rooms, in any order. You only need this to list saved rooms
    /// from TypeScript, or to erase a user's items from channels that are kept in this store.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails. The default always fails.
    fn room_keys(&self, service: &str) -> impl Future<Output = Result<Vec<String>, RoomStoreError>> + Send {
        let _ = service;
        std::future::ready(Err(RoomStoreError::failed("the store does not implement `room_keys`")))
    }

    /// Returns a page of [`room_keys`](Self::room_keys): the first `count_max` that are greater than `after`,
    /// ordered by their bytes. No key is empty, so `""` selects the first page. The default reads and sorts
    /// all keys for each page.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn room_keys_after(
        &self,
        service: &str,
        after: &str,
        count_max: usize,
    ) -> impl Future<Output = Result<Vec<String>, RoomStoreError>> + Send {
        async move {
            let mut keys = RoomStore::room_keys(self, service).await?;
            keys.retain(|key| key.as_str() > after);
            keys.sort_unstable();
            keys.truncate(count_max);
            Ok(keys)
        }
    }

    /// Returns the key and value of up to `count_max` of a service's stored rooms, without changing their IDs
    /// or holds. Prefer rooms with an early wake time. A joining node
    /// [checks](crate::GateConfig::checks_rooms) that it can read them. By default, it only tries open rooms.
    ///
    /// Limit the total size, but include one large room if there is any, since no small one may be like it.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn sample_rooms(
        &self,
        service: &str,
        count_max: usize,
    ) -> impl Future<Output = Result<Vec<(String, Bytes)>, RoomStoreError>> + Send {
        let _ = (service, count_max);
        std::future::ready(Ok(Vec::new()))
    }

    /// Returns a string that changes whenever the store may have lost saves, such as in a failover to a
    /// lagging replica. Open rooms then save again. A node calls this once a second for each saved service
    /// with open rooms. The default, `None`, means that the store never loses a save.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn origin(&self) -> impl Future<Output = Result<Option<String>, RoomStoreError>> + Send {
        std::future::ready(Ok(None))
    }

    /// Locks a room for `holder`, unless another live holder holds it. The check and the write must be
    /// atomic. dunlin calls this before every load, even if the room has no stored value.
    ///
    /// Afterward, the holder must stay live for at least half of [`RoomHolder::TIME`]. The store must keep
    /// the greatest token that this holder has passed for the room.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails. The room then doesn't open.
    fn hold_room(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        holder: &RoomHolder,
    ) -> impl Future<Output = Result<Hold, RoomStoreError>> + Send {
        let _ = (service, key, token, holder);
        std::future::ready(Ok(Hold::Granted))
    }

    /// Unlocks a room that has ended, provided that `holder` holds it with this token or a smaller one.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails. The room then stays locked until its holder expires.
    fn release_room(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        holder: &RoomHolder,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        let _ = (service, key, token, holder);
        std::future::ready(Ok(()))
    }

    /// Keeps `holder` live for `time` from now. A node calls this once a second for each saved service with
    /// open rooms. A server that has shut down passes zero.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn renew_holder(
        &self,
        holder: &RoomHolder,
        time: Duration,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        let _ = (holder, time);
        std::future::ready(Ok(()))
    }

    /// Returns whether the store implements [`save_with_wake_time`](Self::save_with_wake_time) and
    /// [`claim_due_rooms`](Self::claim_due_rooms). If not, dunlin never calls them.
    fn can_wake(&self) -> bool {
        false
    }

    /// Same as [`save_in_order`](Self::save_in_order), but also sets the room's wake time, atomically. Any
    /// other save or removal must clear the wake time, and a load must keep it.
    ///
    /// # Errors
    ///
    /// Same as `save_in_order`.
    fn save_with_wake_time(
        &self,
        service: &str,
        key: &str,
        save: TimedSave,
    ) -> impl Future<Output = Result<(), RoomStoreError>> + Send {
        self.save_in_order(service, key, save.id, Some(save.value))
    }

    /// Returns the service and key of up to `count_max` rooms of `services` whose wake time is at or before
    /// `due`, earliest first. It must atomically postpone their wake times to `retry_at`, which is after
    /// `due`, so that a room that fails to open doesn't block the others. That write needn't survive a crash.
    ///
    /// Each node calls this every two seconds, except during a [`claim_pause`](Self::claim_pause), so it must
    /// be cheap when no room is due.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails.
    fn claim_due_rooms(
        &self,
        services: &[&str],
        due: SystemTime,
        retry_at: SystemTime,
        count_max: usize,
    ) -> impl Future<Output = Result<Vec<(String, String)>, RoomStoreError>> + Send {
        let _ = (services, due, retry_at, count_max);
        std::future::ready(Ok(Vec::new()))
    }

    /// Returns how long an idle server may stop calling [`claim_due_rooms`](Self::claim_due_rooms), so that a
    /// database can suspend. A server outside a cluster asks after a minute without loads or saves, and again
    /// when the pause is over. Its next load or save ends the pause early. The default, zero, never pauses.
    ///
    /// Return at most the time from `due` to the earliest wake time of `services`. The caller can't see wake
    /// times that other servers save during the pause. So return zero while any server other than `holder`
    /// uses the store, and limit the pause in case one starts later.
    ///
    /// # Errors
    ///
    /// [`RoomStoreError`] if the store fails. The server then keeps polling.
    fn claim_pause(
        &self,
        services: &[&str],
        due: SystemTime,
        holder: &RoomHolder,
    ) -> impl Future<Output = Result<Duration, RoomStoreError>> + Send {
        let _ = (services, due, holder);
        std::future::ready(Ok(Duration::ZERO))
    }

    /// Returns whether a standalone server may keep its rooms' [strikes](crate::Room::strike) in the store,
    /// as one more room of the service `$strikes`. By default, a restart forgets them, and so releases parked
    /// rooms. A cluster keeps them in its registry.
    fn keeps_strikes(&self) -> bool {
        false
    }

    /// Returns whether a standalone server may keep its [rechecks](crate::Users::recheck) and channel
    /// removals in the store, as up to 128 rooms of the service `$revocations`. That needs
    /// [`room_keys`](Self::room_keys) and [`stored_token`](Self::stored_token). By default, a restart forgets
    /// them, and their results say so. A cluster keeps them in its registry.
    ///
    /// The server API then also keeps the responses to its recent commands with an ID, as rooms of `$api`.
    fn keeps_revocations(&self) -> bool {
        false
    }

    /// Returns whether all nodes see the same rooms in the store. If not, the node can't join a cluster.
    fn is_shared(&self) -> bool {
        true
    }
}

/// Orders all saves of the rooms that have had one key. IDs compare by token first, then by number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SaveId {
    /// The fencing token of the room that saves.
    pub token: RoomToken,
    /// Greater than the number of every previous save with this token. It fits in an `i64`.
    pub number: u64,
}

/// A save with a wake time: the argument of [`RoomStore::save_with_wake_time`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimedSave {
    /// Orders this save among the room's other saves.
    pub id: SaveId,
    /// The room as JSON.
    pub value: Bytes,
    /// When the room must be open again, with millisecond precision.
    pub wake_at: SystemTime,
}

/// An error from a [`RoomStore`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RoomStoreError {
    /// The store already has a greater token or a newer save for this room.
    #[error("the store has a newer room with this key")]
    Superseded,
    /// The store failed for any other reason.
    #[error("the room store failed")]
    Failed(#[source] Box<dyn Error + Send + Sync>),
}

impl RoomStoreError {
    /// Wraps a cause in [`Failed`](Self::Failed). Use it with `map_err`.
    pub fn failed(cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Failed(cause.into())
    }
}

/// Declares `AnyStore`, whose methods box the futures of the [`RoomStore`] methods with the same names.
macro_rules! any_store {
    ($(fn $name:ident($($arg:ident: $kind:ty),*) -> $output:ty;)*) => {
        /// The dyn-compatible form of [`RoomStore`].
        pub(super) trait AnyStore: Send + Sync {
            $(fn $name<'a>(&'a self, $($arg: $kind),*) -> BoxFuture<'a, Result<$output, RoomStoreError>>;)*
        }

        impl<T: RoomStore> AnyStore for T {
            $(fn $name<'a>(&'a self, $($arg: $kind),*) -> BoxFuture<'a, Result<$output, RoomStoreError>> {
                Box::pin(RoomStore::$name(self, $($arg),*))
            })*
        }
    };
}

any_store! {
    fn load(service: &'a str, key: &'a str, token: RoomToken) -> Option<Bytes>;
    fn save_in_order(service: &'a str, key: &'a str, id: SaveId, value: Option<Bytes>) -> ();
    fn save_with_wake_time(service: &'a str, key: &'a str, save: TimedSave) -> ();
    fn claim_due_rooms(services: &'a [&'a str], due: SystemTime, retry_at: SystemTime, limit: usize)
        -> Vec<(String, String)>;
    fn claim_pause(services: &'a [&'a str], due: SystemTime, holder: &'a RoomHolder) -> Duration;
    fn stored_token(service: &'a str, key: &'a str) -> Option<RoomToken>;
    fn stored_len(service: &'a str, key: &'a str) -> Option<usize>;
    fn contains(service: &'a str, key: &'a str) -> bool;
    fn check_health(service: &'a str, key: Option<&'a str>) -> ();
    fn expire(service: &'a str, before: SystemTime) -> ();
    fn room_keys(service: &'a str) -> Vec<String>;
    fn room_keys_after(service: &'a str, after: &'a str, count_max: usize) -> Vec<String>;
    fn sample_rooms(service: &'a str, count_max: usize) -> Vec<(String, Bytes)>;
    fn origin() -> Option<String>;
    fn hold_room(service: &'a str, key: &'a str, token: RoomToken, holder: &'a RoomHolder) -> Hold;
    fn release_room(service: &'a str, key: &'a str, token: RoomToken, holder: &'a RoomHolder) -> ();
    fn renew_holder(holder: &'a RoomHolder, time: Duration) -> ();
}
