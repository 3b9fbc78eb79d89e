//! The registry of a cluster for programs that are not nodes, such as command line tools. They use the TLS certificates of nodes.

use std::sync::Arc;

use dunlin_registry::grpc::{RemoteError, RemoteRegistry};

use crate::net::{Connector, TcpNetwork};
use crate::tls::{Tls, TlsConfig, TlsError};

/// Why a client of the registry could not be made.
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

/// Makes a client for the registry of the voters at these URLs, `https://host:port`, with a certificate of the cluster's authority. It connects
/// with the first request. Without TLS, [`RemoteRegistry::new`] does the same.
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
