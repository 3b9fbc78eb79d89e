//! [`GateConfig`]: a node's limits and timeouts, and their conversion to the units that `edge/` uses.

use std::time::Duration;

use dunlin_wire::ws::{OriginPolicy, WsLimits};

use super::{Resume, ResumeLimits, ms};
use crate::edge::{AcceptLimits, FloodLimit};
use crate::service::Wait;
use crate::session::SendQueue;

/// Bounds for the eighth of all file descriptors that is reserved for links, files and listeners.
const DESCRIPTORS_KEPT_MIN: u64 = 32;
const DESCRIPTORS_KEPT_MAX: u64 = 1024;

/// Limits and timeouts for clients and connections. Change them with
/// [`App::configure`](crate::App::configure).
///
/// ```
/// # use std::time::Duration;
/// let app = dunlin::App::new().configure(|gate| {
///     gate.heartbeat_interval = Duration::from_secs(10);
///     gate.connections_per_address_max = Some(100);
/// });
/// ```
#[doc(alias = "GatewayConfig", alias = "FrontendConfig")]
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct GateConfig {
    /// Number of shards: threads that each own a share of the connections. Default 0, which means one per
    /// core.
    pub shards: usize,
    /// The least time between two wake-ups of a shard that is busy with notifications, capped at 1 ms. That
    /// saves CPU time, and delays a message by up to this time. It applies while at least 128 of the shard's
    /// clients send a notification in 50 ms, and none sends a request. Default 1 ms. With `None`, a shard
    /// wakes for each message.
    pub pacing: Option<Duration>,
    /// Number of threads for rooms and serial services. Default 0, which means one per core.
    ///
    /// If all room threads are blocked for a second, the node logs a warning and new rooms open elsewhere.
    /// Blocked rooms can't move, so a shutdown loses them after half of `stop_timeout`.
    pub room_threads: usize,
    /// Whether dropping the [`Node`](crate::Node) stops the room threads, along with the tasks, sockets and
    /// timers created on them. Enable it if one process starts many nodes. Default `false`: the threads live
    /// as long as the runtime that started the node. The same goes for the shards' threads.
    ///
    /// That runtime waits up to 2 s for their `spawn_blocking` work, so await longer work yourself.
    pub room_threads_end_with_node: bool,
    /// This node's number in session IDs, 0 to 1023. Default 0. In a cluster, the registry assigns it.
    pub node: u16,
    /// Heartbeat interval. A client that is silent for two and a half intervals is disconnected. Clients
    /// receive the interval in whole seconds, with a minimum of one. Default 30 s.
    pub heartbeat_interval: Duration,
    /// Timeout from connecting until the client acknowledges the handshake. Default 10 s.
    pub handshake_timeout: Duration,
    /// Handler timeout, after which the request fails with code 504. A request that has been queued for 90%
    /// of this time also fails with 504, without running. Default 10 s.
    pub request_timeout: Duration,
    /// How long a socket may accept no data while output is queued, before it is closed. Default 10 s.
    pub write_timeout: Duration,
    /// Timeout for closing a connection from the server side. During a shutdown, a client that was asked to
    /// leave can keep sending requests for this long. Default 2 s.
    pub linger: Duration,
    /// Timeout for starting the services. Default 60 s.
    pub start_timeout: Duration,
    /// Timeout for a graceful shutdown, including running requests and services. Default 20 s.
    pub stop_timeout: Duration,
    /// How long a node keeps serving new clients after a shutdown makes it unready, so that a load balancer
    /// has time to notice. It counts against `stop_timeout`, and is capped at half of it. The port then stays
    /// open while clients drain, and tells reconnecting clients to retry. With `None`, the port closes
    /// immediately, which suits a balancer that skips closed ports.
    ///
    /// Default 2 s. Unless you assign this field, a node acts as with `None` when no balancer can be watching:
    /// after Ctrl-C in a terminal, and if all of its listeners have port 0 or it has none.
    pub stop_delay: Option<Duration>,
    /// Whether a node that has lost the registry and exactly half of the nodes, such as the other one of two,
    /// keeps serving. It can't tell whether that half is dead. A gate that has lost more always sends its
    /// clients to other gates. Default `true`.
    pub serves_in_even_split: bool,
    /// Whether a starting node stays unready if it can't read a sample of its cluster's rooms, which halts a
    /// rollout. A room also counts as unreadable then if no handler accepts its deadline. Default `true`.
    pub checks_rooms: bool,
    /// Whether a [full](crate::Utilization) node rejects new rooms with code 529 and the reason `node_full`,
    /// and leaves saved rooms in their store while it lacks the memory for them. Default `true`.
    ///
    /// A node that listens only on port 0 of loopback addresses, as in a test, is never full for lack of CPU
    /// unless it has [`cores`](Self::cores), so a busy machine doesn't fail the test.
    pub rejects_when_full: bool,
    /// The cores against which the node measures its [utilization](crate::Utilization), if it can't see its
    /// limit. It can be a fraction, and doesn't change the number of threads. A lower quota of the container
    /// still applies. Default `None`: the container's quota, or all of the machine's cores.
    pub cores: Option<f64>,
    /// The same for the memory of the node and its Node process, in bytes. Default `None`: the container's
    /// limit, or the machine's memory.
    pub memory: Option<u64>,
    /// Maximum rooms per node for each service without its own
    /// [`rooms_max`](crate::service::RoomMount::rooms_max). Default 100,000.
    pub rooms_max: usize,
    /// Period over which a shutdown disconnects clients, so that they don't all reconnect elsewhere at once.
    /// It is capped at half of `stop_timeout`. Up to a few hundred clients are disconnected immediately.
    /// Default 5 s.
    pub drain_window: Duration,
    /// Maximum incoming packet body size. Default 64 KiB, as in nano. pitaya and pomelo clients may send
    /// more.
    pub packet_body_in_max: usize,
    /// Maximum outgoing packet body size. Default and upper limit: 16 MiB - 1.
    pub packet_body_out_max: usize,
    /// Maximum size of a body after decompression, at least `packet_body_in_max`. Default 256 KiB.
    pub inflated_len_max: usize,
    /// Compresses bodies of at least this size, for clients that support it. Default `None`: no compression.
    pub compress_from: Option<usize>,
    /// Maximum number of running or queued calls per session. At the limit, the server reads from the client
    /// only to find requests that are about to time out. Calls that are ordered per room don't count. Default
    /// 128.
    pub unanswered_max: u16,
    /// Whether a session's later calls wait for each [per-room ordered](crate::service::RoomOrder) call,
    /// such as a channel's. A slow permission check or a stalled store then delays them all. Default `false`:
    /// they wait only for writes (a channel's `send`, `pass` and `set_info`), and for at most 250 ms.
    pub strict_call_order: bool,
    /// Maximum number of rooms that a session can open per minute. Clients choose the keys, and each new room
    /// costs memory and an `#[init]`. The nodes that run the service enforce it. Default 10.
    ///
    /// It also limits each user across sessions. An address whose connections are
    /// [limited](Self::connections_per_address_max) can open 20 times as many.
    ///
    /// Each key counts once, and an attempt that fails because the nodes are full is free. Looking for a
    /// missing saved room counts for the session, which can try each key 60 times a minute.
    pub rooms_per_minute_max: usize,
    /// Once such an address is the first member of this many of the node's open rooms, it can't open more
    /// there. Default 200. `None` disables the limit.
    ///
    /// So that players who share an address can still play, half of its rooms are kept for each user's first
    /// one, and it never keeps a stored room from loading. Channels count only per session. The node logs a
    /// warning when an address reaches either limit.
    pub rooms_per_address_max: Option<u32>,
    /// Rate limit per connection, including heartbeats and pings. A connection that exceeds it is throttled,
    /// and closed after ten seconds. Default 1,000. `None` disables the limit.
    pub messages_per_second_max: Option<u32>,
    /// Number of messages that a connection can send in a burst before the rate limit applies. Default 2,000.
    pub messages_burst_max: u32,
    /// Limits for each client's send queue.
    pub send_queue: SendQueue,
    /// Lets clients resume their sessions after a disconnect. Default: [`Resume::default`]. With `None`,
    /// sessions end with their connections.
    pub resume: Option<Resume>,
    /// The URL path that accepts WebSocket connections. Default `None`: any path.
    pub websocket_path: Option<String>,
    /// Origins that may open WebSocket connections. Default: the same host.
    pub origin: OriginPolicy,
    /// Headers that validators receive as [`UpgradeHeaders`](crate::UpgradeHeaders), such as `cookie`. Use
    /// `cookie:NAME` to keep only specific cookies. The session stores them for login renewals. Default:
    /// none.
    pub upgrade_headers: Vec<String>,
    /// Maximum total size of those headers' values. Larger ones are rejected with status 431, and a whole
    /// request is limited to 32 KiB. Default 16 KiB, because auth libraries split tokens into cookies of up
    /// to 4 KiB.
    pub upgrade_headers_len_max: usize,
    /// Limits for WebSocket framing.
    pub websocket: WsLimits,
    /// Maximum number of connections. Default `None`: the file descriptor limit, minus a reserve of one
    /// eighth (at least 32 and at most 1,024).
    pub connections_max: Option<usize>,
    /// Maximum connections per public IP address or IPv6 /64 network. Default 1,000. `None` disables the
    /// limit.
    pub connections_per_address_max: Option<u32>,
    /// Maximum connections per loopback or private address, which is usually a proxy. Default `None`: no
    /// limit.
    pub connections_per_private_address_max: Option<u32>,
    /// Maximum number of connections accepted per second. Default 2,000. `None` disables the limit.
    pub accepts_per_second_max: Option<u32>,
}

