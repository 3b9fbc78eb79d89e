//! Reopens stored rooms at their wake times, so that their deadlines run.
//!
//! Each node claims due rooms from the store and calls their `$wake` route, which loads a room on some node
//! like any other call. The room's own schedule then runs the deadline. Only the room's next save replaces
//! the wake time, so the room is claimed again after any failure or crash.
//!
//! An idle standalone server pauses its claims for as long as the store allows.

use std::sync::Arc;

use dunlin_files::chain;
use dunlin_net::LogLimit;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::{RoomTarget, call_room, room_key};
use crate::context::{CallOptions, Cluster, runtime_unix_ms};
use crate::error::Result;
use crate::room::actor::job::Work;
use crate::room::limits::{IDLE_POLLS_MIN, WAKE_BATCH_MAX, WAKE_EVERY, WAKE_RETRY};
use crate::service::{AppParts, Call, Reply, RouteKind, RouteSpec, Router, route_fn};

/// The method that opens a stored room. Its payload is the key.
const WAKE_METHOD: &str = "$wake";

pub(in crate::room) fn route() -> RouteSpec {
    let mut spec = RouteSpec::new(WAKE_METHOD, RouteKind::Request, |_| {}, || route_fn(handle_wake));
    spec.is_internal = true;
    spec.names_room = true;
    spec
}

async fn handle_wake(call: Call) -> Result<Reply> {
    let key = room_key(std::str::from_utf8(call.body()).unwrap_or_default())?;
    let work: Work = Box::new(|_, _, _| Box::pin(async { Ok(Reply::empty()) }));
    call_room(call, RoomTarget::To(key), work).await
}

/// Starts waking saved rooms. The node must have joined its cluster, or it would open them as a standalone
/// node.
pub(crate) fn start_waking(parts: &AppParts) {
    let services: Vec<Arc<str>> = parts
        .rooms
        .services(|service| service.is_saved() && service.table().options.wakes)
        .into_keys()
        .collect();
    if !services.is_empty() && parts.rooms.storage.as_ref().is_some_and(|storage| storage.can_wake) {
        // Not an application timer, because a shutdown would wait for that.
        tokio::spawn(keep_waking(Cluster::new(parts.groups().app()), services));
    }
}

async fn keep_waking(cluster: Cluster, services: Vec<Arc<str>>) {
    let services: Vec<&str> = services.iter().map(|service| &**service).collect();
    let slots = Arc::new(Semaphore::new(WAKE_BATCH_MAX));
    let failures = Arc::new(<LogLimit>::default());
    let mut has_more = false;
    let mut idle_polls = 0;
    // This is wall-clock time, like wake times, so that a machine that was suspended doesn't oversleep.
    let mut paused_until_ms: Option<u64> = None;

    loop {
        if !has_more {
            sleep(WAKE_EVERY).await;
        }

        let Ok(app) = cluster.app() else { return };
        let Ok(parts) = app.own_routes().map(Router::parts) else { return };
        let is_running = !parts.losses.is_stopping() && !parts.tasks.is_over();
        if !is_running {
            return;
        }
        let Some(storage) = parts.rooms.storage.as_ref() else { return };

        // A claim hides a room from the other nodes, so the node at which a rollout has halted makes none.
        if app.room_cluster.get().is_some_and(|cluster| cluster.is_joining()) {
            has_more = false;
            continue;
        }

        // A pause lasts until its time is up, or until this server uses the store.
        if storage.take_activity() {
            idle_polls = 0;
        } else if paused_until_ms.is_some_and(|until_ms| runtime_unix_ms() < until_ms) {
            continue;
        }
        paused_until_ms = None;

        let due = storage.claim_due(&services).await.unwrap_or_else(|error| {
            if let Some(left_out) = failures.admit() {
                tracing::warn!(error = chain(&error), left_out, "cannot search the store for due rooms");
            }
            Vec::new()
        });
        has_more = due.len() >= WAKE_BATCH_MAX;

        // A node in a cluster never pauses, because the others may save new wake times.
        idle_polls = if due.is_empty() && app.room_cluster.get().is_none() { idle_polls + 1 } else { 0 };
        if idle_polls >= IDLE_POLLS_MIN {
            paused_until_ms = storage.pause_until_ms(&services).await;
            if paused_until_ms.is_none() {
                idle_polls = 0;
            }
        }

        for (service, key) in due {
            // A busy room occupies only one slot, so it doesn't delay the others.
            let Ok(slot) = slots.clone().acquire_owned().await else { return };
            let cluster = cluster.clone();
            let failures = failures.clone();
            tokio::spawn(async move {
                wake(&cluster, &service, &key, &failures).await;
                drop(slot);
            });
        }
    }
}

async fn wake(cluster: &Cluster, service: &str, key: &str, failures: &LogLimit) {
    let route = format!("{service}.{WAKE_METHOD}");
    let options = CallOptions::default().timeout(WAKE_RETRY);
    let Err(error) = cluster.call_raw(&route, key.to_owned(), &options).await else { return };
    // The room has finished. A parked room has been reported, and wakes once it is released.
    if error.code() == 404 || error.has_reason(&["parked"]) {
        return;
    }
    metrics::counter!("dunlin_room_wakeups_failed_total", "service" => service.to_owned()).increment(1);
    if let Some(left_out) = failures.admit() {
        tracing::warn!(service, key, error = chain(&error), left_out, "cannot open a room for its deadline");
    }
}
