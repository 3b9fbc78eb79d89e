//! Opening a connection: name lookup, TCP, TLS and the WebSocket upgrade. The protocol's own handshake
//! follows in [`crate::connection`].

use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use dunlin_wire::ClientConfig;
use dunlin_wire::login::put_manual;
use dunlin_wire::ws::{HEAD_LEN_MAX, UpgradeRequest, encode_request, parse_response, websocket_key};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::connection::Connection;
use crate::credentials::Credential;
use crate::deadline::{deadline_after, within};
use crate::dial::dial;
use crate::error::ConnectError;
use crate::gather::Found;
use crate::link::{Io, Link};
use crate::session::{Identity, Session};
use crate::tls::{TlsConfig, open_tls};
use crate::url::Address;

/// An application-supplied replacement for TCP and TLS.
pub(crate) type Dialer = Arc<dyn Fn() -> Dialing + Send + Sync>;
type Dialing = Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send>>;

/// Settings for all connections of a client.
pub(crate) struct Connector {
    pub(crate) address: Address,
    /// `None` for addresses without TLS.
    pub(crate) tls: Option<TlsConfig>,
    pub(crate) dialer: Option<Dialer>,
    pub(crate) headers: Vec<(String, Credential<String>)>,
    pub(crate) origin: Option<String>,
    /// Its `user` is replaced by `self.user`.
    pub(crate) protocol: ClientConfig,
    /// `None` if `protocol` contains the identity, or there is none.
    pub(crate) identity: Option<Identity>,
    /// Whether the client resumes its session after a disconnect.
    pub(crate) is_resumable: bool,
    /// Whether the client reconnects to log in another user, which counts as a manual login.
    pub(crate) is_next_user: bool,
    /// Whether the client follows invitations to the gate of a room.
    pub(crate) gathers: bool,
    pub(crate) user: Credential<Value>,
    pub(crate) timeout: Duration,
    /// Maximum length of one read.
    pub(crate) read_len_max: usize,
}

impl fmt::Debug for Connector {
    // Handshake data and headers may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("address", &self.address).finish_non_exhaustive()
    }
}

/// A connection attempt. Boxed so that it isn't recompiled in every calling crate.
type Connecting<'a> = Pin<Box<dyn Future<Output = Result<Connection, ConnectError>> + Send + 'a>>;

