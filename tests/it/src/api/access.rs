//! API access control.

use std::sync::Arc;
use std::time::Duration;

use dunlin_api::{Api, ApiConfig, ApiTls, add_key};
use dunlin_http::{RequestBody, Transport};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;

use crate::api::rig::{Rig, gate, pass};

#[tokio::test]
async fn request_without_a_key_or_permission_or_from_a_web_page_has_no_effect() {
    let rig = Rig::start(&["one"], gate).await;
    let reader = add_key(&rig.keys_file(), "reader", &["online".to_owned()], None).unwrap();
    // The file is checked once a second.
    pass(Duration::from_secs(1)).await;
    let (ann, _) = rig.client("one", "ann").await;
    let (root, reader) = (format!("Bearer {}", rig.key), format!("Bearer {reader}"));
    let push = json!({ "event": "e", "user": "ann" });
    for (headers, status) in [
        (&[][..], 401),
        (&[("authorization", "Bearer dunlin_key_00")], 401),
        (&[("authorization", &*reader)], 403),
        (&[("authorization", &*root), ("origin", "https://game.example")], 403),
    ] {
        let (rejected, body) = rig.post_with(0, "push", headers, push.clone()).await;
        assert_eq!((rejected, &body["code"]), (status, &json!(status)), "{headers:?}");
        let batch = json!({ "commands": [{ "online": { "users": [] } }, { "push": push }] });
        assert_eq!(rig.post_with(0, "batch", headers, batch).await.0, status, "{headers:?}");
    }
    let online = rig.post_with(0, "online", &[("authorization", &reader)], json!({ "users": ["ann"] })).await;
    assert_eq!(online, (200, json!({ "users": { "ann": 1 } })));
    assert_eq!(rig.events(&[&ann]).await, [[""; 0]]);
}

#[tokio::test]
async fn malformed_request_is_explained() {
    let rig = Rig::start(&["one"], gate).await;
    for (method, body, words) in [
        ("push", json!({ "event": "e" }), "expected one of `group`"),
        ("push", json!({ "event": "e", "user": "a", "group": "b" }), "expected one of `group`"),
        ("push", json!({ "event": "e", "usr": "ann" }), "unknown field `usr`"),
        ("push", json!(["e"]), "expected a JSON object"),
        ("push", json!({ "event": "e", "all": true, "groups": ["a"] }), "expected one of `group`"),
        ("push", json!({ "event": "e", "user": "", "group": "", "all": null }), "expected one of `group`"),
        ("push", json!({ "event": "e", "users": ["a", 1.5] }), "field `users[1]`: "),
        ("push", json!({ "event": "e", "all": true, "except": ["x"] }), "field `except`: `x` is not"),
        ("join", json!({ "group": "", "user": "a" }), "field `group`: must not be empty"),
        ("kick", json!({ "user": "", "session": "" }), "expected either `user` or `session`"),
        ("kick", json!({ "session": "x" }), "field `session`: `x` is not a valid session ID"),
        ("online", json!({ "users": Vec::from_iter(0..1_001) }), "field `users`: the list has 1001 items"),
        (
            "members",
            json!({ "group": "a", "limit": 1_001 }),
            "field `limit`: expected a number from 1 to 1000",
        ),
        ("batch", json!({ "commands": [{ "kick": { "user": true } }] }), "field `commands[0].kick.user`: "),
        (
            "batch",
            json!({ "commands": [{ "groups": {}, "sessions": {} }] }),
            "field `commands[0]`: expected exactly one",
        ),
    ] {
        let (status, response) = rig.post(0, method, body).await;
        assert!(status == 400 && response["message"].as_str().unwrap().contains(words), "{response}");
    }
    assert_eq!(rig.post(0, "broadcast", json!({})).await.0, 404);
    let long = rig.post(0, "push", json!({ "event": "x".repeat(1 << 20), "user": "a" })).await;
    assert_eq!(long, (413, json!({ "code": 413, "message": "the body is over the limit of 1048576 bytes" })));
}

#[tokio::test]
async fn scheme_of_a_key_may_have_any_case_and_no_key_is_valid_while_the_file_is_invalid() {
    let rig = Rig::start(&["one"], gate).await;
    let key = format!("bearer {}", rig.key);
    let valid = std::fs::read_to_string(rig.keys_file()).unwrap();
    for (text, status) in [("may = []", 503), (&valid, 200), ("", 401)] {
        std::fs::write(rig.keys_file(), text).unwrap();
        pass(Duration::from_secs(1)).await;
        assert_eq!(
            rig.post_with(0, "groups", &[("authorization", &key)], json!({})).await.0,
            status,
            "{text}"
        );
    }
}

/// A client that presents a certificate with this name.
fn with_certificate(name: &str, issuer: &Issuer<'_, KeyPair>, trusted: CertificateDer<'static>) -> Transport {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    let certificate = params.signed_by(&key, issuer).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(trusted).unwrap();
    let provider = Arc::new(dunlin_files::crypto_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.unwrap().with_root_certificates(roots).with_client_auth_cert(
        vec![certificate.der().clone()],
        PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
    );
    Transport::builder().tls(Arc::new(config.unwrap())).build()
}

#[tokio::test]
async fn client_certificate_stands_for_the_key_of_its_name() {
    let rig = Rig::start(&["one"], gate).await;
    let file = |name: &str| rig.keys_file().with_file_name(name);
    let authority_key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = params.self_signed(&authority_key).unwrap();
    let issuer = Issuer::new(params, authority_key);
    let server = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(file("ca.pem"), authority.pem()).unwrap();
    std::fs::write(file("cert.pem"), server.cert.pem()).unwrap();
    std::fs::write(file("cert.key"), server.signing_key.serialize_pem()).unwrap();
    let tls = ApiTls {
        certificate: file("cert.pem"),
        key: file("cert.key"),
        clients_authority: Some(file("ca.pem")),
    };
    let api =
        Api::start(ApiConfig { tls: Some(tls), ..rig.config() }, rig.cluster.node("one")).await.unwrap();
    let url = api.url().replace("127.0.0.1", "localhost") + "/v1/online";
    for (name, status) in [("root", 200), ("stranger", 401)] {
        let client = with_certificate(name, &issuer, server.cert.der().clone());
        let request = http::Request::post(&url).body(RequestBody::from(r#"{"users":[]}"#)).unwrap();
        assert_eq!(client.round_trip(request).await.unwrap().status(), status, "{name}");
    }
}
