//! All node settings and their defaults. The field docs become the descriptions in `docs/configuration.md`.
//!
//! Defaults come from the types that the settings configure, such as `GateConfig`: see `sections/of.rs`.

mod of;

use std::collections::BTreeMap;
use std::path::PathBuf;

use dunlin::VoterConfig;
use dunlin_admin::AdminConfig;
use dunlin_api::values::{Certificate, Limit, Secret, Size, Time, list, unless_empty};
use dunlin_api::{ApiConfig, HttpService, Login, Pusher, Sse, Webhook};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::channels::ChannelSection;
use super::dev::DevSection;
use super::etcd::EtcdSection;
use super::inherit::Inherited;
use super::lists::some_list;
use super::scripts::ScriptsSection;
use super::store::StoreSection;
use super::tokens::JwtSection;
use super::units::{Cores, bytes, or_none, unless_none};
use crate::logs;

/// A node's settings.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// The process: its name, services and threads.
    pub(crate) node: NodeSection,
    /// Client connections.
    pub(crate) clients: ClientsSection,
    /// Other nodes and the registry.
    pub cluster: ClusterSection,
    /// The admin port.
    pub admin: AdminSection,
    /// Logs and traces.
    pub(crate) log: LogSection,
    /// Services that your web apps handle, by service name.
    pub(crate) http_services: BTreeMap<String, HttpService>,
    /// The server API, which lets other programs reach clients and services. Every gate in a cluster needs
    /// this section.
    pub(crate) api: Option<ApiConfig>,
    /// Web apps that receive events, by the name used in logs and metrics. Must be the same on every gate.
    pub(crate) webhooks: BTreeMap<String, Webhook>,
    /// Channel namespaces, by name.
    pub channels: BTreeMap<String, ChannelSection>,
    /// Server-Sent Events, which let browsers read channels without a client library.
    pub(crate) sse: Option<Sse>,
    /// The Pusher protocol, for Laravel Echo and Pusher's libraries. Must be the same on every gate.
    pub(crate) pusher: Option<Pusher>,
    /// Additional Pusher apps. Each name becomes part of that app's namespaces.
    pub(crate) pusher_apps: BTreeMap<String, Pusher>,
    /// The store for saved rooms and stored channels.
    pub store: StoreSection,
    /// Rooms in TypeScript, and their page.
    pub(crate) scripts: ScriptsSection,
    /// The playground that `dunlin dev` runs.
    pub(crate) dev: DevSection,
    #[serde(skip)]
    pub(crate) inherited: Inherited,
}

/// The process: its name, services and threads.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct NodeSection {
    /// The node's name in logs, metrics and commands. Keep it stable across restarts. Default: the hostname.
    pub(crate) name: Option<String>,
    /// Which of the binary's services this node runs. Default: all.
    #[serde(deserialize_with = "some_list")]
    pub(crate) services: Option<Vec<String>>,
    /// How long services may take to start.
    pub(crate) start_timeout: Time,
    /// How long a graceful shutdown waits for running requests and services. The default outlasts the
    /// replacement of an unreachable node. Allow the process 10s more before you kill it.
    pub(crate) stop_timeout: Time,
    /// How long a node that is shutting down keeps accepting clients while `/readyz` already fails, so the
    /// load balancer has time to notice. Capped at half of `node.stop_timeout`. With `none`, the client port
    /// closes immediately. Unless you set it, the node skips the delay when no balancer can be watching: on
    /// Ctrl-C in a terminal, and if it has no fixed client port.
    #[serde(serialize_with = "or_none", deserialize_with = "unless_none")]
    pub(crate) stop_delay: Option<Time>,
    /// Keep serving if the node has lost the registry and exactly half of the nodes, such as the other one of
    /// two. Both halves of a partition then serve. If false, both send their clients away.
    pub(crate) serves_in_even_split: bool,
    /// Halt a rollout at a node that can't read the cluster's rooms or their scheduled calls. Turn this off
    /// to force a release that gives up those rooms.
    pub(crate) checks_rooms: bool,
    /// Reject new rooms with code 529 while the node is short of CPU or memory, so that its running matches
    /// stay playable. Turn this off if you prefer slow rooms to rejected ones.
    pub(crate) rejects_when_full: bool,
    /// The cores that this node may use, such as `2`, `0.5` or `500m`, if it can't see its limit. It is full
    /// at 0.8 of them. Default: the container's quota, or all of the machine's cores.
    #[serde(deserialize_with = "unless_none")]
    pub(crate) cores: Option<Cores>,
    /// The memory that this node and its Node process may use, if it can't see its limit. It is full at 0.8
    /// of that. Default: the container's limit, or the machine's memory.
    #[serde(deserialize_with = "unless_none")]
    pub(crate) memory: Option<Size>,
    /// Maximum rooms of each service on this node, unless the service sets its own limit.
    pub(crate) rooms_max: usize,
    /// Number of threads that serve clients, each with its own connections. 0 means one per core.
    pub(crate) shards: usize,
    /// Number of threads for rooms and serial services. 0 means one per core, plus one with scripts.
    pub(crate) room_threads: usize,
    /// Number of link threads, which handle traffic and calls between nodes. The same number of worker
    /// threads runs everything else. 0 means one per two cores, since each core also runs a shard.
    pub(crate) workers: usize,
}

