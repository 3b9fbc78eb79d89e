//! TLS for client connections, with certificates that can be reloaded while connections stay open.
//!
//! The connections are in `tls/`: `stream.rs` does the IO, and `handshake.rs` and `records.rs` the protocol.

mod ciphers;
mod handshake;
mod records;
mod stream;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dunlin_files::{
    CertificateWarning, Credentials, FileError, Renewed, Roots, TlsServerBuilder, UsedCertificate,
};
use rustls::ServerConfig;
use rustls::crypto::ring::Ticketer;
use rustls::server::ProducesTickets;

pub(super) use self::stream::TlsStream;

/// The paths of a listener's certificate and private key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsFiles {
    /// A PEM file with the certificate chain, the server's own certificate first.
    pub certificate: PathBuf,
    /// A PEM file with the private key.
    pub key: PathBuf,
    /// A PEM file with certificate authorities (CAs). If it's set, clients may present a certificate, which
    /// one of these CAs must have signed.
    pub clients_authority: Option<PathBuf>,
}

impl TlsFiles {
    /// Uses these certificate and key files, without client certificates.
    #[must_use]
    pub fn new(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { certificate: certificate.into(), key: key.into(), clients_authority: None }
    }

    /// Sets the CA file for verifying client certificates.
    #[doc(alias = "client_ca", alias = "mtls")]
    #[must_use]
    pub fn clients_authority(mut self, path: impl Into<PathBuf>) -> Self {
        self.clients_authority = Some(path.into());
        self
    }

    /// Reads the files as a server does at startup. Returns warnings about why clients may reject the
    /// certificate.
    ///
    /// # Errors
    ///
    /// Returns a [`TlsError`] if a server wouldn't start with these files.
    pub fn check(&self) -> Result<Vec<CertificateWarning>, TlsError> {
        load_config(self, new_tickets()?).map(|(_, warnings)| warnings)
    }
}

/// Why TLS could not be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A PEM file cannot be read.
    #[error("{what} cannot be read from {}", path.display())]
    File {
        /// What the file should contain.
        what: &'static str,
        /// The file's path.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: rustls_pki_types::pem::Error,
    },
    /// A PEM file's content is unusable, or the key doesn't match the certificate.
    #[error(transparent)]
    Unusable(#[from] FileError),
    /// rustls rejects the certificate.
    #[error("the certificate in {} cannot be used", path.display())]
    Certificate {
        /// The certificate's path.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: rustls::Error,
    },
    /// The system's random number generator failed.
    #[error("cannot generate the key for TLS session tickets")]
    TicketKey(#[source] rustls::Error),
}

/// A server's TLS configuration, loaded from certificate files that you can reload at runtime. Other servers
/// in the process can share it.
///
/// Clients resume TLS sessions with tickets. Each listener keeps its own ticket keys in memory, so another
/// gate or a restarted one needs a full handshake.
#[derive(Debug)]
pub struct ServerTls {
    files: TlsFiles,
    /// Encrypts session tickets, so that they stay valid after a reload.
    tickets: Arc<dyn ProducesTickets>,
    current: Renewed<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    certificate: Option<UsedCertificate>,
}

impl ServerTls {
    /// Loads the files, and logs a warning if clients may reject the certificate.
    ///
    /// # Errors
    ///
    /// Returns a [`TlsError`] if a file is unreadable or unusable, or the ticket key can't be generated.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let paths = [Some(&files.certificate), Some(&files.key), files.clients_authority.as_ref()];
        let paths = paths.into_iter().flatten().cloned().collect();
        let tickets = new_tickets()?;
        let read = {
            let files = files.clone();
            let tickets = tickets.clone();
            move || load(&files, &tickets)
        };
        let current = Renewed::read("server certificates", paths, Duration::ZERO, read)?;
        Ok(Self { files, tickets, current })
    }

    /// Reloads the files for new connections. Open connections aren't affected. Clients can still resume
    /// their TLS sessions, unless [`TlsFiles::clients_authority`] is set.
    ///
    /// # Errors
    ///
    /// Same as [`ServerTls::load`]. The previous certificate then stays in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        self.current.read_again(|| load(&self.files, &self.tickets))
    }

    /// Whether the files have changed since they were loaded.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        self.current.is_stale()
    }

    /// Returns the rustls configuration for new connections. It offers HTTP/1.1 through ALPN.
    #[must_use]
    pub fn config(&self) -> Arc<ServerConfig> {
        self.current.latest().config.clone()
    }

    /// Same as [`ServerTls::config`], but first checks whether the files have changed. It checks on every
    /// call, so use it for servers with few connections.
    pub async fn newest_config(&self) -> Arc<ServerConfig> {
        self.current.get().await.config.clone()
    }

    /// Polls the files and reloads them when they change, until this value is dropped.
    pub(crate) fn follow(&self) -> impl Future<Output = ()> + Send + use<> {
        self.current.follow()
    }

    /// Returns the certificate that new connections use.
    #[must_use]
    pub fn certificate(&self) -> Option<UsedCertificate> {
        self.current.latest().certificate.clone()
    }
}

/// Generates session ticket keys. They rotate every six hours and never leave the process.
fn new_tickets() -> Result<Arc<dyn ProducesTickets>, TlsError> {
    Ticketer::new().map_err(TlsError::TicketKey)
}

/// Loads the files, and logs why clients may reject the certificate.
fn load(files: &TlsFiles, tickets: &Arc<dyn ProducesTickets>) -> Result<Loaded, TlsError> {
    // Tickets embed the client's certificate and skip verification, but its CA may have been removed.
    let tickets = if files.clients_authority.is_some() { new_tickets()? } else { tickets.clone() };
    let (loaded, warnings) = load_config(files, tickets)?;
    for warning in warnings {
        tracing::warn!(%warning, "clients may reject the server's certificate");
    }
    Ok(loaded)
}

fn load_config(
    files: &TlsFiles,
    tickets: Arc<dyn ProducesTickets>,
) -> Result<(Loaded, Vec<CertificateWarning>), TlsError> {
    let read = Credentials::read(&files.certificate, &files.key, SystemTime::now());
    let own = read.map_err(|error| match error.into_io() {
        Ok((path, source)) => {
            let what = if path == files.key { "a private key" } else { "a certificate chain" };
            TlsError::File { what, path, source: rustls_pki_types::pem::Error::Io(source) }
        }
        Err(error) => TlsError::Unusable(error),
    })?;
    let certificate = UsedCertificate::of_chain("clients", &files.certificate, &own.chain);

    let builder = match &files.clients_authority {
        Some(path) => TlsServerBuilder::accepting_certificates(&Roots::only(path)?),
        None => TlsServerBuilder::for_anyone(),
    };
    let rejected = |source| TlsError::Certificate { path: files.certificate.clone(), source };
    let mut config = builder.build_with(&own).map_err(rejected)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    config.ticketer = tickets;
    // After the handshake, a client connection keeps only its keys.
    config.enable_secret_extraction = true;
    Ok((Loaded { config: Arc::new(config), certificate }, own.warnings))
}
