//! Connecting: all transports, the sent data, and all errors.

use std::sync::Arc;
use std::time::Duration;

use dunlin_client::{Client, ConnectError};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::{Value, json};

use crate::server::{Behaviour, Seen, Server};

async fn assert_echoes(client: &Client) {
    let value = json!({"text": "héllo 😀", "n": 1});
    let echoed: Value = client.request("Echo.echo", &value).await.unwrap();
    assert_eq!(echoed, value);
}

fn certificate(name: &str) -> (CertificateDer<'static>, Arc<rustls::ServerConfig>) {
    let rcgen::CertifiedKey { cert, signing_key } =
        rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(signing_key.serialize_der()));
    #[expect(deprecated, reason = "all of dunlin uses ring")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], key)
        .unwrap();
    (cert.der().clone(), Arc::new(config))
}

#[tokio::test]
async fn requests_work_over_websocket_and_tcp() {
    for (behaviour, scheme) in [(Behaviour::WEBSOCKET, "ws"), (Behaviour::TCP, "tcp")] {
        let server = Server::start(behaviour).await;
        let client = server.client(scheme).connect().await.unwrap();
        assert_echoes(&client).await;
        client.close().await;
    }
}

#[tokio::test]
async fn requests_work_over_tls_with_websocket_and_tcp() {
    let (root, tls) = certificate("127.0.0.1");
    for (behaviour, scheme) in [(Behaviour::WEBSOCKET, "wss"), (Behaviour::TCP, "tls")] {
        let server = Server::start_tls(behaviour, Arc::clone(&tls)).await;
        let builder = server.client(scheme).root_certificate(root.clone());
        let client = builder.connect().await.unwrap();
        assert_echoes(&client).await;
        client.close().await;
    }
}

#[tokio::test]
async fn certificate_that_is_not_trusted_or_for_another_name_is_rejected() {
    let (root, tls) = certificate("other.example");
    let server = Server::start_tls(Behaviour::WEBSOCKET, tls).await;
    let untrusting = server.client("wss").connect().await.unwrap_err();
    assert!(matches!(untrusting, ConnectError::Tls { .. }), "{untrusting:?}");
    let builder = server.client("wss").root_certificate(root);
    let misnamed = builder.connect().await.unwrap_err();
    assert!(matches!(misnamed, ConnectError::Tls { .. }), "{misnamed:?}");
}

#[tokio::test]
async fn upgrade_and_handshake_contain_the_settings() {
    let mut server = Server::start(Behaviour::WEBSOCKET).await;
    let builder = server.client("ws").user(json!({"name": "ann"})).origin("http://page.example");
    let builder = builder.header("User-Agent", "bot/1");
    let client = builder.connect().await.unwrap();
    let host = server.address.to_string();
    let upgrade = Seen::Upgrade {
        path: "/path?query".to_owned(),
        host,
        origin: Some("http://page.example".to_owned()),
        user_agent: Some("bot/1".to_owned()),
    };
    assert_eq!(server.seen.recv().await, Some(upgrade));
    let caps = [
        "away/1", "err/1", "member/1", "stay/1", "utf8/1", "zlib/1", "renew/1", "user/1", "user/2", "user/3",
    ];
    let caps = caps.map(str::to_owned).to_vec();
    assert_eq!(server.seen.recv().await, Some(Seen::Handshake { user: json!({"name": "ann"}), caps }));
    assert_eq!(client.handshake().user, Some(json!({"name": "ann"})));
    assert!(client.round_trip().is_some());
}

#[tokio::test]
async fn rejected_handshake_has_code_and_message() {
    for (behaviour, scheme) in [(Behaviour::WEBSOCKET, "ws"), (Behaviour::TCP, "tcp")] {
        let behaviour = Behaviour { rejection: Some((401, "no token")), ..behaviour };
        let server = Server::start(behaviour).await;
        let error = server.client(scheme).connect().await.unwrap_err();
        assert!(!error.is_retryable());
        let ConnectError::Refused { code: 401, message } = error else { panic!("{error:?}") };
        assert_eq!(message.as_deref(), Some("no token"));
    }
}

#[tokio::test]
async fn rejected_upgrade_has_the_status() {
    for (status, is_retryable) in [(302, true), (403, false), (429, true), (501, false), (503, true)] {
        let behaviour = Behaviour { upgrade_rejection: Some(status), ..Behaviour::WEBSOCKET };
        let server = Server::start(behaviour).await;
        let error = server.client("ws").connect().await.unwrap_err();
        assert!(matches!(error, ConnectError::Upgrade(_)), "{error:?}");
        assert_eq!(error.is_retryable(), is_retryable);
    }
}

#[tokio::test]
async fn closed_port_is_an_error() {
    let address = dunlin_test_ports::reserve().unwrap();
    let error = Client::connect(&format!("tcp://{address}")).await.unwrap_err();
    assert!(matches!(error, ConnectError::Tcp { .. }) && error.is_retryable(), "{error:?}");
}

#[tokio::test]
async fn invalid_address_or_header_fails_before_anything_is_sent() {
    let error = Client::connect("http://a").await.unwrap_err();
    assert!(matches!(error, ConnectError::Url(_)), "{error:?}");
    let mut server = Server::start(Behaviour::WEBSOCKET).await;
    let error = server.client("ws").header("X", "a\r\nb").connect().await.unwrap_err();
    assert!(matches!(error, ConnectError::UpgradeRequest(_)), "{error:?}");
    assert_eq!(server.seen.recv().await, Some(Seen::Gone));
}

#[tokio::test]
async fn longest_timeouts_never_expire() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    let builder = server.client("ws");
    let builder = builder.connect_timeout(Duration::MAX).request_timeout(Duration::MAX);
    let client = builder.connect().await.unwrap();
    assert_echoes(&client).await;
    client.notify("Log.line", &1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn silent_server_fails_after_the_connect_timeout() {
    let (ours, theirs) = tokio::io::duplex(4096);
    let (seen, _keep) = tokio::sync::mpsc::unbounded_channel();
    let behaviour = Behaviour { ignores_handshake: true, ..Behaviour::TCP };
    tokio::spawn(crate::server::serve(theirs, behaviour, seen));
    let before = tokio::time::Instant::now();
    let builder = Client::builder("tcp://pipe:1").connect_timeout(Duration::from_secs(7));
    let error = builder.connect_over(ours).await.unwrap_err();
    assert!(matches!(error, ConnectError::TimedOut { .. }) && error.is_retryable(), "{error:?}");
    assert_eq!(before.elapsed(), Duration::from_secs(7));
}

#[tokio::test(start_paused = true)]
async fn incomplete_upgrade_fails_after_the_connect_timeout() {
    use tokio::io::AsyncWriteExt;
    let (ours, mut theirs) = tokio::io::duplex(4096);
    theirs.write_all(b"HTTP/1.1 101 Switching").await.unwrap();
    let error = Client::builder("ws://pipe/").connect_over(ours).await.unwrap_err();
    assert!(matches!(error, ConnectError::TimedOut { .. }), "{error:?}");
}

#[tokio::test]
async fn server_that_ends_during_the_handshake_is_an_error() {
    let (ours, theirs) = tokio::io::duplex(4096);
    drop(theirs);
    let error = Client::builder("tcp://pipe:1").connect_over(ours).await.unwrap_err();
    assert!(matches!(error, ConnectError::Lost(_)), "{error:?}");
}
