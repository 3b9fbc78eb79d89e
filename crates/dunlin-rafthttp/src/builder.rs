//! [`Builder`]: configures and starts a [`Transport`].

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::config::Config;
use crate::core::{ClusterId, GroupId, MemberId, PeerUrls, ServerVersion, UnknownPeers, UrlError};
use crate::limits::RaftLimits;
use crate::logged::Logged;
use crate::net::tls::PeerTls;
use crate::node::Node;
use crate::raft::Raft;
use crate::transport::Transport;

/// Configures a [`Transport`].
#[derive(Debug, Clone)]
pub struct Builder {
    config: Config,
    is_plain_text: bool,
}

/// Why a transport cannot start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Neither TLS nor plain text was chosen.
    #[error(
        "no transport security configured: use TLS (`tls`), or plain text on a trusted network (`plain_text`)"
    )]
    NoSecurity,
}

impl Builder {
    pub(crate) fn new(id: MemberId, cluster_id: ClusterId) -> Self {
        Self { config: Config::new(id, cluster_id), is_plain_text: false }
    }

    /// Sets the URLs that this member advertises, so that peers that don't know it yet can connect to it.
    /// Without them, a member that missed this one's addition can't follow it as the leader. Default: none,
    /// for which [`start`](Self::start) logs a warning.
    ///
    /// # Errors
    ///
    /// Returns [`UrlError`] for the first invalid URL.
    pub fn urls<'a>(mut self, urls: impl IntoIterator<Item = &'a str>) -> Result<Self, UrlError> {
        self.config.urls = Some(PeerUrls::new(urls)?);
        Ok(self)
    }

    /// Sets the Raft group's identity, if already known. Members of different groups reject each other.
    /// Default: unknown until [`Transport::set_group`] is called.
    #[must_use]
    pub const fn group(mut self, group: Option<GroupId>) -> Self {
        self.config.group = group;
        self
    }

    /// Pins a peer's URLs, overriding any that it is added or updated with. Use this when a member has moved
    /// but the group still has its old addresses.
    #[must_use]
    pub fn pinned_urls(mut self, id: MemberId, urls: PeerUrls) -> Self {
        self.config.pinned_urls.insert(id, urls);
        self
    }

    /// Sets the advertised server version. etcd peers reject unknown versions and those below 3.0. Default:
    /// [`ServerVersion::ANNOUNCED_DEFAULT`].
    #[must_use]
    pub fn server_version(mut self, version: ServerVersion) -> Self {
        self.config.local.versions.server = version;
        self
    }

    /// Sets which unknown peers may send leader and candidate messages. The default,
    /// [`UnknownPeers::Announced`], requires new members to advertise their URLs. Use [`UnknownPeers::Any`]
    /// for peers that never do.
    #[must_use]
    pub const fn unknown_peers(mut self, unknown_peers: UnknownPeers) -> Self {
        self.config.unknown_peers = unknown_peers;
        self
    }

    /// Sets the connect timeout. Default: [`DIAL_TIMEOUT`](crate::limits::DIAL_TIMEOUT).
    #[must_use]
    pub const fn dial_timeout(mut self, limit: Duration) -> Self {
        self.config.dial_timeout = limit;
        self
    }

    /// Sets the response timeout for a posted message. For a snapshot, it starts after the upload. Default:
    /// [`POST_TIMEOUT`](crate::limits::POST_TIMEOUT).
    #[must_use]
    pub const fn post_timeout(mut self, limit: Duration) -> Self {
        self.config.post_timeout = limit;
        self
    }

    /// Sets how long a connection may go without traffic before it is closed. Streams send three link
    /// heartbeats per timeout period. Default: [`SOCKET_TIMEOUT`](crate::limits::SOCKET_TIMEOUT).
    #[must_use]
    pub const fn socket_timeout(mut self, limit: Duration) -> Self {
        self.config.socket_timeout = limit;
        self
    }

    /// Sets the initial and maximum backoff for redialing a stream. Default:
    /// [`REDIAL_PAUSE_MIN`](crate::limits::REDIAL_PAUSE_MIN) and
    /// [`REDIAL_PAUSE_MAX`](crate::limits::REDIAL_PAUSE_MAX).
    #[must_use]
    pub const fn redial_pauses(mut self, min: Duration, max: Duration) -> Self {
        self.config.redial_pause_min = min;
        self.config.redial_pause_max = max;
        self
    }

    /// Sets the limits on incoming and outgoing messages. Default: [`RaftLimits::DEFAULT`].
    #[must_use]
    pub const fn limits(mut self, limits: RaftLimits) -> Self {
        self.config.limits = limits;
        self
    }

    /// Sets the directory for received snapshots. By default, snapshots that include a database are rejected.
    #[must_use]
    pub fn snapshot_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.config.snapshot_dir = Some(dir.into());
        self
    }

    /// Limits the total rate of snapshot database transfers to all peers, in bytes per second, to leave
    /// network and disk bandwidth for other messages. After an idle period, a sixteenth of this amount may be
    /// sent in a burst. `None` disables the limit. Default:
    /// [`SNAPSHOT_BYTES_PER_SEC_MAX_DEFAULT`](crate::limits::SNAPSHOT_BYTES_PER_SEC_MAX_DEFAULT).
    #[must_use]
    pub const fn snapshot_bytes_per_sec_max(mut self, limit: Option<NonZeroU64>) -> Self {
        self.config.snapshot_bytes_per_sec_max = limit;
        self
    }

    /// Uses TLS for all connections, and identifies each peer by its certificate. URLs must begin with
    /// `https`.
    #[must_use]
    pub fn tls(mut self, tls: PeerTls) -> Self {
        self.config.tls = Some(tls);
        self
    }

    /// Uses plaintext connections, so anyone who can reach the port can impersonate any member. Intended for
    /// tests and private networks: the built-in server rejects peers with public addresses.
    #[must_use]
    pub const fn plain_text(mut self) -> Self {
        self.is_plain_text = true;
        self
    }

    /// Starts the transport on the current tokio runtime. The caller then adds peers and serves it on a
    /// listener.
    ///
    /// # Errors
    ///
    /// Returns [`StartError`] if no transport security was chosen.
    pub fn start(self, raft: impl Raft) -> Result<Transport, StartError> {
        if self.config.tls.is_none() && !self.is_plain_text {
            return Err(StartError::NoSecurity);
        }
        if self.config.urls.is_none() {
            tracing::warn!(
                member = %Logged(self.config.id),
                "this Raft member advertises no URLs, so members that miss its addition can't follow it; set \
                 `Builder::urls`"
            );
        }
        Ok(Transport::new(Node::new(self.config, Arc::new(raft))))
    }
}
