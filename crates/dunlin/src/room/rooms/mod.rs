//! [`Rooms`]: how other services call rooms. `lobby.rs` lists rooms, and `seats.rs` reserves seats.

pub(super) mod lobby;
pub(super) mod of_user;
pub(super) mod seats;

use std::sync::Arc;

use dunlin_cluster_proto::directory::Raise;
use dunlin_cluster_proto::rooms::{RoomKey, RoomToken};
use serde::de::DeserializeOwned;

use self::lobby::RoomList;
use super::call::charges::OpeningCharge;
use super::handle::node::failing::FailingRoom;
use super::state::openings::Opener;
use crate::context::{CallOptions, Cluster, unix_ms};
use crate::error::{Error, Result};
use crate::serializer::{FromPayload, ToPayload};
use crate::service::codegen::Callee;
use crate::service::{AppParts, BoxFuture, Call, Extract, FromApp};
use crate::session::Session;

/// Lets a service call and list the application's rooms. Take it as an argument in a handler, hook or tick.
///
/// These calls don't come from a client, so they never add a member to a room.
///
/// ```
/// use dunlin::{App, Msg, Result, Rooms, service};
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Table {
///     coins: u32,
/// }
///
/// #[service(room, client)]
/// impl Table {
///     #[request(enter)]
///     async fn join(&mut self, Msg(_table): Msg<String>) -> Result<u32> {
///         Ok(self.coins)
///     }
///
///     #[request(internal)]
///     async fn pay(&mut self, Msg(coins): Msg<u32>) -> Result<u32> {
///         self.coins += coins;
///         Ok(self.coins)
///     }
/// }
///
/// struct Shop;
///
/// #[service]
/// impl Shop {
///     #[request]
///     async fn sponsor(&self, rooms: Rooms, Msg(table): Msg<String>) -> Result<u32> {
///         TableClient::pay(&rooms.room(table), &5).await
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let app = App::new().rooms::<Table>().service(Shop);
/// let client = app.connect().await?;
/// client.request::<u32>("Table.join", "pond").await?;
/// assert_eq!(client.request::<u32>("Shop.sponsor", "pond").await?, 5);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Rooms {
    cluster: Cluster,
    opener: Option<Opener>,
}

/// A reference to a room by key. The room may not exist; you find out when you call it.
#[derive(Debug, Clone)]
pub struct RoomRef {
    cluster: Cluster,
    key: Arc<str>,
}

impl Rooms {
    pub(crate) const fn new(cluster: Cluster) -> Self {
        Self { cluster, opener: None }
    }

    pub(crate) const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns a service's [listed](crate::Room::set_listed) rooms on all nodes, for example for a lobby.
    /// Changes appear within half a second.
    ///
    /// `T` is the type of the rooms' [information](crate::Room::set_info). Rooms whose information doesn't
    /// deserialize as `T` are omitted. So are those on unreachable nodes.
    ///
    /// ```
    /// # #[derive(serde::Deserialize)]
    /// # struct TableInfo { mode: String }
    /// # async fn lobby(rooms: dunlin::Rooms, mode: String, after: Option<String>) -> dunlin::Result<()> {
    /// let tables = rooms.list::<TableInfo>("Table")
    ///     .filter(|table| table.info.mode == mode && !table.is_full());
    /// let page = tables.page(after.as_deref(), 50).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn list<'a, T: DeserializeOwned>(&'a self, service: &'a str) -> RoomList<'a, T> {
        RoomList::new(self, service)
    }

    /// Returns a reference to the room with this key. Each call's route determines the service.
    #[must_use]
    pub fn room(&self, key: impl Into<Arc<str>>) -> RoomRef {
        RoomRef { cluster: self.cluster.clone(), key: key.into() }
    }

    /// Calls a route that takes the room's key from its payload, or that creates a new room.
    ///
    /// # Errors
    ///
    /// Same as [`Cluster::call`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Cluster::call`].
    pub async fn call<T: FromPayload>(&self, route: &str, body: &(impl ToPayload + ?Sized)) -> Result<T> {
        self.cluster.call(route, body).await
    }

    /// Makes this session's client the [`opener`](Self::opener).
    #[must_use]
    pub fn for_client(self, session: &Session) -> Self {
        Self { opener: Opener::of(session), ..self }
    }

    /// Returns the client whose call took this value as an argument. Matchmaking charges new rooms to it.
    ///
    /// It is `None` in hooks, ticks and the server's own calls.
    #[must_use]
    pub const fn opener(&self) -> Option<Opener> {
        self.opener
    }

    /// Counts a room toward a client's [limit](crate::GateConfig::rooms_per_minute_max) on this node. Your
    /// own calls have no limit, so use this before you open a room at a client's request. Attempts with the
    /// same key count once.
    ///
    /// ```
    /// use dunlin::{Msg, Result, Rooms};
    ///
    /// async fn open_farm(rooms: Rooms, Msg(key): Msg<String>) -> Result<()> {
    ///     let charge = rooms.opener().map(|opener| rooms.charge_opening(opener, "Farm", &key)).transpose()?;
    ///
    ///     let opened = rooms.room(key).call::<()>("Farm.open", &()).await;
    ///     if let Err(error) = &opened
    ///         && let Some(charge) = charge
    ///     {
    ///         // Refunds the charge if the nodes were full or unreachable.
    ///         charge.handle_failure(error);
    ///     }
    ///     opened
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// Code 429 with the reason `rooms` if the user or the address has reached its limit, or code 503 if the
    /// node isn't running.
    pub fn charge_opening(&self, opener: Opener, service: &str, key: &str) -> Result<OpeningCharge> {
        let app = self.cluster.app()?;
        let services = &app.own_routes()?.parts().rooms;
        let own_max = services.get(service).and_then(|local| local.table().options.rooms_per_minute_max);

        let mut charge =
            OpeningCharge::new(&app, services.ledger.clone(), &RoomKey::new(service, key), own_max);
        charge.bill(opener).map_err(|exceeded| opener.reject(&app, exceeded))?;
        Ok(charge)
    }

    /// Lists a service's rooms that have [strikes](crate::Room::strike) on any node, sorted by key. Use it to
    /// stop opening rooms of a kind that keeps failing. The list is empty if this node isn't running, or runs
    /// none of the application's room services.
    #[must_use]
    pub fn with_strikes(&self, service: &str) -> Vec<FailingRoom> {
        let Ok(app) = self.cluster.app() else { return Vec::new() };
        let Ok(routes) = app.own_routes() else { return Vec::new() };

        routes.parts().rooms.struck_rooms(service)
    }

    /// Gives all rooms that open from now on a token greater than `stored`. Open rooms keep their tokens, so
    /// your database still rejects a superseded room.
    ///
    /// Use this if you store [`Room::token`](crate::Room::token) yourself: when `#[init]` finds a greater
    /// token, call this and fail with code 503. Rooms with `saved` don't need it.
    ///
    /// # Errors
    ///
    /// Code 503 if the registry can't be written, or code 500 if no greater token exists.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, the tokens may still be raised.
    pub async fn raise_tokens(&self, stored: RoomToken) -> Result<()> {
        let app = self.cluster().app()?;
        app.raise_room_tokens(Raise::above(stored.view(), unix_ms())).await
    }
}

