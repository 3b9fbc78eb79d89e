//! TLS with rustls: trusted root certificates, and the handshake. `no_tls.rs` replaces this file without the
//! `tls` feature.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::error::ConnectError;
use crate::link::Io;

/// TLS settings for all connections of a client.
pub(crate) type TlsConfig = Arc<ClientConfig>;

/// Source of the TLS settings.
#[derive(Debug, Clone)]
pub(crate) enum TlsSettings {
    /// The public certificate authorities, and `extra`.
    PublicRoots { extra: Vec<CertificateDer<'static>> },
    /// Set by the caller.
    Custom(Arc<ClientConfig>),
}

impl Default for TlsSettings {
    fn default() -> Self {
        Self::PublicRoots { extra: Vec::new() }
    }
}

impl TlsSettings {
    /// Trusts another root certificate. Has no effect on settings from the caller.
    pub(crate) fn add_root(&mut self, root: CertificateDer<'static>) {
        if let Self::PublicRoots { extra } = self {
            extra.push(root);
        }
    }

    pub(crate) fn build(&self) -> Result<TlsConfig, ConnectError> {
        match self {
            Self::Custom(config) => Ok(Arc::clone(config)),
            Self::PublicRoots { extra } => with_public_roots(extra).map_err(ConnectError::TlsConfig),
        }
    }
}

fn with_public_roots(extra: &[CertificateDer<'static>]) -> Result<TlsConfig, rustls::Error> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    for root in extra {
        roots.add(root.clone())?;
    }
    // Explicit, because rustls cannot choose if the program contains several providers.
    #[expect(deprecated, reason = "all of dunlin uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// Performs the TLS handshake with `host`.
pub(crate) async fn open_tls(
    tcp: TcpStream,
    host: &str,
    config: &TlsConfig,
) -> Result<Box<dyn Io>, ConnectError> {
    let host = || host.to_owned();
    let name = ServerName::try_from(host()).map_err(|_| ConnectError::TlsName { host: host() })?;
    let connecting = TlsConnector::from(Arc::clone(config)).connect(name, tcp);
    match connecting.await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(source) => Err(ConnectError::Tls { host: host(), source }),
    }
}
