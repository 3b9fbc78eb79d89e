//! [`RoomMount`], the builder that adds a room service to an application. `#[service(room)]` usually
//! generates the calls to it. Read next: `actor/mounted.rs`, which opens the service's rooms.

mod component;
mod spec;

use std::any::TypeId;
use std::sync::Arc;
use std::time::Duration;

use dunlin_wire::sync::{Encoded, SerializeError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::spec::{AddedRoute, RoomSpec};
use super::actor::draining::{Erased, ExternalRooms};
use super::actor::mounted::{Hook, Leaver, OnMember};
use super::call::closures::{RoomRequest, RoomRoute};
use super::handle::Room;
use super::handle::membership::logout::OnRenewal;
use super::handle::node::table::Options;
use super::state::Parting;
use super::state::codec::{Codec, Downgrade, EarlierRoom, Migrate, ReadPurpose, Version};
use super::state::presence::PresenceChange;
use super::state::survival::Survival;
use super::sync::{EncodeFn, Methods, PartKey, VersionFn};
use crate::error::Result;
use crate::serializer::SerializerKind;
use crate::service::{
    AnyValue, AppParts, BoxFuture, CallFuture, Mount, Needs, RoomOrder, RouteKind, RouteSpec, Stage, route_fn,
};
use crate::session::Session;

/// A service with one instance per room. Put `#[service(room)]` on an `impl` block to implement it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no rooms",
    label = "not a service with rooms",
    note = "write `#[dunlin::service(room)]` above one `impl {Self} {{ .. }}` block with its `#[request]` methods"
)]
pub trait RoomService: Sized + Send + 'static {
    /// The service's name: the part of its routes before the last dot.
    const NAME: &'static str;

    /// Adds the service's routes and hooks to the application.
    fn mount(mount: RoomMount<'_, Self>);
}

/// A room type that can be moved and saved. Every type with serde's `Serialize` and `Deserialize` is one.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be serialized, so its rooms would not survive a deployment",
    label = "this room type lacks serde's traits",
    note = "add `#[derive(serde::Serialize, serde::Deserialize)]`, and `#[serde(skip)]` for fields that `#[after_init]` can rebuild",
    note = "if its rooms needn't survive, write `#[service(room, ephemeral)]`"
)]
pub trait SerializableRoom {
    #[doc(hidden)] // Hidden because only this crate implements and calls it.
    fn codec() -> SerdeCodec;
}

#[diagnostic::do_not_recommend]
impl<S: Serialize + DeserializeOwned + Send + 'static> SerializableRoom for S {
    fn codec() -> SerdeCodec {
        SerdeCodec(Codec::of::<S>())
    }
}

/// The functions that write and read a [`SerializableRoom`].
#[expect(missing_debug_implementations, reason = "it only holds functions")]
pub struct SerdeCodec(Codec);

/// A room's lifecycle hook or tick.
pub type RoomHook<S> = for<'a> fn(&'a mut S, &'a Room, &'a AppParts) -> BoxFuture<'a, Result<()>>;

/// A hook that runs after a member leaves.
pub type LeftHook<S> = for<'a> fn(&'a mut S, &'a Leaver, &'a Room, &'a AppParts) -> BoxFuture<'a, Result<()>>;

/// A hook that runs when a player has lost or regained its connection.
pub type MemberHook<S> =
    for<'a> fn(&'a mut S, &'a Session, &'a Room, &'a AppParts) -> BoxFuture<'a, Result<()>>;

/// A builder that adds a room service to the application.
#[expect(
    missing_debug_implementations,
    reason = "it holds the application's function and lives for one call"
)]
pub struct RoomMount<'a, S> {
    mount: Mount<'a>,
    options: Options,
    spec: RoomSpec,
    serializer: Option<SerializerKind>,
    /// Overrides the options that the macro set.
    changes: Option<Changes<S>>,
}

