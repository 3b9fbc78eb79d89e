//! All settings of a node with their defaults. The docs of the fields are the descriptions in `docs/configuration.md`.
//!
//! Defaults come from the types that the settings configure, such as `GateConfig`; only settings without such a type have their default here.

use std::collections::BTreeMap;
use std::path::PathBuf;

use dunlin::{ClusterConfig, GateConfig, VoterConfig};
use dunlin_admin::AdminConfig;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::api::ApiSection;
use super::channels::ChannelSection;
use super::dev::DevSection;
use super::entrances::SseSection;
use super::etcd::EtcdSection;
use super::http_services::HttpServiceSection;
use super::lists::{list, some_list};
use super::login::LoginSection;
use super::pusher::PusherSection;
use super::secrets::{Secret, unless_empty};
use super::store::StoreSection;
use super::tokens::JwtSection;
use super::units::{Limit, Size, Time, bytes, some_size, some_time};
use super::webhooks::WebhookSection;
use crate::logs;

/// The settings of a node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// The process: its name, services and threads.
    pub node: NodeSection,
    /// Client connections.
    pub clients: ClientsSection,
    /// Other nodes and the registry.
    pub cluster: ClusterSection,
    /// The admin port.
    pub admin: AdminSection,
    /// Logs and traces.
    pub log: LogSection,
    /// Services that web applications answer, by their names.
    pub http_services: BTreeMap<String, HttpServiceSection>,
    /// Server API, by which other programs reach clients and services. Each gate of a cluster needs the section.
    pub api: Option<ApiSection>,
    /// Web applications that receive events, by names for logs and metrics. Each gate of a cluster needs the same.
    pub webhooks: BTreeMap<String, WebhookSection>,
    /// Namespaces of channels, by their names.
    pub channels: BTreeMap<String, ChannelSection>,
    /// Server-Sent Events, by which pages read channels without a library.
    pub sse: Option<SseSection>,
    /// Pusher's protocol, for Laravel Echo and the libraries of Pusher. Each gate of a cluster needs the same.
    pub pusher: Option<PusherSection>,
    /// Further applications of Pusher's protocol, by names that become part of their namespaces.
    pub pusher_apps: BTreeMap<String, PusherSection>,
    /// The store of saved rooms and stored channels.
    pub store: StoreSection,
    /// The playground of the command `dev`.
    pub dev: DevSection,
}

/// The process: its name, services and threads.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct NodeSection {
    /// Name of the node in logs, metrics and commands; keep it the same across restarts. The machine's host name unless set.
    pub name: Option<String>,
    /// Names of the program's services that the node runs. All unless set.
    #[serde(deserialize_with = "some_list")]
    pub services: Option<Vec<String>>,
    /// Time limit for the start of services.
    pub start_timeout: Time,
    /// Time limit for running requests and services when the node stops.
    pub stop_timeout: Time,
    /// How long a stopping node keeps serving new clients while `/readyz` already fails, so that the balancer
    /// can notice; capped at half of `node.stop_timeout`. Unless set, or with `none`, the clients' port
    /// closes at once.
    #[serde(deserialize_with = "some_time")]
    pub stop_delay: Option<Time>,
    /// Whether a stop also ends with exit code 6 if clients get a gap because their state on this node cannot
    /// move.
    pub strict_stop: bool,
    /// Threads that serve clients, each with its own connections; 0 is one for each core.
    pub shards: usize,
    /// Threads for rooms and serial services; 0 is one for each core.
    pub room_threads: usize,
    /// Whether rooms that need format 2 are saved in format 1 as well, for a rollback to release `b0d6e39`.
    pub saves_format_1: bool,
    /// Whether calls from other gates continue on the workers after an `await`, for handlers that compute for long. Otherwise they stay on the thread of their link.
    pub forwarded_calls_on_workers: bool,
    /// Threads for links between nodes with their calls, and as many for everything else; 0 is one for every two cores, since each core also has a shard.
    pub workers: usize,
}