impl Cluster {
    /// Lists the keys of a service's rooms on this node, including those whose hooks haven't run yet.
    ///
    /// # Errors
    ///
    /// Code 503 if the node isn't running.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-channels`.
    pub fn local_room_keys(&self, service: &str, prefix: &str) -> Result<Vec<String>> {
        let local = self.app()?.own_routes()?.parts().rooms.get(service);
        let mut rooms = local.map(|local| local.rooms()).unwrap_or_default();
        rooms.retain(|room| room.key().starts_with(prefix));
        Ok(rooms.into_iter().map(|room| room.key().to_owned()).collect())
    }

    /// Lists the keys of a service's rooms in this node's store. Without a store, the list is empty.
    ///
    /// # Errors
    ///
    /// Code 503 if the store fails, or if the node isn't running.
    pub fn stored_room_keys<'a>(&'a self, service: &'a str) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let Some(storage) = self.app()?.own_routes()?.parts().rooms.storage.clone() else {
                return Ok(Vec::new());
            };
            let keys = storage.keys(service).await;
            keys.map_err(|error| Error::unavailable("cannot list the stored rooms").with_cause(error))
        })
    }

    /// Returns a page of [`stored_room_keys`](Self::stored_room_keys): the first `count_max` that are greater
    /// than `after`, in order. Pass `""` for the first page.
    ///
    /// # Errors
    ///
    /// Same as `stored_room_keys`.
    pub fn stored_room_keys_after<'a>(
        &'a self,
        service: &'a str,
        after: &'a str,
        count_max: usize,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let Some(storage) = self.app()?.own_routes()?.parts().rooms.storage.clone() else {
                return Ok(Vec::new());
            };
            let keys = storage.keys_after(service, after, count_max).await;
            keys.map_err(|error| Error::unavailable("cannot list the stored rooms").with_cause(error))
        })
    }
}

impl RoomRef {
    /// Returns the room's key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Calls one of the room's routes.
    ///
    /// # Errors
    ///
    /// Same as [`Cluster::call`]. Also code 404 if the room doesn't exist and the handler isn't marked
    /// `open`.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Cluster::call`].
    pub async fn call<T: FromPayload>(&self, route: &str, body: &(impl ToPayload + ?Sized)) -> Result<T> {
        let (cluster, options) = self.target();
        cluster.call_with(route, body, &options).await
    }
}

impl Callee for RoomRef {
    fn target(&self) -> (&Cluster, CallOptions) {
        (&self.cluster, CallOptions::default().key(self.key.as_bytes()))
    }
}

impl Callee for Rooms {
    fn target(&self) -> (&Cluster, CallOptions) {
        self.cluster.target()
    }
}

impl Extract for Rooms {
    fn extract(call: &mut Call) -> Result<Self> {
        let rooms = Self::from_app(call.entry().parts())?;
        Ok(rooms.for_client(call.session()))
    }
}

impl FromApp for Rooms {
    fn from_app(app: &AppParts) -> Result<Self> {
        Cluster::from_app(app).map(Self::new)
    }
}
