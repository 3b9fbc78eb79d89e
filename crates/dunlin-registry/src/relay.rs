//! Reaches the registry through another node while the direct connection is down, or its voter has stopped.
//!
//! A node whose requests are relayed renews its lease and follows changes as usual, so higher layers need no
//! special case for a node that has fallen behind the registry.
//!
//! `relay/messages.rs` encodes the requests.
//!
//! Invariants: a request takes one route and is never retried here, so a command is applied at most once; a
//! node relays only over its own direct connection; a watch ends when its route changes.

mod messages;
#[cfg(test)]
mod tests;

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::UsedCertificate;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::messages::{Request, Response};
use crate::error::RegistryError;
use crate::grpc::messages::{ExecuteRequest, RangeRequest, WatchRequest};
use crate::registry::{Consistency, Registry};
use crate::store::{Answered, Event, KeyRange, LeaseId, Operation, RangeAnswer, Revision, Txn};
use crate::watch::{Watch, WatchSource};

/// A connection to another node, which passes requests to its [`RelayedRegistry::serve`].
pub trait Relay: fmt::Debug + Send + Sync + 'static {
    /// The other node's name.
    fn name(&self) -> &str;

    /// Sends a request and returns the response, or `None` after a failure or the timeout.
    fn send(&self, request: Bytes, timeout: Duration) -> BoxFuture<'_, Option<Bytes>>;
}

/// A registry that falls back to a [`Relay`]. Clones share the route.
#[derive(Debug, Clone)]
pub struct RelayedRegistry {
    direct: Arc<dyn Registry>,
    /// How long a request may take before its route is suspect.
    patience: Duration,
    route: watch::Sender<Route>,
    /// When the route last stopped being suspect.
    recovered_at: watch::Sender<Option<Instant>>,
}

#[derive(Debug)]
enum Route {
    Direct,
    /// A request has failed or is slow, and no relay has been found. Requests go directly.
    Suspect,
    Through(Arc<dyn Relay>),
}

impl RelayedRegistry {
    /// Wraps a registry. It looks for a relay once a request fails or takes longer than `patience`.
    #[must_use]
    pub fn new(direct: Arc<dyn Registry>, patience: Duration) -> Self {
        Self {
            direct,
            patience,
            route: watch::Sender::new(Route::Direct),
            recovered_at: watch::Sender::default(),
        }
    }

    /// When this node last had no working route to the registry, if ever.
    #[must_use]
    pub fn lost_at(&self) -> Option<Instant> {
        let is_lost = matches!(*self.route.borrow(), Route::Suspect);
        if is_lost { Some(Instant::now()) } else { *self.recovered_at.borrow() }
    }

    /// Switches to a working route, and returns the previous one.
    fn switch(&self, route: Route) -> Route {
        self.recovered_at.send_replace(self.lost_at());
        self.route.send_replace(route)
    }

    /// The node through which requests currently go, if any.
    #[must_use]
    pub fn relay(&self) -> Option<Arc<dyn Relay>> {
        match &*self.route.borrow() {
            Route::Through(relay) => Some(relay.clone()),
            Route::Direct | Route::Suspect => None,
        }
    }

    /// Selects the route until the future is dropped. `relays` returns the nodes that could relay.
    ///
    /// # Cancel safety
    ///
    /// Requests keep their last route once the future is dropped.
    pub async fn keep_route(&self, relays: impl Fn() -> Vec<Arc<dyn Relay>>) {
        loop {
            self.route_is(|route| !matches!(route, Route::Direct)).await;
            tokio::select! {
                biased;
                () = self.await_direct() => {}
                () = self.keep_relay(&relays) => {}
            }
            if matches!(self.switch(Route::Direct), Route::Through(_)) {
                tracing::info!("direct connection to the registry restored");
            }
        }
    }

    /// Serves a request from another node's [`Relay`]. Returns `None` if the request is malformed or this
    /// node can't reach the registry either.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, a command may or may not be applied.
    pub async fn serve(&self, request: Bytes) -> Option<Bytes> {
        if !matches!(*self.route.borrow(), Route::Direct) {
            return None;
        }
        Response::write(self.run(Request::read(request)?).await)
    }

