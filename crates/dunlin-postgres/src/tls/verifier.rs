//! Server certificate verification.
//!
//! rustls handles this, except for three kinds of certificates that the PostgreSQL manual has users create:
//! X.509 version 1, self-signed certificates that are also CAs, and certificates with only a common name.
//! These are accepted if they or their issuer are in the `sslrootcert` file. No chain is built here, and
//! public CAs are never trusted for them.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use dunlin_files::{Roots, common_name, crypto_provider, is_signed_by, key_of_version_1, validity};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use webpki::RawPublicKeyEntity;

use super::{Check, TlsSettings};
use crate::error::UrlError;

#[derive(Debug)]
pub(super) struct Verifier {
    check: Check,
    roots: Arc<RootCertStore>,
    /// The certificates of `sslrootcert` that may sign for any name.
    own: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(settings: &TlsSettings) -> Result<Self, UrlError> {
        let (roots, own) = match &settings.authorities {
            _ if settings.check == Check::Nothing => (Arc::new(RootCertStore::empty()), Vec::new()),
            None => (Roots::default().store(), Vec::new()),
            Some(path) => {
                let roots = Roots::only(path)?;
                let store = roots.store();
                let own = roots.file_certificates().iter().zip(&store.roots);
                let own = own.filter(|(_, root)| root.name_constraints.is_none());
                let own = own.map(|(own, _)| own.clone()).collect();
                (store, own)
            }
        };

        let algorithms = crypto_provider().signature_verification_algorithms;
        Ok(Self { check: settings.check, roots, own, algorithms })
    }

    fn is_own(&self, certificate: &CertificateDer<'_>) -> bool {
        self.own.iter().any(|own| own == certificate || is_signed_by(certificate, own))
    }

    fn check_authority(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if key_of_version_1(certificate).is_none() && !self.own.iter().any(|own| own == certificate) {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let all = self.algorithms.all;
            return verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, all);
        }
        let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
        match validity(certificate).ok_or(CertificateError::BadEncoding)? {
            _ if !self.is_own(certificate) => Err(CertificateError::UnknownIssuer.into()),
            validity if now < validity.not_before => Err(CertificateError::NotValidYet.into()),
            validity if now > validity.not_after => Err(CertificateError::Expired.into()),
            _ => Ok(()),
        }
    }

    fn check_name(&self, certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
        if key_of_version_1(certificate).is_none() {
            match verify_server_name(&ParsedCertificate::try_from(certificate)?, name) {
                Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                    presented,
                    ..
                })) if presented.is_empty() && self.is_own(certificate) => {}
                result => return result,
            }
        }
        let common = common_name(certificate);
        if common.is_some_and(|pattern| matches(pattern, &name.to_str())) {
            return Ok(());
        }
        let expected = name.to_owned();
        let presented = common.into_iter().map(str::to_owned).collect();
        Err(CertificateError::NotValidForNameContext { expected, presented }.into())
    }
}

/// Whether a common name matches a host. A leading `*` matches one label.
fn matches(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.check >= Check::Authority {
            self.check_authority(certificate, intermediates, now)?;
        }
        if self.check >= Check::Name {
            self.check_name(certificate, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = key_of_version_1(certificate) else {
            return verify_tls12_signature(message, certificate, signature, &self.algorithms);
        };
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;

        // In TLS 1.2 a scheme does not name the curve, so it has several algorithms.
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signature.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| *algorithms);
        if algorithms
            .any(|algorithm| key.verify_signature(*algorithm, message, signature.signature()).is_ok())
        {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match key_of_version_1(certificate) {
            Some(key) => verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms),
            None => verify_tls13_signature(message, certificate, signature, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
