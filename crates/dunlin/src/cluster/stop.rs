//! How a node leaves its cluster: it drains, then its links end.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin_cluster::Cluster as Links;
use dunlin_files::UsedCertificate;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::ClusterHost;
use crate::cluster::rooms;

/// A draining node goes on to stop when it has received no call of other gates' clients for this time: calls that were on their way have
/// arrived by then. Calls that nodes make themselves do not count, because some nodes make them all the time.
const QUIET_TIME: Duration = Duration::from_millis(300);

/// The longest time that a stop spends on reporting its losses.
const REPORT_TIME: Duration = Duration::from_millis(500);

/// Interval between two checks for running calls.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

impl ClusterHost {
    /// Asks the other nodes to send no new calls, moves rooms to them, and waits until the calls of their clients are answered. Each step has a share of the
    /// time that is left until the deadline.
    pub(crate) async fn drain(&self, deadline: Instant) {
        let Some(links) = self.links() else { return };
        let share = |parts: u32| deadline.saturating_duration_since(Instant::now()) / parts;
        let announced = timeout(share(5), links.drain()).await;
        let announced = announced.map_err(|_| "the registry did not answer in time".to_owned());
        if let Err(error) = announced.and_then(|announced| announced.map_err(|error| error.to_string())) {
            tracing::warn!(error, "cannot record the stop in the registry; only linked nodes learn of it");
        }
        self.check_room_store(share(10)).await;
        let tried = rooms::movable_rooms(self);
        self.rooms.move_rooms(self, tried.clone(), share(2), share(5) * 4).await;
        // Members of rooms that stay here keep calling until their rooms end, which is the next step.
        timeout(share(10).max(QUIET_TIME).min(share(2)), self.await_quiet()).await.ok();
        // Calls that were on their way have opened these rooms.
        let mut opened = rooms::movable_rooms(self);
        if !opened.is_empty() {
            let tried: BTreeSet<_> = tried.into_iter().collect();
            opened.retain(|room| !tried.contains(room));
        }
        self.rooms.move_rooms(self, opened.clone(), share(5), share(2)).await;
        if !opened.is_empty() {
            // Their members have yet to follow them.
            sleep(QUIET_TIME.min(share(10))).await;
        }
        let unmoved: BTreeSet<_> = rooms::movable_rooms(self).into_iter().collect();
        self.router.parts().report_unmoved_rooms(|room| unmoved.contains(&room.id()));
    }

    /// Waits until no call of other gates' clients has arrived or run for [`QUIET_TIME`].
    async fn await_quiet(&self) {
        let Some(app) = self.app.upgrade() else { return };
        let received = || app.stats.forwarded_in_of_clients.get();
        let (mut quiet_since, mut count) = (Instant::now(), received());
        while quiet_since.elapsed() < QUIET_TIME {
            sleep(CHECK_INTERVAL).await;
            if self.running() > 0 || received() != count {
                (quiet_since, count) = (Instant::now(), received());
            }
        }
    }

    /// Leaves the cluster when members have followed their rooms and the calls of other nodes are answered, at the deadline at the latest.
    pub(crate) async fn leave(&self, deadline: Instant) {
        let Some(links) = self.links() else { return };
        for subsystem in self.subsystems() {
            if let Some(finishing) = subsystem.finish(self) {
                timeout_at(deadline, finishing).await.ok();
            }
        }
        let members = self.rooms.await_followers(self, deadline).await;
        self.router.parts().losses.count(|losses| losses.members = losses.members.saturating_add(members));
        while self.running() > 0 && Instant::now() < deadline {
            sleep(CHECK_INTERVAL).await;
        }
        let calls = self.running();
        if calls > 0 {
            tracing::warn!(
                calls,
                "cut off calls of other nodes that were still running at the end of the stop"
            );
            self.router.parts().losses.count(|losses| losses.calls += calls);
        }
        self.part(deadline).await;
        let losses = self.router.parts().losses.get();
        if losses.rooms > 0 || losses.sessions > 0 {
            // Even after the deadline, because that is when a stop gives up on its sessions.
            timeout(REPORT_TIME, links.report_losses(losses.rooms as u64, losses.sessions as u64)).await.ok();
        }
        links.stop_by(deadline).await;
        self.end_remote_sessions();
    }

    /// Leaves the cluster at once, without telling the other nodes.
    pub(crate) fn abort(&self) {
        if let Some(links) = self.links() {
            links.abort();
        }
    }

    /// Waits until an operator asks this node to drain.
    pub(crate) async fn stop_asked(&self) {
        match self.links() {
            Some(links) => links.stop_asked().await,
            None => std::future::pending().await,
        }
    }

    /// The certificates of the links.
    pub(crate) fn certificates(&self) -> Vec<UsedCertificate> {
        self.links().map(Links::certificates).unwrap_or_default()
    }
}