    async fn run(&self, request: Request) -> Result<Response, RegistryError> {
        match request {
            Request::Execute(ExecuteRequest { operation, .. }) => {
                let executing = self.direct.execute(operation.ok_or(RegistryError::NoAnswer)?);
                self.directly(executing).await.map(Response::Answered)
            }
            Request::Range(RangeRequest { range, limit, .. }) => {
                let reading = self.direct.range(range, limit, Consistency::Linearizable);
                self.directly(reading).await.map(Response::of_range)
            }
            Request::Watch(WatchRequest { range, from_revision }) => {
                let mut watch = self.directly(self.direct.watch(range, from_revision)).await?;
                // This is a long poll. If there are no events, the other node polls again.
                let events = timeout(self.patience, watch.next_batch()).await;
                events.unwrap_or_else(|_| Ok((Vec::new(), watch.resume_revision()))).map(Response::of_events)
            }
        }
    }

    async fn route_is(&self, is_awaited: impl Fn(&Route) -> bool) {
        // The channel stays open: its sender is in `self`.
        self.route.subscribe().wait_for(is_awaited).await.ok();
    }

    /// Marks the current route as suspect if it is still the one that failed.
    fn suspect(&self, has_failed: impl Fn(&Route) -> bool) {
        self.route.send_if_modified(|route| {
            let has_failed = has_failed(route);
            if has_failed {
                *route = Route::Suspect;
            }
            has_failed
        });
    }

    /// Waits until the direct connection works. A slow one is still better than none.
    async fn await_direct(&self) {
        loop {
            let began = Instant::now();
            let works = self.direct.execute(probe()).await.is_ok();
            if works && (began.elapsed() <= self.patience || self.relay().is_none()) {
                return;
            }
            sleep(self.patience / 4).await;
        }
    }

    /// Finds a relay, and replaces it whenever it fails.
    async fn keep_relay(&self, list: impl Fn() -> Vec<Arc<dyn Relay>>) {
        // Reuse the relays throughout an outage, because each holds a connection.
        let mut relays = Vec::new();
        loop {
            if relays.is_empty() {
                relays = list();
            }
            let found = self.first_working(&relays).await;
            // When an election or an outage ends for all nodes, the direct route wins during this pause.
            sleep(self.patience / 4).await;
            let Some(relay) = found else { continue };

            tracing::warn!(
                relay = relay.name(),
                error = self.direct.outage_cause(),
                "this node cannot reach the registry; relaying through another node"
            );
            self.switch(Route::Through(relay));
            self.route_is(|route| matches!(route, Route::Suspect)).await;
            relays.clear();
        }
    }

    async fn first_working(&self, relays: &[Arc<dyn Relay>]) -> Option<Arc<dyn Relay>> {
        let works = |relay: Arc<dyn Relay>| async move {
            let probed = self.send(&relay, Request::execute(probe()), self.patience).await;
            if probed.is_ok() { Some(relay) } else { None }
        };
        let probes: FuturesUnordered<_> = relays.iter().cloned().map(works).collect();
        pin!(probes.filter_map(std::future::ready)).next().await
    }

    /// Waits for a direct request. It is abandoned once there is a relay, so its caller can retry.
    async fn directly<T>(
        &self,
        request: BoxFuture<'_, Result<T, RegistryError>>,
    ) -> Result<T, RegistryError> {
        let mut request = pin!(self.until_relayed(request));
        let is_direct = |route: &Route| matches!(route, Route::Direct);
        if let Ok(result) = timeout(self.patience, &mut request).await {
            if result.as_ref().is_err_and(RegistryError::is_retryable) {
                self.suspect(is_direct);
            }
            return result;
        }
        self.suspect(is_direct);
        request.await
    }

