//! Errors from sending frames and starting a node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use dunlin_registry::nodes::{AnnounceError, ProtocolMismatch};
use dunlin_registry::{IdentityError, RegistryError};

use crate::plain_text::OpenPort;
use crate::tls::TlsError;
use crate::voter::VoterRejection;

/// Why a frame was not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// There is no link to the node.
    #[error("no link to the node")]
    Unreachable,
    /// The node's send queue is full.
    #[error("the send queue to the node is full")]
    Overloaded,
}

/// An error starting a cluster node.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The cluster port is unprotected.
    #[error(transparent)]
    OpenPort(#[from] OpenPort),
    /// The cluster port could not be bound.
    #[error("cannot listen on the cluster address `{addr}`")]
    Bind {
        /// The address.
        addr: String,
        /// The cause.
        #[source]
        source: Arc<io::Error>,
    },
    /// The certificates cannot be used.
    #[error("cannot set up TLS between nodes")]
    Tls(#[source] Arc<TlsError>),
    /// Neither a registry nor voters are configured.
    #[error(
        "the node has no registry: list the voters, make this node a voter, or configure another registry"
    )]
    NoRegistry,
    /// The cluster runs another release, with which this one forms no cluster.
    #[error(transparent)]
    Protocol(#[from] ProtocolMismatch),
    /// Another node has a different value for a setting that all nodes must agree on.
    #[error("the nodes of a cluster must agree on a setting, but {difference}")]
    SettingDiffers {
        /// The setting, both values and the other node.
        difference: String,
    },
    /// This node's voter failed to start.
    #[error("cannot start the voter")]
    Voter(#[source] Arc<dunlin_registry::StartError>),
    /// The voter must not start with this configuration and this directory.
    #[error("cannot safely start the voter")]
    Rejected(#[from] VoterRejection),
    /// The voter's directory is empty, and too few other voters responded to determine whether it is new.
    #[error(
        "voter {id} has an empty directory and timed out waiting for other voters; {silent:?} did not \
         respond"
    )]
    VotersSilent {
        /// The voter's ID.
        id: u64,
        /// IDs of the voters that did not respond.
        silent: Vec<u64>,
    },
    /// The identity file in the voter's directory cannot be read or written.
    #[error("cannot use the identity file in the voter's directory")]
    Identity(#[source] Arc<IdentityError>),
    /// Neither a voter nor an external registry responded within `join_timeout`.
    #[error("the registry did not respond within {waited:?}: {reason}")]
    NoVoter {
        /// How long the node waited.
        waited: Duration,
        /// The error from the last voter tried, such as a refused connection or an invalid certificate.
        reason: String,
    },
    /// This node's voter stopped unexpectedly during startup.
    #[error("this node's voter has stopped: {cause}")]
    VoterStopped {
        /// The reason.
        cause: String,
    },
    /// The running group rejected this voter's join request.
    #[error("the other voters rejected this voter's request to join")]
    Join(#[source] RegistryError),
    /// The URLs of the voters are invalid.
    #[error("invalid voter addresses")]
    Voters(#[source] Arc<dunlin_registry::grpc::RemoteError>),
    /// The node's record could not be added to the registry.
    #[error("cannot add this node to the registry")]
    Announce(#[from] AnnounceError),
    /// The other nodes could not be read from the registry.
    #[error("cannot read the node list from the registry")]
    Nodes(#[from] RegistryError),
    /// `nano_master` is set, but the node was started without a bridge to nano.
    #[error(
        "`nano_master` is set, but this program has no bridge to nano; enable the feature `nano` of `dunlin`"
    )]
    NoBridge,
}