/// Client connections.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ClientsSection {
    /// Addresses for clients, `host:port`, each for WebSocket and TCP. Without one the node is not a gate.
    #[serde(deserialize_with = "list")]
    pub listen: Vec<String>,
    /// Certificate and key for client connections over TLS, as PEM files. Read again when they change.
    pub tls: Option<TlsSection>,
    /// Versions of the API that are served besides the program's own, such as IDs from `gen id`; the current one first. Clients with another version get an event. None does unless set.
    #[serde(deserialize_with = "some_list")]
    pub api_versions: Option<Vec<String>>,
    /// Interval of heartbeats. A client that sends nothing for two and a half intervals is disconnected.
    pub heartbeat_interval: Time,
    /// Time limit from accepting a connection to the end of its handshake.
    pub handshake_timeout: Time,
    /// Time limit for handlers. Then their request is answered with a timeout, as is one that has waited
    /// for its turn for nine tenths of this time.
    pub request_timeout: Time,
    /// Disconnect a client that reads nothing for this long.
    pub write_timeout: Time,
    /// Time that a closing connection has to send its remaining data.
    pub linger: Time,
    /// Longest time over which clients are sent away when the node stops; at most half of
    /// `node.stop_timeout`.
    pub drain_window: Time,
    /// Maximum length of a packet body from a client.
    pub packet_body_in_max: Size,
    /// Maximum length of a packet body to a client.
    pub packet_body_out_max: Size,
    /// Maximum length of a compressed body after decompression.
    pub inflated_len_max: Size,
    /// Minimum length of bodies that are compressed, for clients that support it. No body is compressed unless set.
    #[serde(deserialize_with = "some_size")]
    pub compress_from: Option<Size>,
    /// Maximum number of unanswered messages of a session. Beyond it the client is read only to find
    /// late requests. Calls to channels do not count.
    pub unanswered_max: u16,
    /// Whether a session's later calls wait for each of its calls to a channel, even while the store is stalled. Otherwise they wait only for writes, and for at most 250 ms. The same for every node.
    pub strict_call_order: bool,
    /// Maximum number of rooms that a session opens in a minute. Nodes with rooms check it, also those without clients.
    pub rooms_per_minute_max: usize,
    /// Maximum number of bytes in the send queue of a client.
    #[serde(serialize_with = "bytes")]
    pub send_queue_bytes_max: Size,
    /// Maximum number of packets in the send queue of a client.
    pub send_queue_packets_max: u32,
    /// What happens when a push does not fit into the send queue.
    pub send_queue_when_full: WhenFull,
    /// Time that a session waits for its client after a lost connection. Sessions end with their connections unless set.
    pub resume_grace: Option<Time>,
    /// Time that a shard may be blocked before its returning clients get new sessions. Unless set, they keep trying for `resume_grace` plus two and a half heartbeat intervals.
    pub resume_blocked_wait: Option<Time>,
    /// URL of this node alone, such as `wss://gate-2.game.example/`. Clients that resume a session try it first, so the load balancer does not have to know which node has the session.
    pub resume_url: Option<String>,
    /// Whether a client that resumes its session is always validated again. Otherwise only a reloaded page is.
    pub resume_validate: bool,
    /// Whether a reloaded page continues its session without a new login, for tickets that work once. The next user of the tab then gets that session.
    pub resume_trust_reloads: bool,
    /// Path at which WebSockets are accepted. All paths unless set.
    pub websocket_path: Option<String>,
    /// Origins of web pages that may connect, such as `https://game.example`, or `*` for all. If empty, only pages from the same host.
    #[serde(deserialize_with = "list")]
    pub origins: Vec<String>,
    /// Whether only the origins in `clients.origins` may connect. Otherwise so may the gate's own origin, and apps with a scheme of their own.
    pub origins_exact: bool,
    /// Maximum number of connections. With `none` the limit is the number of file descriptors, less a reserve.
    pub connections_max: Limit,
    /// Maximum number of connections from one public address; a /64 network of IPv6 counts as one address.
    pub connections_per_address_max: Limit,
    /// Maximum number of connections from one loopback or private address, such as that of a proxy.
    pub connections_per_private_address_max: Limit,
    /// Maximum number of connections accepted per second.
    pub accepts_per_second_max: Limit,
    /// Maximum number of messages per second from a connection. A client that sends more is read at this rate, and disconnected after ten seconds.
    pub messages_per_second_max: Limit,
    /// Number of messages that a connection may send at once before that limit applies.
    pub messages_burst_max: u32,
    /// Maximum number of calls per second of a session. Further requests are answered with code 429, further notifications dropped. Can be changed while the node runs.
    pub calls_per_second_max: Limit,
    /// Addresses and networks of trusted proxies, such as `10.0.0.0/8`, that send the addresses of their clients. Without `clients.proxy_header` they use the PROXY protocol, version 1 or 2, and other connections are refused.
    #[serde(deserialize_with = "list")]
    pub proxies: Vec<String>,
    /// HTTP header in which these proxies send the client's address, such as `X-Forwarded-For` or `Forwarded`. Other peers can connect as well, and their headers are ignored.
    pub proxy_header: Option<String>,
    /// Maximum length of the headers in `clients.login.headers` together, such as cookies. A whole request can have 32 KiB.
    pub upgrade_headers_len_max: Size,
    /// Number of sessions that a user can have. With `one` a new login ends the user's previous session; `one-strict` also refuses logins while no node can decide on them. The same for every node.
    pub sessions_per_user: SessionsPerUser,
    /// Accepts only clients with a valid JSON Web Token, which the program's own validator then checks as well. Needs a program built with the feature `jwt`.
    pub jwt: Option<JwtSection>,
    /// Accepts only clients that a web application admits.
    pub login: Option<LoginSection>,
}

