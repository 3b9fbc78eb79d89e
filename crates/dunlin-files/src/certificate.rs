//! Extracts a certificate's validity period, issuer and key type (RFC 5280). rustls may accept certificates
//! that this parser can't read, so nothing is rejected here.
//!
//! `x509-parser` could read these few fields, but would add 18 crates to every server's first build. They
//! take twice as long to compile as rustls.

use std::time::SystemTime;

use humantime::parse_rfc3339;
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer};

use crate::der::{Element, Reader, tag};

/// DER-encoded OIDs for key types, curves and names.
mod oid {
    /// 2.5.4.3
    pub(super) const COMMON_NAME: &[u8] = b"\x55\x04\x03";
    /// 1.2.840.113549.1.1.1
    pub(super) const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
    /// 1.3.132.0.35
    pub(super) const P521: &[u8] = b"\x2b\x81\x04\x00\x23";
    /// 1.3.132.0.10
    pub(super) const SECP256K1: &[u8] = b"\x2b\x81\x04\x00\x0a";
    /// 1.3.101.113
    pub(super) const ED448: &[u8] = b"\x2b\x65\x71";
    /// 1.2.840.10040.4.1
    pub(super) const DSA: &[u8] = b"\x2a\x86\x48\xce\x38\x04\x01";
}

/// The smallest RSA key that rustls supports with ring, in bytes.
const RSA_KEY_LEN_MIN: usize = 2048 / 8;

/// A certificate's validity period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Validity {
    /// The start of the period.
    pub not_before: SystemTime,
    /// The end of the period.
    pub not_after: SystemTime,
}

/// The parts of a certificate that are checked here.
struct Certificate<'a> {
    /// Version 1 certificates have no version field and no extensions.
    is_version_1: bool,
    /// The part that the issuer has signed.
    signed: &'a [u8],
    /// The signature algorithm, in rustls's `AlgorithmIdentifier` format.
    signature_algorithm: &'a [u8],
    signature: &'a [u8],
    issuer: &'a [u8],
    subject: &'a [u8],
    validity: Validity,
    /// The subject's public key algorithm, in rustls's `AlgorithmIdentifier` format.
    key_algorithm: &'a [u8],
    key: &'a [u8],
    /// The DER encoding of the algorithm and key together.
    key_info: &'a [u8],
}

/// Returns a certificate's validity period, if it can be parsed.
#[must_use]
pub fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    Some(Certificate::parse(certificate)?.validity)
}

/// Returns the common name of a certificate's subject, if it has one.
#[must_use]
pub fn common_name<'a>(certificate: &'a CertificateDer<'_>) -> Option<&'a str> {
    let mut names = Reader(Certificate::parse(certificate)?.subject);
    loop {
        // A name is a set of attributes, which nearly always has just one.
        let mut attributes = Reader(names.content(tag::SET)?);
        while let Some(mut attribute) = attributes.sequence() {
            if attribute.content(tag::OBJECT_ID) == Some(oid::COMMON_NAME) {
                return str::from_utf8(attribute.element()?.content).ok();
            }
        }
    }
}

/// Returns whether `issuer` could have signed `certificate`, or `true` if that can't be checked.
#[must_use]
pub fn may_be_signed_by(certificate: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    let (Some(certificate), Some(issuer)) = (Certificate::parse(certificate), Certificate::parse(issuer))
    else {
        return true;
    };
    certificate.issuer == issuer.subject && issuer.has_signed(&certificate).unwrap_or(true)
}

/// Returns whether `certificate` names `issuer` and bears its signature. Nothing else is checked.
#[must_use]
pub fn is_signed_by(certificate: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    Certificate::parse(certificate).zip(Certificate::parse(issuer)).is_some_and(|(certificate, issuer)| {
        certificate.issuer == issuer.subject && issuer.has_signed(&certificate) == Some(true)
    })
}

/// Returns the public key of an X.509 version 1 certificate, which rustls can't parse, or `None` for other
/// versions.
#[must_use]
pub fn key_of_version_1<'a>(certificate: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfoDer<'a>> {
    let certificate = Certificate::parse(certificate)?;
    if certificate.is_version_1 { Some(certificate.key_info.into()) } else { None }
}

/// Returns the certificate's key type if rustls with ring can't sign with it.
#[must_use]
pub fn unsupported_key(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    Certificate::parse(certificate)?.unsupported_key()
}

