//! Reaches other voters through the registry's gRPC service.

use dunlin_files::chain;
use dunlin_rafthost::guard::{Peers, Reply};
use dunlin_rafthost::limits::VOTER_ASK_TIMEOUT;
use dunlin_registry::grpc::RemoteRegistry;
use dunlin_registry::store::Member;

use crate::net::Connector;

pub(super) struct Voters(pub(super) Connector);

impl Peers for Voters {
    type Client = RemoteRegistry;

    fn connect(&self, member: &Member) -> Result<RemoteRegistry, String> {
        let channels = member.urls.iter().map(|url| self.0.lazy_channel(url));
        let registry = RemoteRegistry::over(channels).map_err(|error| chain(&error))?;
        Ok(registry.with_timeout(VOTER_ASK_TIMEOUT))
    }

    async fn ask(client: &RemoteRegistry) -> Reply {
        match client.status_for_voter().await {
            Ok(status) => Reply::Report(status.into()),
            Err(error) => Reply::Silent(chain(&error)),
        }
    }
}
