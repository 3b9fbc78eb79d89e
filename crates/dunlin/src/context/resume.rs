//! Settings for sessions that clients can resume, and the argument of the hooks for them.

use std::fmt;
use std::time::Duration;

use dunlin_wire::resume::ResumeReason;
use rustls::crypto::SecureRandom;

use super::AppContext;
use crate::edge::{Secret, Token};

/// Lets clients resume their sessions after they have lost their connections.
///
/// ```
/// use std::time::Duration;
///
/// use dunlin::{App, Resume};
///
/// let app = App::new()
///     .configure(|gate| gate.resume = Some(Resume::default().grace(Duration::from_secs(120))))
///     .on_detached(|session| println!("{} is offline", session.id()))
///     .on_resumed(|session, resumed| println!("{} is back and misses {} pushes", session.id(), resumed.lost));
/// # drop(app);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resume {
    grace: Duration,
    blocked_wait: Option<Duration>,
    replay_bytes_max: usize,
    detached_max: usize,
    detached_bytes_max: usize,
    validates_again: bool,
    trusts_reloads: bool,
    public_url: Option<String>,
}

impl Default for Resume {
    fn default() -> Self {
        Self {
            grace: Duration::from_secs(60),
            blocked_wait: None,
            replay_bytes_max: 128 * 1024,
            detached_max: 250_000,
            detached_bytes_max: 256 * 1024 * 1024,
            validates_again: false,
            trusts_reloads: false,
            public_url: None,
        }
    }
}

impl Resume {
    /// How long a detached session waits for its client. Default 60 s, enough for a tunnel, a lift or a change of network.
    #[must_use]
    pub const fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// How long a shard may be blocked before its returning clients get new sessions, as after a crash of
    /// their gate. Until then they have to try again, because only the shard can hand a session over.
    ///
    /// The default is the time for which any silent client keeps its session: two and a half heartbeat
    /// intervals plus the [grace period](Self::grace). Shorten it if a prompt reconnect matters more than the
    /// session. Times below one second count as one second.
    #[must_use]
    pub const fn blocked_wait(mut self, wait: Duration) -> Self {
        self.blocked_wait = Some(wait);
        self
    }

    /// Size of a client's replay buffer, which keeps packets until the client has acknowledged them. When it is full, the oldest pushes are dropped.
    /// Default 128 KiB.
    #[must_use]
    pub const fn replay_bytes_max(mut self, bytes: usize) -> Self {
        self.replay_bytes_max = bytes;
        self
    }

    /// Maximum number of detached sessions. One more ends the session that has waited longest. Default 250,000.
    #[must_use]
    pub const fn detached_max(mut self, count: usize) -> Self {
        self.detached_max = count;
        self
    }

    /// Maximum size of the packets for all detached sessions together. More end the session that has waited longest. Default 256 MiB.
    #[must_use]
    pub const fn detached_bytes_max(mut self, bytes: usize) -> Self {
        self.detached_bytes_max = bytes;
        self
    }

    /// Runs the validators of [`App::validate`](crate::App::validate) whenever a client returns, with its session and the data that the client sends this
    /// time. A refusal refuses the connection and leaves the session as it is; another user gets a new session. By default only a page that was loaded again is
    /// validated, and other clients need only the token of their session.
    #[must_use]
    pub const fn validate_again(mut self) -> Self {
        self.validates_again = true;
        self
    }

    /// Lets a page that was loaded again continue its session with the token alone, without the validators.
    /// For pages whose credential works once, such as a ticket in the URL.
    ///
    /// **The next user of the tab then gets the session of the previous one**, so a logout has to end the
    /// session. It has no effect with [`validate_again`](Self::validate_again).
    #[must_use]
    pub const fn trust_reloads(mut self) -> Self {
        self.trusts_reloads = true;
        self
    }

    /// The address of this gate without a load balancer, such as `wss://gate-2.game.example/`. Returning clients try it first and so reach the gate that
    /// has their sessions.
    #[must_use]
    pub fn public_url(mut self, url: impl Into<String>) -> Self {
        self.public_url = Some(url.into());
        self
    }

    pub(super) fn url(&self) -> Option<String> {
        self.public_url.clone()
    }
}

/// How a client has resumed its session, for hooks of [`App::on_resumed`](crate::App::on_resumed).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resumed {
    /// Pushes that the client has missed.
    pub lost: u64,
    /// Packets that were sent again.
    pub replayed: u64,
    /// The client is a page that was loaded again, so it has lost everything that was sent before.
    pub is_reloaded: bool,
    /// How long the client was away; `None` if it returned before the loss of its connection was noticed.
    pub away: Option<Duration>,
}

