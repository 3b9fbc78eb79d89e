//! A registry client for programs that are not nodes, such as command line tools. They use node TLS
//! certificates.

use std::sync::Arc;

use dunlin_registry::grpc::{RemoteError, RemoteRegistry};

use crate::net::{Connector, TcpNetwork};
use crate::tls::{Tls, TlsConfig, TlsError};

/// An error creating a registry client.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteRegistryError {
    /// The certificates cannot be used.
    #[error("cannot set up TLS")]
    Tls(#[from] TlsError),
    /// No voter was given, or one has an invalid URL.
    #[error("invalid voter addresses")]
    Nobody(#[from] RemoteError),
}

/// Creates a registry client for the voters at these URLs (`https://host:port`), using a certificate signed
/// by the cluster's CA. It connects on the first request. Without TLS, use [`RemoteRegistry::new`].
///
/// # Errors
///
/// [`RemoteRegistryError`].
pub fn registry_over_tls<'a>(
    urls: impl IntoIterator<Item = &'a str>,
    tls: &TlsConfig,
) -> Result<RemoteRegistry, RemoteRegistryError> {
    let connector =
        Connector { tls: Some(Tls::load(tls)?), ..Connector::new(Arc::new(TcpNetwork), "client") };
    Ok(RemoteRegistry::over_lanes(urls.into_iter().map(|url| connector.lanes(url)), Arc::default())?)
}