impl<'a> Certificate<'a> {
    fn parse(certificate: &'a CertificateDer<'_>) -> Option<Self> {
        let mut parts = Reader(certificate).sequence()?;
        let signed = parts.element().filter(|element| element.tag == tag::SEQUENCE)?;
        let signature_algorithm = parts.content(tag::SEQUENCE)?;
        let signature = parts.bits()?;

        let mut fields = Reader(signed.content);
        // The serial number, after an optional version.
        let is_version_1 = fields.element()?.tag != tag::CONTEXT_0;
        if !is_version_1 {
            fields.content(tag::INTEGER)?;
        }
        // Skip the second copy of the signature algorithm.
        fields.content(tag::SEQUENCE)?;
        let issuer = fields.content(tag::SEQUENCE)?;
        let mut times = fields.sequence()?;
        let validity = Validity { not_before: time(times.element()?)?, not_after: time(times.element()?)? };
        let subject = fields.content(tag::SEQUENCE)?;
        let key_info = fields.element().filter(|element| element.tag == tag::SEQUENCE)?;
        let mut key = Reader(key_info.content);
        let key_algorithm = key.content(tag::SEQUENCE)?;
        let key = key.bits()?;
        let signed = signed.encoding;
        let key_info = key_info.encoding;
        Some(Self {
            is_version_1,
            signed,
            signature_algorithm,
            signature,
            issuer,
            subject,
            validity,
            key_algorithm,
            key,
            key_info,
        })
    }

    /// Returns whether this certificate's key signed `certificate`, or `None` if rustls can't check.
    fn has_signed(&self, certificate: &Certificate<'_>) -> Option<bool> {
        let supported = crate::crypto_provider().signature_verification_algorithms.all;
        let mut usable = supported.iter().filter(|algorithm| {
            *algorithm.public_key_alg_id() == *self.key_algorithm
                && *algorithm.signature_alg_id() == *certificate.signature_algorithm
        });
        if self.unsupported_key().is_some() {
            return None;
        }
        let algorithm = usable.next()?;
        Some(algorithm.verify_signature(self.key, certificate.signed, certificate.signature).is_ok())
    }

    fn unsupported_key(&self) -> Option<&'static str> {
        let mut algorithm = Reader(self.key_algorithm);
        let kind = algorithm.content(tag::OBJECT_ID)?;
        // An elliptic curve key names its curve in the algorithm parameter.
        match algorithm.content(tag::OBJECT_ID).unwrap_or(kind) {
            oid::RSA if rsa_key_len(self.key)? < RSA_KEY_LEN_MIN => Some("RSA with fewer than 2048 bits"),
            oid::P521 => Some("ECDSA on P-521"),
            oid::SECP256K1 => Some("ECDSA on secp256k1"),
            oid::ED448 => Some("Ed448"),
            oid::DSA => Some("DSA"),
            _ => None,
        }
    }
}

/// The length of an RSA key's modulus in bytes.
fn rsa_key_len(key: &[u8]) -> Option<usize> {
    let modulus = Reader(key).sequence()?.content(tag::INTEGER)?;
    // A positive number begins with a zero byte if its highest bit is set.
    Some(modulus.strip_prefix(&[0]).unwrap_or(modulus).len())
}

