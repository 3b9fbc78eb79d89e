//! The lease of strict rooms and strict logins: it lasts while this node renews its record in the registry, and ends before the record can expire.

use std::sync::Arc;
use std::time::Duration;

use dunlin_files::chain;
use dunlin_registry::Registry;
use tokio::sync::watch;
use tokio::time::Instant;

use super::owners::{self, HasOwners};

/// A directory that works only under the lease.
pub(super) trait Leased: HasOwners {
    /// Whether the lease is interrupted.
    fn is_cut_off(&self) -> bool;

    /// Extends the lease. After an interruption, `view` is the number of the list of owners in the registry; otherwise it is 0.
    fn handle_renewed(&self, until: Instant, view: u64);
}

/// Extends the lease whenever the record of this node was renewed for `ttl`, until the node stops.
pub(super) async fn keep<D: Leased>(
    directory: Arc<D>,
    registry: Arc<dyn Registry>,
    mut renewals: watch::Receiver<Instant>,
    ttl: Duration,
) {
    loop {
        let until = *renewals.borrow_and_update() + ttl * 4 / 5;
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
