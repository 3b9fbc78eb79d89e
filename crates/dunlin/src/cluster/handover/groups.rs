//! Selects the named groups that move with a session.
//!
//! A membership lives on the node that handles the calls that use the group. That is normally the session's
//! gate, so the membership moves. It stays if those calls still go to the previous gate, because a key or a
//! callback picks their node, or because the next gate lacks one of the services.

use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeRecord;

use crate::cluster::mesh::Mesh;
use crate::group::LocalGroup;
use crate::session::Session;

pub(super) fn moving_groups(mesh: &Mesh, session: &Session, next: NodeId) -> Vec<LocalGroup> {
    let lacks_service = |next: &NodeRecord| mesh.record.services.iter().any(|service| !next.has(service));
    if mesh.nodes().get(next).is_some_and(lacks_service) {
        return Vec::new();
    }
    let mut groups = session.named_groups();
    groups.retain(|group| !group.is_keyed());
    groups
}
