//! Carries the Raft group's identity in request metadata, so a client can detect that its voters now belong
//! to a different group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dunlin_net::LogLimit;
use dunlin_rafthttp::GroupId;
use tonic::metadata::MetadataMap;
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::local::LocalRegistry;

/// Metadata key for the group identity: the client's in requests, and the member's in rejections.
const GROUP: &str = "x-dunlin-group";

/// The group identity known to a client. Shared between clones.
#[derive(Debug, Clone, Default)]
pub(super) struct ClientGroup(pub(super) Arc<AtomicU64>);

impl ClientGroup {
    pub(super) fn get(&self) -> Option<GroupId> {
        GroupId::new(self.0.load(Ordering::Relaxed))
    }

    /// Adopts the identity from a response, unless one is already known.
    pub(super) fn learn(&self, group: u64) {
        self.0.compare_exchange(0, group, Ordering::Relaxed, Ordering::Relaxed).ok();
    }

    /// Switches to a new group's identity after the voters were restored or bootstrapped again.
    pub(super) fn change(&self, to: GroupId) {
        let before = GroupId::new(self.0.swap(to.get(), Ordering::Relaxed));
        if let Some(before) = before
            && before != to
        {
            tracing::warn!(%before, now = %to, "the voters formed a new Raft group; restarting watches");
        }
    }
}

impl Interceptor for ClientGroup {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = self.get().and_then(|group| group.to_string().parse().ok()) {
            request.metadata_mut().insert(GROUP, value);
        }
        Ok(request)
    }
}

/// Reads the identity from request or rejection metadata.
pub(super) fn group_in(metadata: &MetadataMap) -> Option<GroupId> {
    metadata.get(GROUP)?.to_str().ok()?.parse().ok()
}

/// Rejects and logs clients of other groups.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    log_limit: LogLimit,
}

impl Rejections {
    pub(super) fn check(&self, registry: &LocalRegistry, metadata: &MetadataMap) -> Result<(), Status> {
        let Err(rejection) = check_group(registry.group(), metadata) else { return Ok(()) };
        if self.log_limit.admit().is_some() {
            let id = registry.member_id();
            let why = rejection.message();
            let me = registry.members().into_iter().find(|known| known.id == id);
            let urls = me.map_or_else(Vec::new, |me| me.urls);
            tracing::warn!(
                member = id,
                ?urls,
                why,
                "rejected a client that expects another Raft group at this address"
            );
        }
        Err(rejection)
    }
}

/// Rejects a request that is meant for another group.
fn check_group(own: Option<GroupId>, metadata: &MetadataMap) -> Result<(), Status> {
    let (Some(own), Some(asked)) = (own, group_in(metadata)) else { return Ok(()) };
    if own == asked {
        return Ok(());
    }
    let mut rejection = Status::failed_precondition(format!(
        "this is Raft group {own}, but the request is for group {asked}"
    ));
    if let Ok(value) = own.to_string().parse() {
        rejection.metadata_mut().insert(GROUP, value);
    }
    Err(rejection)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked_of(own: u64, known: u64) -> Result<(), Status> {
        let mut client = ClientGroup(Arc::new(AtomicU64::new(known)));
        let request = client.call(Request::new(())).unwrap();
        check_group(GroupId::new(own), request.metadata())
    }

    #[test]
    fn a_client_of_another_group_is_rejected_with_the_id_of_this_one() {
        for (own, known) in [(0, 0), (0, 7), (7, 0), (7, 7)] {
            assert!(asked_of(own, known).is_ok(), "{own} {known}");
        }
        let rejection = asked_of(8, 7).unwrap_err();
        assert_eq!(group_in(rejection.metadata()), GroupId::new(8));
    }
}