type Changes<S> = Box<dyn FnOnce(RoomMount<'_, S>) -> RoomMount<'_, S>>;

impl<'a, S: RoomService> RoomMount<'a, S> {
    pub(crate) fn new(
        mount: Mount<'a>,
        make: impl Fn() -> S + Send + Sync + 'static,
        changes: impl FnOnce(RoomMount<'_, S>) -> RoomMount<'_, S> + 'static,
    ) -> Self {
        let spec = RoomSpec::new(TypeId::of::<S>(), Box::new(move || AnyValue::new(make())));
        Self { mount, options: Options::DEFAULT, spec, serializer: None, changes: Some(Box::new(changes)) }
    }

    /// Sets the maximum number of members per room. The default is 1,000.
    #[must_use]
    pub fn members_max(mut self, count: usize) -> Self {
        self.options.members_max = count;
        self
    }

    /// Sets the maximum number of spectators per room. The default is 1,000.
    ///
    /// Spectators follow the room's moves. A member that calls a `watch` route stays a member, and watching
    /// another room of the service leaves the previous one.
    #[must_use]
    pub fn spectators_max(mut self, count: usize) -> Self {
        self.options.spectators_max = count;
        self
    }

    /// Sets the idle timeout, after which a room without members or calls ends. The default is 30 s.
    #[must_use]
    pub fn idle(mut self, time: Duration) -> Self {
        self.options.idle = time;
        self
    }

    /// Lets a session be in several rooms at a time.
    #[must_use]
    pub fn many(mut self) -> Self {
        self.options.has_many = true;
        self
    }

    /// Sets the maximum number of this service's rooms per node. The default is
    /// [`GateConfig::rooms_max`](crate::GateConfig::rooms_max).
    #[must_use]
    pub fn rooms_max(mut self, count: usize) -> Self {
        self.options.rooms_max = Some(count);
        self
    }

    /// Sets how many rooms a session can be in with [`many`](Self::many). If the session's gate doesn't run
    /// the service, the limit applies per node.
    #[must_use]
    pub fn rooms_per_session_max(mut self, count: usize) -> Self {
        self.options.rooms_per_session_max = Some(count);
        self
    }

    /// Sets how many of this service's rooms a session can open per minute. They then don't count toward
    /// [`GateConfig::rooms_per_minute_max`](crate::GateConfig::rooms_per_minute_max).
    #[must_use]
    pub fn rooms_per_minute_max(mut self, count: usize) -> Self {
        self.options.rooms_per_minute_max = Some(count);
        self
    }

    /// Keeps a user's older sessions in the room when a newer one enters. A full room rejects the newer one.
    ///
    /// Without this, a full room replaces one of the user's disconnected sessions, or else the oldest, which
    /// stays out even if the entering handler fails. With `App::logins`, an older session can't enter while a
    /// newer one is a member. Without it, an undetected dead session looks like a second tab, and keeps its
    /// seat until it ends if the room has space.
    #[must_use]
    pub fn keeps_sessions(mut self) -> Self {
        self.options.replaces_sessions = false;
        self
    }

    /// Makes every [`Room::remove`] act like [`Room::remove_at_once`], and sends replaced sessions no final
    /// state or queued events.
    #[must_use]
    pub fn removes_at_once(mut self) -> Self {
        self.options.parting = Parting::AtOnce;
        self
    }

    /// Declares that the service's handlers read `{"$bytes": "BASE64"}` as bytes, and take no raw payloads.
    /// Gates list the service in their handshakes, so that the web client sends it a bare `Uint8Array` in
    /// that form.
    #[must_use]
    pub fn tags_bytes(mut self) -> Self {
        self.spec.needs.tags_bytes = true;
        self
    }

    /// Orders a session's calls per room instead of one after another. Implies [`many`](Self::many).
    ///
    /// ```
    /// use dunlin::service::RoomOrder;
    /// use dunlin::{App, Msg, Result, service};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Visit {
    ///     board: String,
    /// }
    ///
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Board;
    ///
    /// #[service(room)]
    /// impl Board {
    ///     #[request(enter = board)]
    ///     async fn open(&mut self, Msg(visit): Msg<Visit>) -> Result<String> {
    ///         Ok(visit.board)
    ///     }
    /// }
    ///
    /// let order = RoomOrder::by_field("board").enters(&["open"]);
    /// let app = App::new().rooms_as("Board", Board::default, |rooms| rooms.order_per_room(order));
    /// ```
    #[must_use]
    pub fn order_per_room(mut self, order: RoomOrder) -> Self {
        self.spec.needs.room_order = Some(order.for_service(self.mount.name()));
        self.many()
    }

    /// Names the rooms for operators; the default is `rooms`. Each category is balanced separately.
    #[must_use]
    pub fn category(mut self, name: &'static str) -> Self {
        self.options.category = name;
        self
    }

    /// Declares that the [stored](Self::saved) rooms set no deadlines, so the store isn't polled for due ones.
    #[must_use]
    pub fn never_wakes(mut self) -> Self {
        self.options.wakes = false;
        self
    }

    /// Keeps a member whose user logs out, and spawns `task` on the room's host. Use it only for rooms that
    /// show everyone the same, because the session's next user inherits the seat.
    #[must_use]
    pub fn on_logout(mut self, task: fn(Room, Session) -> BoxFuture<'static, ()>) -> Self {
        self.options.on_logout = Some(task);
        self
    }

    /// Spawns `task` on the room's host when a member renews its login. With `follows_values`, it also runs
    /// when the member's claims or shared values change.
    #[must_use]
    pub fn on_renewal(
        mut self,
        task: fn(Room, Session) -> BoxFuture<'static, ()>,
        follows_values: bool,
    ) -> Self {
        self.options.on_renewal = Some(OnRenewal { task, follows_values });
        self
    }

    /// Adds a health check for a database in which the rooms store their history. While it fails, the node
    /// is *unfit* (unhealthy) for the service. It must finish in a few seconds, and its error is the cause.
    /// A node has one such database, so it runs only one service's check.
    #[must_use]
    pub fn checks_history_store(
        mut self,
        check: impl Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync + 'static,
    ) -> Self {
        self.spec.history_check = Some(Box::new(check));
        self
    }

    /// Declares that the rooms write every change to a database of their own before they confirm it. A room
    /// that ends unexpectedly then isn't logged or counted as lost, and reopens as soon as a saved one would.
    #[must_use]
    pub fn durable(mut self) -> Self {
        self.options.is_durable = true;
        self
    }

    /// Runs a room only while it is certain that no other node runs a room with the same key.
    ///
    /// A node pauses these rooms when it hasn't renewed its registration for 4 s, and aborts their running
    /// handlers half a second later. Another node may open them after 5 s. They continue when the registry is
    /// back, unless they were replaced, so a registry outage pauses them all. Calls wait for a second, and
    /// then fail with 503 `cut_off`. Without a quorum, new rooms open only while the nodes with the service
    /// can reach each other. A paused room still runs `#[shutdown]` when its node shuts down.
    #[must_use]
    pub fn strict(mut self) -> Self {
        self.options.is_strict = true;
        self
    }

    /// Runs the rooms on the application's runtime instead of the room threads, so they move between nodes
    /// faster. Use it only if no handler blocks or computes for long, which would delay that whole runtime.
    #[must_use]
    pub fn light(mut self) -> Self {
        self.options.is_light = true;
        self
    }

    /// At shutdown, moves these rooms after those of other services, and lets clients leave
    /// without waiting for all of them. Use it for numerous rooms that matter less than a match, as channels
    /// do. They may then end after the node's clients have left. It has no effect on external rooms.
    #[must_use]
    pub fn moves_late(mut self) -> Self {
        self.options.moves_late = true;
        self
    }

    /// Lets the rooms survive through their serde traits. The macro calls this, unless they are `ephemeral`.
    #[must_use]
    pub fn serialized(self) -> Self
    where
        S: SerializableRoom,
    {
        self.with_codec(S::codec().0)
    }

    fn with_codec(mut self, codec: Codec) -> Self {
        self.spec.codec = Some(codec);
        if self.options.survival == Survival::Ephemeral {
            self.options.survival = Survival::WhileRunning;
        }
        self
    }

    /// Declares that the rooms needn't survive: they are neither moved nor saved, and end with their node.
    #[must_use]
    pub const fn ephemeral(mut self) -> Self {
        self.options.survival = Survival::Ephemeral;
        self
    }

    /// Never saves the rooms, although they move. A crash then loses them, and keeps no seats. Use it for a
    /// lobby or a queue, which its clients fill again.
    #[must_use]
    pub const fn in_memory(mut self) -> Self {
        self.options.survival = Survival::InMemory;
        self
    }

    /// Invites each member's client to resume its session on the room's host, so that its calls and pushes
    /// don't cross a link. This affects only clients that [resume](crate::Resume) over WebSocket, and only
    /// rooms on a cluster's gates. Use it for matches, not for rooms with thousands of members.
    ///
    /// A switch runs `on_detached`, `on_moved` and `on_resumed`. If a session gains a value, timer or
    /// callback on its gate in the last round trip before it, its client gets a new session with the reason
    /// `state_lost`.
    #[must_use]
    #[doc(alias = "colocate")]
    pub fn gathers(mut self) -> Self {
        self.options.gathers = true;
        self
    }

    /// Lets a room outlive its last member: it stays in the application's store until [`Room::end`], and is
    /// saved once per `time` if it has changed. An application without a store then fails to start.
    #[must_use]
    pub const fn saved(mut self, time: Duration) -> Self {
        self.options.survival = Survival::Stored(time);
        self
    }

    /// Same as [`saved`](Self::saved), but an application without a store starts too.
    #[doc(hidden)] // Hidden because only `dunlin-matchmaking` can't know whether its application has one.
    #[must_use]
    pub const fn stored_if_possible(mut self, time: Duration) -> Self {
        self.spec.needs.is_room_store_optional = true;
        self.saved(time)
    }

    /// Adds another room service with this one. The application may still add it too.
    #[doc(hidden)] // Hidden because only the services of `dunlin-matchmaking` depend on each other.
    #[must_use]
    pub fn needs_rooms<T: RoomService + Default>(mut self) -> Self {
        self.mount.needs_rooms::<T>();
        self
    }

    /// Lets a type that serde can't handle survive as a `T`. This replaces [`version`](Self::version).
    ///
    /// `read` also receives the version that wrote the value, which is at most `version`. It runs when a room
    /// loads or arrives, and when a joining node checks its release, but not to check a save. It never runs on
    /// a shard or link thread. If it fails, the room stays where it is.
    #[must_use]
    pub fn codec<T: Serialize + DeserializeOwned + Send + 'static>(
        self,
        version: u32,
        write: impl Fn(&S) -> Result<T> + Send + Sync + 'static,
        read: impl Fn(T, u32) -> Result<S> + Send + Sync + 'static,
    ) -> Self {
        self.codec_with(version, write, move |written, version, _| read(written, version))
    }

    /// Same as [`codec`](Self::codec), but `read` also learns why it runs. A joining node checks hundreds of
    /// samples, so use this if a running room is expensive to build.
    #[must_use]
    pub fn codec_with<T: Serialize + DeserializeOwned + Send + 'static>(
        self,
        version: u32,
        write: impl Fn(&S) -> Result<T> + Send + Sync + 'static,
        read: impl Fn(T, u32, ReadPurpose) -> Result<S> + Send + Sync + 'static,
    ) -> Self {
        self.with_codec(Codec::through(version, write, read))
    }

    /// Declares that the type of the preceding [`codec`](Self::codec) can read all that it writes. Saves then
    /// skip reading it back.
    #[doc(hidden)] // Hidden because a wrong claim loses rooms. Scripts and channels write little but strings.
    #[must_use]
    pub fn always_readable(mut self) -> Self {
        if let Some(codec) = &mut self.spec.codec {
            codec.is_always_readable = true;
        }
        self
    }

    /// Declares that the rooms' code runs elsewhere, such as in another process. A room then waits for
    /// `rooms` before it synchronizes, saves, moves or ends.
    #[must_use]
    pub fn external(mut self, rooms: impl ExternalRooms<S>) -> Self {
        self.options.is_external = true;
        self.spec.external = Some(Box::new(Erased(Box::new(rooms))));
        self
    }

    /// Keeps a logged-in member's seat for `time` after its gate or the room's host crashes; see
    /// [`Room::expected`]. The default is 30 s, and none for `ephemeral` and `in_memory` rooms.
    ///
    /// Seats also survive a shutdown, and clients adapt their heartbeats and retries to `time`.
    ///
    /// With `rejoin = "10s"`, `stay` and `sync` give up on a silent server after 4 s and retry at least every
    /// 2 s, in time to keep the seat.
    #[must_use]
    pub fn rejoin(mut self, time: Duration) -> Self {
        self.options.rejoin = Some(time);
        self
    }

    /// Keeps the key *finished* for `time` after [`Room::end`]. Calls fail with 404 `no_room` and the detail
    /// `"finished": true`. A former member that tries to enter first receives its final state.
    ///
    /// By default, a room keeps its final state for 10 minutes, but its key opens again once all members have
    /// learned of the end.
    ///
    /// That default applies to rooms with synchronized state that are neither `ephemeral` nor `in_memory`.
    /// After the key has opened again, a returning `stay` or `sync` still gets the result, and so does the
    /// first call of a user whose previous session was never closed.
    ///
    /// A finished room isn't listed, and runs no handler, although `admit` functions still run. It counts
    /// toward `rooms_max`, but is evicted for a new room. Its final states are those of the last round before
    /// `#[left]`, up to 512 KiB of distinct ones. They replace the room's save, and the store drops them when
    /// the time is up, or at the key's next call if it can't wake rooms. Without a store they move like a
    /// room, and a crash loses them. Calls then fail without the detail `finished`.
    #[must_use]
    #[doc(alias = "keep_final_state")]
    pub fn lingers(mut self, time: Duration) -> Self {
        self.options.lingers = if time.is_zero() { None } else { Some(time) };
        self.options.keeps_keys_finished = true;
        self
    }

    /// Deletes a [saved](Self::saved) room from the store `time` after its last save. Every room is saved
    /// when it ends, but one that stays open and unchanged for this long doesn't survive a crash.
    ///
    /// A store that [can wake rooms](crate::RoomStore::can_wake) never deletes a room with a deadline.
    #[must_use]
    pub fn expires(mut self, time: Duration) -> Self {
        self.options.expires = Some(time);
        self
    }

    /// Sets the version of the room's type for moves and saves. `migrate` converts rooms from older versions.
    #[must_use]
    pub fn version(mut self, number: u32, migrate: fn(EarlierRoom<'_>) -> Result<S>) -> Self {
        let migrate: Migrate = Box::new(move |earlier| migrate(earlier).map(AnyValue::new));
        self.spec.version = if number > 1 { Some(Version { number, migrate }) } else { None };
        self
    }

    /// Writes rooms in an older version, so that the previous release can still read them. `downgrade` runs
    /// for each save and move. Has no effect unless `number` is lower than the [version](Self::version).
    ///
    /// To allow a rollback, introduce a version in two releases. The first (step 1) reads version 2 but still
    /// writes version 1:
    ///
    /// ```
    /// # use dunlin::{EarlierRoom, Msg, Result, service};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Farm { baskets: Vec<u32> }
    /// #[derive(Serialize, Deserialize)]
    /// struct FirstFarm {
    ///     apples: u32,
    /// }
    ///
    /// #[service(
    ///     room, saved = "10s", version = 2, migrate = Self::migrate, writes = 1, downgrade = Self::downgrade
    /// )]
    /// impl Farm {
    ///     fn downgrade(&self) -> Result<FirstFarm> {
    ///         Ok(FirstFarm { apples: self.baskets.iter().sum() })
    ///     }
    ///
    ///     // `migrate` and the handlers stay the same.
    /// #   fn migrate(earlier: EarlierRoom<'_>) -> Result<Self> {
    /// #       let FirstFarm { apples } = earlier.read()?;
    /// #       Ok(Self { baskets: vec![apples] })
    /// #   }
    /// #   #[request(enter)]
    /// #   async fn enter(&mut self, Msg(_farm): Msg<String>) -> Result<Vec<u32>> {
    /// #       Ok(self.baskets.clone())
    /// #   }
    /// }
    /// ```
    ///
    /// Once you trust that release, deploy step 2, which drops `writes` and `downgrade`. You can roll each
    /// step back to the release before it.
    ///
    /// In step 1, every save and move runs `downgrade`, and then `migrate` to verify the result. If either
    /// fails, the room is neither saved nor moved, and the cause is logged. Anything that version 1 can't
    /// represent is lost, like the separate baskets here, so don't rely on new data until step 2. After step
    /// 2, don't go back to the original release: stored rooms stay at version 2 until they're saved again.
    #[must_use]
    pub fn writes<T: Serialize + 'static>(mut self, number: u32, downgrade: fn(&S) -> Result<T>) -> Self {
        self.spec.downgrade = Some(Downgrade::new(number, downgrade));
        self
    }

    /// Declares the names that a room's written form can refer to, such as those of an interpreter's classes.
    /// Call it after [`codec`](Self::codec). A joining node then halts if it lacks a running host's version,
    /// or one of its names without having a higher version, even if no room uses that yet.
    #[must_use]
    pub fn declares(mut self, names: impl IntoIterator<Item = String>) -> Self {
        if let Some(codec) = &mut self.spec.codec {
            codec.names = Some(names.into_iter().collect());
        }
        self
    }

    /// Sets how many calls can wait in a room's mailbox. The default is 1,024.
    #[must_use]
    pub fn mailbox(mut self, len: usize) -> Self {
        self.options.mailbox = len;
        self
    }

    /// Sets the minimum interval between sync rounds, clamped to between 1 ms and a day. The default is 50
    /// ms.
    #[must_use]
    pub fn sync_every(mut self, time: Duration) -> Self {
        self.options.sync_every = time.clamp(Duration::from_millis(1), Duration::from_secs(86_400));
        self
    }

    /// Adds a part to the synchronized state. Members with an equal `key` share one value, which is cached
    /// until its `version` changes.
    pub fn synced<K: PartKey>(
        &mut self,
        name: &'static str,
        key: fn(&S, &Session) -> K,
        version: Option<VersionFn<S, K>>,
        encode: EncodeFn<S, K>,
    ) {
        self.options.has_part_versions |= version.is_some();
        self.spec.synced.push((name.into(), Box::new(Methods { key, version, encode })));
        self.options.has_parts = true;
    }

    /// Declares that the service caches its parts by their versions itself, and follows
    /// [`Room::sync_audits`](crate::Room::sync_audits).
    #[doc(hidden)] // Hidden because only `dunlin-scripts` compares versions itself.
    pub const fn audit_parts(&mut self) {
        self.options.has_part_versions = true;
    }

    /// Adds a part whose name is only known at run time. Members with an equal `key` share one value.
    /// `encode` also receives that key's previous value, for [`Encoded::new`].
    pub fn synced_with<K: PartKey, E>(&mut self, name: &str, key: fn(&S, &Session) -> K, encode: E)
    where
        E: Fn(&S, &Session, &K, Option<&Encoded>) -> Result<Encoded, SerializeError>,
        E: Clone + Send + Sync + 'static,
    {
        self.spec.synced.push((name.to_owned().into(), Box::new(Methods { key, version: None, encode })));
        self.options.has_parts = true;
    }

    /// Sets the serializer for the routes that you add after this call.
    pub fn serializer(&mut self, serializer: impl Into<SerializerKind>) {
        self.serializer = Some(serializer.into());
    }

    /// Adds a route.
    pub fn route(&mut self, spec: &RouteSpec) {
        self.spec.routes.push(AddedRoute::new(*spec, self.serializer.clone()));
    }

    /// Adds a request route whose name or handler is only known at run time. `handler` runs outside the room,
    /// possibly on several nodes, and passes the call on with [`RoomRequest::run`].
    pub fn route_with(
        &mut self,
        method: &str,
        route: RoomRoute,
        handler: impl Fn(RoomRequest<S>) -> CallFuture + Clone + Send + Sync + 'static,
    ) {
        // The handler decodes the payload itself, so the API document allows any.
        let needs = Needs::encoded_payload::<[u8]>;
        let mut spec =
            RouteSpec::new("", RouteKind::Request, needs, || unreachable!("the route has a closure"));
        spec.is_internal = route.is_internal;
        spec.names_room = route.names_room;
        let function = route_fn(move |call| handler(RoomRequest::new(call, route)));
        let method = method.to_owned().into();
        let serializer = self.serializer.clone();
        self.spec.routes.push(AddedRoute { method, function, spec, serializer });
    }

    /// Returns the schema types that belong to the whole service rather than to one route.
    #[cfg(feature = "schema")]
    pub fn types(&mut self) -> &mut crate::service::Types {
        self.spec.needs.types()
    }

    /// Adds a hook that runs at `stage` of each room's lifecycle.
    pub fn hook(&mut self, stage: Stage, needs: fn(&mut Needs), hook: RoomHook<S>) {
        needs(&mut self.spec.needs);
        self.spec.hooks.stages.push((stage, erased(hook)));
    }

    /// Adds a hook that runs after a member leaves.
    pub fn left(&mut self, needs: fn(&mut Needs), hook: LeftHook<S>) {
        needs(&mut self.spec.needs);
        self.options.has_left_hook = true;
        self.spec
            .left
            .push(Box::new(move |value, leaver, room, parts| hook(value.get_mut(), leaver, room, parts)));
    }

    /// Adds a hook that runs once a player has been without a connection for a second, and still has its
    /// seat. A user's sessions count as one player.
    ///
    /// A session that closes has left, and doesn't run this hook. Moves and saves keep who has dropped, so it
    /// doesn't repeat. An error is logged, and not retried.
    ///
    /// A connection that dies silently counts as connected until its heartbeat times out.
    pub fn dropped(&mut self, needs: fn(&mut Needs), hook: MemberHook<S>) {
        self.add_presence_hook(PresenceChange::Dropped, needs, hook);
    }

    /// Adds a hook that runs when a [dropped](Self::dropped) player is back, with the same session or another.
    ///
    /// For a new session, `#[left]` with `Left::Replaced` and the entering handler run first. A player who
    /// enters again after losing the seat doesn't run this hook.
    ///
    /// It runs before the player's next call. If the player doesn't return, `#[left]` runs instead.
    pub fn reconnected(&mut self, needs: fn(&mut Needs), hook: MemberHook<S>) {
        self.add_presence_hook(PresenceChange::Reconnected, needs, hook);
    }

    fn add_presence_hook(&mut self, change: PresenceChange, needs: fn(&mut Needs), hook: MemberHook<S>) {
        needs(&mut self.spec.needs);
        let hook: OnMember =
            Box::new(move |value, member, room, parts| hook(value.get_mut(), member, room, parts));
        self.spec.presence.push((change, hook));
        self.options.has_presence_hooks = true;
    }

    /// Adds a tick that runs once per `period`.
    ///
    /// The first tick comes one period after the room's first call, and up to 50 ms later if that lets it
    /// tick together with other rooms. After a move, the room ticks when the rest of its period has passed.
    /// Ticks don't keep a room open.
    pub fn every(&mut self, period: Duration, needs: fn(&mut Needs), tick: RoomHook<S>) {
        needs(&mut self.spec.needs);
        self.spec.hooks.add_tick(period, erased(tick));
    }

    /// Finishes the builder and adds the service to the application.
    pub fn done(mut self) {
        if let Some(changes) = self.changes.take() {
            return changes(self).done();
        }
        #[cfg(feature = "schema")]
        self.spec.needs.types.has_many.replace(self.options.has_many);
        self.spec.add_to(self.mount, self.options);
    }
}

fn erased<S: 'static>(hook: RoomHook<S>) -> Hook {
    Arc::new(move |value, room, parts| hook(value.get_mut(), room, parts))
}
