//! The routing table, which maps route names and dictionary codes to handlers.

use std::any::Any;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use dunlin_wire::RouteDictionary;
use hashbrown::HashMap;

use super::call::{Call, CallFuture, Handler, Reply};
use super::call_order::stream::Flow;
use super::catch_all::CatchAll;
use super::entry::{RouteEntry, RouteInfo};
use super::layer::CallService;
use super::meter::MeterCell;
use super::origin::CallOrigin;
use super::pace::Pace;
use super::parts::AppParts;
use super::start::{RouteFn, Start, Started, Starters, route_fn};
use crate::error::{Error, Result};
use crate::serializer::SerializerKind;

/// A node's routes. Each shard owns a copy, made by [`Router::for_shard`].
pub(crate) struct Router {
    pub(super) entries: Box<[Arc<RouteEntry>]>,
    /// Keyed by bytes, so that a known name needs no UTF-8 validation.
    pub(super) by_name: HashMap<Arc<[u8]>, usize, foldhash::fast::RandomState>,
    /// The index of the most recently found entry.
    pub(super) last: AtomicUsize,
    pub(super) layers: CallService,
    pub(super) catch_all: CatchAll,
    pub(super) fallback: Option<Arc<dyn Handler>>,
    pub(super) serializer: SerializerKind,
    pub(super) parts: Arc<AppParts>,
}

impl Router {
    /// Returns a copy with separate reference counts, so that shards don't contend for them.
    pub(crate) fn for_shard(&self) -> Self {
        Self {
            entries: self.entries.iter().map(|entry| Arc::new(entry.for_shard())).collect(),
            by_name: self.by_name.clone(),
            last: AtomicUsize::new(0),
            layers: self.layers.clone(),
            catch_all: self.catch_all.for_shard(),
            fallback: self.fallback.clone(),
            serializer: self.serializer.clone(),
            parts: self.parts.clone(),
        }
    }

    /// Looks up a local route. Tries the most recent one first, because clients often call the same route
    /// repeatedly and comparing is cheaper than hashing.
    #[inline]
    pub(crate) fn lookup(&self, name: &[u8]) -> Option<&Arc<RouteEntry>> {
        match self.entries.get(self.last.load(Ordering::Relaxed)) {
            Some(entry) if entry.name().as_bytes() == name => Some(entry),
            _ => self.lookup_uncached(name),
        }
    }

    fn lookup_uncached(&self, name: &[u8]) -> Option<&Arc<RouteEntry>> {
        let index = *self.by_name.get(name)?;
        self.last.store(index, Ordering::Relaxed);
        self.entries.get(index)
    }

    /// Looks up a local route, falling back to its service's catch-all handler.
    pub(crate) fn own(&self, name: &str) -> Option<Arc<RouteEntry>> {
        self.lookup(name.as_bytes()).cloned().or_else(|| self.catch_all(name))
    }

    pub(crate) const fn parts(&self) -> &Arc<AppParts> {
        &self.parts
    }

    /// Returns the name and serializer of each route that the services declare.
    pub(crate) fn serializers(&self) -> impl Iterator<Item = (&str, &SerializerKind)> {
        let declared = self.entries.iter().filter(|entry| !entry.info.is_built_in());
        declared.map(|entry| (&**entry.name(), entry.serializer()))
    }

    /// Replaces the functions of the routes for which `change` returns one.
    pub(crate) fn with_functions(
        mut self,
        change: impl Fn(&RouteInfo, Arc<dyn RouteFn>) -> Option<Arc<dyn RouteFn>>,
    ) -> Self {
        for entry in &mut self.entries {
            if let Some(function) = change(&entry.info, entry.function.clone()) {
                *entry = Arc::new(RouteEntry { function, ..entry.for_shard() });
            }
        }
        self
    }

    /// Returns an entry for an unregistered route if its service has a catch-all handler.
    pub(crate) fn catch_all(&self, name: &str) -> Option<Arc<RouteEntry>> {
        self.catch_all.route(name, |handler| {
            let mut entry = self.entry_of(name, route_fn(call_fallback), Arc::new(handler.clone()));
            if let Some(entry) = Arc::get_mut(&mut entry) {
                entry.is_catch_all = true;
                handler.options(name).apply(Arc::make_mut(&mut entry.info));
            }
            entry
        })
    }

