//! Configures a client before it connects.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dunlin_net::masked_url;
use dunlin_wire::api::put_version;
use dunlin_wire::login::{CAP_CONFIRM, EXPIRES_ROUTE};
use dunlin_wire::{CAP_RENEW, ClientConfig, ClientSys};
#[cfg(feature = "tls")]
use rustls_pki_types::CertificateDer;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

use crate::client::{Client, Settings};
use crate::client_shared::ClientShared;
use crate::command::CommandQueues;
use crate::connect::{Connector, Dialer};
use crate::connection::Connection;
use crate::credentials::Credential;
use crate::driver::Driver;
use crate::error::{BoxError, ConnectError};
use crate::limits::{
    COMMAND_QUEUE_DEFAULT, CONNECT_TIMEOUT_DEFAULT, PUSH_QUEUE_DEFAULT, READ_LEN_DEFAULT,
    REQUEST_TIMEOUT_DEFAULT,
};
use crate::link::Io;
use crate::push::{PushQueue, Pushes};
use crate::reconnect::Reconnect;
use crate::renewal::Renewal;
use crate::session::Identity;
use crate::sync::TimeOfDay;
use crate::tls::TlsSettings;
use crate::url::Address;
use crate::users::USER_CAPS;

/// Builds a [`Client`]. Only the address is required.
///
/// # Examples
///
/// ```
/// # async fn run(token: &str) -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// use dunlin_client::Client;
///
/// let client = Client::builder("wss://play.example/")
///     .user(serde_json::json!({ "token": token }))
///     .request_timeout(Duration::from_secs(5))
///     .connect()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "a builder does nothing before `connect`"]
pub struct ClientBuilder {
    url: String,
    protocol: ClientConfig,
    /// Whether the caller supplied `protocol`, with or without a client identity.
    has_own_protocol: bool,
    user: Credential<Value>,
    api_version: Option<String>,
    connect_timeout: Duration,
    request_timeout: Duration,
    reconnect: Option<Reconnect>,
    is_resumable: bool,
    gathers: bool,
    tls: TlsSettings,
    dialer: Option<Dialer>,
    headers: Vec<(String, Credential<String>)>,
    origin: Option<String>,
    command_queue: usize,
    push_queue: PushQueue,
    read_len_max: usize,
    shared: Arc<ClientShared>,
}

impl fmt::Debug for ClientBuilder {
    // Handshake data and headers may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("url", &masked_url(&self.url)).finish_non_exhaustive()
    }
}

