//! Collects an application's services, validates them, and builds the router.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin_wire::ROUTE_LEN_MAX;
use hashbrown::HashSet;
use tower_layer::Layer;

use super::call::{Call, Handler, Reply};
use super::catch_all::CatchAll;
use super::closure::{HandlerFn, NotifyFn, RouteOptions};
use super::entry::{RouteEntry, RouteInfo, is_ack_route, service_name};
use super::layer::CallService;
use super::lifecycle::{Component, Lifecycle};
use super::meter::MeterCell;
use super::mount::{Mount, PendingRoute, Service};
use super::pace::Pace;
use super::parts::{AppParts, CALL_TIMEOUT_DEFAULT, Needs, States};
use super::pipeline::Pipeline;
use super::push_filter::{PushFilter, PushFilters};
use super::router::Router;
use crate::error::{Error, ErrorEncoder};
use crate::group::Groups;
use crate::room::{LocalServices, RoomMount, RoomService, RoomStore, Storage};
use crate::serializer::SerializerKind;
use crate::session::revocations::RevocationLog;

/// The reason why an application's services are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// Two handlers have the same route.
    #[error("route `{route}` is served twice")]
    DuplicateRoute {
        /// The route.
        route: String,
    },
    /// A route's name is empty, or too long to fit in a message.
    #[error("route `{route}` of {} bytes is not 1 to {ROUTE_LEN_MAX} bytes long", route.len())]
    RouteLength {
        /// The route.
        route: String,
    },
    /// A handler or hook takes a `State<T>` that the application hasn't registered.
    #[error("`{user}` takes `State<{type_name}>`, which the application does not have: add `.state(..)`")]
    MissingState {
        /// The route or service that takes the state.
        user: String,
        /// The state's type.
        type_name: &'static str,
    },
    /// A builder asks to save or move the rooms of an `ephemeral` type.
    #[error("the rooms of `{service}` cannot be serialized: remove `ephemeral`, or give them a `codec`")]
    UnserializableRooms {
        /// The service's name.
        service: String,
    },
    /// A service's rooms are `saved`, but the application has no room store.
    #[error(
        "the rooms of `{service}` are `saved`, and the application has no store for them: add `.room_store(..)`"
    )]
    MissingRoomStore {
        /// The service's name.
        service: String,
    },
    /// A route uses the protobuf serializer, but its handler takes or returns a non-protobuf type.
    #[error(
        "route `{route}` uses `{type_name}` under protobuf: take and return `Proto<T>`, or give its service \
         another serializer"
    )]
    NotProtobuf {
        /// The route.
        route: String,
        /// The payload or response type.
        type_name: &'static str,
    },
    /// A service's [`RoomOrder`](super::RoomOrder) doesn't match the service.
    #[error("the `RoomOrder` of `{service}` {problem}")]
    InvalidRoomOrder {
        /// The service's name.
        service: String,
        /// What is wrong with the declaration.
        problem: String,
    },
}

pub(super) struct PendingComponent {
    pub(super) component: Box<dyn Component>,
    pub(super) needs: Needs,
}

type AddLayer = Box<dyn FnOnce(CallService) -> CallService + Send>;

/// The part of the application builder that collects services, routes, layers and state.
pub struct ServiceSet {
    pub(super) routes: Vec<PendingRoute>,
    pub(super) components: Vec<PendingComponent>,
    /// The room services that others have added.
    needed_rooms: Vec<&'static str>,
    states: States,
    layers: Vec<AddLayer>,
    filters: PushFilters,
    pub(crate) pipeline: Pipeline,
    serializer: SerializerKind,
    errors: ErrorEncoder,
    catch_all: HashMap<Box<str>, Arc<dyn Handler>>,
    fallback: Option<Arc<dyn Handler>>,
    call_timeout: Duration,
    storage: Option<Arc<Storage>>,
    #[cfg(feature = "schema")]
    pub(crate) types: super::types::AppTypes,
}

/// The result of building a [`ServiceSet`].
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) router: Router,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) push_filters: PushFilters,
    pub(crate) pipeline: Pipeline,
    pub(crate) serializer: SerializerKind,
    pub(crate) errors: ErrorEncoder,
    #[cfg(test)]
    pub(super) parts: Arc<AppParts>,
}

