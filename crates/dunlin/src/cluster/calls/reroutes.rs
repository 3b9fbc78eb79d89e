//! Keeps the order of a session's calls to a service when some wait on an interrupted link.
//!
//! If that link is lost, those calls go to another node. A later call must not get there first.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster::Peer;
use dunlin_ids::NodeId;
use tokio::time::sleep;

use crate::service::{Call, service_name};

/// Interval at which a call checks whether earlier ones have left. It waits for `comeback` at most.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The calls of a session that may still change their node, oldest first.
#[derive(Default)]
struct Unsettled {
    last_id: u64,
    entries: Vec<Entry>,
}

struct Entry {
    id: u64,
    service: String,
    /// The link that has the call, with its generation. `None` while the call waits for earlier ones.
    link: Option<(Arc<Peer>, u64)>,
}

impl Entry {
    /// Whether a later call to `node` could overtake this one.
    fn blocks(&self, node: NodeId) -> bool {
        let Some((peer, generation)) = &self.link else { return true };
        let is_lost = !peer.has_link() || peer.generation() != *generation;
        is_lost || (peer.node_id() != node && !peer.is_up())
    }
}

/// The position of one call. Most calls never get an entry.
pub(super) struct Position<'a> {
    call: &'a Call,
    id: Option<u64>,
}

impl<'a> Position<'a> {
    pub(super) const fn of(call: &'a Call) -> Self {
        Self { call, id: None }
    }

    /// Whether the call has to [`wait`](Self::wait) before it goes to a node.
    pub(super) fn is_blocked(&self, node: NodeId) -> bool {
        let is_blocked = |unsettled: &Unsettled| {
            let mut earlier = unsettled.entries.iter().take_while(|entry| Some(entry.id) != self.id);
            earlier.any(|entry| entry.service == service_name(self.call.route()) && entry.blocks(node))
        };
        self.call.session().read_scratch(is_blocked) == Some(true)
    }

    /// Waits for a moment, and holds later calls back.
    pub(super) async fn wait(&mut self) {
        self.set(None);
        // Boxed, because it is rare.
        Box::pin(sleep(CHECK_INTERVAL)).await;
    }

    /// The call was put on the link with this generation.
    pub(super) fn handle_sent(&mut self, peer: &Arc<Peer>, generation: u64) {
        if peer.is_up() && peer.generation() == generation {
            self.release();
        } else {
            self.set(Some((peer.clone(), generation)));
        }
    }

    fn set(&mut self, link: Option<(Arc<Peer>, u64)>) {
        self.id = self.call.session().with_scratch(Unsettled::default, |unsettled| {
            if let Some(entry) = unsettled.entries.iter_mut().find(|entry| Some(entry.id) == self.id) {
                entry.link = link;
                return entry.id;
            }
            unsettled.last_id += 1;
            let (id, service) = (unsettled.last_id, service_name(self.call.route()).to_owned());
            unsettled.entries.push(Entry { id, service, link });
            id
        });
    }

    /// Lets later calls go.
    pub(super) fn release(&mut self) {
        if let Some(id) = self.id.take() {
            let remove = |unsettled: &mut Unsettled| unsettled.entries.retain(|entry| entry.id != id);
            self.call.session().with_scratch(Unsettled::default, remove);
        }
    }
}

impl Drop for Position<'_> {
    fn drop(&mut self) {
        self.release();
    }
}
