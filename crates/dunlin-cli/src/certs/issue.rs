//! Creates certificates from keys, names and the time. Pure except for the random keys.
//!
//! Every CA uses the same distinguished name, so its key is enough to issue more certificates. Before a
//! certificate is returned, it is verified against the CA certificate, as a peer would do.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, UnixTime};
use time::OffsetDateTime;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

/// The CA's validity period in days.
const AUTHORITY_DAYS: u16 = 3650;

/// How far certificates are backdated, to tolerate slow clocks.
const BACKDATED: Duration = Duration::from_secs(3600);

/// The name in every node certificate, which nodes verify instead of the address.
const NODE_NAME: &str = "dunlin";

/// The names of this machine.
const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The purpose of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Both ends of links between nodes.
    Node,
    /// The server's end of client connections only; it cannot be used for links.
    Gate,
}

/// A certificate and its private key, as PEM.
#[derive(Clone)]
pub(super) struct Pair {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// A certificate authority (CA).
pub(super) struct Authority {
    pair: Pair,
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
}

impl Authority {
    /// Creates a CA.
    pub(super) fn new(now: OffsetDateTime) -> Result<Self> {
        let key = new_key()?;
        let mut params = authority_params();
        (params.not_before, params.not_after) = validity(now, AUTHORITY_DAYS);
        let certificate = params.self_signed(&key).context("cannot create the CA")?;
        Self::from_pair(Pair { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Loads an existing CA.
    pub(super) fn from_pair(pair: Pair) -> Result<Self> {
        // The error itself may quote the file.
        let key = KeyPair::from_pem(&pair.key).ok().context("invalid key")?;
        let certificate =
            CertificateDer::from_pem_slice(pair.certificate.as_bytes()).context("invalid certificate")?;
        Ok(Self { pair, issuer: Issuer::new(authority_params(), key), certificate })
    }

    pub(super) const fn pair(&self) -> &Pair {
        &self.pair
    }

    /// Issues a certificate with a new key, for these names and those of this machine.
    pub(super) fn issue(
        &self,
        purpose: Purpose,
        more_names: &[String],
        days: u16,
        now: OffsetDateTime,
    ) -> Result<Pair> {
        let own_name = if purpose == Purpose::Node { Some(NODE_NAME) } else { None };
        let names = own_name.into_iter().chain(LOCAL_NAMES).chain(more_names.iter().map(String::as_str));
        let names: Vec<String> = names.map(str::to_owned).collect();
        for name in more_names {
            ensure!(is_name(name), "`{name}` is not a host name or address; write it without a port");
        }

        let mut params = CertificateParams::new(names).context("invalid certificate names")?;
        params.distinguished_name = distinguished_name(match purpose {
            Purpose::Node => "dunlin node, for development",
            Purpose::Gate => "dunlin gate, for development",
        });
        (params.not_before, params.not_after) = validity(now, days);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match purpose {
            Purpose::Node => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
            Purpose::Gate => vec![ExtendedKeyUsagePurpose::ServerAuth],
        };
        params.use_authority_key_identifier_extension = true;

        let key = new_key()?;
        let certificate = params.signed_by(&key, &self.issuer).context("cannot sign the certificate")?;
        self.check(certificate.der(), now)?;
        Ok(Pair { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Verifies a certificate like a peer that trusts this CA.
    pub(super) fn check(&self, certificate: &CertificateDer<'_>, now: OffsetDateTime) -> Result<()> {
        let anchor = anchor_from_trusted_cert(&self.certificate).context("ca.pem is not a CA certificate")?;
        let now = SystemTime::from(now).duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let algorithms = dunlin_files::crypto_provider().signature_verification_algorithms.all;
        let leaf = EndEntityCert::try_from(certificate).context("cannot parse the new certificate")?;
        leaf.verify_for_usage(
            algorithms,
            &[anchor],
            &[],
            UnixTime::since_unix_epoch(now),
            KeyUsage::server_auth(),
            None,
            None,
        )
        .context("ca.pem does not match ca.key; was one of them replaced?")?;
        Ok(())
    }
}

fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name("dunlin authority, for development");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn distinguished_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn validity(now: OffsetDateTime, days: u16) -> (OffsetDateTime, OffsetDateTime) {
    (now - BACKDATED, now + Duration::from_secs(u64::from(days) * 24 * 3600))
}

/// Whether rustls accepts this as a server name, or as a wildcard in a certificate.
fn is_name(name: &str) -> bool {
    let name = name.strip_prefix("*.").unwrap_or(name);
    rustls_pki_types::ServerName::try_from(name).is_ok()
}

/// A handshake with P-256 is several times faster than with the library's default, P-384.
fn new_key() -> Result<KeyPair> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).context("cannot create a key")
}
