//! What dunlin's own crates need from this one, and applications don't. It can change in any release.

pub use dunlin_files::UsedCertificate;
#[cfg(feature = "cluster")]
pub use dunlin_links::{
    Cluster as Links, Io, Listening, Network, RemoteRegistryError, TcpNetwork, check_protocol,
    registry_over_tls,
};

#[cfg(feature = "cluster")]
pub use crate::app::LinkState;
pub use crate::app::Shards;
#[cfg(feature = "cluster")]
pub use crate::cluster::{LoadShare, MovedRooms, Operator, RunningRoom};
pub use crate::edge::ServerTls;
pub use crate::login::LoginStats;
