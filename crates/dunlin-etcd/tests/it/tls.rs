//! TLS connections to a server that requires client certificates.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use dunlin_etcd::EtcdTls;
use dunlin_registry::RegistryExt as _;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

use crate::members::{Members, until_it_responds};

/// A certificate for the loopback address with its key, signed by an issuer.
fn signed(issuer: &Issuer<'_, KeyPair>) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    (params.signed_by(&key, issuer).unwrap().pem(), key.serialize_pem())
}

/// A CA, a server that it has certified and that requires client certificates, and a matching client
/// certificate.
struct Lab {
    dir: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
    members: Members,
}

impl Lab {
    fn start() -> Self {
        let ca_key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = params.self_signed(&ca_key).unwrap().pem();
        let (issuer, dir) = (Issuer::new(params, ca_key), tempfile::tempdir().unwrap());
        let (server, server_key) = signed(&issuer);
        let (client, client_key) = signed(&issuer);
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        file("client.pem", &client);
        file("client.key", &client_key);
        let arguments = [
            ("--cert-file", file("cert.pem", &server)),
            ("--key-file", file("key.pem", &server_key)),
            ("--trusted-ca-file", file("ca.pem", &ca)),
        ];
        let mut arguments: Vec<String> =
            arguments.into_iter().flat_map(|(name, path)| [name.to_owned(), path]).collect();
        arguments.push("--client-cert-auth".to_owned());
        let members = Members::started(1, "https", arguments);
        Self { dir, issuer, members }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn files(&self) -> EtcdTls {
        EtcdTls::new(self.path("ca.pem")).identity(self.path("client.pem"), self.path("client.key"))
    }
}

#[cfg(feature = "tls")]
#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_client_with_a_trusted_certificate_can_connect_over_tls_and_others_cannot() {
    use dunlin_registry::Consistency;
    use tonic::transport::{Certificate, ClientTlsConfig, Identity};

    let lab = Lab::start();
    let text = |name: &str| fs::read_to_string(lab.path(name)).unwrap();
    let trusting = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(text("ca.pem")));
    let known = trusting.clone().identity(Identity::from_pem(text("client.pem"), text("client.key")));
    let registry = lab.members.registry().with_tls(&known).unwrap();
    until_it_responds(&registry).await;
    registry.put("key", "value", 0).await.unwrap();
    assert!(registry.get("key", Consistency::Linearizable).await.unwrap().is_some());
    for untrusted in [trusting, ClientTlsConfig::new()] {
        let untrusted =
            lab.members.registry().with_tls(&untrusted).unwrap().with_timeout(Duration::from_secs(1));
        untrusted.put("key", "other", 0).await.unwrap_err();
    }
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn new_connections_use_the_current_certificate_files() {
    let mut lab = Lab::start();
    let registry = lab.members.registry().with_tls_files(lab.files()).unwrap();
    until_it_responds(&registry).await;
    registry.put("key", "1", 0).await.unwrap();
    let without = lab.members.registry().with_tls_files(EtcdTls::new(lab.path("ca.pem"))).unwrap();
    without.with_timeout(Duration::from_secs(1)).put("key", "other", 0).await.unwrap_err();

    // The client's certificate is renewed, and then replaced by one that the server does not trust.
    let untrusted = KeyPair::generate().unwrap();
    let other = Issuer::new(CertificateParams::new(Vec::new()).unwrap(), untrusted);
    for (issuer, is_taken) in [(&lab.issuer, true), (&other, false)] {
        let (client, key) = signed(issuer);
        fs::write(lab.path("client.pem"), client).unwrap();
        fs::write(lab.path("client.key"), key).unwrap();
        lab.members.kill(0);
        lab.members.start(0);
        lab.members.until_it_listens(0).await;
        if is_taken {
            until_it_responds(&registry).await;
        }
        let done = registry.clone().with_timeout(Duration::from_secs(2)).put("key", "2", 0).await;
        assert_eq!(done.is_ok(), is_taken, "{done:?}");
    }
}
