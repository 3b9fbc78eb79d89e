//! Tests certificate and CA rotation on running nodes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use super::*;

struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(vec![]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    /// Writes a new certificate and key for a node.
    fn renew(&self, node: &Node) {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new(vec!["dunlin".to_owned()]).unwrap().signed_by(&key, &self.issuer).unwrap();
        fs::write(&node.config.certificate, certificate.pem()).unwrap();
        fs::write(&node.config.key, key.serialize_pem()).unwrap();
    }
}

/// The certificate files of a node.
struct Node {
    config: TlsConfig,
}

impl Node {
    fn new(folder: &Path, name: &str, authority: &Authority) -> Self {
        let file = |what: &str| folder.join(format!("{name}-{what}.pem"));
        let node = Self { config: TlsConfig::new(file("ca"), file("cert"), file("key")) };
        node.trust(&[authority]);
        authority.renew(&node);
        node
    }

    fn trust(&self, authorities: &[&Authority]) {
        let pems: String = authorities.iter().map(|authority| &*authority.pem).collect();
        fs::write(&self.config.authority, pems).unwrap();
    }

    fn load(&self) -> Tls {
        Tls::load(&self.config).unwrap()
    }

    /// Reloads the files immediately.
    fn reload(&self, tls: &Tls) -> Result<(), TlsError> {
        tls.current.read_again(|| Configs::load(&self.config, &tls.name))
    }
}

type Ends = (Box<dyn Io>, Box<dyn Io>);

/// Connects two nodes and exchanges a few bytes, because a TLS 1.3 client only notices a rejection on its
/// first read.
async fn connect(from: &Tls, to: &Tls) -> io::Result<Ends> {
    let (near, far) = duplex(64 * 1024);
    let (client, server) = tokio::join!(from.connect(Box::new(near)), to.accept(Box::new(far)));
    let mut ends = (client?, server?);
    exchange_bytes(&mut ends).await?;
    Ok(ends)
}

async fn exchange_bytes((client, server): &mut Ends) -> io::Result<()> {
    let mut received = [0; 2];
    client.write_all(b"hi").await?;
    client.flush().await?;
    server.read_exact(&mut received).await?;
    server.write_all(&received).await?;
    server.flush().await?;
    client.read_exact(&mut received).await?;
    Ok(())
}

#[tokio::test]
async fn an_authority_can_be_replaced_without_an_interruption_and_the_old_one_is_rejected_afterwards() {
    let folder = tempfile::tempdir().unwrap();
    let (old, new) = (Authority::new(), Authority::new());
    let (a, b) = (Node::new(folder.path(), "a", &old), Node::new(folder.path(), "b", &old));
    let (tls_a, tls_b) = (a.load(), b.load());
    let mut living = connect(&tls_a, &tls_b).await.unwrap();
    // Trust both CAs, issue every node a certificate from the new one, and then stop trusting the old one.
    for node in [&a, &b] {
        node.trust(&[&old, &new]);
    }
    a.reload(&tls_a).unwrap();
    b.reload(&tls_b).unwrap();
    connect(&tls_a, &tls_b).await.unwrap();
    new.renew(&b);
    b.reload(&tls_b).unwrap();
    connect(&tls_a, &tls_b).await.unwrap();
    connect(&tls_b, &tls_a).await.unwrap();
    b.trust(&[&new]);
    b.reload(&tls_b).unwrap();
    assert!(connect(&tls_a, &tls_b).await.is_err(), "its certificate is of the old authority");
    assert!(connect(&tls_b, &tls_a).await.is_err());
    new.renew(&a);
    a.reload(&tls_a).unwrap();
    connect(&tls_a, &tls_b).await.unwrap();
    exchange_bytes(&mut living).await.expect("existing connections stay");
}

#[test]
fn a_certificate_that_other_nodes_reject_leads_to_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::new(folder.path(), "a", &Authority::new());
    assert_eq!(node.config.check().unwrap(), []);
    let is_rejected = |config: &TlsConfig| {
        let warnings = config.check().unwrap();
        matches!(&*warnings, [CertificateWarning::Untrusted { .. }])
    };
    let mut renamed = node.config.clone();
    renamed.name = "another".to_owned();
    assert!(is_rejected(&renamed), "all nodes need the same name");
    node.trust(&[&Authority::new()]);
    assert!(is_rejected(&node.config), "it is of another authority");
}

#[tokio::test]
async fn invalid_files_leave_the_previous_settings_in_use() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let (a, b) = (Node::new(folder.path(), "a", &authority), Node::new(folder.path(), "b", &authority));
    let (tls_a, tls_b) = (a.load(), b.load());
    // A key that does not belong to the certificate, and a truncated file.
    fs::copy(&b.config.key, &a.config.key).unwrap();
    assert!(matches!(a.reload(&tls_a), Err(TlsError::Unusable(_))));
    fs::write(&b.config.certificate, "-----BEGIN CERTIFICATE-----\nMIIB").unwrap();
    assert!(matches!(b.reload(&tls_b), Err(TlsError::Unusable(_))));
    connect(&tls_a, &tls_b).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn changed_files_are_read_again() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let node = Node::new(folder.path(), "a", &authority);
    let tls = node.load();
    let following = tokio::spawn(tls.clone().follow_files());
    let before = tls.current.latest();
    tokio::time::sleep(LOOK_INTERVAL + Duration::from_secs(1)).await;
    assert!(Arc::ptr_eq(&before, &tls.current.latest()), "nothing has changed");
    // The length changes too, so that the resolution of file times does not matter.
    fs::write(&node.config.authority, format!("{}\n{}", authority.pem, Authority::new().pem)).unwrap();
    tokio::time::sleep(LOOK_INTERVAL).await;
    assert!(!Arc::ptr_eq(&before, &tls.current.latest()));
    following.abort();
}

#[tokio::test(start_paused = true)]
async fn both_ends_of_a_handshake_name_a_wrong_ca() {
    let folder = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| Node::new(folder.path(), name, &Authority::new()).load());
    let (near, far) = duplex(64 * 1024);
    let (client, server) = tokio::join!(a.connect(Box::new(near)), b.accept(Box::new(far)));
    for result in [client, server] {
        let error = result.map(drop).unwrap_err();
        assert!(tls_hint(&error).is_some_and(|hint| hint.contains("use the same CA")), "{error}");
    }
}