/// Number of sessions that a user can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SessionsPerUser {
    /// Any number, unless the program limits it with `App::logins`.
    Any,
    /// One, as with `Logins::newest_wins`.
    One,
    /// One, as with `Logins::strict`.
    OneStrict,
}

/// What happens when a push does not fit into the send queue of its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum WhenFull {
    /// The client is disconnected.
    Disconnect,
    /// The oldest queued push is dropped.
    DropOldest,
    /// The new push is dropped.
    DropNewest,
    /// A queued push with the same coalescing key is replaced.
    Coalesce,
}

/// A certificate and its key, as PEM files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TlsSection {
    /// Certificate chain, the own certificate first.
    pub certificate: PathBuf,
    /// Private key of the certificate.
    pub key: PathBuf,
}

/// Other nodes and the registry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ClusterSection {
    /// Address for other nodes, `host:port`. Without it the node is not part of a cluster.
    pub listen: Option<String>,
    /// Address that other nodes connect to, or several with commas. The same as `cluster.listen` unless set;
    /// if that is all addresses and `cluster.registry` is set, the one from which the node reaches the
    /// database and its private ones.
    pub advertise: Option<String>,
    /// Name of the cluster. Nodes of other clusters are refused.
    pub name: String,
    /// IDs of the first voters, with the URLs of their cluster ports; the same for every node.
    pub voters: BTreeMap<String, String>,
    /// Labels of the node that other nodes can read, such as its zone.
    pub labels: BTreeMap<String, String>,
    /// Makes the node a voter, which stores the registry.
    pub voter: Option<VoterSection>,
    /// Keeps the registry in the database of `[store]`, instead of voters. All nodes can then have equal settings.
    pub registry: Option<RegistryKind>,
    /// Uses an existing etcd cluster as the registry, instead of voters.
    pub etcd: Option<EtcdSection>,
    /// Mutual TLS between nodes.
    pub tls: Option<ClusterTlsSection>,
    /// Whether the node gives sessions, rooms and channels to other nodes while it has more than its share.
    pub balance: bool,
    /// Whether a room that fails to open with code 503 is tried on a second node, so that its `#[init]` can run twice. The same for every node.
    pub retries_opening: bool,
    /// Whether a removal from a channel waits for all nodes, and fails while one is unreachable. Otherwise a node that was cut off can keep serving the user.
    pub confirms_removals: bool,
    /// Master of a cluster of Go's nano that the node joins, `host:port`.
    pub nano_master: Option<String>,
    /// Interval at which nodes of Go's nano send heartbeats.
    pub nano_heartbeat: Time,
    /// Intervals and time limits of links and of the registry.
    pub timing: TimingSection,
}

/// What keeps the registry of a cluster without voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RegistryKind {
    /// The database of `[store]`.
    Postgres,
}

