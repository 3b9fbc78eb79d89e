//! Stands in for `tls.rs` when the `tls` feature is off. Addresses that require TLS return an error.

use tokio::net::TcpStream;

use crate::error::ConnectError;
use crate::link::Io;

/// Cannot be built without the `tls` feature.
#[derive(Debug, Clone)]
pub(crate) struct TlsConfig(());

/// There is nothing to set.
#[derive(Debug, Clone, Default)]
pub(crate) struct TlsSettings(());

impl TlsSettings {
    #[expect(clippy::unused_self, reason = "the same interface as with the feature `tls`")]
    pub(crate) const fn build(&self) -> Result<TlsConfig, ConnectError> {
        Err(ConnectError::TlsUnsupported)
    }
}

pub(crate) async fn open_tls(
    _tcp: TcpStream,
    _host: &str,
    _config: &TlsConfig,
) -> Result<Box<dyn Io>, ConnectError> {
    Err(ConnectError::TlsUnsupported)
}