impl ClientBuilder {
    pub(crate) fn new(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            protocol: ClientConfig::default(),
            has_own_protocol: false,
            user: Credential::Fixed(Value::Null),
            api_version: None,
            connect_timeout: CONNECT_TIMEOUT_DEFAULT,
            request_timeout: REQUEST_TIMEOUT_DEFAULT,
            reconnect: Some(Reconnect::full_jitter(Duration::from_millis(500), Duration::from_secs(30))),
            is_resumable: true,
            gathers: true,
            tls: TlsSettings::default(),
            dialer: None,
            headers: Vec::new(),
            origin: None,
            command_queue: COMMAND_QUEUE_DEFAULT,
            push_queue: PushQueue { len: PUSH_QUEUE_DEFAULT, has_backpressure: false },
            read_len_max: READ_LEN_DEFAULT,
            shared: Arc::new(ClientShared::new()),
        }
    }

    /// Application data for the handshake, such as a login token. None by default.
    #[doc(alias = "auth", alias = "credentials")]
    pub fn user(mut self, user: Value) -> Self {
        self.user = Credential::Fixed(user);
        self
    }

    /// Like [`ClientBuilder::user`], but calls a function before each connection. Use it for tokens that
    /// expire. The call counts toward [`ClientBuilder::connect_timeout`]. An error is reported as
    /// [`ConnectError::Credentials`], which a reconnecting client retries.
    ///
    /// The function is also called to renew a login before it expires.
    ///
    /// ```
    /// # async fn fetch_token() -> std::io::Result<String> { Ok("t".to_owned()) }
    /// let builder = dunlin_client::Client::builder("wss://play.example/")
    ///     .user_with(|| async { Ok(serde_json::json!({ "token": fetch_token().await? })) });
    /// ```
    #[doc(alias = "get_token")]
    pub fn user_with<F, Fut>(mut self, user: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Value, BoxError>> + Send + 'static,
    {
        self.user = Credential::obtained_by(user);
        self
    }

    /// Calls `clear_cache` when a gate rejects a token because it's older than a recheck of its user. The
    /// client then retries, so [`user_with`](Self::user_with) must not return the same token again. The
    /// callback must not block.
    pub fn on_stale_token(self, clear_cache: impl Fn() + Send + Sync + 'static) -> Self {
        self.shared.stale_token_hook.set(Arc::new(clear_cache));
        self
    }

    /// Sets the application API version that this client was built for, such as the output of `gen id`. The
    /// server counts clients per version, and [`Client::outdated`] reports when the server doesn't support
    /// this one.
    pub fn api(mut self, version: &str) -> Self {
        self.api_version = Some(version.to_owned());
        self
    }

    /// Sets the wall clock that [`Synced::now`](crate::Synced::now) uses to detect device sleep. Defaults to
    /// the system clock, or to none while tokio's time is paused.
    pub fn time_of_day(self, read: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        self.shared.mirrors.set_time_of_day(TimeOfDay::new(read));
        self
    }

    /// Sets the client type, version and capabilities sent in the handshake. The default is a dunlin client
    /// that supports error flags, UTF-8 and compressed bodies. Don't add capabilities that this crate doesn't
    /// implement.
    pub fn sys(mut self, sys: ClientSys) -> Self {
        self.protocol.sys = sys;
        self
    }

    /// Replaces all protocol settings, including application data and timeouts. The handshake sends
    /// `config.sys` unchanged, so a gate can only recognize reconnects if `config` includes a client
    /// identity.
    pub fn protocol(mut self, config: ClientConfig) -> Self {
        self.user = Credential::Fixed(config.user.clone());
        self.connect_timeout = Duration::from_millis(config.handshake_timeout_ms);
        self.request_timeout = Duration::from_millis(config.request_timeout_ms);
        self.protocol = config;
        self.has_own_protocol = true;
        self
    }

    /// Timeout for connecting, from the name lookup to the server's handshake. 10 seconds by default.
    pub const fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Timeout for requests that don't set their own. 10 seconds by default.
    pub const fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Sets how the client reconnects when the connection drops or is temporarily rejected. By default, it
    /// backs off from 0.5 to 30 s, and never gives up.
    pub const fn reconnect(mut self, reconnect: Reconnect) -> Self {
        self.reconnect = Some(reconnect);
        self
    }

    /// Closes the client when its connection drops, instead of reconnecting.
    pub const fn without_reconnect(mut self) -> Self {
        self.reconnect = None;
        self
    }

    /// Starts a new session after each reconnect. By default, the client resumes its session if the server
    /// can: pending requests get their responses on the next connection, new calls wait for it, and no push
    /// is lost unless [`Client::resumed`] says so.
    pub const fn without_resume(mut self) -> Self {
        self.is_resumable = false;
        self
    }

    /// Sets whether the client moves its session to the host of a room that gathers its members. The client
    /// probes for that node with a second WebSocket and switches without a state change. On by default, but
    /// has no effect over TCP or if the client doesn't [resume](Self::without_resume) its session.
    #[doc(alias = "colocate")]
    pub const fn gather(mut self, is_on: bool) -> Self {
        self.gathers = is_on;
        self
    }

    /// Maximum length of a packet body from the server, both compressed and decompressed. 16 MiB - 1 by
    /// default.
    pub const fn body_len_max(mut self, len: usize) -> Self {
        self.protocol.body_len_max = len;
        self.protocol.inflated_len_max = len;
        self
    }

    /// Maximum length of a packet body to the server. 16 MiB - 1 by default. A dunlin gate's own limit
    /// applies too, so set this only for other servers (nano accepts 64 KiB).
    pub const fn send_body_len_max(mut self, len: usize) -> Self {
        self.protocol.body_len_out_max = len;
        self
    }

    /// Maximum number of in-flight requests. 1024 by default.
    pub const fn in_flight_max(mut self, count: usize) -> Self {
        self.protocol.in_flight_max = count;
        self
    }

    /// Number of calls that can be queued for the connection; further callers wait. 256 by default, at
    /// least 1.
    pub const fn command_queue(mut self, len: usize) -> Self {
        self.command_queue = len;
        self
    }

    /// Push queue capacity for subscriptions created after this call, at least 1. 16,384 by default.
    pub const fn push_queue(mut self, len: usize) -> Self {
        self.push_queue.len = len;
        self
    }

    /// Applies backpressure instead of dropping pushes, for subscriptions created after this call. While a
    /// push queue is full, the client reads nothing, not even responses, and the server treats it as a slow
    /// client. The connection closes if it stays blocked for more than two heartbeat intervals.
    pub const fn push_backpressure(mut self) -> Self {
        self.push_queue.has_backpressure = true;
        self
    }

    /// Maximum length of one read, and of the read buffer, which grows with the traffic. 16 KiB by default,
    /// at least 1.
    pub const fn read_buffer(mut self, len: usize) -> Self {
        self.read_len_max = len;
        self
    }

    /// Adds a header to the WebSocket upgrade, such as `Authorization`.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), Credential::Fixed(value.to_owned())));
        self
    }

    /// Like [`ClientBuilder::header`], but gets the value from a callback, as [`ClientBuilder::user_with`]
    /// does.
    pub fn header_with<F, Fut>(mut self, name: &str, value: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<String, BoxError>> + Send + 'static,
    {
        self.headers.push((name.to_owned(), Credential::obtained_by(value)));
        self
    }

    /// The `Origin` header of the WebSocket upgrade. None by default, since the client is not a browser.
    pub fn origin(mut self, origin: &str) -> Self {
        self.origin = Some(origin.to_owned());
        self
    }

    /// Trusts a root certificate in addition to the public ones. Has no effect after
    /// [`ClientBuilder::tls_config`].
    #[cfg(feature = "tls")]
    pub fn root_certificate(mut self, root: CertificateDer<'static>) -> Self {
        self.tls.add_root(root);
        self
    }

    /// Replaces the TLS settings, including the trusted root certificates.
    #[cfg(feature = "tls")]
    pub fn tls_config(mut self, config: Arc<rustls::ClientConfig>) -> Self {
        self.tls = TlsSettings::Custom(config);
        self
    }

    /// Uses `dial` to open each connection's stream, for example through a tunnel or to an in-process node.
    /// The address selects WebSocket or plain packets; the stream is responsible for TLS.
    pub fn dial_with<F, Fut, S>(mut self, dial: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        self.dialer = Some(Arc::new(move || {
            let dialing = dial();
            Box::pin(async move { Ok(Box::new(dialing.await?) as Box<dyn Io>) })
        }));
        self
    }

    /// Subscribes to a route's pushes before connecting, so you don't miss one sent right after the
    /// handshake.
    pub fn subscribe(&mut self, route: &str) -> Pushes {
        self.shared.subscriptions.subscribe(Some(route), self.push_queue)
    }

    /// Like [`ClientBuilder::subscribe`], but for all routes.
    pub fn subscribe_all(&mut self) -> Pushes {
        self.shared.subscriptions.subscribe(None, self.push_queue)
    }

    /// Connects and performs the handshake. Requires a tokio runtime with I/O and time enabled. The first
    /// connection is not retried: a client only reconnects once it has been connected.
    ///
    /// # Errors
    ///
    /// [`ConnectError`] names the step that failed.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: dropping the future closes the socket.
    pub async fn connect(self) -> Result<Client, ConnectError> {
        let connector = self.connector()?;
        let connection = connector.connect(&mut None, None, None).await?;
        Ok(self.start(connector, connection))
    }

    /// Connects over an open stream, such as a Unix socket, a tunnel or an in-memory pipe. The address
    /// selects WebSocket or plain packets; the stream is responsible for TLS. Reconnects open a socket to the
    /// address, unless [`ClientBuilder::dial_with`] is set.
    ///
    /// # Errors
    ///
    /// [`ConnectError`] names the step that failed.
    ///
    /// # Cancel safety
    ///
    /// Cancel safe: dropping the future closes the stream.
    pub async fn connect_over<S>(self, stream: S) -> Result<Client, ConnectError>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let connector = self.connector()?;
        let connection = connector.connect_over(Box::new(stream)).await?;
        Ok(self.start(connector, connection))
    }

    /// Whether the client has credentials that can extend a login: a callback's, or a cookie.
    fn may_renew(&self) -> bool {
        self.user.is_obtained() || !self.headers.is_empty()
    }

    fn connector(&self) -> Result<Connector, ConnectError> {
        let address = Address::parse(&self.url)?;
        let tls = if address.is_tls { Some(self.tls.build()?) } else { None };

        let mut protocol = self.protocol.clone();
        // The connector's timeout covers all steps, so the protocol's must not fire first.
        protocol.handshake_timeout_ms = u64::MAX;
        let takes_caps = !self.has_own_protocol && !protocol.sys.caps.is_empty();
        if takes_caps && self.may_renew() {
            protocol.sys.caps.push(CAP_RENEW.to_owned());
        }
        if takes_caps {
            protocol.sys.caps.extend(USER_CAPS.map(str::to_owned));
            protocol.sys.caps.push(CAP_CONFIRM.to_owned());
        }
        if let Some(version) = &self.api_version {
            put_version(&mut protocol.sys, version);
        }

        let is_resumable = self.is_resumable && self.reconnect.is_some();
        Ok(Connector {
            gathers: self.gathers && is_resumable && address.is_websocket,
            address,
            tls,
            dialer: self.dialer.clone(),
            headers: self.headers.clone(),
            origin: self.origin.clone(),
            identity: if self.has_own_protocol { None } else { Some(Identity::new()) },
            is_resumable,
            is_next_user: false,
            protocol,
            user: self.user.clone(),
            timeout: self.connect_timeout,
            read_len_max: self.read_len_max,
        })
    }

    fn start(self, connector: Connector, connection: Connection) -> Client {
        let (command_sender, commands) = mpsc::channel(self.command_queue.max(1));
        let (check_sender, checks) = mpsc::channel(1);
        let settings = Settings {
            request_timeout: self.request_timeout,
            push_queue: self.push_queue,
            body_len_out_max: self.protocol.body_len_out_max,
        };

        let may_renew = self.may_renew();
        let shared = self.shared;
        shared.set_user(connector.user.clone());
        Driver::announce(&shared, &connection, 1);

        let queues = CommandQueues { commands, checks };
        let reconnect = self.reconnect;
        let own_commands = command_sender.downgrade();
        let driver = Driver {
            connector,
            reconnect,
            queues,
            own_commands,
            shared: Arc::clone(&shared),
            timed_out_at: None,
        };

        let client = Client::new(command_sender, check_sender, Arc::clone(&shared), settings);
        if may_renew {
            let queue = PushQueue { len: PUSH_QUEUE_DEFAULT, has_backpressure: false };
            let expiries = shared.subscriptions.subscribe(Some(EXPIRES_ROUTE), queue);
            tokio::spawn(Renewal { client: client.downgrade(), shared, expiries }.run());
        }
        tokio::spawn(driver.run(connection));
        client
    }
}
