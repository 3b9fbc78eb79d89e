//! Tests the ways that operators combine certificates and keys.

use std::fs;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use super::*;

/// A certificate and its key, plus an issuer for signing other certificates.
struct Pair {
    pem: String,
    key: String,
    issuer: Issuer<'static, KeyPair>,
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn pair(params: CertificateParams, by: Option<&Pair>) -> Pair {
    let key = KeyPair::generate().unwrap();
    let certificate = match by {
        Some(by) => params.signed_by(&key, &by.issuer),
        None => params.self_signed(&key),
    };
    let pem = certificate.unwrap().pem();
    Pair { pem, key: key.serialize_pem(), issuer: Issuer::new(params, key) }
}

struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn read(&self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Result<Credentials, Reason> {
        let (certificate_path, key_path) = (self.0.path().join("chain.pem"), self.0.path().join("own.key"));
        fs::write(&certificate_path, certificate).unwrap();
        fs::write(&key_path, key).unwrap();
        Credentials::read(&certificate_path, &key_path, SystemTime::now()).map_err(|error| error.reason)
    }

    fn warnings(&self, certificate: &str, key: &str) -> Vec<CertificateWarning> {
        self.read(certificate, key).unwrap().warnings
    }
}

#[test]
fn a_chain_is_whole_however_its_files_were_joined() {
    let root = pair(params("root"), None);
    let issuer = pair(params("issuer"), Some(&root));
    let own = pair(params("own"), Some(&issuer));
    let files = Files::new();
    let joined = format!("\u{feff}{}{}\r\n{}", own.pem.trim_end(), issuer.pem.trim_end(), root.pem);
    let read = files.read(&joined, own.key.replace('\n', "\r\n")).unwrap();
    assert_eq!((read.chain.len(), &*read.warnings), (3, &[][..]));
    let latin = [b"Autorit\xe9\n", own.pem.as_bytes()].concat();
    assert_eq!(files.read(&latin, &own.key).unwrap().chain.len(), 1, "text between sections");
    let both = format!("{}{}", own.key, own.pem);
    assert_eq!(files.read(&both, &both).unwrap().chain.len(), 1, "one file has both");
}

#[test]
fn a_chain_in_the_wrong_order_or_with_a_gap_is_rejected_or_warned_of() {
    let root = pair(params("root"), None);
    let issuer = pair(params("issuer"), Some(&root));
    let own = pair(params("own"), Some(&issuer));
    let files = Files::new();
    let rejected = files.read([&*issuer.pem, &*own.pem].concat(), &own.key);
    assert!(matches!(rejected, Err(Reason::NotFirst { position: 2 })), "{rejected:?}");
    // A different CA with the same name.
    let namesake = pair(params("issuer"), None);
    for (chain, position) in [
        ([&*own.pem, &*root.pem].concat(), 1),
        ([&*own.pem, &*namesake.pem].concat(), 1),
        ([&*own.pem, &*issuer.pem, &*own.pem].concat(), 2),
    ] {
        let warnings = files.warnings(&chain, &own.key);
        assert!(
            matches!(&*warnings, [CertificateWarning::NotSignedByNext { position: found, .. }] if *found == position),
            "{warnings:?}"
        );
    }
}

#[test]
fn certificates_out_of_their_time_are_used_with_a_warning() {
    let now = time::OffsetDateTime::now_utc();
    let valid = |from: i64, until: i64| {
        let mut params = params("own");
        params.not_before = now + time::Duration::days(from);
        params.not_after = now + time::Duration::days(until);
        let own = pair(params, None);
        Files::new().warnings(&own.pem, &own.key)
    };
    assert_eq!(valid(-1, 1), []);
    let expired = valid(-2, -1);
    let [CertificateWarning::Expired { at, position: 1, .. }] = &*expired else { panic!("{expired:?}") };
    let since = SystemTime::now().duration_since(*at).unwrap();
    assert!((23..25).contains(&(since.as_secs() / 3600)), "{since:?}");
    assert!(expired.iter().all(|warning| warning.to_string().ends_with('Z')), "{expired:?}");
    assert!(matches!(&*valid(1, 2), [CertificateWarning::NotYetValid { .. }]));
}

#[test]
fn keys_that_do_not_fit_are_told_apart() {
    let (own, other) = (pair(params("own"), None), pair(params("other"), None));
    let files = Files::new();
    let error_of = |certificate: &[u8], key: &[u8]| files.read(certificate, key).unwrap_err().to_string();
    let (pem, key) = (own.pem.as_bytes(), own.key.as_bytes());
    assert!(error_of(pem, other.key.as_bytes()).contains("does not match the certificate in"));
    assert_eq!(error_of(key, pem), "expected a certificate in PEM, found a private key");
    assert_eq!(error_of(pem, pem), "expected a private key in PEM, found a certificate");
    let encrypted = own.key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    assert!(error_of(pem, encrypted.as_bytes()).contains("is encrypted"));
    let old = own.key.replacen("-----\n", "-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", 1);
    assert!(error_of(pem, old.as_bytes()).contains("is encrypted"));
    let wrong_label = own.key.replace("PRIVATE KEY", "CERTIFICATE");
    assert_eq!(error_of(wrong_label.as_bytes(), key), "certificate 1 is invalid");
    let p521 = error_of(
        include_bytes!("../../testdata/p521-test-only.pem"),
        include_bytes!("../../testdata/p521-test-only.key"),
    );
    assert!(p521.starts_with("cannot use the private key of type ECDSA on P-521; use RSA"), "{p521}");
    assert!(error_of(pem, &[0x30, 0x82, 0x01, 0xff]).contains("convert DER"), "DER");
}

#[test]
fn the_validity_of_a_certificate_is_read() {
    let mut params = params("own");
    params.not_after = time::OffsetDateTime::UNIX_EPOCH + time::Duration::days(30_000);
    let files = Files::new();
    let own = pair(params, None);
    let chain = files.read(&own.pem, &own.key).unwrap().chain;
    let end = validity(&chain[0]).unwrap().not_after;
    assert_eq!(end, SystemTime::UNIX_EPOCH + Duration::from_secs(30_000 * 24 * 60 * 60));
}