impl Connector {
    /// Opens a connection and performs the handshake, both within the timeout and `time_max`.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: dropping the future closes the socket.
    pub(crate) fn connect<'a>(
        &'a self,
        kept: &'a mut Option<Session>,
        hint: Option<String>,
        time_max: Option<Duration>,
    ) -> Connecting<'a> {
        Self::within_timeout(time_max.map_or(self.timeout, |max| max.min(self.timeout)), async move {
            // Fetch credentials first, because opening the socket starts the server's handshake timeout.
            let user = self.user.get().await?;
            let headers = self.obtain_headers().await?;
            // The session's gate may have a direct address. Try it only once, since the gate may be gone.
            let gate = kept.as_mut().and_then(|session| session.take_gate(&self.address));
            let address = gate.as_ref().unwrap_or(&self.address);
            let hinted = hint.map(|hint| address.with_hint(&hint));
            let link = self.open_link(hinted.as_ref().unwrap_or(address), &headers).await?;
            self.shake_hands(link, user, kept).await
        })
    }

    /// Like [`Connector::connect`], but over an open stream. The caller is responsible for TLS.
    pub(crate) fn connect_over(&self, io: Box<dyn Io>) -> Connecting<'_> {
        Self::within_timeout(self.timeout, async move {
            let user = self.user.get().await?;
            let headers = self.obtain_headers().await?;
            let link = self.link_over(io, &self.address, &headers).await?;
            self.shake_hands(link, user, &mut None).await
        })
    }

    /// Same as [`Connector::connect`], over the link of a probe.
    pub(crate) fn switch<'a>(&'a self, found: Found, kept: &'a mut Option<Session>) -> Connecting<'a> {
        Self::within_timeout(self.timeout, self.shake_hands(found.link, found.user, kept))
    }

    fn within_timeout<'a>(
        timeout: Duration,
        connecting: impl Future<Output = Result<Connection, ConnectError>> + Send + 'a,
    ) -> Connecting<'a> {
        Box::pin(async move {
            let timed_out = || Err(ConnectError::TimedOut { timeout });
            within(deadline_after(timeout), connecting).await.unwrap_or_else(timed_out)
        })
    }

    pub(crate) async fn obtain_headers(&self) -> Result<Vec<(&str, String)>, ConnectError> {
        let mut headers = Vec::with_capacity(self.headers.len());
        for (name, value) in &self.headers {
            headers.push((name.as_str(), value.get().await?));
        }
        Ok(headers)
    }

    /// Opens a link that is ready for the protocol's handshake. The caller sets the deadline.
    pub(crate) async fn open_link(
        &self,
        address: &Address,
        headers: &[(&str, String)],
    ) -> Result<Link, ConnectError> {
        let Address { host, port, .. } = address;
        let unreachable = |source| ConnectError::Tcp { host: host.clone(), port: *port, source };
        let io = if let Some(dialer) = &self.dialer {
            dialer().await.map_err(unreachable)?
        } else {
            let tcp = dial(host, *port).await.map_err(unreachable)?;
            match &self.tls {
                None => Box::new(tcp),
                Some(config) => open_tls(tcp, host, config).await?,
            }
        };
        self.link_over(io, address, headers).await
    }

    async fn link_over(
        &self,
        mut io: Box<dyn Io>,
        address: &Address,
        headers: &[(&str, String)],
    ) -> Result<Link, ConnectError> {
        let mut received = Vec::new();
        if address.is_websocket {
            received = self.upgrade(&mut io, address, headers).await?;
        }
        Ok(Link::new(io, address.is_websocket, &received, self.read_len_max))
    }

    async fn shake_hands(
        &self,
        link: Link,
        user: Value,
        kept: &mut Option<Session>,
    ) -> Result<Connection, ConnectError> {
        let mut protocol = ClientConfig { user, ..self.protocol.clone() };
        if self.is_next_user {
            put_manual(&mut protocol.sys, true);
        }
        Session::prepare(kept, protocol, self.identity.as_ref(), self.is_resumable)?;

        let mut connection = Connection::establish(link, kept).await?;
        if self.is_next_user {
            connection.end_manual_login();
        }
        Ok(connection)
    }

    /// Performs the WebSocket upgrade. Returns the bytes after the server's response head.
    async fn upgrade(
        &self,
        io: &mut Box<dyn Io>,
        address: &Address,
        headers: &[(&str, String)],
    ) -> Result<Vec<u8>, ConnectError> {
        let key = websocket_key(fastrand::u128(..).to_ne_bytes());
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let request = UpgradeRequest {
            host: &address.host_header(),
            path: &address.path,
            key: &key,
            origin: self.origin.as_deref(),
            headers: &headers,
        };

        let mut bytes = Vec::new();
        encode_request(&request, &mut bytes).map_err(ConnectError::UpgradeRequest)?;
        io.write_all(&bytes).await.map_err(ConnectError::Lost)?;
        io.flush().await.map_err(ConnectError::Lost)?;

        bytes.clear();
        loop {
            // Bounded: the parser returns an error for a head longer than HEAD_LEN_MAX.
            bytes.reserve(HEAD_LEN_MAX / 4);
            let len = io.read_buf(&mut bytes).await.map_err(ConnectError::Lost)?;
            if len == 0 {
                return Err(ConnectError::Lost(io::ErrorKind::UnexpectedEof.into()));
            }
            if let Some((head, head_len)) = parse_response(&bytes).map_err(ConnectError::UpgradeHttp)? {
                head.check_response(&key).map_err(ConnectError::Upgrade)?;
                bytes.drain(..head_len);
                return Ok(bytes);
            }
        }
    }
}
