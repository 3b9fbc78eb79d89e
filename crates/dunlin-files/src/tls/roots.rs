//! Which certificate authorities (CAs) a connection trusts.
//!
//! Without a CA file, it trusts the built-in public CAs and the system's. A CA file replaces the system's,
//! and also the public ones unless the connection is meant for the whole web.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::{Error, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use webpki_roots::TLS_SERVER_ROOTS;

use super::{Anonymous, client_verifier, crypto_provider};
use crate::credentials::certificates;
use crate::error::{FileError, Reason};

/// Read once, because that is slow. A system without CAs, such as an empty image, has only the public ones.
static PUBLIC_AND_SYSTEM: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut store = RootCertStore { roots: TLS_SERVER_ROOTS.to_vec() };
    store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(store)
});

/// One or more trusted CAs.
#[derive(Debug, Clone)]
pub struct Roots {
    store: Arc<RootCertStore>,
    from_file: Vec<CertificateDer<'static>>,
}

/// The public CAs and the system's.
impl Default for Roots {
    fn default() -> Self {
        Self { store: PUBLIC_AND_SYSTEM.clone(), from_file: Vec::new() }
    }
}

impl Roots {
    /// Trusts only the CAs in a PEM file.
    ///
    /// # Errors
    ///
    /// [`FileError`] if the file is unusable, or one of its certificates is invalid.
    pub fn only(path: &Path) -> Result<Self, FileError> {
        let from_file = certificates(path)?;

        let mut store = RootCertStore::empty();
        for (position, certificate) in (1..).zip(&from_file) {
            let added = store.add(certificate.clone());
            added.map_err(|_| FileError::new(path, Reason::InvalidCertificate { position }))?;
        }
        Ok(Self { store: Arc::new(store), from_file })
    }

    /// Like [`only`](Self::only), but skips the certificates of a bundle that rustls doesn't support.
    ///
    /// # Errors
    ///
    /// [`FileError`] if the file is unusable, or all of its certificates are invalid.
    pub fn only_supported(path: &Path) -> Result<Self, FileError> {
        let mut from_file = certificates(path)?;

        let mut store = RootCertStore::empty();
        from_file.retain(|certificate| store.add(certificate.clone()).is_ok());
        if store.is_empty() {
            return Err(FileError::new(path, Reason::InvalidCertificate { position: 1 }));
        }
        Ok(Self { store: Arc::new(store), from_file })
    }

    /// Trusts the CAs in a PEM file, and the public ones.
    ///
    /// # Errors
    ///
    /// As for [`only`](Self::only).
    pub fn with_public(path: &Path) -> Result<Self, FileError> {
        let mut roots = Self::only(path)?;
        Arc::make_mut(&mut roots.store).extend(TLS_SERVER_ROOTS.iter().cloned());
        Ok(roots)
    }

    /// Returns the trust anchors. Those of [`file_certificates`](Self::file_certificates) come first, in the
    /// same order.
    #[must_use]
    pub fn store(&self) -> Arc<RootCertStore> {
        self.store.clone()
    }

    /// Returns the trusted certificates of the CA file, if there is one.
    #[must_use]
    pub fn file_certificates(&self) -> &[CertificateDer<'static>] {
        &self.from_file
    }

    /// Verifies a server's chain, as a client with these roots would.
    ///
    /// # Errors
    ///
    /// The [`Error`] with which that client would end the handshake.
    pub fn verify_server(&self, chain: &[CertificateDer<'_>], name: &ServerName<'_>) -> Result<(), Error> {
        let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.server_verifier().verify_server_cert(own, issuers, name, &[], UnixTime::now()).map(drop)
    }

    /// Verifies a client's chain, as a server with these roots would.
    ///
    /// # Errors
    ///
    /// The [`Error`] with which that server would end the handshake.
    pub fn verify_client(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        client_verifier(self, Anonymous::Rejected).verify_client_cert(own, issuers, UnixTime::now()).map(drop)
    }

    pub(super) fn server_verifier(&self) -> Arc<dyn ServerCertVerifier> {
        let builder = WebPkiServerVerifier::builder_with_provider(self.store(), Arc::new(crypto_provider()));
        builder.build().expect("`Roots` is never empty")
    }
}