/// A voter, which stores the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct VoterSection {
    /// ID of the voter; must never have been used by another voter of the cluster.
    pub id: u64,
    /// Directory of the Raft log and the snapshots.
    pub dir: PathBuf,
    /// Whether the voter joins a running cluster. It asks the other voters to add it, once; the setting can stay.
    #[serde(default)]
    pub join: bool,
    /// Whether the directory comes from another address. The voter then announces its new address to the others.
    #[serde(default)]
    pub moved: bool,
    /// Length of a Raft tick. An election starts after 10 to 14 ticks without a leader.
    #[serde(default = "tick")]
    pub tick: Time,
    /// Number of log entries after which a snapshot is written.
    #[serde(default = "snapshot_entries")]
    pub snapshot_entries: u64,
    /// Length of the log after which a snapshot is written, or the size of the registry if that is more.
    #[serde(default = "snapshot_log_len_min")]
    pub snapshot_log_len_min: Size,
}

fn tick() -> Time {
    Time(VoterConfig::new(1, "").tick)
}

fn snapshot_entries() -> u64 {
    VoterConfig::new(1, "").snapshot_entries
}

fn snapshot_log_len_min() -> Size {
    Size(VoterConfig::new(1, "").snapshot_log_len_min)
}

/// Mutual TLS between nodes, with PEM files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ClusterTlsSection {
    /// Certificate of the authority that signed the certificates of all nodes.
    pub authority: PathBuf,
    /// Certificate chain of the node, its own certificate first.
    pub certificate: PathBuf,
    /// Private key of the node's certificate.
    pub key: PathBuf,
    /// Name that the certificates of all nodes contain.
    #[serde(default = "certificate_name")]
    pub name: String,
}

fn certificate_name() -> String {
    dunlin::TlsConfig::new("", "", "").name
}

/// Intervals and time limits of links and of the registry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TimingSection {
    /// Interval of heartbeats on a link.
    pub heartbeat: Time,
    /// Time without data after which a link counts as broken.
    pub silence_max: Time,
    /// How long calls and pushes wait for a broken link. After that, clients get a gap.
    pub comeback: Time,
    /// Time after which a silent node is removed from the registry. A crashed process is usually removed sooner.
    pub lease_ttl: Time,
    /// Time that a starting node waits for the registry.
    pub join_timeout: Time,
}

/// The admin port: metrics, health, the cluster page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AdminSection {
    /// Address of the admin port, `host:port`, or `off`. An address other than loopback needs a token.
    pub listen: String,
    /// File with the token that requests must have. Use the same token on all nodes: they request each other's state with it.
    pub token_file: Option<PathBuf>,
    /// That token as a value. Overrides `admin.token_file`.
    #[serde(deserialize_with = "unless_empty")]
    pub token: Option<Secret>,
    /// URL at which other nodes reach the admin port, such as `http://10.0.0.1:7070`. The same as `admin.listen` unless set, if that is not loopback.
    pub advertise: Option<String>,
    /// Certificate and key of the admin port, as PEM files. Read again when they change.
    pub tls: Option<TlsSection>,
    /// Certificate of the authority that signed the certificates of other nodes' admin ports, unless it is a public one.
    pub authority: Option<PathBuf>,
    /// Whether the cluster page can show the items and users of a channel, to all who have the token.
    pub reads_channels: bool,
}

/// Logs, which go to standard error, and traces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LogSection {
    /// Log level: `error`, `warn`, `info`, `debug`, or levels by module as in `RUST_LOG`. Can be changed while the node runs.
    pub level: String,
    /// Format of log lines: text or JSON.
    pub format: LogFormat,
    /// URL of the collector that receives traces with OTLP over gRPC, such as `http://127.0.0.1:4317`. Needs a program built with the feature `otel`.
    pub traces: Option<String>,
}

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum LogFormat {
    /// One line of text for each event.
    Human,
    /// One JSON object for each event.
    Json,
}

impl From<dunlin::WhenFull> for WhenFull {
    fn from(when_full: dunlin::WhenFull) -> Self {
        match when_full {
            dunlin::WhenFull::DropOldest => Self::DropOldest,
            dunlin::WhenFull::DropNewest => Self::DropNewest,
            dunlin::WhenFull::Coalesce => Self::Coalesce,
            _ => Self::Disconnect,
        }
    }
}

impl From<LogFormat> for logs::Format {
    fn from(format: LogFormat) -> Self {
        match format {
            LogFormat::Human => Self::Human,
            LogFormat::Json => Self::Json,
        }
    }
}