impl Default for GateConfig {
    fn default() -> Self {
        Self {
            shards: 0,
            pacing: Some(Duration::from_millis(1)),
            room_threads: 0,
            room_threads_end_with_node: false,
            node: 0,
            heartbeat_interval: Duration::from_secs(30),
            handshake_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(10),
            write_timeout: Duration::from_secs(10),
            linger: Duration::from_secs(2),
            start_timeout: Duration::from_secs(60),
            stop_timeout: Duration::from_secs(20),
            stop_delay: Some(Duration::from_secs(2)),
            serves_in_even_split: true,
            checks_rooms: true,
            rejects_when_full: true,
            cores: None,
            memory: None,
            rooms_max: crate::room::ROOMS_MAX_DEFAULT,
            drain_window: Duration::from_secs(5),
            packet_body_in_max: dunlin_wire::PACKET_BODY_LEN_IN_DEFAULT,
            packet_body_out_max: dunlin_wire::PACKET_BODY_LEN_MAX,
            inflated_len_max: dunlin_wire::INFLATED_LEN_MAX_DEFAULT,
            compress_from: None,
            unanswered_max: 128,
            strict_call_order: false,
            rooms_per_minute_max: 10,
            // As many as an address may open in a minute: 400 players in duels on each node.
            rooms_per_address_max: Some(200),
            messages_per_second_max: Some(1_000),
            messages_burst_max: 2_000,
            send_queue: SendQueue::default(),
            resume: Some(Resume::default()),
            websocket_path: None,
            origin: OriginPolicy::SameHost,
            upgrade_headers: Vec::new(),
            upgrade_headers_len_max: 16 * 1024,
            websocket: WsLimits::DEFAULT,
            connections_max: None,
            connections_per_address_max: Some(1_000),
            connections_per_private_address_max: None,
            accepts_per_second_max: Some(2_000),
        }
    }
}

