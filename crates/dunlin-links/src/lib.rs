//! The nodes of a cluster, and the links between them.
#![doc = ""]
#![doc = include_str!("../README.md")]
//!
//! # The code
//!
//! - `cluster.rs`: a running node. `cluster/start.rs`: its startup.
//! - `peers.rs`: the other nodes that it dials. `missing.rs`: reports of missing links.
//! - `membership.rs`: which nodes are alive. `relay.rs`: registry access through another node. `waits.rs`:
//!   the timeouts derived from [`Timing`].
//! - `fitness.rs`: this node's faults, and whether they make it *unfit* (unhealthy).
//! - `link.rs` and its folder: the streams that carry [frames](dunlin_cluster_proto::frame) between nodes.
//! - [`core`]: pure logic with no IO, clock or randomness, such as selecting the node for a call.
//! - `net.rs` and its folder: connections, over TCP or in memory. `tls.rs`: TLS between nodes. `port.rs`: the
//!   cluster port. `plain_text.rs` keeps it off the internet unless it has TLS.
//! - `voter.rs` and its folder: voter startup and directory validation.
//! - `remote.rs`: a registry client for programs that are not nodes.
//! - `settings.rs`: settings that all nodes must agree on. `protocol.rs`: keeps out nodes with another
//!   cluster protocol.
//! - [`bridge`]: the interface for nodes that use another protocol.
//! - [`limits`]: all limits and their rationale.
#![cfg_attr(not(test), warn(clippy::indexing_slicing, clippy::string_slice))]

pub mod bridge;
mod cluster;
mod config;
pub mod core;
mod error;
mod fitness;
mod host;
pub mod limits;
mod link;
mod membership;
mod missing;
mod net;
mod peers;
mod plain_text;
mod port;
mod protocol;
mod quorum;
mod relay;
mod remote;
mod retry;
mod settings;
mod tls;
mod voter;
mod waits;

pub use cluster::{Cluster, StartOptions};
pub use config::{ClusterConfig, Offer, Timing, VoterConfig};
pub use error::{SendError, StartError};
pub use host::{Host, LinkHandler, Loss};
pub use link::{AskError, IncomingLink, Lost, NodeClient, Outage, Peer, PendingResponse};
pub use net::{Io, Listening, MemoryNetwork, Network, TcpNetwork};
pub use plain_text::OpenPort;
pub use protocol::check_protocol;
pub use remote::{RemoteRegistryError, registry_over_tls};
#[doc(hidden)] // Hidden because the encoding is private to `dunlin` and this crate.
pub use settings::setting_feature;
pub use tls::{TlsConfig, TlsError};
pub use voter::VoterRejection;
pub use waits::Waits;

/// The voter startup rules, exposed for the simulation. Not part of the public API.
#[doc(hidden)] // Hidden because only the simulation drives these decisions directly.
pub mod rules {
    pub use crate::voter::{check_configuration, settings_of};
}
