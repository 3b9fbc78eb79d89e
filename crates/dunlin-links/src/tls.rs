//! Mutual TLS between nodes. Each node has a certificate signed by the cluster's CA, and all certificates
//! contain the same name.
//!
//! Any certificate from that CA authenticates a node, so the CA must be dedicated to this cluster.

mod failures;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use dunlin_files::{
    CertificateWarning, Credentials, FileError, LOOK_INTERVAL, Renewed, Roots, TlsClientBuilder,
    TlsServerBuilder, UsedCertificate,
};
use dunlin_rafthttp::PeerTls;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use self::failures::FailureLog;
pub(crate) use self::failures::{tls_error, tls_hint};
use crate::limits::HELLO_TIMEOUT;
use crate::net::Io;

/// A node's PEM certificate files, which are reloaded when they change. To rotate the CA, list both CA
/// certificates until every node has a certificate from the new one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// One or more CA certificates.
    pub authority: PathBuf,
    /// The node's certificate chain, its own certificate first.
    pub certificate: PathBuf,
    /// The node's private key.
    pub key: PathBuf,
    /// Name in the certificates of all nodes, independent of their addresses. Default `dunlin`.
    pub name: String,
}

impl TlsConfig {
    /// Creates a configuration from the three file paths.
    #[must_use]
    pub fn new(
        authority: impl Into<PathBuf>,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        Self {
            authority: authority.into(),
            certificate: certificate.into(),
            key: key.into(),
            name: "dunlin".to_owned(),
        }
    }

    /// Loads the files as a starting node would, and returns the reasons why other nodes may reject the
    /// certificate.
    ///
    /// # Errors
    ///
    /// The [`TlsError`] that would prevent a node from starting.
    pub fn check(&self) -> Result<Vec<CertificateWarning>, TlsError> {
        Configs::read(self, &self.server_name()?).map(|(_, warnings)| warnings)
    }

    fn server_name(&self) -> Result<ServerName<'static>, TlsError> {
        ServerName::try_from(self.name.clone()).map_err(|_| TlsError::Name { name: self.name.clone() })
    }
}

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file could not be read.
    #[error("cannot read {what} from {}", path.display())]
    File {
        /// The expected content.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: rustls::pki_types::pem::Error,
    },
    /// The content of a file cannot be used, or belongs to another certificate.
    #[error(transparent)]
    Unusable(#[from] FileError),
    /// The name is not valid in a certificate.
    #[error("`{name}` is not a valid name for certificates")]
    Name {
        /// The name.
        name: String,
    },
    /// rustls rejected the node's certificate.
    #[error("cannot use the node's certificate")]
    Certificate(#[from] rustls::Error),
}

/// A node's client and server TLS settings. New connections use the files' current contents; changes do not
/// affect existing connections.
#[derive(Clone)]
pub(crate) struct Tls {
    current: Renewed<Configs>,
    name: ServerName<'static>,
    raft: PeerTls,
    failures: Arc<FailureLog>,
}

/// Settings built from one version of the files.
struct Configs {
    /// For links and the registry, which use HTTP/2.
    connector: TlsConnector,
    acceptor: TlsAcceptor,
    /// For Raft, which uses HTTP/1.1.
    raft: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    certificates: Vec<UsedCertificate>,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    ///
    /// [`TlsError`].
    pub(crate) fn load(config: &TlsConfig) -> Result<Self, TlsError> {
        let name = config.server_name()?;
        let paths = vec![config.authority.clone(), config.certificate.clone(), config.key.clone()];
        let config = config.clone();
        let host = name.clone();
        let member = config.name.clone();
        let read = move || Configs::load(&config, &host);
        let current = Renewed::read("node certificates", paths, LOOK_INTERVAL, read)?;
        let configs = current.latest();
        let raft = PeerTls::new(configs.raft.clone(), configs.server.clone(), move |_| member.clone());
        Ok(Self { current, name, raft, failures: Arc::default() })
    }

    /// Polls the files, and reloads them when they change.
    pub(crate) async fn follow_files(self) {
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let configs = self.current.get().await;
            self.raft.replace(configs.raft.clone(), configs.server.clone());
        }
    }

    /// The node and CA certificates currently in use.
    pub(crate) fn certificates(&self) -> Vec<UsedCertificate> {
        self.current.latest().certificates.clone()
    }

    /// The settings for Raft's transport.
    pub(crate) fn raft(&self) -> PeerTls {
        self.raft.clone()
    }

    pub(crate) async fn connect(&self, io: Box<dyn Io>) -> io::Result<Box<dyn Io>> {
        let connecting = self.current.latest().connector.connect(self.name.clone(), io);
        Ok(Box::new(timeout(HELLO_TIMEOUT, connecting).await??))
    }

    pub(crate) async fn accept(&self, io: Box<dyn Io>) -> io::Result<Box<dyn Io>> {
        let accepting = self.current.latest().acceptor.accept(io);
        Ok(Box::new(timeout(HELLO_TIMEOUT, accepting).await??))
    }

    /// Logs an error from [`accept`](Self::accept), unless its cause was logged recently.
    pub(crate) fn log_failure(&self, error: &io::Error, from: Option<SocketAddr>) {
        self.failures.log(error, from);
    }
}

impl Configs {
    /// Loads the files, and logs why other nodes may reject the certificate.
    fn load(config: &TlsConfig, name: &ServerName<'_>) -> Result<Self, TlsError> {
        let (configs, warnings) = Self::read(config, name)?;
        for warning in warnings {
            tracing::warn!(%warning, "other nodes may reject the node's certificate");
        }
        Ok(configs)
    }

    fn read(config: &TlsConfig, name: &ServerName<'_>) -> Result<(Self, Vec<CertificateWarning>), TlsError> {
        let roots =
            Roots::only(&config.authority).map_err(|error| TlsError::of("the CA certificate", error))?;
        let own =
            Credentials::read(&config.certificate, &config.key, SystemTime::now()).map_err(|error| {
                let what = if error.path == config.key { "the node's key" } else { "the node's certificate" };
                TlsError::of(what, error)
            })?;

        let chain = UsedCertificate::of_chain("cluster", &config.certificate, &own.chain);
        let authority =
            UsedCertificate::of_authorities("authority", &config.authority, roots.file_certificates());
        let used = chain.into_iter().chain(authority).collect();

        // A certificate that already has a warning, such as an expired one, is not checked further.
        let mut warnings = own.warnings.clone();
        if warnings.is_empty()
            && let Err(cause) = roots.verify_client(&own.chain).and(roots.verify_server(&own.chain, name))
        {
            let path = config.certificate.clone();
            let authority = config.authority.clone();
            warnings.push(CertificateWarning::Untrusted { path, authority, cause });
        }

        let client = TlsClientBuilder::trusting(&roots).build_with(Some(&own))?;
        let mut server = TlsServerBuilder::requiring_certificates(&roots).build_with(&own)?;
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];

        let raft = Arc::new(client.clone());
        let server = Arc::new(server);
        let mut link = client;
        link.alpn_protocols = vec![b"h2".to_vec()];
        let connector = Arc::new(link).into();
        let acceptor = server.clone().into();
        let configs = Self { connector, acceptor, raft, server, certificates: used };
        Ok((configs, warnings))
    }
}

impl TlsError {
    fn of(what: &'static str, error: FileError) -> Self {
        match error.into_io() {
            Ok((path, source)) => {
                Self::File { what, path, source: rustls::pki_types::pem::Error::Io(source) }
            }
            Err(error) => Self::Unusable(error),
        }
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
