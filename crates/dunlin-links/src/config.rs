//! A node's cluster configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dunlin_registry::Registry;
use dunlin_registry::store::Member;

use crate::limits::SLOWNESS_MAX;
use crate::net::{Network, TcpNetwork};
use crate::tls::TlsConfig;
use crate::voter::{VoterRejection, check_configuration};

/// The configuration of a node.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// The cluster's name. Nodes reject links from other clusters. Default `dunlin`.
    pub cluster: String,
    /// This node's human-readable name, which is stable across restarts.
    pub name: String,
    /// Address for other nodes, as `host:port`. Port 0 selects a free port.
    pub listen: String,
    /// The address that other nodes dial, as `host:port`. Defaults to the address of `listen`. A non-voter
    /// can list several, separated by commas; other nodes try them in turn.
    pub advertise: Option<String>,
    /// Additional node metadata, such as its zone or version.
    pub labels: BTreeMap<String, String>,
    /// The initial voters, each with the URL of its cluster port, `http://host:port`.
    pub voters: Vec<Member>,
    /// Makes this node a voter.
    pub voter: Option<VoterConfig>,
    /// Whether the voter has moved to a new address. If set, it starts even though its directory records a
    /// different address, dials the other voters at the addresses in `voters`, and announces its own. Default
    /// `false`.
    pub voter_has_moved: bool,
    /// An external registry to use instead of the voters', such as etcd or an in-memory one for tests.
    pub registry: Option<Arc<dyn Registry>>,
    /// Mutual TLS with all other nodes. Default: plain text, for private networks only.
    pub tls: Option<TlsConfig>,
    /// Allows plain text with public addresses. Set it only if a firewall admits nothing but your nodes to
    /// the port. Default `false`.
    pub allow_plain_text: bool,
    /// The `host:port` of a Go nano node whose cluster this node joins. Requires
    /// [`StartOptions::bridge`](crate::StartOptions::bridge). Default: none.
    pub nano_master: Option<String>,
    /// The heartbeat interval between this node and Go nano nodes. A Go node is removed after four intervals
    /// of silence. Default 30 s, as in nano.
    pub nano_heartbeat: Duration,
    /// Timeouts and intervals.
    pub timing: Timing,
    /// The network between nodes. Default: TCP.
    #[doc(hidden)] // Hidden because only tests and the demo replace the network.
    pub network: Arc<dyn Network>,
}

/// What a node offers to others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Offer {
    /// Names of its services.
    pub services: Vec<String>,
    /// Routes whose calls may be handled twice.
    pub idempotent_routes: Vec<String>,
    /// Whether clients connect to the node.
    pub is_gate: bool,
    /// The node's [features](dunlin_registry::nodes::features).
    pub features: Vec<String>,
    /// Services with rooms.
    pub rooms: Vec<dunlin_registry::nodes::RoomService>,
}

/// The configuration of a voter.
#[derive(Debug, Clone)]
pub struct VoterConfig {
    /// ID among the voters.
    pub id: u64,
    /// The Raft group's ID. A voter that joins a running group learns it from that group.
    pub group: u64,
    /// Directory for the log and the snapshots.
    pub dir: PathBuf,
    /// Whether the voter asks a running group to add it. Ignored once its directory has a log.
    pub is_joining: bool,
    /// Length of a Raft tick.
    pub tick: Duration,
    /// The number of log entries that triggers a snapshot. Default 50,000.
    pub snapshot_entries: u64,
    /// The log size in bytes that triggers a snapshot. If the store is larger, its size is used instead.
    /// Default 64 MiB.
    pub snapshot_log_len_min: u64,
}

impl VoterConfig {
    /// Makes the voter join a running group.
    #[must_use]
    pub const fn joining(mut self) -> Self {
        self.is_joining = true;
        self
    }

    /// A voter with the defaults: group 1, ticks of 100 ms.
    #[must_use]
    pub fn new(id: u64, dir: impl Into<PathBuf>) -> Self {
        Self {
            id,
            group: 1,
            dir: dir.into(),
            is_joining: false,
            tick: Duration::from_millis(100),
            snapshot_entries: 50_000,
            snapshot_log_len_min: dunlin_registry::limits::SNAPSHOT_LOG_LEN_MIN,
        }
    }
}

