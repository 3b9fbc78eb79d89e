//! Graceful shutdown: the node drains, then closes its links.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_handover::limits::PASS_TIMEOUT;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::host::ClusterHost;
use super::mesh::gate_link::GateLink;
use super::rooms;
use crate::session::Session;

/// Draining ends after this long without a forwarded client call, by which time calls in flight have arrived.
/// Nodes' own calls don't count, because some nodes make them constantly.
const QUIET_TIME: Duration = Duration::from_millis(300);

/// Minimum wait for gates to confirm the last pushes, even past the shutdown deadline: one round trip.
const PARTING_TIME_MIN: Duration = Duration::from_millis(250);

/// Timeout for reporting a shutdown's losses.
const REPORT_TIME: Duration = Duration::from_millis(500);

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl ClusterHost {
    /// Asks other nodes to stop sending calls, moves rooms to them, and waits for their clients' calls to
    /// finish. Each step gets a share of the time remaining until `deadline`.
    pub(crate) async fn drain(&self, deadline: Instant) {
        let links = &self.mesh.links;
        let share = |parts: u32| deadline.saturating_duration_since(Instant::now()) / parts;
        self.mesh.router.parts().rooms.hurries_from.get_or_init(|| Instant::now() + share(3));
        let announced = timeout(share(5), links.drain()).await;
        let announced = announced.map_err(|_| "the registry request timed out".to_owned());
        if let Err(error) = announced.and_then(|announced| announced.map_err(|error| error.to_string())) {
            tracing::warn!(
                error,
                "cannot record the shutdown in the registry; only linked nodes are notified"
            );
        }
        self.mesh.check_room_store(share(10)).await;
        let tried = rooms::movable_rooms(&self.mesh);
        let moved_before = self.rooms.moved_count();
        let mut has_timed_out = self.rooms.move_rooms(tried.clone(), share(2), share(5) * 4).await;
        // Members of rooms that stay here keep calling until their rooms end, which is the next step.
        timeout(share(10).max(QUIET_TIME).min(share(2)), self.await_quiet()).await.ok();
        // Calls that were in flight may have opened more rooms.
        let mut opened = rooms::movable_rooms(&self.mesh);
        if !opened.is_empty() {
            let tried: BTreeSet<_> = tried.into_iter().collect();
            opened.retain(|room| !tried.contains(room));
        }
        has_timed_out |= self.rooms.move_rooms(opened.clone(), share(5), share(2)).await;
        if !opened.is_empty() {
            // Their members have yet to follow them.
            sleep(QUIET_TIME.min(share(10))).await;
        }
        let unmoved: BTreeSet<_> = rooms::movable_rooms(&self.mesh).into_iter().collect();
        // Log only now, because a room may still move or end after the timeout.
        let moved = self.rooms.moved_count() - moved_before;
        let count = moved + unmoved.len();
        if has_timed_out && !unmoved.is_empty() {
            tracing::warn!(moved, count, "not all rooms could be moved to other nodes in time");
        } else if moved > 0 {
            tracing::info!(moved, count, "moved rooms to other nodes before shutdown");
        }
        self.mesh.router.parts().report_unmoved_rooms(|room| unmoved.contains(&room.id()));
    }

    /// Waits until no forwarded client call has arrived or run for [`QUIET_TIME`].
    async fn await_quiet(&self) {
        let Some(app) = self.mesh.app.upgrade() else { return };
        let received = || app.stats.forwarded_in_of_clients.get();
        let mut quiet_since = Instant::now();
        let mut count = received();
        while quiet_since.elapsed() < QUIET_TIME {
            sleep(CHECK_INTERVAL).await;
            if self.mesh.running() > 0 || received() != count {
                quiet_since = Instant::now();
                count = received();
            }
        }
    }

    /// Leaves the cluster once members have followed their rooms and remote calls are done, or at `deadline`.
    pub(crate) async fn leave(&self, deadline: Instant) {
        let links = &self.mesh.links;
        let losses = &self.mesh.router.parts().losses;
        let passed = deadline.min(Instant::now() + PASS_TIMEOUT * self.mesh.waits.slowness);
        timeout_at(passed, self.handovers.departures()).await.ok();
        let members = self.rooms.await_followers(deadline).await;
        losses.count(|losses| losses.members = losses.members.saturating_add(members));
        // Links accept no pushes after `part`, so also wait for those that are buffered for moving sessions.
        let is_buffering = || self.mesh.all_gates().iter().any(|gate| !buffering_sessions(gate).is_empty());
        while (self.mesh.running() > 0 || is_buffering()) && Instant::now() < deadline {
            sleep(CHECK_INTERVAL).await;
        }
        let calls = self.mesh.running();
        if calls > 0 {
            tracing::warn!(
                calls,
                "canceled calls from other nodes that were still running at the shutdown deadline"
            );
            losses.count(|losses| losses.calls += calls);
        }
        self.part(deadline).await;
        let losses = losses.get();
        if losses.rooms > 0 || losses.sessions > 0 {
            // Report even past the deadline, because that is when a shutdown gives up on its sessions.
            timeout(REPORT_TIME, links.report_losses(losses.rooms as u64, losses.sessions as u64)).await.ok();
        }
        links.stop_by(deadline).await;
        let gates = std::mem::take(&mut *self.mesh.gates.lock());
        gates.values().for_each(|gate| self.end_copies(gate));
    }

    /// Tells each gate which sessions lose values, groups, timers or callbacks when this node stops. Then
    /// waits until the gates have received all pushes.
    async fn part(&self, deadline: Instant) {
        self.mesh.is_parting.store(true, Ordering::Release);
        let gates = self.mesh.all_gates();
        let is_strict = self.mesh.app.upgrade().is_some_and(|app| app.gate.strict_stop);
        let count_gaps = |count: usize| self.mesh.router.parts().losses.count(|losses| losses.gaps += count);
        for gate in &gates {
            // Pushes that are still buffered may overtake older ones, so they follow a gap notice.
            let moving = buffering_sessions(gate);
            gate.send_gap(moving.iter().map(Session::id), false);
            moving.iter().for_each(Session::release_after_move);
            if let sessions @ 1.. = moving.len() {
                tracing::warn!(sessions, "sessions were still changing gates at the shutdown deadline");
                count_gaps(sessions);
            }
            let mut sessions = gate.known_sessions();
            sessions.retain(|session| gate.is_home_of(session) && session.local_part().is_some());
            gate.send_state_lost(sessions.iter().map(Session::id));
            if let Some((part, name)) = sessions.first().filter(|_| is_strict).and_then(Session::local_part) {
                tracing::warn!(
                    sessions = sessions.len(),
                    part,
                    name,
                    "sessions lost state that cannot move to another node"
                );
                count_gaps(sessions.len());
            }
        }
        let now = Instant::now();
        let deadline = deadline.max(now + PARTING_TIME_MIN);
        // The wait for a gate ends with its link, so it scales with the link timing.
        let part = async |gate: &Arc<GateLink>| {
            let sessions = gate.sessions.lock().len();
            if timeout_at(deadline, gate.part()).await.is_err() && sessions > 0 {
                tracing::warn!(sessions, "a gate did not acknowledge this node's last pushes");
                count_gaps(sessions);
            }
        };
        // A gate that misses anything notifies all sessions that have called this node.
        join_all(gates.iter().map(part)).await;
    }
}

fn buffering_sessions(gate: &GateLink) -> Vec<Session> {
    let sessions = gate.known_sessions().into_iter();
    sessions.filter(|session| gate.is_home_of(session) && session.has_buffered_pushes()).collect()
}