/// Client connections.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ClientsSection {
    /// Addresses that accept clients (`host:port`), each over both WebSocket and TCP. A node without any is
    /// not a gate.
    #[serde(deserialize_with = "list")]
    pub(crate) listen: Vec<String>,
    /// TLS certificate and key for client connections, as PEM files. Reloaded when they change.
    pub(crate) tls: Option<Certificate>,
    /// API versions to support in addition to the binary's own, such as IDs from `gen id`, with the current
    /// one first. Clients on any other version receive an `$outdated` event. By default, versions are not
    /// checked.
    #[serde(deserialize_with = "some_list")]
    pub(crate) api_versions: Option<Vec<String>>,
    /// Time between heartbeats. A client that is silent for two and a half intervals is disconnected.
    pub(crate) heartbeat_interval: Time,
    /// How long a new connection may take to complete its handshake.
    pub(crate) handshake_timeout: Time,
    /// How long a handler may run before its request fails with a timeout. A request also times out after
    /// waiting in the queue for 90% of this time.
    pub(crate) request_timeout: Time,
    /// Disconnect a client that reads nothing for this long.
    pub(crate) write_timeout: Time,
    /// How long a closing connection may take to flush its remaining data.
    pub(crate) linger: Time,
    /// The least time between two wake-ups of a shard that is busy with notifications, at most `1ms`. It
    /// saves CPU time, and delays a message by up to this time. With `none`, a shard wakes for each message.
    #[serde(serialize_with = "or_none", deserialize_with = "unless_none")]
    pub(crate) pacing: Option<Time>,
    /// During a shutdown, client disconnects are spread over at most this long. Must not exceed half of
    /// `node.stop_timeout`.
    pub(crate) drain_window: Time,
    /// Maximum body size of a packet from a client.
    pub(crate) packet_body_in_max: Size,
    /// Maximum body size of a packet to a client.
    pub(crate) packet_body_out_max: Size,
    /// Maximum size of a compressed body after decompression.
    pub(crate) inflated_len_max: Size,
    /// Compress bodies of at least this size for clients that support it. Default: no compression.
    #[serde(deserialize_with = "unless_none")]
    pub(crate) compress_from: Option<Size>,
    /// Maximum running or queued messages per session, not counting channel calls. Above this limit, the gate
    /// reads from the client only to detect expired requests.
    pub(crate) unanswered_max: u16,
    /// Make a session's later calls wait for each of its channel calls, even while the store is stalled, for
    /// clients that rely on that order without awaiting. By default, they wait only for writes, and for at
    /// most 250 ms. Must be the same on every node.
    pub(crate) strict_call_order: bool,
    /// Maximum rooms that a session or a user can open per minute. An address whose connections are limited
    /// can open 20 times as many. Enforced by every node that hosts rooms, even if it is not a gate.
    pub(crate) rooms_per_minute_max: usize,
    /// Once an address is the first member of this many of the node's open rooms, it can't open more there,
    /// so one address can't hold all rooms. Applies to the addresses whose connections are limited.
    pub(crate) rooms_per_address_max: Limit,
    /// Maximum bytes in a client's send queue.
    #[serde(serialize_with = "bytes")]
    pub(crate) send_queue_bytes_max: Size,
    /// Maximum packets in a client's send queue. It must hold your largest burst of pushes.
    pub(crate) send_queue_packets_max: u32,
    /// What to do when a push does not fit in the send queue.
    pub(crate) send_queue_when_full: WhenFull,
    /// How long a session waits for its client to reconnect, which lets it survive disconnects and
    /// deployments. With `none`, a session closes with its connection.
    #[serde(serialize_with = "or_none", deserialize_with = "unless_none")]
    pub(crate) resume_grace: Option<Time>,
    /// How long a shard can be blocked before its reconnecting clients get new sessions. Set it if getting
    /// back online matters more than keeping the session. By default, they keep retrying for `resume_grace`
    /// plus two and a half heartbeat intervals.
    pub(crate) resume_blocked_wait: Option<Time>,
    /// URL that reaches this node directly, such as `wss://gate-2.game.example/`. Resuming clients try it
    /// first, so the load balancer does not need to know which node owns the session.
    pub(crate) resume_url: Option<String>,
    /// Let a reloaded page resume its session like a reconnecting client, for single-use tickets. The next
    /// person to use the tab can then inherit the session.
    pub(crate) resume_trust_reloads: bool,
    /// URL path that accepts WebSocket connections. Default: any path.
    pub(crate) websocket_path: Option<String>,
    /// Browser origins that may connect, such as `https://game.example`, or `*` for all. If empty, pages
    /// from the gate's own host may connect, as may apps with a custom URL scheme, and `localhost` pages if
    /// the gate is on loopback too.
    #[serde(deserialize_with = "list")]
    pub(crate) origins: Vec<String>,
    /// Allow only the origins in `clients.origins`. By default, the gate's own origin and apps with a custom
    /// URL scheme are also allowed, so that your own pages and mobile apps need no entry.
    pub(crate) origins_exact: bool,
    /// Maximum connections. With `none`, the limit is the file descriptor limit minus a reserve.
    pub(crate) connections_max: Limit,
    /// Maximum connections per public IP address. An IPv6 /64 network counts as one address.
    pub(crate) connections_per_address_max: Limit,
    /// Maximum connections per loopback or private address, such as a proxy's.
    pub(crate) connections_per_private_address_max: Limit,
    /// Maximum new connections per second.
    pub(crate) accepts_per_second_max: Limit,
    /// Maximum messages per second per connection. A faster client is throttled to this rate, and
    /// disconnected after ten seconds.
    pub(crate) messages_per_second_max: Limit,
    /// Number of messages that a connection can send in a burst before `clients.messages_per_second_max`
    /// applies.
    pub(crate) messages_burst_max: u32,
    /// Maximum calls per second per session. Excess requests fail with code 429, and excess notifications are
    /// dropped. Reloadable.
    pub(crate) calls_per_second_max: Limit,
    /// Addresses or networks of trusted proxies that report client addresses, such as `10.0.0.0/8`. Unless
    /// you set `clients.proxy_header`, they must use the PROXY protocol (version 1 or 2), and all other
    /// connections are rejected.
    #[serde(deserialize_with = "list")]
    pub(crate) proxies: Vec<String>,
    /// HTTP header in which trusted proxies report the client's address, such as `X-Forwarded-For` or
    /// `Forwarded`. Other peers can still connect, but their headers are ignored.
    pub(crate) proxy_header: Option<String>,
    /// Maximum combined size of the headers listed in `clients.login.headers`, such as cookies. The whole
    /// request is limited to 32 KiB.
    pub(crate) upgrade_headers_len_max: Size,
    /// How many sessions a user can have. With `one`, a new login closes the user's previous session.
    /// `one-strict` also rejects logins while the cluster cannot check for a previous session. Must be the
    /// same on every node.
    pub(crate) sessions_per_user: SessionsPerUser,
    /// Log each client in as a guest, whose user ID is a hash of `secret` in its handshake data. A guest's new
    /// session replaces the previous one. Requires the `scripts` feature.
    pub(crate) guests: bool,
    /// Accepts only clients with a valid JSON Web Token. Your own validator runs afterward. Requires the
    /// `jwt` feature.
    pub(crate) jwt: Option<JwtSection>,
    /// Accepts only clients that your web app authorizes.
    pub(crate) login: Option<Login>,
}