    /// Returns an entry for an unregistered route if the application has a fallback handler.
    pub(crate) fn fallback(&self, name: &str) -> Option<Arc<RouteEntry>> {
        let fallback = self.fallback.clone()?;
        Some(self.entry_of(name, route_fn(call_fallback), Arc::new(fallback)))
    }

    /// Creates an entry whose `function` forwards calls to another node.
    pub(crate) fn forwarded(
        &self,
        info: RouteInfo,
        function: Arc<dyn RouteFn>,
        flow: Flow,
        room_order: Option<Arc<super::RoomOrder>>,
    ) -> Arc<RouteEntry> {
        let mut entry = self.entry_of(&info.name, function, Arc::new(()));
        if let Some(entry) = Arc::get_mut(&mut entry) {
            entry.is_forwarded = true;
            entry.flow = flow;
            entry.room_order = room_order;
            entry.info = Arc::new(info);
        }
        entry
    }

    /// Creates an entry that forwards acknowledgments of synchronized state to another node.
    pub(crate) fn forwarded_ack(&self, name: &str, function: Arc<dyn RouteFn>) -> Arc<RouteEntry> {
        let mut entry = self.built_in_concurrent(name, function);
        if let Some(entry) = Arc::get_mut(&mut entry) {
            entry.is_forwarded = true;
            entry.is_ack = true;
        }
        entry
    }

    /// Returns the names of the local routes that acknowledge synchronized state.
    pub(crate) fn ack_routes(&self) -> impl Iterator<Item = String> {
        self.entries.iter().filter(|entry| entry.is_ack).map(|entry| entry.name().to_string())
    }

    /// Creates an entry for one of the framework's own routes.
    pub(crate) fn built_in(&self, name: &str, function: Arc<dyn RouteFn>) -> Arc<RouteEntry> {
        self.entry_of(name, function, Arc::new(()))
    }

    /// Like [`built_in`](Self::built_in), but its calls don't wait for the session's other calls.
    pub(crate) fn built_in_concurrent(&self, name: &str, function: Arc<dyn RouteFn>) -> Arc<RouteEntry> {
        let mut entry = self.built_in(name, function);
        if let Some(entry) = Arc::get_mut(&mut entry) {
            Arc::make_mut(&mut entry.info).is_concurrent = true;
        }
        entry
    }

    /// Like [`built_in`](Self::built_in), but its calls bypass layers.
    pub(crate) fn built_in_without_layers(&self, name: &str, function: Arc<dyn RouteFn>) -> Arc<RouteEntry> {
        let mut entry = self.built_in(name, function);
        if let Some(entry) = Arc::get_mut(&mut entry) {
            entry.is_protocol = true;
        }
        entry
    }

    fn entry_of(
        &self,
        name: &str,
        function: Arc<dyn RouteFn>,
        service: Arc<dyn Any + Send + Sync>,
    ) -> Arc<RouteEntry> {
        Arc::new(RouteEntry {
            info: Arc::new(RouteInfo::unknown(name)),
            function,
            index: None,
            service,
            serializer: self.serializer.clone(),
            parts: self.parts.clone(),
            payload_check: None,
            is_forwarded: false,
            flow: Flow::Awaited,
            is_catch_all: false,
            is_ack: false,
            is_protocol: false,
            room_order: None,
            meter: MeterCell::default(),
            wait_seconds: OnceLock::new(),
            pace: Pace::new(),
        })
    }

    pub(crate) fn resolve_dictionary(&self, dictionary: &RouteDictionary) -> RoutesByCode {
        let mut by_code = Vec::new();
        for (name, code) in dictionary.iter() {
            let Some(entry) = self.lookup(name.as_bytes()) else { continue };
            let at = usize::from(code);
            if by_code.len() <= at {
                by_code.resize(at + 1, None);
            }
            if let Some(slot) = by_code.get_mut(at) {
                *slot = Some(entry.clone());
            }
        }
        RoutesByCode(by_code.into())
    }

