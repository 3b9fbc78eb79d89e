//! Trusted certificate authorities: the public roots, the system trust store, and additional PEM
//! certificates.

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::tls::public_authorities;

/// An error loading certificate authorities. It never quotes the file, which may contain a private key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthorityError {
    /// The text contains no PEM certificate.
    #[error("no certificate found; expected PEM, which begins with -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    /// Invalid PEM.
    #[error("invalid PEM in certificate {position}")]
    InvalidPem {
        /// The certificate's 1-based position in the text.
        position: usize,
    },
    /// A certificate that is not a valid authority.
    #[error("certificate {position} is not a valid certificate authority")]
    InvalidCertificate {
        /// The certificate's 1-based position in the text.
        position: usize,
    },
}

/// The certificate authorities of a [`Builder`](crate::Builder).
#[derive(Debug, Default)]
pub(crate) struct Authorities {
    /// The system's roots, which replace the public ones.
    machine: Option<RootCertStore>,
    added: Vec<CertificateDer<'static>>,
}

impl Authorities {
    /// Adds every certificate in a PEM bundle.
    pub(crate) fn add_pem(&mut self, pem: &[u8]) -> Result<(), AuthorityError> {
        // Windows editors add a byte order mark, which would hide the first certificate.
        let (pem, ..) = encoding_rs::UTF_8.decode(pem);
        let mut found = Vec::new();
        for (index, certificate) in CertificateDer::pem_slice_iter(pem.as_bytes()).enumerate() {
            let position = index + 1;
            let certificate = certificate.map_err(|_| AuthorityError::InvalidPem { position })?;
            let added = RootCertStore::empty().add(certificate.clone());
            added.map_err(|_| AuthorityError::InvalidCertificate { position })?;
            found.push(certificate);
        }
        if found.is_empty() {
            return Err(AuthorityError::NoCertificate);
        }
        self.added.append(&mut found);
        Ok(())
    }

    /// Uses the system trust store instead of the public roots. Certificates that rustls doesn't support are
    /// skipped, as long as others remain.
    pub(crate) fn use_machine(&mut self) -> Result<(), AuthorityError> {
        let mut roots = RootCertStore::empty();
        let (count, _ignored) =
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if count == 0 {
            return Err(AuthorityError::NoCertificate);
        }
        self.machine = Some(roots);
        Ok(())
    }

    pub(crate) fn into_roots(self) -> RootCertStore {
        let mut roots = self.machine.unwrap_or_else(public_authorities);
        roots.add_parsable_certificates(self.added);
        roots
    }
}
