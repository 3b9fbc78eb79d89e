//! A server's or client's TLS identity: a certificate chain and the leaf's private key.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use humantime::format_rfc3339_seconds;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::server::ParsedCertificate;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::certificate::{may_be_signed_by, unsupported_key, validity};
use crate::error::{FileError, Reason};
use crate::pem::{ENCRYPTED_KEY, objects, sections};
use crate::text::read_pem;

/// A certificate chain and its matching private key.
#[non_exhaustive]
pub struct Credentials {
    /// The certificates, leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of the first certificate.
    pub key: PrivateKeyDer<'static>,
    /// Problems that may cause peers to reject the chain.
    pub warnings: Vec<CertificateWarning>,
}

/// Why peers may reject an otherwise usable certificate. Positions start at 1.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateWarning {
    /// A certificate has expired.
    #[error("certificate {position} in {} expired at {}", path.display(), format_rfc3339_seconds(*at))]
    Expired {
        /// The file.
        path: PathBuf,
        /// The certificate's position in the file.
        position: usize,
        /// When it expired.
        at: SystemTime,
    },
    /// A certificate is not valid yet.
    #[error("certificate {position} in {} is not valid before {}", path.display(), format_rfc3339_seconds(*from))]
    NotYetValid {
        /// The file.
        path: PathBuf,
        /// The certificate's position in the file.
        position: usize,
        /// When it becomes valid.
        from: SystemTime,
    },
    /// A certificate is not followed by its issuer's.
    #[error("certificate {position} in {} is not signed by the next one; each certificate must be followed \
             by its issuer's", path.display())]
    NotSignedByNext {
        /// The file.
        path: PathBuf,
        /// The certificate's position in the file.
        position: usize,
    },
    /// The certificate fails verification against the CA that peers trust.
    #[error(
        "peers that trust {} will reject the certificate in {}: {cause}", authority.display(), path.display()
    )]
    Untrusted {
        /// The certificate file.
        path: PathBuf,
        /// The CA file.
        authority: PathBuf,
        /// The verification error.
        cause: rustls::Error,
    },
}

impl Credentials {
    /// Reads a certificate chain and its private key, which may be in the same file. Validity is checked as
    /// of `now`.
    ///
    /// # Errors
    ///
    /// Returns [`FileError`] if either file is unusable, or the key doesn't match the certificate.
    pub fn read(certificate: &Path, key: &Path, now: SystemTime) -> Result<Self, FileError> {
        let chain = certificates(certificate)?;
        let private_key = private_key(key)?;
        check(&chain, &private_key, certificate, key)?;
        let warnings = warnings(&chain, certificate, now);
        Ok(Self { chain, key: private_key, warnings })
    }
}

/// Omits the private key.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("warnings", &self.warnings).finish_non_exhaustive()
    }
}

/// Reads all certificates from a PEM file, which must contain at least one.
///
/// # Errors
///
/// Returns [`FileError`] if the file cannot be read, or has a malformed section or no certificate.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    objects(&read_pem(path)?, "a certificate").map_err(|reason| FileError::new(path, reason))
}

/// Reads the first private key from a PEM file.
///
/// # Errors
///
/// Returns [`FileError`] if the file can't be read, has a malformed section, or has no unencrypted private
/// key.
pub(crate) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
    let text = read_pem(path)?;
    let failed = |reason| FileError::new(path, reason);
    match objects(&text, "a private key") {
        // The list is never empty.
        Ok(mut keys) => Ok(keys.swap_remove(0)),
        Err(Reason::Missing { .. }) if has_encrypted_key(&text) => Err(failed(Reason::EncryptedKey)),
        Err(reason) => Err(failed(reason)),
    }
}

fn has_encrypted_key(text: &str) -> bool {
    sections(text).is_ok_and(|sections| sections.iter().any(|section| section.label() == ENCRYPTED_KEY))
}

/// Checks that rustls can use the key, and that it matches the first certificate.
fn check(
    chain: &[CertificateDer<'_>],
    key: &PrivateKeyDer<'_>,
    certificate_path: &Path,
    key_path: &Path,
) -> Result<(), FileError> {
    let of_chain = |reason| FileError::new(certificate_path, reason);
    let of_key = |reason| FileError::new(key_path, reason);

    let own = chain.first().map(ParsedCertificate::try_from).and_then(Result::ok);
    let own = own.ok_or_else(|| of_chain(Reason::InvalidCertificate { position: 1 }))?;
    let signer = any_supported_type(key)
        .map_err(|_| of_key(Reason::UnsupportedKey { kind: chain.first().and_then(unsupported_key) }))?;

    // rustls provides the public key for every key type that it supports.
    let Some(public_key) = signer.public_key() else { return Ok(()) };
    if own.subject_public_key_info() == public_key {
        return Ok(());
    }

    let is_own = |certificate| {
        ParsedCertificate::try_from(certificate)
            .is_ok_and(|certificate| certificate.subject_public_key_info() == public_key)
    };
    Err(match chain.iter().position(is_own) {
        Some(index) => of_chain(Reason::NotFirst { position: index + 1 }),
        None => of_key(Reason::OtherCertificate { certificate: certificate_path.to_owned() }),
    })
}

fn warnings(chain: &[CertificateDer<'_>], path: &Path, now: SystemTime) -> Vec<CertificateWarning> {
    let mut warnings = Vec::new();
    for (position, certificate) in (1..).zip(chain) {
        let path = path.to_owned();
        match validity(certificate) {
            Some(validity) if now > validity.not_after => {
                warnings.push(CertificateWarning::Expired { path, position, at: validity.not_after });
            }
            Some(validity) if now < validity.not_before => {
                warnings.push(CertificateWarning::NotYetValid { path, position, from: validity.not_before });
            }
            _ => {}
        }
    }

    for (position, pair) in (1..).zip(chain.windows(2)) {
        if let [certificate, issuer] = pair
            && !may_be_signed_by(certificate, issuer)
        {
            warnings.push(CertificateWarning::NotSignedByNext { path: path.to_owned(), position });
        }
    }
    warnings
}

#[cfg(test)]
mod tests;
