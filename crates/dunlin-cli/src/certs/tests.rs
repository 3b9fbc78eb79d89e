//! Checks what the certificates are valid for using in-memory handshakes, and that no key is lost.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};

use super::*;

fn args(dir: &Path) -> CertsArgs {
    CertsArgs { dir: dir.to_owned(), san: Vec::new(), days: 90, force: false }
}

fn created(change: impl FnOnce(&mut CertsArgs)) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut args = args(dir.path());
    change(&mut args);
    create(&args).unwrap();
    dir
}

fn rejected(args: &CertsArgs) -> String {
    format!("{:#}", create(args).unwrap_err())
}

type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn identity(dir: &Path, stem: &str) -> Identity {
    let certificate = CertificateDer::from_pem_file(dir.join(format!("{stem}.pem"))).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join(format!("{stem}.key"))).unwrap();
    (vec![certificate], key)
}

fn roots(dir: &Path) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("ca.pem")).unwrap()).unwrap();
    Arc::new(roots)
}

/// Performs an in-memory TLS handshake, either with a client certificate (as between nodes) or without (as
/// with a gate).
fn handshake(dir: &Path, server: &str, client: Option<&str>, name: &str) -> Result<(), rustls::Error> {
    let provider = Arc::new(dunlin_files::crypto_provider());
    let builder =
        ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
    let builder = match client {
        None => builder.with_no_client_auth(),
        Some(_) => builder.with_client_cert_verifier(
            WebPkiClientVerifier::builder_with_provider(roots(dir), provider.clone()).build().unwrap(),
        ),
    };
    let (chain, key) = identity(dir, server);
    let mut server = ServerConnection::new(Arc::new(builder.with_single_cert(chain, key)?))?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots(dir));
    let config = match client.map(|client| identity(dir, client)) {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
    };
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let mut client = ClientConnection::new(Arc::new(config), name)?;
    let mut bytes = Vec::new();
    while client.is_handshaking() || server.is_handshaking() || client.wants_write() || server.wants_write() {
        bytes.clear();
        client.write_tls(&mut bytes).unwrap();
        feed(&bytes, |input| server.read_tls(input))?;
        server.process_new_packets()?;
        bytes.clear();
        server.write_tls(&mut bytes).unwrap();
        feed(&bytes, |input| client.read_tls(input))?;
        client.process_new_packets()?;
    }
    Ok(())
}

fn feed(
    mut bytes: &[u8],
    mut read: impl FnMut(&mut dyn std::io::Read) -> std::io::Result<usize>,
) -> Result<(), rustls::Error> {
    while !bytes.is_empty() {
        read(&mut bytes).unwrap();
    }
    Ok(())
}

#[test]
fn nodes_accept_each_other_by_the_name_that_links_verify() {
    let dir = created(|_| {});
    handshake(dir.path(), "node", Some("node"), "dunlin").unwrap();
}

#[test]
fn the_gate_certificate_is_valid_for_its_names_and_no_other() {
    let dir = created(|args| args.san = vec!["gate.internal".to_owned(), "10.0.0.1".to_owned()]);
    for name in ["localhost", "127.0.0.1", "::1", "gate.internal", "10.0.0.1"] {
        handshake(dir.path(), "gate", None, name).unwrap();
    }
    handshake(dir.path(), "gate", None, "other.internal").unwrap_err();
}

#[test]
fn the_gate_certificate_cannot_be_used_for_links() {
    let dir = created(|_| {});
    handshake(dir.path(), "node", Some("gate"), "dunlin").unwrap_err();
    handshake(dir.path(), "gate", Some("node"), "dunlin").unwrap_err();
}

#[test]
fn keys_are_readable_only_by_their_owner() {
    let dir = created(|_| {});
    for stem in ["ca", "node", "gate"] {
        let key = fs::metadata(dir.path().join(format!("{stem}.key"))).unwrap();
        assert_eq!(key.permissions().mode() & 0o777, 0o600, "{stem}");
    }
}

#[test]
fn an_existing_key_is_not_overwritten_without_force() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("node.key"), "precious").unwrap();
    let error = rejected(&args(dir.path()));
    assert!(error.contains("node.key is already in") && error.contains("--force"), "{error}");
    assert_eq!(fs::read_to_string(dir.path().join("node.key")).unwrap(), "precious");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "nothing else was written");
}

#[test]
fn force_replaces_certificates_and_keeps_the_authority() {
    let dir = created(|_| {});
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    let before = ["ca.pem", "ca.key", "node.key", "gate.key"].map(read);
    let mut again = args(dir.path());
    again.force = true;
    create(&again).unwrap();
    let after = ["ca.pem", "ca.key", "node.key", "gate.key"].map(read);
    assert_eq!(before[..2], after[..2]);
    assert!(before[2] != after[2] && before[3] != after[3]);
    handshake(dir.path(), "node", Some("node"), "dunlin").unwrap();
}

#[test]
fn force_keeps_modes_and_links_so_that_a_node_of_another_user_reads_the_new_key() {
    let dir = created(|_| {});
    let at = |name: &str| dir.path().join(name);
    fs::rename(at("gate.key"), at("linked")).unwrap();
    std::os::unix::fs::symlink("linked", at("gate.key")).unwrap();
    fs::set_permissions(at("linked"), fs::Permissions::from_mode(0o640)).unwrap();
    let before = fs::read(at("linked")).unwrap();
    create(&CertsArgs { force: true, ..args(dir.path()) }).unwrap();
    assert!(at("gate.key").is_symlink() && fs::read(at("linked")).unwrap() != before);
    assert_eq!(fs::metadata(at("linked")).unwrap().permissions().mode() & 0o777, 0o640);
}

#[test]
fn an_inconsistent_authority_is_not_used() {
    let dir = created(|_| {});
    let mut again = args(dir.path());
    again.force = true;
    fs::copy(created(|_| {}).path().join("ca.pem"), dir.path().join("ca.pem")).unwrap();
    let error = rejected(&again);
    assert!(error.contains("does not match the certificate in"), "{error}");
    fs::remove_file(dir.path().join("ca.key")).unwrap();
    let error = rejected(&again);
    assert!(error.contains("ca.key is missing"), "{error}");
}

#[test]
fn an_invalid_name_is_rejected_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let mut named = args(dir.path());
    named.san = vec!["gate.internal:3250".to_owned()];
    let error = rejected(&named);
    assert!(error.contains("without a port"), "{error}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn certificates_are_valid_for_the_given_days() {
    let now = OffsetDateTime::now_utc();
    let authority = Authority::new(now).unwrap();
    let pair = authority.issue(Purpose::Gate, &[], 90, now).unwrap();
    let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).unwrap();
    let at_day = |days: u64| now + std::time::Duration::from_secs(days * 24 * 3600);
    authority.check(&certificate, at_day(89)).unwrap();
    authority.check(&certificate, at_day(91)).unwrap_err();
}