/// Parses a UTC time such as `300102030405Z`. Starting in 2050, the year has four digits.
fn time(element: Element<'_>) -> Option<SystemTime> {
    let text = str::from_utf8(element.content).ok()?.strip_suffix('Z')?;
    let text = match element.tag {
        tag::UTC_TIME if text < "50" => format!("20{text}"),
        tag::UTC_TIME => format!("19{text}"),
        tag::GENERALIZED_TIME => text.to_owned(),
        _ => return None,
    };
    if text.len() != "20300102030405".len() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    // No certificate in use predates 1970.
    if *text < *"1970" {
        return Some(SystemTime::UNIX_EPOCH);
    }

    let (date, time) = text.split_at(8);
    let year = &date[..4];
    let month = &date[4..6];
    let day = &date[6..];
    parse_rfc3339(&format!("{year}-{month}-{day}T{}:{}:{}Z", &time[..2], &time[2..4], &time[4..])).ok()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, date_time_ymd};

    use super::*;
    use crate::credentials::certificates;

    #[test]
    fn common_name_is_found_among_the_names_of_the_holder() {
        let named = |names: &[(DnType, &str)]| {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            names.iter().for_each(|(kind, name)| params.distinguished_name.push(kind.clone(), *name));
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            common_name(certificate.der()).map(str::to_owned)
        };
        let pond = (DnType::OrganizationName, "Pond");
        assert_eq!(named(&[pond.clone(), (DnType::CommonName, "shop é")]).as_deref(), Some("shop é"));
        assert_eq!((named(&[pond]), named(&[])), (None, None));
    }

    #[test]
    fn times_with_years_of_two_and_four_digits_are_read() {
        let at = |tag, text: &str| {
            let time = time(Element { tag, content: text.as_bytes(), encoding: &[] })?;
            Some(humantime::format_rfc3339(time).to_string())
        };
        let read = |text: &str| Some(text.to_owned());
        assert_eq!(at(tag::UTC_TIME, "491231235959Z"), read("2049-12-31T23:59:59Z"));
        assert_eq!(at(tag::UTC_TIME, "700101000001Z"), read("1970-01-01T00:00:01Z"));
        assert_eq!(at(tag::UTC_TIME, "500101000000Z"), read("1970-01-01T00:00:00Z"), "before 1970");
        assert_eq!(at(tag::GENERALIZED_TIME, "99991231235959Z"), read("9999-12-31T23:59:59Z"));
        for text in ["", "Z", "3001020304Z", "300102030405", "30010203040éZ", "301302030405Z", "+3001020304Z"]
        {
            assert_eq!(at(tag::UTC_TIME, text), None, "{text}");
        }
    }

    #[test]
    fn rsa_signatures_are_checked_and_short_keys_named() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/rsa-test-only.pem");
        let [own, authority] = &*certificates(path.as_ref()).unwrap() else { panic!("not two certificates") };
        assert_eq!(unsupported_key(own), Some("RSA with fewer than 2048 bits"));
        assert_eq!(unsupported_key(authority), None);
        assert!(may_be_signed_by(own, authority) && !may_be_signed_by(authority, own));
        let mut forged = own.to_vec();
        *forged.last_mut().unwrap() ^= 1;
        assert!(!may_be_signed_by(&forged.into(), authority));
    }

    #[test]
    fn a_damaged_certificate_never_panics() {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(2060, 1, 1);
        let whole = params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone();
        assert!(may_be_signed_by(&whole, &whole));
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(2_840_140_800);
        assert_eq!(validity(&whole).unwrap().not_after, end);
        for at in 0..whole.len() {
            let mut changed = whole.to_vec();
            changed[at] = !changed[at];
            for damaged in [changed, whole[..at].to_vec()] {
                let damaged = CertificateDer::from(damaged);
                let _ = (validity(&damaged), unsupported_key(&damaged), may_be_signed_by(&whole, &damaged));
            }
        }
    }

    #[test]
    fn a_mutated_certificate_never_panics_and_never_keeps_its_signature() {
        let read = |name| certificates(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name));
        let originals = [read("rsa-test-only.pem").unwrap(), read("p521-test-only.pem").unwrap()].concat();
        let (own, authority) = (Certificate::parse(&originals[0]).unwrap(), &originals[1]);
        let mut forged = 0;
        for seed in 0..5000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mutated = mutate(random.choice(&originals).unwrap(), &mut random);
            assert!(common_name(&mutated).is_none() || validity(&mutated).is_some(), "seed {seed}");
            assert!(unsupported_key(&mutated).is_none() || validity(&mutated).is_some(), "seed {seed}");
            std::hint::black_box(may_be_signed_by(&originals[0], &mutated));
            let Some(parsed) = Certificate::parse(&mutated) else { continue };
            if parsed.signature_algorithm == own.signature_algorithm
                && parsed.issuer == own.issuer
                && !originals.iter().any(|whole| Certificate::parse(whole).unwrap().signed == parsed.signed)
            {
                assert!(!may_be_signed_by(&mutated, authority), "seed {seed}");
                forged += 1;
            }
        }
        assert!(forged > 100, "only {forged} mutations reached the check of the signature");
    }

    /// Changes, inserts or removes a few bytes, often with values that are tags or lengths in DER.
    fn mutate(whole: &[u8], random: &mut fastrand::Rng) -> CertificateDer<'static> {
        let mut bytes = whole.to_vec();
        for _ in 0..random.usize(1..4) {
            let at = random.usize(..bytes.len());
            match random.u8(..8) {
                0 => bytes.insert(at, random.u8(..)),
                1 => _ = bytes.remove(at),
                2..5 => bytes[at] = random.u8(..),
                _ => bytes[at] = random.choice([0, 0x17, 0x18, 0x30, 0x7f, 0x80, 0x81, 0x84, 0xff]).unwrap(),
            }
        }
        bytes.into()
    }
}
