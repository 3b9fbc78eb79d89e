//! TLS of the loads: the trusted certificate, and the encryption of one connection of the engine, without its socket.

use std::io::{self, ErrorKind, Read, Write};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

/// A configuration that trusts only the certificate in this PEM file, without ALPN.
///
/// # Errors
///
/// When the file contains no certificate.
pub fn trust(certificate: Option<&Path>) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    if let Some(path) = certificate {
        roots.add(CertificateDer::from_pem_file(path).context("no certificate")?)?;
    }
    #[expect(deprecated, reason = "all of dunlin uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// The client's side of a TLS connection.
#[derive(Debug)]
pub(crate) struct ClientTls(ClientConnection);

impl ClientTls {
    pub(crate) fn new(config: Arc<ClientConfig>, server: IpAddr) -> io::Result<Self> {
        let mut conn = ClientConnection::new(config, server.into()).map_err(io::Error::other)?;
        conn.set_buffer_limit(None);
        Ok(Self(conn))
    }

    /// The records to send: those of the handshake, and the plaintext once the handshake is complete.
    pub(crate) fn encrypt(&mut self, plaintext: &[u8]) -> io::Result<Vec<u8>> {
        self.0.writer().write_all(plaintext)?;
        let mut records = Vec::new();
        while self.0.wants_write() {
            self.0.write_tls(&mut records)?;
        }
        Ok(records)
    }

    /// Appends the plaintext of received records.
    pub(crate) fn decrypt(&mut self, mut records: &[u8], plaintext: &mut Vec<u8>) -> io::Result<()> {
        while !records.is_empty() {
            self.0.read_tls(&mut records)?;
            self.0.process_new_packets().map_err(io::Error::other)?;
            match self.0.reader().read_to_end(plaintext) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
                Ok(_) => return Err(ErrorKind::UnexpectedEof.into()),
            }
        }
        Ok(())
    }
}
