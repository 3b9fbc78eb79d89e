//! The voter as the node's configuration describes it.

use dunlin_rafthost::guard::{Compared, Settings, compare, host_and_port};
use dunlin_rafthttp::ClusterId;
use dunlin_registry::nodes::NodeRecord;

use super::VoterRejection;
use crate::config::{ClusterConfig, VoterConfig};

/// Checks that `voters` lists this node's voter at its own address, as far as possible without DNS.
///
/// # Errors
///
/// [`VoterRejection`] when it does not.
pub fn check_configuration(config: &ClusterConfig, voter: &VoterConfig) -> Result<(), VoterRejection> {
    let id = voter.id;
    let Some(named) = config.voters.iter().find(|named| named.id == id) else {
        return if voter.is_joining { Ok(()) } else { Err(VoterRejection::NotNamed { id }) };
    };
    let own = config.advertise.as_deref().unwrap_or(&config.listen);
    match named.urls.first() {
        Some(first) if named.urls.iter().all(|url| compare(url, own) == Compared::Different) => {
            Err(VoterRejection::NotOwnAddress {
                id,
                named: host_and_port(first).to_owned(),
                own: own.to_owned(),
            })
        }
        Some(_) | None => Ok(()),
    }
}

/// Collects the voter's settings from the configuration and the node's own record.
#[must_use]
pub fn settings_of(config: &ClusterConfig, voter: &VoterConfig, record: &NodeRecord) -> Settings {
    Settings {
        id: voter.id,
        cluster: ClusterId(voter.group),
        voters: config.voters.clone(),
        advertised: record.urls.clone(),
        is_joining: voter.is_joining,
        has_free_port: config.advertise.is_none() && config.listen.ends_with(":0"),
        moves_if_alone: true,
        has_moved: config.voter_has_moved,
        is_lenient: false,
        only_restarts: false,
    }
}