/// How many sessions a user can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SessionsPerUser {
    /// Unlimited, unless your code sets a limit with `App::logins`.
    Any,
    /// One. Same as `Logins::newest_wins`.
    One,
    /// One. Same as `Logins::strict`.
    OneStrict,
}

/// What to do when a push does not fit in a client's send queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum WhenFull {
    /// The client is disconnected.
    Disconnect,
    /// The oldest queued push is dropped.
    DropOldest,
    /// The new push is dropped.
    DropNewest,
    /// A queued push with the same coalescing key is replaced.
    Coalesce,
}

/// Other nodes and the registry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ClusterSection {
    /// Address that accepts connections from other nodes (`host:port`). Without it, the node runs standalone.
    pub listen: Option<String>,
    /// Address that other nodes use to reach this one, or several separated by commas. Default:
    /// `cluster.listen`. If that is a wildcard and `cluster.registry` is set, the node advertises the address
    /// it reaches the database from, followed by its private addresses.
    pub(crate) advertise: Option<String>,
    /// Cluster name. Nodes with a different cluster name are rejected.
    pub name: String,
    /// The initial voters, as a map from ID to cluster port URL. Must be the same on every node.
    pub voters: BTreeMap<String, String>,
    /// Labels that other nodes can read, such as this node's zone.
    pub(crate) labels: BTreeMap<String, String>,
    /// Makes the node a voter, which stores the registry.
    pub voter: Option<VoterSection>,
    /// Keep the registry in the `[store]` database instead of on voters. All nodes can then use identical
    /// settings.
    pub registry: Option<RegistryKind>,
    /// Uses an existing etcd cluster as the registry, instead of voters.
    pub etcd: Option<EtcdSection>,
    /// Mutual TLS between nodes.
    pub tls: Option<ClusterTlsSection>,
    /// Allow a cluster port without TLS on a public address. Set it only if a firewall admits nothing but
    /// your nodes, because anyone who reaches the port can act as a node.
    pub(crate) allow_plain_text: bool,
    /// Automatically move sessions, rooms and channels to other nodes while this node has more than its
    /// share, so that new and restarted nodes take over load. Turn this off to move them only by command.
    pub(crate) balance: bool,
    /// Master of a nano (Go) cluster to join (`host:port`).
    pub(crate) nano_master: Option<String>,
    /// Heartbeat interval that the nano (Go) nodes use.
    pub(crate) nano_heartbeat: Time,
    /// Intervals and timeouts for links and the registry.
    pub(crate) timing: TimingSection,
}

