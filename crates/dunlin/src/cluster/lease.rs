//! The lease of strict rooms and of logins: it lasts while this node renews its record in the registry, and ends before the record can expire.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use dunlin_files::chain;
use dunlin_registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use super::ClusterHost;
use super::owners::{self, HasOwners};

/// A directory that works only under the lease.
pub(super) trait Leased: HasOwners {
    /// Whether the lease is interrupted.
    fn is_cut_off(&self) -> bool;

    /// Extends the lease. After an interruption, `view` is the number of the list of owners in the registry; otherwise it is 0.
    fn handle_renewed(&self, until: Instant, view: u64);
}

/// How long a node counts on a renewal of its record for `ttl`. The rest allows for clocks of different speeds.
fn lease_time(ttl: Duration) -> Duration {
    ttl * 4 / 5
}

/// Extends the lease whenever the record of this node was renewed for `ttl`, until the node stops.
pub(super) async fn keep<D: Leased>(
    directory: Arc<D>,
    registry: Arc<dyn Registry>,
    mut renewals: watch::Receiver<Instant>,
    ttl: Duration,
) {
    loop {
        let until = *renewals.borrow_and_update() + lease_time(ttl);
        let view = if directory.is_cut_off() {
            owners::read_view::<D>(&registry).await.map(|view| view.number)
        } else {
            Ok(0)
        };
        match view {
            Ok(view) => directory.handle_renewed(until, view),
            Err(error) => tracing::warn!(
                key = D::KEY,
                error = chain(&error),
                "strict rooms or logins stay paused, because the list of owners cannot be read"
            ),
        }
        if renewals.changed().await.is_err() {
            return;
        }
    }
}

/// Time after an interruption of the lease in which a node may still learn that its rooms were superseded. It grows with the
/// timing of links.
const DOUBT_TIME: Duration = Duration::from_secs(3);

/// The time in which the other nodes count on this one, so that they replace none of its rooms.
#[derive(Clone, Default)]
pub(super) struct Standing(Arc<Mutex<Option<Range<Instant>>>>);

impl Standing {
    /// Follows the renewals of this node's record, until the node stops.
    pub(super) async fn keep(self, mut renewals: watch::Receiver<Instant>, ttl: Duration, slowness: u32) {
        loop {
            self.extend(*renewals.borrow_and_update() + lease_time(ttl), DOUBT_TIME * slowness);
            if renewals.changed().await.is_err() {
                return;
            }
        }
    }

    fn extend(&self, until: Instant, doubt_time: Duration) {
        let (mut time, now) = (self.0.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        let from =
            time.as_ref().map_or(now, |time| if now < time.end { time.start } else { now + doubt_time });
        *time = Some(from..until);
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        let time = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        time.as_ref().is_some_and(|time| !time.contains(&Instant::now()))
    }
}

impl ClusterHost {
    /// See [`Cluster::may_have_been_absent`](crate::Cluster::may_have_been_absent).
    pub(crate) fn may_have_been_absent(&self, since: Instant) -> bool {
        let Some(links) = self.links() else { return true };
        let is_leased = links.renewals().borrow().elapsed() < lease_time(self.lease_ttl);
        // The other nodes need a moment to notice that this one is back.
        let was_absent = links.absent_at().is_some_and(|at| since < at + DOUBT_TIME * self.slowness);
        was_absent || !is_leased || !self.has_node(self.id())
    }
}
