//! Opens connections to the first responsive, writable address, rereading all files each time.
//!
//! The driver can try multiple hosts itself, but its timeout only covers the TCP handshake, which a frozen
//! server's kernel still completes.

use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::{chain, read_text, trimmed};
use dunlin_net::LogLimit;
use tokio::net::lookup_host;
use tokio::task::{AbortHandle, block_in_place, spawn_blocking};
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config};

use crate::config::UrlSource;
use crate::error::{Failure, UrlError};
use crate::limits::{ADDRESS_TIME, CONNECT_TIME};
use crate::settings::{Server, Settings};
use crate::tls::Tls;
use crate::url::password_in;

pub(crate) struct Dialer {
    source: UrlSource,
    /// The last target that was read successfully.
    target: Arc<Target>,
    /// The server and address of the last connection, which is tried first.
    preferred: Option<Server>,
    /// The connect timeout when there is no other address to try.
    connect_time: Duration,
    unread: LogLimit<60>,
    skipped: LogLimit<60>,
}

/// A URL with the files that it names.
struct Target {
    settings: Settings,
    tls: Tls,
    /// The content of `.pgpass`, if the URL has no password.
    passwords: String,
}

/// An open connection.
pub(crate) struct Dialed {
    pub(crate) client: Client,
    /// Reads and writes the socket.
    pub(crate) task: AbortHandle,
    pub(crate) tls: Tls,
    pub(crate) server: Server,
    /// Host, port and database.
    pub(crate) place: Arc<str>,
}

impl Dialer {
    pub(crate) fn new(mut source: UrlSource) -> Result<Self, UrlError> {
        // A pipe can be read only once.
        if let UrlSource::File(path) = &source
            && !path.is_file()
        {
            source = UrlSource::Text(read_text(path)?);
        }

        let target = Arc::new(Target::read(&source)?);
        let Settings { servers, is_shuffled, .. } = &target.settings;
        let preferred = if *is_shuffled { fastrand::choice(servers).cloned() } else { None };
        let (unread, skipped) = Default::default();
        Ok(Self { source, target, preferred, connect_time: CONNECT_TIME, unread, skipped })
    }

    /// Creates a dialer for another pool, with its own single-address connect timeout.
    pub(crate) fn copy(&self, connect_time: Duration) -> Self {
        let source = self.source.clone();
        let target = self.target.clone();
        let preferred = self.preferred.clone();
        let (unread, skipped) = Default::default();
        Self { source, target, preferred, connect_time, unread, skipped }
    }

    /// The addresses of all hosts that resolve.
    #[cfg(feature = "registry")]
    pub(crate) async fn addresses(&self) -> Vec<std::net::SocketAddr> {
        let mut addresses = Vec::new();
        for server in &self.settings().servers {
            let found = self.target.look_up(server).await.unwrap_or_default();
            addresses.extend(
                found.iter().filter_map(|found| Some(std::net::SocketAddr::new(found.address?, found.port))),
            );
        }
        addresses
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.target.settings
    }

    /// Host, port and database of the first server.
    pub(crate) fn place(&self) -> Arc<str> {
        self.settings().servers.first().map(|server| self.target.place(server)).unwrap_or_default()
    }

    /// Tries each address once. If all fail, prefers the first non-retryable error.
    pub(crate) async fn dial(&mut self) -> Result<Dialed, Failure> {
        self.read_again().await;
        let target = self.target.clone();
        let mut failures = Vec::new();

        let mut servers: Vec<&Server> = target.settings.servers.iter().collect();
        let is_preferred = |server: &Server, preferred: &Server| {
            (&server.host, server.port) == (&preferred.host, preferred.port)
        };
        servers.sort_by_key(|server| !self.preferred.as_ref().is_some_and(|last| is_preferred(server, last)));

        for server in &servers {
            let mut addresses = match target.look_up(server).await {
                Ok(addresses) => addresses,
                Err(failure) => {
                    failures.push(failure);
                    continue;
                }
            };
            addresses.sort_by_key(|address| self.preferred.as_ref() != Some(address));
            let time = match (servers.len(), addresses.len()) {
                (1, 1) => self.connect_time,
                _ => target.settings.address_time.unwrap_or(ADDRESS_TIME),
            };
            for address in addresses {
                match target.connect(&address, time).await {
                    Ok(dialed) => {
                        self.prefer(address, &dialed, &failures);
                        return Ok(dialed);
                    }
                    Err(failure) => failures.push(failure),
                }
            }
        }

        Err(failures.into_iter().min_by_key(Failure::is_retryable).unwrap_or(Failure::Ended))
    }