impl Default for NodeSection {
    fn default() -> Self {
        let gate = GateConfig::default();
        Self {
            name: None,
            services: None,
            start_timeout: Time(gate.start_timeout),
            stop_timeout: Time(gate.stop_timeout),
            stop_delay: gate.stop_delay.map(Time),
            strict_stop: gate.strict_stop,
            shards: gate.shards,
            room_threads: gate.room_threads,
            saves_format_1: gate.saves_format_1,
            forwarded_calls_on_workers: gate.forwarded_calls_on_workers,
            workers: 0,
        }
    }
}

impl Default for ClientsSection {
    fn default() -> Self {
        let gate = GateConfig::default();
        let size = |len: usize| Size(u64::try_from(len).unwrap_or(u64::MAX));
        Self {
            listen: Vec::new(),
            tls: None,
            api_versions: None,
            heartbeat_interval: Time(gate.heartbeat_interval),
            handshake_timeout: Time(gate.handshake_timeout),
            request_timeout: Time(gate.request_timeout),
            write_timeout: Time(gate.write_timeout),
            linger: Time(gate.linger),
            drain_window: Time(gate.drain_window),
            packet_body_in_max: size(gate.packet_body_in_max),
            packet_body_out_max: size(gate.packet_body_out_max),
            inflated_len_max: size(gate.inflated_len_max),
            compress_from: gate.compress_from.map(size),
            unanswered_max: gate.unanswered_max,
            strict_call_order: gate.strict_call_order,
            rooms_per_minute_max: gate.rooms_per_minute_max,
            send_queue_bytes_max: Size(gate.send_queue.bytes_max.into()),
            send_queue_packets_max: gate.send_queue.packets_max,
            send_queue_when_full: gate.send_queue.when_full.into(),
            resume_grace: None,
            resume_blocked_wait: None,
            resume_url: None,
            resume_validate: false,
            resume_trust_reloads: false,
            websocket_path: gate.websocket_path,
            origins: Vec::new(),
            origins_exact: false,
            connections_max: Limit(gate.connections_max.and_then(|max| u32::try_from(max).ok())),
            connections_per_address_max: Limit(gate.connections_per_address_max),
            connections_per_private_address_max: Limit(gate.connections_per_private_address_max),
            accepts_per_second_max: Limit(gate.accepts_per_second_max),
            messages_per_second_max: Limit(gate.messages_per_second_max),
            messages_burst_max: gate.messages_burst_max,
            calls_per_second_max: Limit(None),
            proxies: Vec::new(),
            proxy_header: None,
            upgrade_headers_len_max: size(gate.upgrade_headers_len_max),
            sessions_per_user: SessionsPerUser::Any,
            jwt: None,
            login: None,
        }
    }
}

impl Default for ClusterSection {
    fn default() -> Self {
        let ClusterConfig { cluster, nano_heartbeat, .. } = ClusterConfig::new("", "");
        Self {
            listen: None,
            advertise: None,
            name: cluster,
            voters: BTreeMap::new(),
            labels: BTreeMap::new(),
            voter: None,
            registry: None,
            etcd: None,
            tls: None,
            balance: false,
            retries_opening: GateConfig::default().retries_opening,
            confirms_removals: true,
            nano_master: None,
            nano_heartbeat: Time(nano_heartbeat),
            timing: TimingSection::default(),
        }
    }
}

impl Default for TimingSection {
    fn default() -> Self {
        let timing = dunlin::Timing::default();
        Self {
            heartbeat: Time(timing.heartbeat),
            silence_max: Time(timing.silence_max),
            comeback: Time(timing.comeback),
            lease_ttl: Time(timing.lease_ttl),
            join_timeout: Time(timing.join_timeout),
        }
    }
}

impl Default for AdminSection {
    fn default() -> Self {
        Self {
            listen: AdminConfig::DEFAULT_ADDR.to_owned(),
            token_file: None,
            token: None,
            advertise: None,
            tls: None,
            authority: None,
            reads_channels: false,
        }
    }
}

impl Default for LogSection {
    fn default() -> Self {
        Self { level: "info".to_owned(), format: LogFormat::Human, traces: None }
    }
}
