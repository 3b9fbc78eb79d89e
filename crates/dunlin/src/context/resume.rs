//! Session resumption: its settings, and the generation and checking of resume tokens.

use std::fmt;
use std::time::Duration;

use dunlin_wire::resume::ResumeReason;
use rustls::crypto::SecureRandom;

use super::AppContext;
use crate::context::ms;
use crate::edge::{Secret, Token};
use crate::session::proof::Policy;

/// Lets clients resume their sessions after a disconnect.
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
#[doc(alias = "Reconnection", alias = "Recovery")]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resume {
    /// See [`grace`](Self::grace()).
    pub grace: Duration,
    /// See [`blocked_wait`](Self::blocked_wait()).
    pub blocked_wait: Option<Duration>,
    /// See [`replay_bytes_max`](Self::replay_bytes_max()).
    pub replay_bytes_max: usize,
    /// See [`detached_max`](Self::detached_max()).
    pub detached_max: usize,
    /// See [`detached_bytes_max`](Self::detached_bytes_max()).
    pub detached_bytes_max: usize,
    /// See [`trust_reloads`](Self::trust_reloads).
    pub trusts_reloads: bool,
    /// See [`public_url`](Self::public_url()).
    pub public_url: Option<String>,
}

impl Default for Resume {
    fn default() -> Self {
        Self {
            grace: Duration::from_secs(60),
            blocked_wait: None,
            replay_bytes_max: 128 * 1024,
            detached_max: 250_000,
            detached_bytes_max: 256 * 1024 * 1024,
            trusts_reloads: false,
            public_url: None,
        }
    }
}

impl Resume {
    /// Sets how long a detached session waits for its client. Default 60 s, enough for a tunnel or a network
    /// switch.
    #[doc(alias = "reconnect_timeout")]
    #[must_use]
    pub const fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets how long a shard may be blocked before its reconnecting clients get new sessions, as if their
    /// gate had crashed. Until then they must retry, because only the shard can hand a session over.
    ///
    /// The default is how long any silent client keeps its session: two and a half heartbeat intervals plus
    /// the [grace period](Self::grace). Shorten it if a fast reconnect matters more than keeping the session.
    /// The effective minimum is one second.
    #[must_use]
    pub const fn blocked_wait(mut self, wait: Duration) -> Self {
        self.blocked_wait = Some(wait);
        self
    }

    /// Sets the size of each client's replay buffer, which keeps packets until the client acknowledges them.
    /// A full buffer drops its oldest pushes. Default 128 KiB.
    #[must_use]
    pub const fn replay_bytes_max(mut self, bytes: usize) -> Self {
        self.replay_bytes_max = bytes;
        self
    }

    /// Limits the number of detached sessions. Beyond it, the one detached longest ends. Default 250,000.
    #[must_use]
    pub const fn detached_max(mut self, count: usize) -> Self {
        self.detached_max = count;
        self
    }

    /// Limits the bytes stored for all detached sessions. Beyond it, the one detached longest ends. Default
    /// 256 MiB.
    #[must_use]
    pub const fn detached_bytes_max(mut self, bytes: usize) -> Self {
        self.detached_bytes_max = bytes;
        self
    }

    /// Lets a reloaded page skip the validators if its credentials are unchanged, and keep a handler's login.
    /// Use it if the page's credential is single-use, such as a ticket in the URL.
    ///
    /// **The tab's next user can then inherit the previous user's session**, so a logout must close it.
    ///
    /// A duplicated tab that presents the first tab's token takes the session, as in a reload. The first tab
    /// is kicked with `moved`, and starts a new one. A session that can't move closes as soon as a page
    /// requests it from another gate, before that page is validated.
    #[must_use]
    pub const fn trust_reloads(mut self) -> Self {
        self.trusts_reloads = true;
        self
    }

    /// Sets this gate's direct address, such as `wss://gate-2.game.example/`. Reconnecting clients try it
    /// before the load balancer, so that they reach the gate that owns their session.
    #[must_use]
    pub fn public_url(mut self, url: impl Into<String>) -> Self {
        self.public_url = Some(url.into());
        self
    }
}

