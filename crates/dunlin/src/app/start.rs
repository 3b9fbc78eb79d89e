//! Startup: validates the routes, dictionary and addresses, starts the services, joins the cluster, and only
//! then accepts clients. Invariant: a failed startup leaves nothing running.

mod assembly;
mod error;
mod listeners;
mod shard_threads;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use self::assembly::{Assembled, assemble, shard_handles};
pub use self::error::StartError;
use self::listeners::{Bound, bind_all, listen_all};
use self::shard_threads::{run_local, run_threads};
use super::blocked::BlockedLog;
use super::exposure::{Exposure, StopDelay};
use super::node::{Node, NodeParts};
use super::parts::{OnStarted, Parts};
use super::room_threads::{PoolSize, start_room_threads};
use super::runtimes::Runtimes;
use super::shards::Shards;
use crate::context::{AppContext, contain, deadline_in, run_timer, unix_ms};
use crate::edge::{ConnectionLimiter, Listen, descriptors};
use crate::service::{BoxFuture, Lifecycle, Router};

pub(super) fn start(parts: Parts, with_sockets: bool) -> BoxFuture<'static, Result<Node, StartError>> {
    // Boxed, so that calling crates don't each compile this future, which includes the shard loop.
    Box::pin(start_parts(parts, with_sockets))
}

async fn start_parts(mut parts: Parts, with_sockets: bool) -> Result<Node, StartError> {
    parts.check()?;
    let shard_count = if with_sockets { threads_or_cores(parts.config.shards) } else { 1 };
    let pool_size = pool_size(&parts);
    let ends_threads = parts.config.room_threads_end_with_node;
    let listens = std::mem::take(&mut parts.listens);
    warn_of_unbound(&listens, with_sockets);
    let start_timeout = parts.config.start_timeout;
    let stop_timeout = parts.config.stop_timeout;
    let is_stop_delay_set = parts.is_stop_delay_set;
    let on_started = std::mem::take(&mut parts.on_started);
    #[cfg(feature = "cluster")]
    let cluster = std::mem::take(&mut parts.cluster);
    let gate = connection_limiter(&parts, with_sockets);
    let Assembled { shared, edge, router, mut lifecycle } = assemble(parts, shard_count, &gate)?;
    let mut runtimes = Runtimes::new(ends_threads);
    let (bound, addrs, tls) = if with_sockets { bind_all(&listens, shard_count)? } else { Bound::default() };
    let exposure = apply_exposure(&listens, &addrs, &shared, &lifecycle);

    let blocked_log =
        if with_sockets { Some(start_threads(&shared, &lifecycle, pool_size, &mut runtimes)?) } else { None };
    #[cfg(feature = "cluster")]
    cluster.prepare(&shared).await?;
    lifecycle.start(deadline_in(start_timeout)).await.map_err(Arc::new)?;
    // This can't fail, because an application starts only once.
    shared.own_routes.set(router.for_shard());
    let mut guard = AbortGuard(Some(shared.clone()));
    #[cfg(feature = "cluster")]
    let router = match cluster.join(&shared, router, if with_sockets { Some(&listens) } else { None }).await {
        Ok(router) => router,
        Err(error) => return Err(give_up(&shared, lifecycle, stop_timeout, error).await),
    };
    begin_alone(&shared, &router).await;
    shared.load_revocations().await;

    let (ended_sink, ended) = watch::channel(0);
    let ended_sink = Arc::new(ended_sink);
    let handles = shard_handles(&shared, &edge, &router);
    let ((shards, threads), connector) = if with_sockets {
        let serving = match listen_all(&listens, &bound) {
            Ok(()) => run_threads(handles, bound, &gate, &ended_sink, &mut runtimes).await,
            Err(error) => Err(error),
        };
        match serving {
            Ok(shards) => (shards, None),
            Err(error) => return Err(give_up(&shared, lifecycle, stop_timeout, error).await),
        }
    } else {
        let (shards, connector) = run_local(handles, &ended_sink);
        ((shards, Shards::default()), Some(connector))
    };
    start_room_tasks(&shared, &router);

    let stop_delay = StopDelay { configured: shared.gate.stop_delay, is_set: is_stop_delay_set, exposure };
    let parts = NodeParts {
        shared,
        edge,
        routes: router.infos(),
        shards,
        threads,
        ended,
        addrs,
        tls,
        gate,
        connector,
        stop_timeout,
        stop_delay,
    };
    let node = Node::new(parts, lifecycle, runtimes, blocked_log);
    guard.0.take();
    node.follow_tls_files();
    run_started_hooks(&on_started, &node);
    Ok(node)
}