impl GateConfig {
    /// Whether any website could log in with its visitor's cookies. Such an application doesn't start.
    #[must_use]
    pub fn takes_cookies_from_any_origin(&self) -> bool {
        let is_cookie =
            |name: &String| name.split(':').next().is_some_and(|name| name.eq_ignore_ascii_case("cookie"));
        self.origin == OriginPolicy::Any && self.upgrade_headers.iter().any(is_cookie)
    }

    /// Disables the abuse limits: connections per second, connections per address, and messages per second.
    /// Use it for load tests, where all clients share one address.
    ///
    /// ```
    /// let app = dunlin::App::new()
    ///     .configure(dunlin::GateConfig::trust_clients);
    /// ```
    pub fn trust_clients(&mut self) {
        self.messages_per_second_max = None;
        self.connections_per_address_max = None;
        self.connections_per_private_address_max = None;
        self.accepts_per_second_max = None;
    }

    pub(crate) fn accept_limits(&self, descriptors_max: Option<u64>) -> AcceptLimits {
        let by_descriptors = descriptors_max.and_then(|max| {
            let kept = (max / 8).clamp(DESCRIPTORS_KEPT_MIN, DESCRIPTORS_KEPT_MAX);
            usize::try_from(max.saturating_sub(kept)).ok()
        });
        AcceptLimits {
            connections_max: self.connections_max.or(by_descriptors),
            connections_per_address_max: self.connections_per_address_max,
            connections_per_private_address_max: self.connections_per_private_address_max,
            accepts_per_second_max: self.accepts_per_second_max,
        }
    }
}