impl ServiceSet {
    /// Creates an empty set that uses the JSON serializer.
    #[must_use]
    pub fn new() -> Self {
        Self {
            routes: Vec::new(),
            components: Vec::new(),
            needed_rooms: Vec::new(),
            states: States::default(),
            layers: Vec::new(),
            filters: PushFilters::default(),
            pipeline: Pipeline::default(),
            serializer: SerializerKind::Json,
            errors: ErrorEncoder::default(),
            catch_all: HashMap::new(),
            fallback: None,
            call_timeout: CALL_TIMEOUT_DEFAULT,
            storage: None,
            #[cfg(feature = "schema")]
            types: super::types::AppTypes::default(),
        }
    }

    /// Adds a service under its own name.
    pub fn service<S: Service>(&mut self, service: S) {
        self.service_as(S::NAME, service);
    }

    /// Adds a service under another name, so that you can serve several instances of one type.
    pub fn service_as<S: Service>(&mut self, name: &str, service: S) {
        service.mount(Mount::new(self, name.into()));
    }

    /// Adds a room service. `make` creates each new room's instance.
    pub fn rooms<S: RoomService>(&mut self, make: impl Fn() -> S + Send + Sync + 'static) {
        self.rooms_as(S::NAME, make, |rooms| rooms);
    }

    /// Like [`rooms`](Self::rooms), but under another name. `options` overrides the options in
    /// `#[service(room, ..)]`.
    pub fn rooms_as<S: RoomService>(
        &mut self,
        name: &str,
        make: impl Fn() -> S + Send + Sync + 'static,
        options: impl FnOnce(RoomMount<'_, S>) -> RoomMount<'_, S> + 'static,
    ) {
        if !self.needed_rooms.contains(&name) {
            S::mount(RoomMount::new(Mount::new(self, name.into()), make, options));
        }
    }

    /// Adds a room service on behalf of another one, unless the set has it. Adding it again has no effect.
    pub(super) fn needs_rooms<S: RoomService + Default>(&mut self) {
        if !self.components.iter().any(|pending| **pending.component.name() == *S::NAME) {
            self.rooms(S::default);
            self.needed_rooms.push(S::NAME);
        }
    }

    /// Sets the store for the rooms.
    pub fn room_store(&mut self, store: impl RoomStore) {
        self.storage = Some(Arc::new(Storage::new(store)));
    }

    /// Returns the room store if it can keep a revocation log, even if no room is saved.
    pub(crate) fn revocation_log(&self) -> Option<Arc<dyn RevocationLog>> {
        let storage = self.storage.as_ref()?;
        if storage.keeps_revocations { Some(storage.clone()) } else { None }
    }

    /// Sets the room store, unless one is already set.
    pub(crate) fn default_room_store(&mut self, store: impl RoomStore) {
        if self.storage.is_none() {
            self.room_store(store);
        }
    }

    /// Adds a request route that is handled by a closure or function.
    pub fn route<Args, H: HandlerFn<Args>>(&mut self, name: impl Into<String>, handler: H) {
        self.routes.push(handler.pending(name.into(), RouteOptions::default()));
    }

    /// Same as [`route`](Self::route), with options.
    pub fn route_with<Args, H: HandlerFn<Args>>(
        &mut self,
        name: impl Into<String>,
        options: RouteOptions,
        handler: H,
    ) {
        self.routes.push(handler.pending(name.into(), options));
    }

    /// Adds a notification route that is handled by a closure or function.
    pub fn notify_route<Args, H: NotifyFn<Args>>(&mut self, name: impl Into<String>, handler: H) {
        self.routes.push(handler.pending(name.into(), RouteOptions::default()));
    }

    /// Same as [`notify_route`](Self::notify_route), with options.
    pub fn notify_route_with<Args, H: NotifyFn<Args>>(
        &mut self,
        name: impl Into<String>,
        options: RouteOptions,
        handler: H,
    ) {
        self.routes.push(handler.pending(name.into(), options));
    }

    /// Whether the set has any service, route or fallback.
    pub(crate) fn has_services(&self) -> bool {
        !(self.routes.is_empty()
            && self.components.is_empty()
            && self.catch_all.is_empty()
            && self.fallback.is_none())
    }

    /// Keeps only the services for whose name `is_kept` returns `true`.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&str) -> bool) {
        self.routes.retain(|route| is_kept(service_name(&route.name)));
        self.components.retain(|pending| is_kept(pending.component.name()));
        self.catch_all.retain(|service, _| is_kept(service));
    }