fn run_started_hooks(hooks: &[OnStarted], node: &Node) {
    for hook in hooks {
        contain("on_started hook", || hook(node));
    }
}

/// Limits connections to what the process's file descriptors allow, after raising their limit.
fn connection_limiter(parts: &Parts, with_sockets: bool) -> Arc<ConnectionLimiter> {
    let descriptors_max = if with_sockets { descriptors::raise_limit() } else { None };
    // A lent connection needs up to two more. `PageLimiter`'s shares keep those below two fifths of all.
    let for_connections = descriptors_max.map(|max| if parts.web_app.is_some() { max / 5 * 3 } else { max });
    let limits = parts.config.accept_limits(for_connections);
    if with_sockets {
        descriptors::reserve_table(limits.connections_max, descriptors_max);
    }
    ConnectionLimiter::new(limits)
}

/// Returns who can reach the node, and exempts a test's node from the limit on CPU time.
fn apply_exposure(
    listens: &[Listen],
    addrs: &[SocketAddr],
    shared: &AppContext,
    lifecycle: &Lifecycle,
) -> Exposure {
    let exposure = Exposure::of(listens, addrs);
    if !exposure.is_limited_by_cpu(shared.gate.cores) {
        lifecycle.parts().rooms.monitor.ignore_measured_cpu();
    }
    exposure
}

/// Does for a standalone server what joining does for a cluster's node.
async fn begin_alone(shared: &AppContext, router: &Router) {
    if let Some(logins) = shared.logins.as_ref()
        && logins.cluster().is_none()
    {
        logins.begin_alone(unix_ms());
        tokio::spawn(run_timer(Arc::downgrade(logins)));
    }

    if shared.cluster.get().is_none() {
        router.parts().rooms.wait_for_store().await;
    }
}

fn start_room_tasks(shared: &AppContext, router: &Router) {
    crate::room::start_waking(router.parts());
    if shared.room_cluster.get().is_none() && router.parts().rooms.parks_rooms() {
        // Rooms that open sooner wait for the strikes themselves. This lists the parked ones right away.
        let parts = router.parts().clone();
        tokio::spawn(async move { parts.rooms.load_strikes().await });
    }
}

/// Leaves the cluster if the startup is canceled after the join. Open links would keep the node alive.
struct AbortGuard(Option<Arc<AppContext>>);

impl Drop for AbortGuard {
    fn drop(&mut self) {
        #[cfg(feature = "cluster")]
        if let Some(hub) = self.0.as_deref().and_then(crate::cluster::ClusterHub::of) {
            hub.links().abort();
        }
    }
}

/// Starts the room threads, if the application needs them, and the blocked-thread watchdog.
fn start_threads(
    shared: &AppContext,
    lifecycle: &Lifecycle,
    pool_size: PoolSize,
    runtimes: &mut Runtimes,
) -> Result<BlockedLog, StartError> {
    if lifecycle.has_actors() {
        let pool = start_room_threads(pool_size, &lifecycle.parts().tasks)
            .map_err(|source| StartError::RoomThreads(Arc::new(source)))?;
        runtimes.slot().fill(pool);
    }

    BlockedLog::start(shared, lifecycle.parts()).map_err(|source| StartError::Thread(Arc::new(source)))
}

fn pool_size(parts: &Parts) -> PoolSize {
    let has_spare = parts.has_spare_room_thread && parts.config.room_threads == 0;
    PoolSize {
        threads: threads_or_cores(parts.config.room_threads) + usize::from(has_spare),
        stack: parts.room_thread_stack,
    }
}

fn threads_or_cores(setting: usize) -> usize {
    match setting {
        0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        count => count,
    }
}

/// An in-process application opens no sockets. Without this warning, nothing would explain a failed connect.
fn warn_of_unbound(listens: &[Listen], with_sockets: bool) {
    if with_sockets {
        return;
    }
    for Listen { addr, .. } in listens {
        tracing::warn!(
            addr,
            "not listening on this address because the application runs in-process; use `App::start` to \
             bind it"
        );
    }
}

/// Shuts down whatever has already started, and returns `error`.
async fn give_up(
    shared: &AppContext,
    mut lifecycle: Lifecycle,
    stop_timeout: Duration,
    error: StartError,
) -> StartError {
    for inbox in &shared.inboxes {
        inbox.stop(Instant::now());
    }
    #[cfg(feature = "cluster")]
    if let Some(cluster) = crate::cluster::ClusterHub::of(shared) {
        cluster.links().abort();
    }
    let deadline = deadline_in(stop_timeout);
    lifecycle.before_shutdown(deadline).await;
    lifecycle.shutdown(deadline).await;
    error
}