    async fn until_relayed<T>(
        &self,
        request: impl Future<Output = Result<T, RegistryError>>,
    ) -> Result<T, RegistryError> {
        let request = async {
            let result = request.await;
            if !matches!(result, Err(RegistryError::Stopped)) {
                return result;
            }

            // This node's own voter is gone, but the others may have a quorum. So this is only an outage.
            self.suspect(|route| matches!(route, Route::Direct));
            sleep(self.patience).await;
            Err(RegistryError::NoLeader)
        };

        tokio::select! {
            biased;
            result = request => result,
            () = self.route_is(|route| matches!(route, Route::Through(_))) => Err(RegistryError::TimedOut),
        }
    }

    async fn through(&self, relay: &Arc<dyn Relay>, request: Request) -> Result<Response, RegistryError> {
        // The first half of this time is for a long poll.
        let response = self.send(relay, request, 2 * self.patience).await;
        if response == Err(RegistryError::TimedOut) {
            self.suspect(|route| matches!(route, Route::Through(current) if Arc::ptr_eq(current, relay)));
        }
        response
    }

    async fn send(
        &self,
        relay: &Arc<dyn Relay>,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, RegistryError> {
        if !self.direct.allows_relay() {
            return Err(RegistryError::TimedOut);
        }
        Response::read(relay.send(request.into_bytes(), timeout).await.ok_or(RegistryError::TimedOut)?)
    }
}

/// A no-op write. A read could succeed on a connection that can't renew a lease.
fn probe() -> Operation {
    Operation::Txn(Txn::default())
}

impl Registry for RelayedRegistry {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(async move {
            match self.relay() {
                Some(relay) => self.through(&relay, Request::execute(operation)).await?.into_executed(),
                None => self.directly(self.direct.execute(operation)).await,
            }
        })
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            let Some(relay) = self.relay() else {
                return self.directly(self.direct.range(range, limit, consistency)).await;
            };
            let request = Request::Range(RangeRequest { range, limit, ..RangeRequest::default() });
            self.through(&relay, request).await?.into_range()
        })
    }

    fn watch(&self, range: KeyRange, from_revision: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(async move {
            let registry = self.clone();
            let Some(relay) = self.relay() else {
                let watch = self.directly(self.direct.watch(range, from_revision)).await?;
                let next = watch.resume_revision();
                return Ok(Watch::new(Box::new(DirectWatch { registry, watch }), next));
            };
            let next = match from_revision {
                0 => self.range(range.clone(), 1, Consistency::Linearizable).await?.1 + 1,
                next => next,
            };
            Ok(Watch::new(Box::new(RelayedWatch { registry, relay, range, next }), next))
        })
    }

    fn last_failure(&self) -> Option<String> {
        self.direct.last_failure()
    }

    fn outage_cause(&self) -> Option<String> {
        self.direct.outage_cause()
    }

    fn last_renewal(&self, lease: LeaseId) -> Option<u64> {
        self.direct.last_renewal(lease)
    }

    fn halted(&self) -> BoxFuture<'_, String> {
        self.direct.halted()
    }

    fn certificates(&self) -> Vec<UsedCertificate> {
        self.direct.certificates()
    }
}

#[derive(Debug)]
struct DirectWatch {
    registry: RelayedRegistry,
    watch: Watch,
}

impl WatchSource for DirectWatch {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(self.registry.until_relayed(self.watch.next_batch()))
    }
}

#[derive(Debug)]
struct RelayedWatch {
    registry: RelayedRegistry,
    relay: Arc<dyn Relay>,
    range: KeyRange,
    next: Revision,
}

impl WatchSource for RelayedWatch {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(async {
            while self.registry.relay().is_some_and(|current| Arc::ptr_eq(&current, &self.relay)) {
                let request = WatchRequest { range: self.range.clone(), from_revision: self.next };
                let response = self.registry.through(&self.relay, Request::Watch(request)).await?;
                let (events, next) = response.into_events()?;
                self.next = next;
                if !events.is_empty() {
                    return Ok((events, next));
                }
            }
            // Make the caller reread the keys, since the registry may have failed over to an older state.
            Err(RegistryError::TimedOut)
        })
    }
}
