//! The cluster settings of an [`App`], and the startup step that joins the cluster.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin_ids::NodeId;
use dunlin_links::bridge::StartBridge;
use dunlin_links::core::Policy;
use dunlin_links::{Cluster as Links, ClusterConfig, Offer, StartOptions, setting_feature};
use dunlin_registry::nodes::features;
use dunlin_registry::nodes::{NodeRecord, RoomService};
use tokio::sync::SetOnce;

use crate::app::{App, StartError};
use crate::cluster::{
    ClusterHub, Dispatch, HubSettings, LinkEvents, LinkThreads, isolation_rule, leave_when_isolated,
    logout_feature, order_feature, ordered_features, serializer_features, stored_feature,
};
use crate::context::AppContext;
use crate::edge::Listen;
use crate::service::{Call, RouteInfo, Router, is_application_name, service_name};
use crate::session::Session;

#[derive(Default)]
pub(crate) struct ClusterSettings {
    /// `None` outside a cluster.
    config: Option<Box<ClusterConfig>>,
    /// Services that override the default dispatch policy.
    dispatch: HashMap<String, Dispatch>,
    /// `None` unless the program has called [`App::balance`].
    pub(in crate::app) is_balanced: Option<bool>,
    /// Settings that all nodes must agree on, encoded as features.
    cluster_wide: Vec<String>,
}

/// Cluster settings. Requires the `cluster` feature, which is enabled by default.
impl App {
    /// Runs the application as a cluster node. The node forwards calls for routes that it doesn't serve to
    /// nodes that do, and handles calls that other nodes forward to it.
    ///
    /// ```no_run
    /// use dunlin::{App, ClusterConfig, VoterConfig};
    ///
    /// # async fn run() -> Result<(), dunlin::ServeError> {
    /// let config = ClusterConfig::new("gate-1", "10.0.0.1:7001")
    ///     .voters([(1, "http://10.0.0.1:7001"), (2, "http://10.0.0.2:7001"), (3, "http://10.0.0.3:7001")])
    ///     .voter(VoterConfig::new(1, "/var/lib/dunlin"));
    /// App::new().cluster(config).serve("0.0.0.0:3250").await
    /// # }
    /// ```
    #[must_use]
    pub fn cluster(self, config: ClusterConfig) -> Self {
        self.with(|parts| parts.cluster.config = Some(Box::new(config)))
    }

    /// Turns rebalancing on or off: while this node has more than its share of sessions, movable rooms
    /// or channels, as it may after a deployment, it moves some to other nodes. It moves only what clients
    /// won't notice, at a limited rate, and never during a rollout. Set it on all nodes. Default: `true`.
    #[must_use]
    pub fn balance(self, is_on: bool) -> Self {
        self.with(|parts| parts.cluster.is_balanced = Some(is_on))
    }

    /// Returns the arguments of [`cluster`](Self::cluster) and [`balance`](Self::balance), if there were any.
    #[doc(hidden)] // Hidden because only `dunlin-node` merges them with its settings.
    #[must_use]
    pub fn cluster_settings(&self) -> (Option<ClusterConfig>, Option<bool>) {
        let read = |cluster: &ClusterSettings| (cluster.config.as_deref().cloned(), cluster.is_balanced);
        self.parts.lock().as_ref().map(|parts| read(&parts.cluster)).unwrap_or_default()
    }

    /// Sets how this node picks a node for calls to a remote service. Default: [`Policy::Sticky`].
    #[must_use]
    pub fn dispatch(self, service: &str, policy: Policy) -> Self {
        self.with_dispatch(service, Dispatch::Policy(policy))
    }

    /// Routes a service's calls by key: calls with equal keys go to the same node, whether or not this node
    /// runs the service. Use the same key function on every gate.
    ///
    /// A key stays pinned to its node while any session that used it is alive, and for 10 more minutes, even
    /// as other nodes start and stop. If its node shuts down or crashes, the key starts over on another node,
    /// without the state that your handlers kept in memory. A handler that can't find the key's state should
    /// return an error that makes the client enter again.
    ///
    /// If this node has no link to a key's node but the others do, the key's calls fail with code 503.
    #[must_use]
    pub fn dispatch_by(self, service: &str, key: impl Fn(&Call) -> Vec<u8> + Send + Sync + 'static) -> Self {
        self.with_dispatch(service, Dispatch::Key(Arc::new(key)))
    }

