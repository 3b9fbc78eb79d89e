//! Holds this node's rooms after a pause that has cost its lease, until it knows which ones were replaced.
//!
//! A node that only lacks the registry keeps running its rooms, so that matches continue in an outage.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::cluster::mesh::Mesh;
use crate::room::Pauses;

/// How often a node that has slept looks at its lease.
const LEASE_POLL: Duration = Duration::from_millis(20);

/// Releases the rooms for good when the node leaves its cluster.
struct ReleaseGuard<'a>(&'a Pauses);

impl Drop for ReleaseGuard<'_> {
    fn drop(&mut self) {
        self.0.extend(None, false);
    }
}

/// Runs until the node stops.
pub(super) async fn watch_for_pauses(mesh: Arc<Mesh>) {
    let pauses = ReleaseGuard(&mesh.router.parts().rooms.pauses);
    let mut was_absent = false;
    loop {
        let awake_at = Instant::now();
        let leased_until = Instant::from_std(mesh.links.lease().borrow().until());
        let awake_until = leased_until.max(awake_at + mesh.waits.progress);
        pauses.0.extend(Some(awake_until), was_absent);

        sleep(mesh.waits.progress / 2).await;
        if Instant::now() > awake_until {
            // If the lease stays away, the registry may be down for all nodes.
            timeout(2 * mesh.waits.doubt, await_lease(&mesh)).await.ok();
            was_absent = mesh.may_have_been_absent(awake_at);
        }
    }
}

/// After an absence, the lease begins only once the owners have had the time to end replaced rooms.
async fn await_lease(mesh: &Mesh) {
    while mesh.may_have_been_absent(Instant::now()) {
        sleep(LEASE_POLL).await;
    }
}