/// Describes a resumed session to [`App::on_resumed`](crate::App::on_resumed) hooks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resumed {
    /// The number of pushes that the client missed.
    pub lost: u64,
    /// The number of packets that were resent.
    pub replayed: u64,
    /// Whether the client is a reloaded page, which has lost everything that was sent before.
    pub is_reloaded: bool,
    /// How long the client was away, or `None` if it reconnected before the server noticed the disconnect.
    pub away: Option<Duration>,
}

/// One shard's share of the [`Resume`] limits, in the units that `edge/` uses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResumeLimits {
    pub(crate) grace_ms: u64,
    blocked_wait: Duration,
    pub(crate) replay_bytes_max: usize,
    pub(crate) detached_max: usize,
    pub(crate) detached_bytes_max: u64,
    trusts_reloads: bool,
}

impl ResumeLimits {
    pub(super) fn new(resume: &Resume, heartbeat_interval: Duration, shard_count: usize) -> Self {
        let silent_client_time = (heartbeat_interval.saturating_mul(5) / 2).saturating_add(resume.grace);
        let shard_count = shard_count.max(1);
        Self {
            grace_ms: ms(resume.grace),
            blocked_wait: resume.blocked_wait.unwrap_or(silent_client_time),
            replay_bytes_max: resume.replay_bytes_max,
            detached_max: resume.detached_max.div_ceil(shard_count),
            detached_bytes_max: resume.detached_bytes_max.div_ceil(shard_count) as u64,
            trusts_reloads: resume.trusts_reloads,
        }
    }
}

/// What a resuming client receives while its session's shard is blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShardBlocked {
    /// A 503. The client keeps its session.
    TryAgain,
    /// A new session. The shard ends the old one when it runs again.
    Abandoned,
}

pub(crate) struct Tokens {
    random: &'static dyn SecureRandom,
    /// Identifies the process outside a cluster.
    process: u64,
}

impl Tokens {
    pub(crate) fn new() -> Self {
        let random = dunlin_files::crypto_provider().secure_random;
        Self { random, process: fastrand::u64(1..) }
    }

    /// Returns `None` if the system's random number generator fails.
    pub(crate) fn secret(&self) -> Option<Secret> {
        self.random_bytes().map(Secret::new)
    }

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
    pub(crate) fn proof_policy(&self) -> Policy {
        Policy { trusts_reloads: self.gate.resume.is_some_and(|limits| limits.trusts_reloads) }
    }

    /// Returns the ID that this process puts in tokens: its node ID, or a random one outside a cluster.
    pub(crate) fn process_id(&self) -> u64 {
        self.cluster.get().map_or(self.tokens.process, |cluster| cluster.id().0)
    }

    /// Whether this node can look up a token's session.
    pub(crate) fn can_find(&self, token: &Token) -> bool {
        token.process == self.process_id()
            || self.gate_cluster.get().is_some_and(|cluster| cluster.can_find(token))
    }

    /// Checks that the token's shard can serve a resuming client. Abandons the session once the shard has
    /// been blocked for [`Resume::blocked_wait`].
    ///
    /// A request must not be queued for a blocked shard. Its sender would give up, and the shard would later
    /// hand the session to a connection or gate that is no longer waiting for it.
    pub(crate) fn check_shard(&self, token: &Token) -> Result<(), ShardBlocked> {
        let Some(inbox) = self.inboxes.get(usize::from(token.shard)) else { return Ok(()) };
        if !inbox.pulse.is_blocked() {
            return Ok(());
        }

        if self.gate.resume.is_some_and(|limits| inbox.pulse.silence() < limits.blocked_wait) {
            return Err(ShardBlocked::TryAgain);
        }
        inbox.abandon(*token);
        Err(ShardBlocked::Abandoned)
    }

    pub(crate) fn reason_of_other_process(&self, process: u64) -> ResumeReason {
        if self.cluster.get().is_some_and(|cluster| cluster.has_node(dunlin_ids::NodeId(process))) {
            return ResumeReason::OtherGate;
        }
        ResumeReason::GateLost
    }
}