    /// Registers shared state, which handlers take as `State<T>`. Replaces any previous value of that type.
    pub fn state<T: Send + Sync + 'static>(&mut self, state: T) {
        self.states.set(state);
    }

    /// Adds a layer around every call. The first layer that you add sees each call first.
    pub fn layer<L>(&mut self, layer: L)
    where
        L: Layer<CallService> + Send + 'static,
        L::Service: tower_service::Service<Call, Response = Reply> + Clone + Send + Sync + 'static,
        <L::Service as tower_service::Service<Call>>::Error: Into<Error>,
        <L::Service as tower_service::Service<Call>>::Future: Send,
    {
        self.layers.push(Box::new(move |inner| inner.wrapped(&layer)));
    }

    /// Sets the default serializer, for services that don't set their own.
    pub fn serializer(&mut self, serializer: impl Into<SerializerKind>) {
        self.serializer = serializer.into();
    }

    /// Adds a push filter. Filters run in the order in which you add them.
    pub fn push_filter(&mut self, filter: impl PushFilter) {
        self.filters.add(filter);
    }

    /// Customizes the body of error responses, except for pitaya clients, whose format is fixed.
    pub fn error_body(&mut self, body: impl Fn(&Error) -> serde_json::Value + Send + Sync + 'static) {
        self.errors.set_custom(body);
    }

    /// Sets the bytes of error responses for clients whose protocol has no error flag.
    pub(crate) fn error_bytes(&mut self, bytes: impl Fn(&Error) -> Vec<u8> + Send + Sync + 'static) {
        self.errors.set_bytes(bytes);
    }

    /// Sets a handler for all methods of `service` that have no route of their own.
    pub fn catch_all(&mut self, service: &str, handler: impl Handler) {
        self.catch_all.insert(service.into(), Arc::new(handler));
    }

    /// Sets a handler for calls that match no route.
    pub fn fallback(&mut self, handler: impl Handler) {
        self.fallback = Some(Arc::new(handler));
    }

    /// Sets the timeout for each call and tick of a serial service or a room.
    pub(crate) fn call_timeout(&mut self, timeout: Duration) {
        self.call_timeout = timeout;
    }

    /// Validates the services and builds the router. Fails on the first problem.
    pub(crate) fn build(self, groups: Groups) -> Result<Services, BuildError> {
        self.check()?;
        if let Some(pending) = self.components.iter().find(|pending| pending.needs.lacks_room_codec) {
            return Err(BuildError::UnserializableRooms { service: pending.component.name().to_string() });
        }

        // This isn't part of `check`, because tools list the routes before the settings add a store.
        let mut saved = self.components.iter().filter(|pending| pending.needs.room_store);
        let saves_rooms = saved.clone().next().is_some();
        let required = saved.find(|pending| !pending.needs.is_room_store_optional);
        if let Some(pending) = required
            && self.storage.is_none()
        {
            return Err(BuildError::MissingRoomStore { service: pending.component.name().to_string() });
        }
        let mut rooms = LocalServices::new(if saves_rooms { self.storage.clone() } else { None });
        rooms.journal_storage = self.storage.filter(|storage| storage.keeps_revocations);
        let orders = self.components.iter().filter_map(|pending| pending.needs.room_order.clone());
        rooms.orders.extend(orders.map(|order| (order.service.clone(), order)));
        let tagging = self.components.iter().filter(|pending| pending.needs.tags_bytes);
        rooms.tagging_bytes.extend(tagging.map(|pending| pending.component.name().to_string()));
        let parts = Arc::new(AppParts::new(self.states, groups, self.call_timeout, rooms));
        let entries = self.routes.into_iter().enumerate();
        let entries: Box<[_]> = entries
            .map(|(index, pending)| Arc::new(entry_of(index, pending, &self.serializer, &parts)))
            .collect();
        let by_name = entries.iter().map(|entry| Arc::from(entry.name().clone())).zip(0..).collect();
        let layers = self.layers.into_iter().rev().fold(CallService::handler(), |inner, add| add(inner));
        let components = self.components.into_iter().map(|pending| pending.component).collect();
        Ok(Services {
            #[cfg(test)]
            parts: parts.clone(),
            router: Router {
                entries,
                by_name,
                last: AtomicUsize::new(0),
                layers,
                catch_all: CatchAll::new(self.catch_all),
                fallback: self.fallback,
                serializer: self.serializer.clone(),
                parts: parts.clone(),
            },
            lifecycle: Lifecycle::new(parts, components),
            push_filters: self.filters,
            pipeline: self.pipeline,
            serializer: self.serializer,
            errors: self.errors,
        })
    }

    /// Validates the services, and returns the routes' metadata sorted by name.
    pub(crate) fn infos(&self) -> Result<Vec<Arc<RouteInfo>>, BuildError> {
        self.check()?;
        let infos = self.routes.iter().map(PendingRoute::info).filter(|info| !info.is_built_in());
        let mut infos: Vec<_> = infos.map(Arc::new).collect();
        infos.extend(self.catch_all.keys().map(|service| Arc::new(RouteInfo::of_service(service))));
        infos.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(infos)
    }

    /// Validates the services, and returns the routes that clients can call, with their types.
    #[cfg(feature = "schema")]
    pub(crate) fn route_types(&self) -> Result<Vec<(RouteInfo, super::Types)>, BuildError> {
        self.check()?;
        let routes = self.routes.iter().map(|route| (route.info(), route.needs.route_types()));
        Ok(routes.filter(|(info, _)| !info.is_internal).collect())
    }

    /// Returns each service's name and service-wide types.
    #[cfg(feature = "schema")]
    pub(crate) fn service_types(&self) -> impl Iterator<Item = (&str, &super::Types)> {
        self.components.iter().map(|pending| (&**pending.component.name(), &pending.needs.types))
    }

    fn check(&self) -> Result<(), BuildError> {
        for PendingComponent { component, needs } in &self.components {
            self.check_states(needs, component.name())?;
        }
        let mut names = HashSet::with_hasher(foldhash::fast::RandomState::default());
        for route in &self.routes {
            self.check_route(route)?;
            if !names.insert(&*route.name) {
                return Err(BuildError::DuplicateRoute { route: route.name.clone() });
            }
        }
        for order in self.components.iter().filter_map(|pending| pending.needs.room_order.as_ref()) {
            let service = &order.service;
            if let Some(problem) = order.problem(|method| names.contains(&*format!("{service}.{method}"))) {
                return Err(BuildError::InvalidRoomOrder { service: service.clone(), problem });
            }
        }
        Ok(())
    }

    fn check_route(&self, route: &PendingRoute) -> Result<(), BuildError> {
        if route.name.is_empty() || route.name.len() > ROUTE_LEN_MAX {
            return Err(BuildError::RouteLength { route: route.name.clone() });
        }
        self.check_states(&route.needs, &route.name)?;
        if !route.is_internal
            && serializer_of(route, &self.serializer).is_protobuf()
            && let Some(value) = route.needs.serde_value()
        {
            return Err(BuildError::NotProtobuf { route: route.name.clone(), type_name: value.name });
        }
        Ok(())
    }

    fn check_states(&self, needs: &Needs, user: &str) -> Result<(), BuildError> {
        match needs.states.iter().find(|(id, _)| !self.states.contains(*id)) {
            Some((_, type_name)) => Err(BuildError::MissingState { user: user.to_owned(), type_name }),
            None => Ok(()),
        }
    }
}