    /// Calls `choice` to pick the node for each call to a service. It receives the reachable nodes that run
    /// the service and accept calls, sorted by ID, which may include this node. It returns one of their IDs,
    /// or `None` to fail the call with code 503. A session's calls to different nodes are not ordered.
    #[must_use]
    pub fn dispatch_with(
        self,
        service: &str,
        choice: impl Fn(&Call, &[Arc<NodeRecord>]) -> Option<u64> + Send + Sync + 'static,
    ) -> Self {
        self.with_dispatch(service, Dispatch::Choice(Arc::new(choice)))
    }

    /// Runs `hook` on a session's gate when the node that handled the session's calls to a service crashes,
    /// shuts down, or is unreachable for a second. The next call goes to another node, which lacks the lost
    /// node's in-memory state. [Room](crate::Room) members receive [`RoomLost`](crate::RoomLost) instead.
    /// For nano, pomelo and pitaya clients, use [`on_client_loss`](Self::on_client_loss).
    #[must_use]
    pub fn on_lost(self, hook: impl Fn(&Session, &str) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_lost.push(Box::new(hook)))
    }

    /// Runs `hook` with the previous gate's ID when a session moves to this gate. It runs on the session's
    /// shard and must not block. The session's rooms and groups follow once its calls on the previous gate
    /// have finished. [`on_resumed`](Self::on_resumed) runs once the client completes its handshake.
    #[must_use]
    pub fn on_moved(self, hook: impl Fn(&Session, NodeId) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.hooks.on_moved.push(Box::new(hook)))
    }

    /// Prevents the node from joining a cluster that disagrees on this setting. Only for `dunlin-api`.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn cluster_wide(self, setting: &str, value: &str) -> Self {
        self.with(|parts| parts.cluster.cluster_wide.push(setting_feature(setting, value)))
    }

    fn with_dispatch(self, service: &str, dispatch: Dispatch) -> Self {
        self.with(|parts| drop(parts.cluster.dispatch.insert(service.to_owned(), dispatch)))
    }
}

/// The bridge to Go nano nodes.
#[cfg(feature = "nano")]
const BRIDGE: Option<StartBridge> = Some(dunlin_nano::start);
#[cfg(not(feature = "nano"))]
const BRIDGE: Option<StartBridge> = None;

impl ClusterSettings {
    /// Runs before any service starts, so that none takes its node for a single server, or writes to the
    /// shared store of a cluster that runs another protocol.
    pub(in crate::app) async fn prepare(&self, shared: &AppContext) -> Result<(), StartError> {
        let Some(config) = &self.config else { return Ok(()) };
        shared.is_clustered.store(true, Ordering::Relaxed);
        dunlin_links::check_protocol(config).await.map_err(StartError::Cluster)
    }

