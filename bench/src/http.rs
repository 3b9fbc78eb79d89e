//! HTTP clients that are measured, their load, and the server for many requests at once.
//!
//! Every client is a process of its own (`http-load`), whose processor time is the cost of the client. The Go client in `bench/peers/go-http` has the same
//! arguments and the same output.

pub mod clients;
pub mod server;
pub mod steady;
pub mod wave;

#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// Protocol of the requests, also for ALPN with TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Protocol {
    /// HTTP/1.1.
    H1,
    /// HTTP/2, only over TLS.
    H2,
}

impl Protocol {
    fn alpn(self) -> Vec<Vec<u8>> {
        vec![match self {
            Self::H1 => b"http/1.1".to_vec(),
            Self::H2 => b"h2".to_vec(),
        }]
    }
}

/// URL and options of the requests.
#[derive(Debug, Clone, clap::Args)]
pub struct Target {
    /// URL of the requests.
    #[arg(long)]
    pub target: http::Uri,
    /// Trusted certificate, as PEM.
    #[arg(long)]
    pub ca: Option<PathBuf>,
    /// Protocol of the requests.
    #[arg(long, value_enum, default_value = "h1")]
    pub protocol: Protocol,
    /// Largest number of connections of the client; 0 means no limit.
    #[arg(long, default_value_t = 0)]
    pub conns_max: usize,
}

impl Target {
    /// TLS configuration with the certificate as the only trusted one, without ALPN.
    ///
    /// # Errors
    ///
    /// When the file contains no certificate.
    pub fn trust(&self) -> Result<ClientConfig> {
        crate::tls::trust(self.ca.as_deref())
    }

    /// TLS configuration with the protocol for ALPN.
    ///
    /// # Errors
    ///
    /// As [`trust`](Self::trust).
    pub fn tls(&self) -> Result<Arc<ClientConfig>> {
        let mut config = self.trust()?;
        config.alpn_protocols = self.protocol.alpn();
        Ok(Arc::new(config))
    }
}

/// Files of a self-signed certificate for the loopback interface.
#[derive(Debug, Clone, clap::Args)]
pub struct CertificateFiles {
    /// The certificate, PEM.
    #[arg(long)]
    pub cert: PathBuf,
    /// Its private key, PEM.
    #[arg(long)]
    pub key: PathBuf,
}

impl CertificateFiles {
    /// Creates a certificate and writes both files.
    ///
    /// # Errors
    ///
    /// When a file cannot be written.
    pub fn make(&self) -> Result<()> {
        let signing_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let names = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        let made = rcgen::CertifiedKey {
            cert: rcgen::CertificateParams::new(names)?.self_signed(&signing_key)?,
            signing_key,
        };
        write(&self.cert, &made.cert.pem())?;
        write(&self.key, &made.signing_key.serialize_pem())
    }

    fn server(&self, protocol: Protocol) -> Result<Arc<ServerConfig>> {
        let chain = vec![CertificateDer::from_pem_file(&self.cert).context("no certificate")?];
        let key = PrivateKeyDer::from_pem_file(&self.key).context("no key")?;
        #[expect(deprecated, reason = "all of dunlin uses ring")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let mut config = config.with_no_client_auth().with_single_cert(chain, key)?;
        config.alpn_protocols = protocol.alpn();
        Ok(Arc::new(config))
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