    fn prefer(&mut self, address: Server, dialed: &Dialed, failures: &[Failure]) {
        // Names such as `localhost` often resolve to an address where nothing is listening.
        if self.target.settings.servers.len() > 1
            && let Some(failure) = failures.first()
            && self.skipped.admit().is_some()
        {
            tracing::warn!(
                database = &*dialed.place,
                error = chain(failure),
                "cannot use a database host; connected to another one"
            );
        }
        self.preferred = Some(address);
    }

    async fn read_again(&mut self) {
        let source = self.source.clone();
        match spawn_blocking(move || Target::read(&source)).await {
            Ok(Ok(target)) => self.target = Arc::new(target),
            Ok(Err(error)) if self.unread.admit().is_some() => tracing::warn!(
                error = chain(&error),
                hint = "fix them before the old password or certificate expires",
                "cannot reload the database connection files; new connections use their previous contents"
            ),
            _ => {}
        }
    }
}

impl Target {
    fn read(source: &UrlSource) -> Result<Self, UrlError> {
        let url = match source {
            UrlSource::Text(url) => url.clone(),
            UrlSource::File(path) => read_text(path)?,
        };
        let mut settings = Settings::parse(trimmed(&url), &|name| std::env::var(name).ok())?;
        if settings.tls.take_authority_of_prisma()? && settings.login.get_ssl_mode() == SslMode::Prefer {
            settings.login.ssl_mode(SslMode::Require);
        }

        let passwords = match &settings.password_file {
            Some(path) if settings.login.get_password().is_none() && path.is_file() => {
                read_text(path).unwrap_or_default()
            }
            _ => String::new(),
        };
        Ok(Self { tls: Tls::new(&settings.tls)?, passwords, settings })
    }

    fn place(&self, server: &Server) -> Arc<str> {
        format!("{server}/{}", self.settings.database()).into()
    }

    /// Resolves a server to one entry per address.
    async fn look_up(&self, server: &Server) -> Result<Vec<Server>, Failure> {
        if server.is_socket() || server.address.is_some() {
            return Ok(vec![server.clone()]);
        }
        let found = timeout(CONNECT_TIME, lookup_host((&*server.host, server.port))).await;
        let found = found.unwrap_or_else(|late| Err(late.into()));
        let found =
            found.map_err(|error| Failure::Lookup { server: self.place(server), source: error.into() })?;
        let with = |address: IpAddr| Server { address: Some(address), ..server.clone() };
        Ok(found.map(|address| with(address.ip())).collect())
    }

    fn login_at(&self, server: &Server) -> Config {
        let mut login = self.settings.login.clone();
        login.host(&server.host).port(server.port);
        match server.address {
            Some(address) => login.hostaddr(address),
            // Same as libpq: Unix socket traffic never leaves the machine.
            None => login.ssl_mode(SslMode::Disable),
        };
        let host = if server.is_socket() { "localhost" } else { &server.host };
        let wanted =
            [host, &server.port.to_string(), self.settings.database(), login.get_user().unwrap_or_default()];
        if let Some(password) = password_in(&self.passwords, wanted) {
            login.password(password);
        }
        login
    }

    async fn connect(&self, server: &Server, time: Duration) -> Result<Dialed, Failure> {
        let login = self.login_at(server);
        let tls = self.tls.clone();
        let place = self.place(server);
        // Authentication hashes the password thousands of times, which must not block other connections. The
        // timeout stays outside that task, because its timer would panic if the runtime shut down in the
        // meantime.
        let mut attempt = tokio::spawn(async move {
            let mut connecting = pin!(login.connect(tls));
            poll_fn(|cx| block_in_place(|| connecting.as_mut().poll(cx))).await
        });

        match timeout(time, &mut attempt).await {
            Ok(Ok(Ok((client, connection)))) => Ok(Dialed {
                client,
                task: tokio::spawn(connection).abort_handle(),
                tls: self.tls.clone(),
                server: server.clone(),
                place,
            }),
            Ok(Ok(Err(error))) => Err(Failure::Connect { server: place, source: Arc::new(error) }),
            Ok(Err(_)) => Err(Failure::Ended),
            Err(_) => {
                attempt.abort();
                Err(Failure::Timeout { server: place, time })
            }
        }
    }
}
