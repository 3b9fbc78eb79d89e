//! Builds every TLS configuration, except those of the standalone `dunlin-http` and `dunlin-client`.
//! `tls/roots.rs` decides which CAs they trust. Callers add only their ALPN protocols and session settings.

mod roots;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, WebPkiClientVerifier};
use rustls::{ClientConfig, ConfigBuilder, DEFAULT_VERSIONS, ServerConfig, SupportedProtocolVersion};

pub use self::roots::Roots;
use crate::credentials::Credentials;

/// Returns the provider for rustls, which is *ring*.
#[must_use]
#[expect(
    deprecated,
    reason = "the post-quantum alternative, AWS-LC, would add a large C library to every build"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Builds a client's configuration.
#[derive(Debug)]
pub struct TlsClientBuilder {
    verifier: Arc<dyn ServerCertVerifier>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl TlsClientBuilder {
    /// Accepts a server whose certificate has its name, and leads to one of `roots`.
    #[must_use]
    pub fn trusting(roots: &Roots) -> Self {
        Self::with_verifier(roots.server_verifier())
    }

    /// Accepts a server by other rules, such as a pinned certificate.
    #[must_use]
    pub fn with_verifier(verifier: Arc<dyn ServerCertVerifier>) -> Self {
        Self { verifier, versions: DEFAULT_VERSIONS.to_vec() }
    }

    /// Offers only this version, instead of TLS 1.2 and 1.3.
    #[must_use]
    pub fn only_version(self, version: &'static SupportedProtocolVersion) -> Self {
        Self { versions: vec![version], ..self }
    }

    /// Returns a configuration without a client certificate.
    #[must_use]
    pub fn build(self) -> ClientConfig {
        self.start().with_no_client_auth()
    }

    /// Returns a configuration that presents `identity`, if there is one.
    ///
    /// # Errors
    ///
    /// [`rustls::Error`] if rustls rejects the certificate or its key.
    pub fn build_with(self, identity: Option<&Credentials>) -> Result<ClientConfig, rustls::Error> {
        match identity {
            Some(own) => self.start().with_client_auth_cert(own.chain.clone(), own.key.clone_key()),
            None => Ok(self.build()),
        }
    }

    fn start(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_protocol_versions(&self.versions)
            .expect("ring supports every version of TLS that rustls has")
            .dangerous()
            .with_custom_certificate_verifier(self.verifier)
    }
}

/// Builds a server's configuration.
#[derive(Debug)]
pub struct TlsServerBuilder {
    verifier: Arc<dyn ClientCertVerifier>,
}

impl TlsServerBuilder {
    /// Asks no client for a certificate.
    #[must_use]
    pub fn for_anyone() -> Self {
        Self { verifier: Arc::new(NoClientAuth) }
    }

    /// Accepts only a client whose certificate leads to one of `roots`.
    #[must_use]
    pub fn requiring_certificates(roots: &Roots) -> Self {
        Self { verifier: client_verifier(roots, Anonymous::Rejected) }
    }

    /// Accepts a client whose certificate leads to one of `roots`, and a client without a certificate.
    #[must_use]
    pub fn accepting_certificates(roots: &Roots) -> Self {
        Self { verifier: client_verifier(roots, Anonymous::Accepted) }
    }

    /// Returns a configuration that presents `identity`.
    ///
    /// # Errors
    ///
    /// [`rustls::Error`] if rustls rejects the certificate or its key.
    pub fn build_with(self, identity: &Credentials) -> Result<ServerConfig, rustls::Error> {
        ServerConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(self.verifier)
            .with_single_cert(identity.chain.clone(), identity.key.clone_key())
    }
}

/// What happens to a client without a certificate.
#[derive(Clone, Copy)]
enum Anonymous {
    Accepted,
    Rejected,
}

fn client_verifier(roots: &Roots, anonymous: Anonymous) -> Arc<dyn ClientCertVerifier> {
    let builder = WebPkiClientVerifier::builder_with_provider(roots.store(), Arc::new(crypto_provider()));
    let builder = match anonymous {
        Anonymous::Accepted => builder.allow_unauthenticated(),
        Anonymous::Rejected => builder,
    };
    builder.build().expect("`Roots` is never empty")
}
