//! TLS connections to members, with certificates from files. Each new connection uses the current files.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dunlin_files::{CertificateWarning, Credentials, Renewed, Roots, TlsClientBuilder, UsedCertificate};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::error::EtcdError;
use crate::member::configure;

/// Default port for URLs that don't specify one.
const PORT: u16 = 443;

/// PEM certificate files for connecting to members. New connections use the files' current contents.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct EtcdTls {
    /// The CA certificates that signed the members' certificates.
    pub authority: PathBuf,
    /// The client's certificate chain and private key, for members that require them (`--client-cert-auth`).
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl EtcdTls {
    /// Trusts members whose certificates are signed by this CA.
    #[must_use]
    pub fn new(authority: impl Into<PathBuf>) -> Self {
        Self { authority: authority.into(), identity: None }
    }

    /// Adds a client certificate.
    #[must_use]
    pub fn identity(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// Reads the files as a new connection would, and returns any reasons that members might reject the
    /// client certificate.
    ///
    /// # Errors
    ///
    /// [`EtcdError::File`] and [`EtcdError::Certificates`].
    pub fn check(&self) -> Result<Vec<CertificateWarning>, EtcdError> {
        self.read().map(|(_, warnings)| warnings)
    }

    fn paths(&self) -> Vec<PathBuf> {
        let own = self.identity.iter().flat_map(|(certificate, key)| [certificate, key]);
        std::iter::once(&self.authority).chain(own).cloned().collect()
    }

    /// Reads the files, and logs any reasons that members might reject the client certificate.
    fn load(&self) -> Result<Loaded, EtcdError> {
        let (loaded, warnings) = self.read()?;
        for warning in warnings {
            tracing::warn!(%warning, "etcd may reject the client certificate");
        }
        Ok(loaded)
    }

    fn read(&self) -> Result<(Loaded, Vec<CertificateWarning>), EtcdError> {
        let roots = Roots::only(&self.authority)?;
        let authority =
            UsedCertificate::of_authorities("etcd-authority", &self.authority, roots.file_certificates());
        let mut certificates = Vec::from_iter(authority);

        let mut identity = None;
        if let Some((certificate, key)) = &self.identity {
            let own = Credentials::read(certificate, key, SystemTime::now())?;
            certificates.extend(UsedCertificate::of_chain("etcd", certificate, &own.chain));
            identity = Some(own);
        }

        let mut config = TlsClientBuilder::trusting(&roots).build_with(identity.as_ref())?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        let warnings = identity.map(|own| own.warnings).unwrap_or_default();
        Ok((Loaded { config: Arc::new(config), certificates }, warnings))
    }
}

/// The TLS settings of one version of the files.
#[derive(Debug)]
struct Loaded {
    config: Arc<ClientConfig>,
    certificates: Vec<UsedCertificate>,
}

/// Opens TLS connections.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    files: Renewed<Loaded>,
}

impl Connector {
    /// Loads the files, and reloads them when they change.
    ///
    /// # Errors
    ///
    /// Like [`EtcdTls::check`].
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub(crate) fn new(files: EtcdTls) -> Result<Self, EtcdError> {
        let paths = files.paths();
        let files = Renewed::read("certificates for etcd", paths, Duration::ZERO, move || files.load())?;
        // Connections last for months, so without this task the expiry of a renewed certificate would be
        // reported too late.
        tokio::spawn(files.follow());
        Ok(Self { files })
    }

    /// The certificates for new connections.
    pub(crate) fn certificates(&self) -> Vec<UsedCertificate> {
        self.files.latest().certificates.clone()
    }

    /// Creates a channel that connects on the first request and reconnects if the connection is lost.
    pub(crate) fn lazy_channel(&self, endpoint: &Endpoint) -> Channel {
        let this = self.clone();
        let uri = endpoint.uri().clone();
        let connector = tower::service_fn(move |_: Uri| {
            let this = this.clone();
            let uri = uri.clone();
            async move { this.connect(&uri).await.map(TokioIo::new) }
        });
        // The endpoint itself must not use TLS, because the connector does.
        let itself = Endpoint::from_static("http://etcd");
        let origin = endpoint.uri().clone();
        configure(itself).origin(origin).connect_with_connector_lazy(connector)
    }

    async fn connect(&self, uri: &Uri) -> io::Result<TlsStream<TcpStream>> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
        let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(PORT))).await?;
        // A failure only makes the connection slower.
        stream.set_nodelay(true).ok();
        TlsConnector::from(self.files.get().await.config.clone()).connect(name, stream).await
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use dunlin_files::{LOOK_INTERVAL, validity};
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_expiry_of_a_renewed_certificate_is_reported_without_a_new_connection() {
        let dir = tempfile::tempdir().unwrap();
        let [authority, certificate, key] =
            ["ca.pem", "client.pem", "client.key"].map(|name| dir.path().join(name));
        let write = |certificate: &PathBuf, year| {
            let mut params = CertificateParams::default();
            params.not_after = date_time_ymd(year, 1, 1);
            let own_key = KeyPair::generate().unwrap();
            let signed = params.self_signed(&own_key).unwrap();
            fs::write(&key, own_key.serialize_pem()).unwrap();
            fs::write(certificate, signed.pem()).unwrap();
            validity(signed.der()).unwrap().not_after
        };
        let (end_of_authority, end) = (write(&authority, 2050), write(&certificate, 2040));
        let connector = Connector::new(EtcdTls::new(&authority).identity(&certificate, &key)).unwrap();
        let used = || {
            connector.certificates().into_iter().map(|used| (used.usage, used.expires_at)).collect::<Vec<_>>()
        };
        assert_eq!(used(), [("etcd-authority", end_of_authority), ("etcd", end)]);

        let renewed = write(&certificate, 2042);
        tokio::time::sleep(LOOK_INTERVAL + Duration::from_secs(1)).await;
        assert_eq!(used(), [("etcd-authority", end_of_authority), ("etcd", renewed)]);

        fs::remove_file(&certificate).unwrap();
        tokio::time::sleep(LOOK_INTERVAL).await;
        assert_eq!(used().len(), 2, "the last valid files stay in use");
    }
}