/// [`GateConfig`] in the units that `edge/` uses.
#[derive(Debug)]
pub(crate) struct EdgeLimits {
    pub(crate) heartbeat_interval_ms: u64,
    pub(crate) handshake_timeout_ms: u64,
    pub(crate) write_timeout_ms: u64,
    pub(crate) linger_ms: u64,
    pub(crate) drain_window_ms: u64,
    pub(crate) pacing: Option<Duration>,
    pub(crate) stop_delay: Option<Duration>,
    pub(crate) serves_in_even_split: bool,
    pub(crate) checks_rooms: bool,
    pub(crate) rejects_when_full: bool,
    pub(crate) cores: Option<f64>,
    pub(crate) memory: Option<u64>,
    pub(crate) rooms_max: usize,
    pub(crate) request_timeout: Duration,
    /// How long a client's request may be queued.
    pub(crate) wait: Wait,
    pub(crate) packet_body_in_max: usize,
    pub(crate) packet_body_out_max: usize,
    pub(crate) inflated_len_max: usize,
    pub(crate) compress_from: Option<usize>,
    pub(crate) unanswered_max: u16,
    pub(crate) strict_call_order: bool,
    pub(crate) rooms_per_minute_max: usize,
    pub(crate) rooms_per_address_max: Option<u32>,
    pub(crate) limits_public_addresses: bool,
    pub(crate) limits_private_addresses: bool,
    pub(crate) flood: FloodLimit,
    pub(crate) send_queue: SendQueue,
    pub(crate) resume: Option<ResumeLimits>,
    /// This gate's direct address, bypassing the load balancer, for resuming clients.
    pub(crate) resume_url: Option<String>,
    pub(crate) websocket_path: Option<String>,
    pub(crate) origin: OriginPolicy,
    pub(crate) upgrade_headers: Vec<String>,
    pub(crate) upgrade_headers_len_max: usize,
    pub(crate) ws_limits: WsLimits,
}

impl EdgeLimits {
    pub(crate) fn new(config: &GateConfig, shard_count: usize) -> Self {
        Self {
            heartbeat_interval_ms: ms(config.heartbeat_interval),
            handshake_timeout_ms: ms(config.handshake_timeout),
            write_timeout_ms: ms(config.write_timeout),
            linger_ms: ms(config.linger),
            drain_window_ms: ms(config.drain_window),
            pacing: config.pacing,
            stop_delay: config.stop_delay,
            serves_in_even_split: config.serves_in_even_split,
            checks_rooms: config.checks_rooms,
            rejects_when_full: config.rejects_when_full,
            cores: config.cores,
            memory: config.memory,
            rooms_max: config.rooms_max,
            request_timeout: config.request_timeout,
            wait: Wait::within(config.request_timeout),
            packet_body_in_max: config.packet_body_in_max.min(dunlin_wire::PACKET_BODY_LEN_MAX),
            packet_body_out_max: config.packet_body_out_max.min(dunlin_wire::PACKET_BODY_LEN_MAX),
            // A compressed body may inflate to at least the size allowed for an uncompressed one.
            inflated_len_max: config.inflated_len_max.max(config.packet_body_in_max),
            compress_from: config.compress_from,
            unanswered_max: config.unanswered_max.max(1),
            strict_call_order: config.strict_call_order,
            rooms_per_minute_max: config.rooms_per_minute_max,
            rooms_per_address_max: config.rooms_per_address_max,
            limits_public_addresses: config.connections_per_address_max.is_some(),
            limits_private_addresses: config.connections_per_private_address_max.is_some(),
            flood: FloodLimit::new(config.messages_per_second_max, config.messages_burst_max),
            send_queue: config.send_queue,
            resume: config
                .resume
                .as_ref()
                .map(|resume| ResumeLimits::new(resume, config.heartbeat_interval, shard_count)),
            resume_url: config.resume.as_ref().and_then(|resume| resume.public_url.clone()),
            websocket_path: config.websocket_path.clone(),
            origin: config.origin.clone(),
            upgrade_headers: config.upgrade_headers.clone(),
            upgrade_headers_len_max: config.upgrade_headers_len_max,
            ws_limits: config.websocket,
        }
    }