    /// Creates one starter per route, for use on a single shard.
    pub(crate) fn starters(&self) -> Starters {
        Starters::new(self.entries.iter().map(|entry| entry.function.clone()))
    }

    /// Starts a call and polls it once. `entry` is the call's route, borrowed to save a reference count.
    #[inline]
    pub(crate) fn start(
        &self,
        entry: &Arc<RouteEntry>,
        call: Call,
        starters: &mut Starters,
    ) -> Started<Result<Reply>> {
        debug_assert!(Arc::ptr_eq(entry, call.entry()), "the call is for another route");

        let handler = entry.index.and_then(|index| starters.get_mut(index));
        let boxed: &mut dyn Start = &mut Boxed;
        let handler = handler.unwrap_or(boxed);

        // If the handler blocks this thread, the guard lets the log name its route (`blocking.rs`).
        let session = call.session().id();
        let _run = entry.begin_run(session);
        let since = entry.parts.groups().pending().last_number();
        let started =
            if entry.skips_layers() { handler.start(call) } else { self.layers.start(call, handler) };
        match started {
            Started::Pending(future) => Started::Pending(entry.clone().watched(session, since, future)),
            Started::Done(result) if entry.awaits_groups(session) => {
                Started::Pending(entry.parts.groups().pending().delay_or_fail(session, since, result))
            }
            started => started,
        }
    }

    /// Returns the call's future, for callers outside a shard.
    pub(crate) fn run(&self, call: Call) -> CallFuture {
        let entry = call.entry().clone();
        let session = call.session().id();
        let _run = entry.begin_run(session);
        let since = entry.parts.groups().pending().last_number();
        let future = if entry.skips_layers() { RouteEntry::handle(call) } else { self.layers.dispatch(call) };
        entry.watched(session, since, future)
    }

    /// Returns the concurrent routes that the catch-all handlers list.
    pub(crate) fn concurrent_catch_all_routes(&self) -> Vec<String> {
        let mut routes = Vec::new();
        for service in self.catch_all.services() {
            let methods = self.catch_all.handler(service).and_then(|handler| handler.concurrent_methods());
            routes.extend(methods.iter().flatten().map(|method| format!("{service}.{method}")));
        }
        routes.sort_unstable();
        routes
    }

    /// Whether calls pass a layer that isn't one of dunlin's.
    pub(crate) const fn has_application_layer(&self) -> bool {
        self.layers.has_application_layer
    }

    /// Returns the metadata of the services' routes, sorted by name.
    pub(crate) fn infos(&self) -> Vec<Arc<RouteInfo>> {
        let infos = self.entries.iter().map(|entry| entry.info().clone());
        let mut infos: Vec<_> = infos.filter(|info| !info.is_built_in()).collect();
        infos.extend(self.catch_all.services().map(|service| Arc::new(RouteInfo::of_service(service))));
        infos.sort_by(|a, b| a.name.cmp(&b.name));
        infos
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router")
            .field("routes", &self.entries.len())
            .field("layers", &self.layers)
            .finish_non_exhaustive()
    }
}

/// Starts calls to routes that have no starter, allocating a box for each.
struct Boxed;

impl Start for Boxed {
    fn start(&mut self, call: Call) -> Started<Result<Reply>> {
        Started::polled(RouteEntry::handle(call))
    }
}

async fn call_fallback(call: Call) -> Result<Reply> {
    // A client must not get around the pipeline by inventing a route that looks like one of dunlin's.
    if call.origin() != CallOrigin::Server && call.session().app().pipeline.is_bypassed_by(call.route()) {
        return Err(Error::unknown_route());
    }

    match call.entry().service::<Arc<dyn Handler>>().cloned() {
        Some(fallback) => fallback.call(call).await,
        None => Err(Error::unknown_route()),
    }
}

/// Local routes, indexed directly by dictionary code.
#[derive(Debug, Clone, Default)]
pub(crate) struct RoutesByCode(Box<[Option<Arc<RouteEntry>>]>);

impl RoutesByCode {
    #[inline]
    pub(crate) fn get(&self, code: u16) -> Option<&Arc<RouteEntry>> {
        self.0.get(usize::from(code))?.as_ref()
    }
}