/// The settings in the units of the edge, for one shard.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResumeLimits {
    pub(crate) grace_ms: u64,
    blocked_wait: Duration,
    pub(crate) replay_bytes_max: usize,
    pub(crate) detached_max: usize,
    pub(crate) detached_bytes_max: u64,
    pub(crate) validates_again: bool,
    trusts_reloads: bool,
}

impl ResumeLimits {
    pub(super) fn new(resume: &Resume, heartbeat_interval: Duration, shard_count: usize) -> Self {
        let silent_client_time = (heartbeat_interval.saturating_mul(5) / 2).saturating_add(resume.grace);
        let shard_count = shard_count.max(1);
        Self {
            grace_ms: u64::try_from(resume.grace.as_millis()).unwrap_or(u64::MAX),
            blocked_wait: resume.blocked_wait.unwrap_or(silent_client_time),
            replay_bytes_max: resume.replay_bytes_max,
            detached_max: resume.detached_max.div_ceil(shard_count),
            detached_bytes_max: resume.detached_bytes_max.div_ceil(shard_count) as u64,
            validates_again: resume.validates_again,
            trusts_reloads: resume.trusts_reloads,
        }
    }

    /// Whether the validators decide on a client that returns.
    pub(crate) const fn validates(self, is_other_page: bool) -> bool {
        self.validates_again || (is_other_page && !self.trusts_reloads)
    }
}

/// What a returning client gets while its session's shard is blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShardBlocked {
    /// A 503. It keeps its session.
    TryAgain,
    /// A new session. The shard ends the old one when it runs again.
    Abandoned,
}

/// Creates tokens and random keys.
pub(crate) struct Tokens {
    random: &'static dyn SecureRandom,
    /// ID of the process if it has no cluster.
    process: u64,
}

impl Tokens {
    pub(crate) fn new() -> Self {
        let random = rustls::crypto::ring::default_provider().secure_random;
        Self { random, process: fastrand::u64(1..) }
    }

    /// A random secret; `None` if the system has no randomness.
    pub(crate) fn secret(&self) -> Option<Secret> {
        self.random_bytes().map(Secret::new)
    }

    /// The random key of a new room; `None` if the system has no randomness.
    pub(crate) fn room_key(&self) -> Option<String> {
        self.random_bytes().map(|bytes| format!("{:032x}", u128::from_be_bytes(bytes)))
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        let mut bytes = [0; 16];
        self.random.fill(&mut bytes).ok()?;
        Some(bytes)
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").field("process", &self.process).finish_non_exhaustive()
    }
}

impl AppContext {
    /// The id of this process in tokens: that of the node in its cluster, or a random one.
    pub(crate) fn process_id(&self) -> u64 {
        #[cfg(feature = "cluster")]
        if let Some(id) = self.cluster.get().map(|cluster| cluster.id().0).filter(|id| *id != 0) {
            return id;
        }
        self.tokens.process
    }

    /// Whether this node can look for the session of a token.
    pub(crate) fn can_find(&self, token: &Token) -> bool {
        #[cfg(feature = "cluster")]
        if self.cluster.get().is_some_and(|cluster| cluster.handovers.can_find(cluster, token)) {
            return true;
        }
        token.process == self.process_id()
    }

    /// Checks that the token's shard can answer a returning client, and gives the session up after
    /// [`Resume::blocked_wait`].
    ///
    /// A request must not be queued for a blocked shard. Its sender would give up, and the shard would later
    /// hand the session to a connection or gate that no longer waits for it.
    pub(crate) fn check_shard(&self, token: &Token) -> Result<(), ShardBlocked> {
        let inbox = self.inboxes.get(usize::from(token.shard));
        let Some(inbox) = inbox.filter(|inbox| inbox.pulse.is_blocked()) else { return Ok(()) };
        if self.gate.resume.is_some_and(|limits| inbox.pulse.silence() < limits.blocked_wait) {
            return Err(ShardBlocked::TryAgain);
        }
        inbox.abandon(*token);
        Err(ShardBlocked::Abandoned)
    }

    /// Why this node cannot resume a session of another process.
    #[cfg_attr(not(feature = "cluster"), expect(unused_variables, reason = "there are no other nodes"))]
    pub(crate) fn reason_of_other_process(&self, process: u64) -> ResumeReason {
        #[cfg(feature = "cluster")]
        if self.cluster.get().is_some_and(|cluster| cluster.has_node(dunlin_ids::NodeId(process))) {
            return ResumeReason::OtherGate;
        }
        ResumeReason::GateLost
    }
}
