//! Graceful shutdown: the node drains, then closes its links.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_cluster_proto::handover::limits::PASS_TIMEOUT;
use futures_util::future::{join, join_all};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::hub::ClusterHub;
use super::mesh::gate_link::GateLink;
use super::rooms::{Patience, Wave};
use crate::service::BoxFuture;
use crate::session::Session;

/// Draining ends after this long without a forwarded client call, by which time calls in flight have arrived.
/// Nodes' own calls don't count, because some nodes make them constantly.
const QUIET_TIME: Duration = Duration::from_millis(300);

/// Minimum wait for gates to confirm the last pushes, even past the shutdown deadline: one round trip.
const PARTING_TIME_MIN: Duration = Duration::from_millis(250);

/// Timeout for reporting a shutdown's losses.
const REPORT_TIME: Duration = Duration::from_millis(500);

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl ClusterHub {
    /// Asks other nodes to stop sending calls, moves rooms to them, and waits for their clients' calls to
    /// finish. Each step gets a share of the time remaining until `deadline`.
    ///
    /// Then it runs `next_steps`, in which the other rooms end and the clients leave. Late rooms can delay
    /// those only briefly, and then keep moving beside them.
    pub(crate) async fn drain(&self, deadline: Instant, next_steps: BoxFuture<'_, ()>) {
        let parts = self.mesh.router.parts();
        parts.rooms.hurries_from.get_or_init(|| Instant::now() + share(deadline, 3));
        let clients_wait_until = Instant::now() + share(deadline, 4);

        self.announce_stop(share(deadline, 5)).await;

        let late_services = self.rooms.begin_late_moves();
        let (is_moving_late, late_moves) = oneshot::channel::<()>();
        let early = async {
            self.move_wave(Wave::early(&late_services), deadline).await;
            timeout_at(clients_wait_until, late_moves).await.ok();
            next_steps.await;
        };
        let late = async {
            if !late_services.is_empty() {
                self.move_wave(Wave::late(&late_services), deadline).await;
            }
            drop(is_moving_late);
            parts.end_late_rooms(deadline).await;
        };
        // The early wave is polled first, so the late one finds its moves running.
        join(Box::pin(early), Box::pin(late)).await;
    }

    async fn announce_stop(&self, time: Duration) {
        let error = match timeout(time, self.mesh.links.drain()).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the registry request timed out".to_owned(),
        };
        tracing::warn!(error, "cannot record the shutdown in the registry; only linked nodes are notified");
    }

    /// Moves a wave's rooms, waits for forwarded calls, and reports the rooms that stay here.
    async fn move_wave(&self, wave: Wave<'_>, deadline: Instant) {
        let share = |parts| share(deadline, parts);
        let moved_before = self.rooms.moved_in(wave);
        let tried = self.rooms.movable(wave);
        // After the early wave, the sessions still need their time.
        let time_max = if wave.is_late() { share(10) * 9 } else { share(5) * 4 };
        let patience = Patience { time: share(2), time_max };
        let mut has_timed_out = self.rooms.evacuate(wave, tried.clone(), patience).await;

        // Members of rooms that stay here keep calling until their rooms end, which is the next step.
        timeout(share(10).max(QUIET_TIME).min(share(2)), self.await_quiet()).await.ok();

        // Calls that were in flight may have opened more rooms, also those of this node's own clients.
        timeout(share(5), self.rooms.await_openings(wave)).await.ok();
        let mut opened = self.rooms.movable(wave);
        if !opened.is_empty() {
            let tried: BTreeSet<_> = tried.into_iter().collect();
            opened.retain(|room| !tried.contains(room));
        }
        if !opened.is_empty() {
            let patience = Patience { time: share(5), time_max: share(2) };
            has_timed_out |= self.rooms.evacuate(wave, opened, patience).await;
            // Their members have yet to follow them.
            sleep(QUIET_TIME.min(share(10))).await;
        }

        // A room whose move is just finishing isn't lost.
        timeout(share(3).min(self.mesh.waits.progress), self.rooms.settle_moves(wave)).await.ok();
        self.report_wave(wave, self.rooms.moved_in(wave) - moved_before, has_timed_out);
    }

    fn report_wave(&self, wave: Wave<'_>, moved: usize, has_timed_out: bool) {
        let unmoved: BTreeSet<_> = self.rooms.movable(wave).into_iter().collect();
        let count = moved + unmoved.len();
        let wave = wave.name();
        if has_timed_out && !unmoved.is_empty() {
            let hint = "raise `node.stop_timeout`";
            tracing::warn!(moved, count, wave, hint, "not all rooms could be moved to other nodes in time");
        } else if moved > 0 {
            tracing::info!(moved, count, wave, "moved rooms to other nodes before shutdown");
        }

        if !unmoved.is_empty() {
            self.mesh.router.parts().report_unmoved_rooms(|room| unmoved.contains(&room.id()));
        }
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

        // Wait even past the deadline, because a session whose call was cut off finishes its move only then.
        timeout(PASS_TIMEOUT * self.mesh.waits.slowness, self.handovers.departures()).await.ok();

        let members = self.rooms.await_followers(deadline).await;
        losses.count(|losses| losses.members = losses.members.saturating_add(members));

        self.reach.part(deadline).await;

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

        links.stop(deadline).await;
        let gates = std::mem::take(&mut *self.mesh.gates.lock());
        for gate in gates.values() {
            self.end_copies(gate);
        }
    }

    /// Tells each gate which sessions lose values, groups, timers or callbacks when this node stops. Then
    /// waits until the gates have received all pushes.
    async fn part(&self, deadline: Instant) {
        self.mesh.is_parting.store(true, Ordering::Release);
        let gates = self.mesh.all_gates();
        let count_gaps = |count: usize| self.mesh.router.parts().losses.count(|losses| losses.gaps += count);

        for gate in &gates {
            // Pushes that are still buffered may overtake older ones, so they follow a gap notice.
            let moving = buffering_sessions(gate);
            gate.send_gap(moving.iter().map(Session::id), false);
            for session in moving.iter() {
                session.release_after_move();
            }
            if let sessions @ 1.. = moving.len() {
                let hint = "raise `node.stop_timeout`";
                tracing::warn!(sessions, hint, "sessions were still changing gates at the shutdown deadline");
                count_gaps(sessions);
            }

            let mut sessions = gate.known_sessions();
            sessions.retain(|session| gate.is_home_of(session) && session.local_part().is_some());
            gate.send_state_lost(sessions.iter().map(Session::id));
            if let Some((part, name)) = sessions.first().and_then(Session::local_part) {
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
                let hint = "if the machine stalls, raise the timeouts in `cluster.timing`";
                tracing::warn!(sessions, hint, "a gate did not acknowledge this node's last pushes");
                count_gaps(sessions);
            }
        };
        // A gate that misses anything notifies all sessions for which this node holds something.
        join_all(gates.iter().map(part)).await;
    }
}

/// Returns one of this many parts of the time that remains.
fn share(deadline: Instant, parts: u32) -> Duration {
    deadline.saturating_duration_since(Instant::now()) / parts
}

fn buffering_sessions(gate: &GateLink) -> Vec<Session> {
    let sessions = gate.known_sessions().into_iter();
    sessions.filter(|session| gate.is_home_of(session) && session.has_buffered_pushes()).collect()
}