/// Where a cluster without voters keeps its registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RegistryKind {
    /// The `[store]` database.
    Postgres,
}

/// A voter, which stores the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct VoterSection {
    /// This voter's ID. Never reuse an ID within a cluster.
    pub id: u64,
    /// Directory for the Raft log and snapshots.
    pub dir: PathBuf,
    /// Join a running cluster by asking the other voters to add this one. This happens only once, so you can
    /// leave it set.
    #[serde(default)]
    pub(crate) join: bool,
    /// Set this if the voter's directory was moved from another address. The voter then announces its new
    /// address to the others.
    #[serde(default)]
    pub(crate) moved: bool,
    /// Duration of a Raft tick. An election starts after 10 to 14 ticks without a leader.
    #[serde(default = "tick")]
    pub(crate) tick: Time,
    /// Write a snapshot after this many log entries.
    #[serde(default = "snapshot_entries")]
    pub(crate) snapshot_entries: u64,
    /// Write a snapshot when the log reaches this size or the registry's size, whichever is larger.
    #[serde(default = "snapshot_log_len_min")]
    pub(crate) snapshot_log_len_min: Size,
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
    /// CA certificate that signed every node's certificate.
    pub(crate) authority: PathBuf,
    /// This node's certificate chain (PEM), leaf first.
    pub(crate) certificate: PathBuf,
    /// This node's private key (PEM).
    pub(crate) key: PathBuf,
    /// Name that every node's certificate must contain.
    #[serde(default = "certificate_name")]
    pub(crate) name: String,
}

fn certificate_name() -> String {
    dunlin::TlsConfig::new("", "", "").name
}

/// Intervals and timeouts for links and the registry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct TimingSection {
    /// Time between heartbeats on a link between two nodes.
    pub(crate) heartbeat: Time,
    /// How long a link can be silent before it counts as down.
    pub(crate) silence_max: Time,
    /// How long calls and pushes wait for a link to reconnect. After that, clients get a gap.
    pub(crate) comeback: Time,
    /// How long a node can be silent before it is removed from the registry. A crashed process is usually
    /// removed sooner.
    pub(crate) lease_ttl: Time,
    /// How long a node waits for the registry at startup.
    pub(crate) join_timeout: Time,
}

/// The admin port: metrics, health, the cluster page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct AdminSection {
    /// Address of the admin port (`host:port`), or `off`. A non-loopback address requires a token.
    pub(crate) listen: String,
    /// File containing the token that admin requests must present. Use the same token on all nodes, because
    /// they use it to query each other.
    pub(crate) token_file: Option<PathBuf>,
    /// Inline admin token. Overrides `admin.token_file`.
    #[serde(deserialize_with = "unless_empty")]
    pub(crate) token: Option<Secret>,
    /// URL that other nodes use to reach this admin port, such as `http://10.0.0.1:7070`. Default:
    /// `admin.listen`, unless that is a loopback address.
    pub(crate) advertise: Option<String>,
    /// The admin port's certificate and key, as PEM files. Reloaded when they change.
    pub(crate) tls: Option<Certificate>,
    /// CA certificate for verifying other nodes' admin ports. Not needed for a public CA.
    pub(crate) authority: Option<PathBuf>,
    /// Let anyone with the admin token see a channel's items and users on the cluster page.
    pub(crate) reads_channels: bool,
}

/// Logs, which go to standard error, and traces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct LogSection {
    /// Log level: `error`, `warn`, `info`, `debug`, or per-module levels in `RUST_LOG` syntax. Reloadable.
    pub(crate) level: String,
    /// Log format: human-readable text or JSON.
    pub(crate) format: LogFormat,
    /// URL of a collector that receives traces over OTLP/gRPC, such as `http://127.0.0.1:4317`. Requires the
    /// `otel` feature.
    pub(crate) traces: Option<String>,
}

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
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
