//! What dunlin's own crates need from this one, and applications don't. It can change in any release.

pub use dunlin_files::UsedCertificate;
#[cfg(feature = "cluster")]
pub use dunlin_links::{
    Cluster as Links, Io, Listening, Network, RemoteRegistryError, TcpNetwork, check_protocol,
    registry_over_tls,
};

#[cfg(feature = "cluster")]
pub use crate::app::LinkState;
pub use crate::app::{Extension, Shards};
#[cfg(feature = "cluster")]
pub use crate::cluster::{LoadShare, MovedRooms, Operator, RoomMember, RoomRoster, RunningRoom};
pub use crate::edge::{LentConnection, LentRequest, LoanRecall, NextInput, ServerTls};
pub use crate::login::LoginStats;

/// Protocol adapters, which serve other protocols on the client port.
pub mod adapter {
    pub use crate::adapter::*;
}

/// The part of the room store that has the server API's recent commands.
pub mod api_journal {
    pub use crate::room::api_journal::{SERVICE, SegmentStore};
}

/// Sessions, users and groups on all nodes, with the nodes that didn't respond.
pub mod reach {
    pub use crate::reach::*;
}

/// The stored lists of each user's rooms.
pub mod seats {
    pub use crate::room::SEATS_PREFIX;
}

/// The log of rechecks, channel removals and erasures.
pub mod revocations {
    pub use crate::room::revocations::{SERVICE, merge_bucket};
    pub use crate::session::revocations::{
        KEEP_TIME, LogError, Revocation, RevocationLog, Revocations, Span, TOKEN_LIFETIME_MAX,
    };
}