    /// Joins the cluster, if one is configured. Other nodes may send calls before this returns. `listens` is
    /// `None` for an in-process application, which starts no link threads. Returns the router for clients.
    pub(crate) async fn join(
        self,
        shared: &Arc<AppContext>,
        router: Router,
        listens: Option<&[Listen]>,
    ) -> Result<Router, StartError> {
        let Some(config) = self.config else { return Ok(router) };
        if router.parts().rooms.storage.as_ref().is_some_and(|storage| !storage.is_shared) {
            return Err(StartError::RoomStoreNotShared);
        }

        let threads = listens.map(|_| LinkThreads::start()).transpose();
        let (threads, _starting) = threads.map_err(|source| StartError::Thread(Arc::new(source)))?.unzip();
        let join = shared.join.get_or_init(SetOnce::new);

        let routes = router.infos();
        let is_gate = listens.is_none_or(|listens| !listens.is_empty());
        let mut offer = offer(&routes, is_gate, shared.logins.is_some());
        if shared.gate.resume.is_some() {
            offer.features.push(features::OFFERS.to_owned());
        }
        offer.features.extend(self.cluster_wide);
        offer.features.extend(serializer_features(&router, &shared.serializer));
        offer.features.extend(ordered_features(&router));
        // This tells gates that don't run the service that it has synchronized state.
        offer.idempotent_routes.extend(router.ack_routes());
        if self.dispatch.values().any(|dispatch| matches!(dispatch, Dispatch::Key(_))) {
            offer.features.push(features::BY_KEY.to_owned());
        }

        for service in &mut offer.rooms {
            let Some(rooms) = router.parts().rooms.get(&service.name) else { continue };
            service.is_strict = rooms.table().options.is_strict;
            if rooms.is_stored() {
                offer.features.push(stored_feature(&service.name));
            }
            if rooms.outlasts_logout() {
                offer.features.push(logout_feature(&service.name));
            }
        }
        offer.features.extend(router.parts().rooms.orders.values().filter_map(|order| order_feature(order)));

        // Strict rooms and logins rely on the full lease, so their node must not be removed before it
        // expires.
        let has_strict_logins = shared.logins.as_ref().is_some_and(|logins| logins.is_strict());
        if !has_strict_logins && !offer.rooms.iter().any(|service| service.is_strict) {
            offer.features.push(features::RESPONDS.to_owned());
        }

        let waits = config.timing.waits();
        let is_balanced = self.is_balanced.unwrap_or(true);
        let settings =
            HubSettings { router: router.for_shard(), dispatch: self.dispatch, waits, is_balanced };
        let events = Arc::new(LinkEvents::new(threads, isolation_rule(shared)));
        let link_events = events.clone();
        let app = shared.clone();
        let attach = Box::new(move |links| link_events.attach(&app, links, settings));
        let options = StartOptions { bridge: BRIDGE, attach: Some(attach) };

        let host = events.clone();
        let joining = Box::pin(async move { Links::start(&config, offer, options, host).await });
        let links = match &events.threads {
            Some(threads) => threads.run(joining).await,
            None => Some(joining.await),
        };
        let ended = || StartError::Thread(Arc::new(io::Error::other("it ended while the node was joining")));
        let links = links.ok_or_else(ended)?.map_err(StartError::Cluster)?;

        shared.session_ids.set_node(u16::try_from(links.joined_record().number).unwrap_or_default());
        stop_at_conflict(&links, shared);
        links.spawn(leave_when_isolated(Arc::downgrade(shared), links.isolation()));
        let router = ClusterHub::of(shared).expect("a node that has joined has a hub").begin(router);
        join.set(()).ok();
        Ok(router)
    }
}

/// Stops the node if its protocol or its settings lose a conflict with nodes that it couldn't see at startup.
fn stop_at_conflict(links: &Links, shared: &Arc<AppContext>) {
    let conflict = links.conflict();
    let shared = Arc::downgrade(shared);
    links.spawn(async move {
        let Some(error) = conflict.await else { return };
        tracing::error!(%error, "shutting down because this node doesn't match the running cluster");
        if let Some(shared) = shared.upgrade() {
            // A graceful shutdown would hand this node's rooms to nodes that it conflicts with.
            if let Some(hub) = ClusterHub::of(&shared) {
                hub.links().abort();
            }
            shared.is_stop_asked.send_replace(true);
        }
    });
}

/// Builds the services and features that this node announces to the cluster.
fn offer(routes: &[Arc<RouteInfo>], is_gate: bool, has_logins: bool) -> Offer {
    let mut services: Vec<String> = routes.iter().map(|route| service_name(&route.name).to_owned()).collect();
    services.sort_unstable();
    services.dedup();
    let idempotent = routes.iter().filter(|route| route.is_idempotent);
    let rooms = room_services(routes);

    let mut names = Vec::new();
    if has_logins {
        names.extend([features::DIRECTORY, features::OWNER]);
    }
    if !rooms.is_empty() {
        names.push(features::ROOMS);
    }

    // Handlers can't call built-in routes, so gates needn't know which of them enter.
    let without_entry = routes
        .iter()
        .filter(|route| route.names_room && !route.may_seat && is_application_name(&route.name))
        .map(|route| [features::NO_ENTRY_PREFIX, &route.name].concat());

    Offer {
        services,
        idempotent_routes: idempotent.map(|route| route.name.to_string()).collect(),
        is_gate,
        features: names.into_iter().map(str::to_owned).chain(without_entry).collect(),
        rooms,
    }
}

/// Lists the room services, each with its routes that name a room.
fn room_services(routes: &[Arc<RouteInfo>]) -> Vec<RoomService> {
    let mut services: Vec<RoomService> = Vec::new();
    // Routes are sorted by name.
    for route in routes.iter().filter(|route| route.is_room) {
        let name = service_name(&route.name);
        if services.last().is_none_or(|service| service.name != name) {
            let service =
                RoomService { name: name.to_owned(), may_move: route.may_move, ..RoomService::default() };
            services.push(service);
        }
        if let Some(service) = services.last_mut()
            && route.names_room
        {
            service.naming_routes.push(route.name.to_string());
        }
    }
    services
}