    pub(crate) fn replay_bytes_max(&self) -> usize {
        self.resume.map_or(0, |resume| resume.replay_bytes_max)
    }

    /// The period over which drained clients reconnect, each at a random time.
    pub(crate) fn come_back_ms(&self) -> u64 {
        self.drain_window_ms.max(1_000)
    }

    /// Never 0, because some clients would then disable heartbeats.
    pub(crate) fn heartbeat_secs(&self) -> u32 {
        u32::try_from(self.heartbeat_interval_ms / 1000).unwrap_or(u32::MAX).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::WhenFull;

    #[test]
    fn some_descriptors_are_reserved_unless_the_limit_is_set() {
        let mut gate = GateConfig::default();
        let max = |gate: &GateConfig, descriptors| gate.accept_limits(descriptors).connections_max;
        assert_eq!(max(&gate, Some(1024)), Some(896));
        assert_eq!(max(&gate, Some(1 << 20)), Some((1 << 20) - 1024));
        assert_eq!(max(&gate, Some(20)), Some(0));
        assert_eq!(max(&gate, None), None);
        gate.connections_max = Some(5000);
        assert_eq!(max(&gate, Some(1024)), Some(5000));
    }

    /// `docs/limits.md` lists these values.
    #[test]
    fn the_defaults_are_those_of_the_manual() {
        let gate = GateConfig::default();
        assert_eq!((gate.shards, gate.node), (0, 0));
        assert_eq!(
            (gate.connections_max, gate.connections_per_address_max, gate.accepts_per_second_max),
            (None, Some(1_000), Some(2_000))
        );
        assert_eq!(gate.connections_per_private_address_max, None);
        assert_eq!((gate.messages_per_second_max, gate.messages_burst_max), (Some(1_000), 2_000));
        assert_eq!(
            (gate.handshake_timeout, gate.request_timeout),
            (Duration::from_secs(10), Duration::from_secs(10))
        );
        assert_eq!((gate.write_timeout, gate.linger), (Duration::from_secs(10), Duration::from_secs(2)));
        assert_eq!(
            (gate.start_timeout, gate.stop_timeout),
            (Duration::from_secs(60), Duration::from_secs(20))
        );
        assert_eq!(
            (gate.stop_delay, gate.pacing),
            (Some(Duration::from_secs(2)), Some(Duration::from_millis(1)))
        );
        assert!(gate.serves_in_even_split && gate.checks_rooms && gate.rejects_when_full);
        assert_eq!((gate.rooms_per_minute_max, gate.rooms_per_address_max), (10, Some(200)));
        assert_eq!((gate.heartbeat_interval, gate.unanswered_max), (Duration::from_secs(30), 128));
        assert_eq!((gate.packet_body_in_max, gate.packet_body_out_max), (64 << 10, (16 << 20) - 1));
        assert_eq!((gate.inflated_len_max, gate.compress_from), (256 << 10, None));
        assert_eq!((gate.websocket_path, gate.origin), (None, OriginPolicy::SameHost));
        assert_eq!(gate.resume, Some(Resume::default()));
        assert_eq!(
            gate.websocket,
            WsLimits { message_len_max: (16 << 20) + 3, fragments_max: 4096, control_frames_max: 256 }
        );
        assert_eq!(
            gate.send_queue,
            SendQueue { bytes_max: 1 << 20, packets_max: 16_384, when_full: WhenFull::Disconnect }
        );

        let resume = Resume::default().grace(Duration::from_secs(60)).replay_bytes_max(128 << 10);
        assert_eq!(Resume::default(), resume.detached_max(250_000).detached_bytes_max(256 << 20));
    }
}
