//! Passes this node's lease to the directories that require one: strict rooms and logins.

use std::sync::Arc;

use dunlin_files::chain;
use dunlin_links::Cluster as Links;
use tokio::time::Instant;

use super::owners::{self, HasOwners};

pub(super) trait Leased: HasOwners {
    /// Whether the lease is interrupted.
    fn is_cut_off(&self) -> bool;

    /// Extends the lease. `view` is the owner list's number in the registry after an interruption, else 0.
    fn handle_renewed(&self, until: Instant, view: u64);
}

/// Passes on each lease renewal until the node stops.
pub(super) fn keep<D: Leased>(directory: Arc<D>, links: &Links) -> impl Future<Output = ()> + use<D> {
    let registry = links.relayed_registry();
    let mut lease = links.lease();
    async move {
        let mut until = Instant::from_std(lease.borrow().until());
        loop {
            // Never shorten the lease, because a directory can't take back its promises.
            until = until.max(Instant::from_std(lease.borrow_and_update().until()));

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

            if lease.changed().await.is_err() {
                return;
            }
        }
    }
}