fn serializer_of<'a>(route: &'a PendingRoute, default: &'a SerializerKind) -> &'a SerializerKind {
    let serializer = route.serializer.as_ref().unwrap_or(default);
    let falls_back = route.needs.has_json_fallback && route.needs.serde_value().is_some();
    if falls_back { serializer.for_serde() } else { serializer }
}

fn entry_of(
    index: usize,
    pending: PendingRoute,
    serializer: &SerializerKind,
    parts: &Arc<AppParts>,
) -> RouteEntry {
    RouteEntry {
        info: Arc::new(pending.info()),
        serializer: serializer_of(&pending, serializer).clone(),
        function: pending.function,
        index: Some(index),
        service: pending.service,
        parts: parts.clone(),
        payload_check: pending.needs.payload_check,
        is_forwarded: false,
        flow: super::Flow::Awaited,
        is_catch_all: false,
        is_ack: pending.is_room && is_ack_route(&pending.name),
        is_protocol: false,
        room_order: parts.rooms.orders.get(service_name(&pending.name)).cloned(),
        meter: MeterCell::default(),
        wait_seconds: OnceLock::new(),
        pace: Pace::new(),
    }
}

impl Default for ServiceSet {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for ServiceSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceSet")
            .field("routes", &self.routes.len())
            .field("services", &self.components.len())
            .field("layers", &self.layers.len())
            .field("serializer", &self.serializer)
            .finish_non_exhaustive()
    }
}