/// Timeouts and intervals for links and node records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// A link's ping interval, in each direction. Default 500 ms.
    pub heartbeat: Duration,
    /// How long a connection may be silent before its link drops it. Default 2 s.
    pub silence_max: Duration,
    /// How long a link survives without a connection. Calls and pushes wait meanwhile. Default 1 s.
    pub comeback: Duration,
    /// How long the record of a silent node stays in the registry. Default 5 s. A node whose process has died
    /// is usually removed sooner.
    pub lease_ttl: Duration,
    /// How long a starting node waits for the registry. Default 60 s.
    pub join_timeout: Duration,
}

impl Timing {
    /// How long a link may be silent and still recover, as a multiple of the default, rounded up: from 1 to
    /// 1,000. Timeouts for other nodes that assume the default timing are scaled by this factor.
    #[must_use]
    pub fn slowness(&self) -> u32 {
        let patience = |timing: &Self| timing.silence_max.saturating_add(timing.comeback).as_millis();
        let factor = patience(self).div_ceil(patience(&Self::default()));
        u32::try_from(factor).unwrap_or(u32::MAX).clamp(1, SLOWNESS_MAX)
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(500),
            silence_max: Duration::from_secs(2),
            comeback: Duration::from_secs(1),
            lease_ttl: Duration::from_secs(5),
            join_timeout: Duration::from_secs(60),
        }
    }
}

impl ClusterConfig {
    /// Creates the configuration for a node that other nodes reach at `listen` (`host:port`).
    #[must_use]
    pub fn new(name: impl Into<String>, listen: impl Into<String>) -> Self {
        Self {
            cluster: "dunlin".to_owned(),
            name: name.into(),
            listen: listen.into(),
            advertise: None,
            labels: BTreeMap::new(),
            voters: Vec::new(),
            voter: None,
            voter_has_moved: false,
            registry: None,
            tls: None,
            allow_plain_text: false,
            nano_master: None,
            nano_heartbeat: Duration::from_secs(30),
            timing: Timing::default(),
            network: Arc::new(TcpNetwork),
        }
    }

    /// Checks that `voters` contains this node's voter with its own address. No other node is contacted.
    ///
    /// # Errors
    ///
    /// The [`VoterRejection`] that would prevent the node from starting.
    pub fn check_voter(&self) -> Result<(), VoterRejection> {
        self.voter.as_ref().map_or(Ok(()), |voter| check_configuration(self, voter))
    }

    /// Sets the initial voters' IDs and URLs. They must be the same on every node.
    #[must_use]
    pub fn voters<'a>(mut self, voters: impl IntoIterator<Item = (u64, &'a str)>) -> Self {
        let member = |(id, url): (u64, &str)| Member { id, urls: vec![url.to_owned()], ..Member::default() };
        self.voters = voters.into_iter().map(member).collect();
        self
    }

    /// Makes this node a voter.
    #[must_use]
    pub fn voter(mut self, voter: VoterConfig) -> Self {
        self.voter = Some(voter);
        self
    }

    /// Uses an external registry instead of the voters'.
    #[must_use]
    pub fn registry(mut self, registry: impl Registry) -> Self {
        self.registry = Some(Arc::new(registry));
        self
    }

    /// Joins the cluster of the Go nano node at `addr` (`host:port`).
    #[must_use]
    pub fn nano_master(mut self, addr: impl Into<String>) -> Self {
        self.nano_master = Some(addr.into());
        self
    }

    /// Uses mutual TLS with all other nodes.
    #[must_use]
    pub fn tls(mut self, tls: TlsConfig) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Uses a custom network instead of TCP.
    #[doc(hidden)] // Hidden because only tests and the demo replace the network.
    #[must_use]
    pub fn network(mut self, network: impl Network) -> Self {
        self.network = Arc::new(network);
        self
    }

    /// Overrides the timeouts and intervals.
    #[must_use]
    pub const fn timing(mut self, timing: Timing) -> Self {
        self.timing = timing;
        self
    }
}
