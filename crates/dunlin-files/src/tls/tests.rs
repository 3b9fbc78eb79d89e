//! Handshakes in memory, between configurations from the builders.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;
use std::{env, fs};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::version::TLS12;
use rustls::{CertificateError, ClientConnection, Connection, Error, ProtocolVersion, ServerConnection};
use tempfile::{TempDir, tempdir};
use webpki_roots::TLS_SERVER_ROOTS;

use super::*;
use crate::error::Reason;

const NAME: &str = "pond.test";
const UNKNOWN_ISSUER: Error = Error::InvalidCertificate(CertificateError::UnknownIssuer);

/// A folder with a CA's certificate, and an identity that it has signed.
struct Authority(TempDir);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();

        let key = KeyPair::generate().unwrap();
        let own = CertificateParams::new([NAME.to_owned()]).unwrap().signed_by(&key, &issuer).unwrap();

        let authority = Self(tempdir().unwrap());
        fs::write(authority.path(), issuer.pem()).unwrap();
        fs::write(authority.0.path().join("own.pem"), own.pem() + &key.serialize_pem()).unwrap();
        authority
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("ca.pem")
    }

    fn identity(&self) -> Credentials {
        identity_beside(&self.path())
    }
}

fn identity_beside(authority: &Path) -> Credentials {
    let path = authority.with_file_name("own.pem");
    Credentials::read(&path, &path, SystemTime::now()).unwrap()
}

fn shake_hands(client: ClientConfig, server: ServerConfig) -> Result<ProtocolVersion, Error> {
    let mut sender = Connection::from(ClientConnection::new(Arc::new(client), NAME.try_into().unwrap())?);
    let mut receiver = Connection::from(ServerConnection::new(Arc::new(server))?);
    while sender.is_handshaking() || receiver.is_handshaking() {
        let mut bytes = Vec::new();
        while sender.wants_write() {
            sender.write_tls(&mut bytes).unwrap();
        }
        assert_eq!(receiver.read_tls(&mut bytes.as_slice()).unwrap(), bytes.len());
        receiver.process_new_packets()?;
        std::mem::swap(&mut sender, &mut receiver);
    }
    Ok(sender.protocol_version().unwrap())
}

fn connect(roots: &Roots, server: &Credentials) -> Result<(), Error> {
    let server = TlsServerBuilder::for_anyone().build_with(server).unwrap();
    shake_hands(TlsClientBuilder::trusting(roots).build(), server).map(drop)
}

fn has_public(roots: &Roots) -> bool {
    roots.store().roots.iter().any(|root| TLS_SERVER_ROOTS.contains(root))
}

/// Runs itself again, because only a new process can have another `SSL_CERT_FILE`.
#[test]
fn the_systems_authorities_are_trusted_only_without_a_file() {
    const IS_CHILD: &str = "DUNLIN_TEST_IS_CHILD";
    if env::var_os(IS_CHILD).is_none() {
        let system = Authority::new("system");
        let mut child = Command::new(env::current_exe().unwrap());
        child.arg("the_systems_authorities_are_trusted").env(IS_CHILD, "1");
        let output = child.env("SSL_CERT_FILE", system.path()).env_remove("SSL_CERT_DIR").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("ok. 1 passed"), "{text}");
        return;
    }

    let of_system = identity_beside(env::var_os("SSL_CERT_FILE").unwrap().as_ref());
    let own = Authority::new("own");
    assert_eq!(connect(&Roots::default(), &of_system), Ok(()));
    assert_eq!(connect(&Roots::default(), &own.identity()), Err(UNKNOWN_ISSUER));
    assert!(has_public(&Roots::default()));

    for read in [Roots::only, Roots::only_supported, Roots::with_public] {
        let roots = read(&own.path()).unwrap();
        assert_eq!(connect(&roots, &own.identity()), Ok(()));
        assert_eq!(connect(&roots, &of_system), Err(UNKNOWN_ISSUER));
    }
}

#[test]
fn a_file_replaces_the_public_authorities_unless_it_is_added_to_them() {
    let own = Authority::new("own");
    assert!(!has_public(&Roots::only(&own.path()).unwrap()));
    assert!(!has_public(&Roots::only_supported(&own.path()).unwrap()));
    assert!(has_public(&Roots::with_public(&own.path()).unwrap()));
}

#[test]
fn all_authorities_of_a_file_are_trusted_and_an_invalid_one_is_named_by_its_place() {
    let (one, other) = (Authority::new("one"), Authority::new("other"));
    let (path, first) = (one.path(), fs::read_to_string(one.path()).unwrap());
    fs::write(&path, format!("{first}{}", fs::read_to_string(other.path()).unwrap())).unwrap();
    let roots = Roots::only(&path).unwrap();
    assert_eq!((roots.file_certificates().len(), roots.store().len()), (2, 2));

    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    fs::write(&path, format!("{first}{broken}")).unwrap();
    let error = Roots::only(&path).unwrap_err();
    assert!(matches!(error.reason, Reason::InvalidCertificate { position: 2 }), "{error:?}");
    assert_eq!(connect(&Roots::only_supported(&path).unwrap(), &one.identity()), Ok(()));

    fs::write(&path, broken).unwrap();
    assert!(Roots::only_supported(&path).is_err());
}

#[test]
fn a_server_rejects_a_foreign_certificate_and_requires_one_only_if_configured_to() {
    let (own, foreign) = (Authority::new("own"), Authority::new("foreign"));
    let roots = Roots::only(&own.path()).unwrap();
    let outcomes = |server: fn(&Roots) -> TlsServerBuilder| {
        [Some(own.identity()), Some(foreign.identity()), None].map(|identity| {
            let client = TlsClientBuilder::trusting(&roots).build_with(identity.as_ref()).unwrap();
            shake_hands(client, server(&roots).build_with(&own.identity()).unwrap()).err()
        })
    };

    assert_eq!(
        outcomes(TlsServerBuilder::requiring_certificates),
        [None, Some(UNKNOWN_ISSUER), Some(Error::NoCertificatesPresented)]
    );
    assert_eq!(outcomes(TlsServerBuilder::accepting_certificates), [None, Some(UNKNOWN_ISSUER), None]);
}

#[test]
fn a_client_offers_only_the_version_that_it_is_given() {
    let own = Authority::new("own");
    let client = || TlsClientBuilder::trusting(&Roots::only(&own.path()).unwrap());
    let server = || TlsServerBuilder::for_anyone().build_with(&own.identity()).unwrap();
    assert_eq!(shake_hands(client().build(), server()), Ok(ProtocolVersion::TLSv1_3));
    assert_eq!(shake_hands(client().only_version(&TLS12).build(), server()), Ok(ProtocolVersion::TLSv1_2));
}
