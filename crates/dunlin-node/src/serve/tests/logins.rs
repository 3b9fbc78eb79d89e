//! Logins configured only through settings, on three identical nodes behind a load balancer.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin::{App, Node, Session};
use dunlin_client::{Client, ClientBuilder, ConnectError, Reconnect};
use futures_util::future::join_all;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::{config, started};
use crate::config::problems;

/// Longer than any step should take on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// Responds to every request with this JSON. Returns the URL.
async fn respond_with(body: Value) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let body = body.to_string();
    let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close";
    let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            stream.read_u8().await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.read_to_end(&mut Vec::new()).await.ok();
        }
    });
    url
}

/// A key set with the secret of [`token`].
fn key_set() -> Value {
    json!({ "keys": [{ "kty": "oct", "k": "A".repeat(43) }] })
}

fn token(client_id: &str) -> Value {
    let claims =
        json!({ "iss": "https://login.example", "sub": "ann", "exp": u32::MAX, "client_id": client_id });
    json!({ "token": jsonwebtoken::encode(&Header::default(), &claims, &EncodingKey::from_secret(&[0; 32]).unwrap()).unwrap() })
}

/// Three nodes that are gates and voters, with these extra settings.
async fn three_nodes(dir: &TempDir, more: &[(&str, &str)]) -> Vec<Node> {
    let ports = [1, 2, 3].map(|id| (id, dunlin_test_ports::reserve().unwrap()));
    let voters: Vec<String> = ports.iter().map(|(id, port)| format!("{id} = 'http://{port}'")).collect();
    let voters = format!("{{ {} }}", voters.join(", "));
    let nodes = ports.iter().map(async |(id, port)| {
        let (id, listen) = (id.to_string(), port.to_string());
        let dir = dir.path().join(&id).display().to_string();
        let set = [
            ("node.name", &*id),
            ("node.shards", "1"),
            ("clients.listen", "127.0.0.1:0"),
            ("clients.linger", "100ms"),
            ("cluster.listen", &*listen),
            ("cluster.voters", &*voters),
            ("cluster.voter.id", &*id),
            ("cluster.voter.dir", &*dir),
        ];
        let config = config(&[&set, more].concat());
        assert_eq!(problems(&config), []);
        let app = App::new().route("Who.am_i", |session: Session| async move {
            let is_decided = session.login_token().is_some();
            Ok(json!({ "session": session.id().to_string(), "from": session.remote_addr(), "is_decided": is_decided }))
        });
        started(&config, app).await.unwrap()
    });
    join_all(nodes).await
}

fn client(node: &Node, client_id: &str) -> ClientBuilder {
    Client::builder(&format!("ws://{}", node.addrs()[0])).user(token(client_id))
}

async fn who(client: &Client) -> Value {
    client.request("Who.am_i", &()).await.unwrap()
}

/// Logs in, waiting until a node can process the login. None can right after the cluster starts.
async fn log_in(node: &Node) -> Client {
    let admitted = async {
        loop {
            match client(node, "game").connect().await {
                Ok(client) => {
                    while who(&client).await["is_decided"] == false {
                        sleep(Duration::from_millis(50)).await;
                    }
                    return client;
                }
                Err(ConnectError::Refused { code: 503, .. }) => sleep(Duration::from_millis(50)).await,
                Err(error) => panic!("{error:?}"),
            }
        }
    };
    timeout(PATIENCE, admitted).await.unwrap()
}

/// Logs one user in on each node in turn, and checks that each login ends the previous session.
async fn assert_one_session(nodes: &[Node]) {
    let mut previous = log_in(&nodes[2]).await;
    for node in nodes {
        let next = log_in(node).await;
        timeout(PATIENCE, previous.closed()).await.unwrap();
        assert_eq!(previous.kick_code().as_deref(), Some("replaced"));
        previous = next;
    }
    assert_eq!(who(&previous).await["is_decided"], true);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures: runs alone"]
async fn a_user_with_a_token_has_one_session_and_it_moves_to_another_gate_with_the_new_address() {
    let (dir, keys) = (tempfile::tempdir().unwrap(), respond_with(key_set()).await);
    let set = [
        ("clients.sessions_per_user", "one"),
        ("clients.jwt.keys", &*keys),
        ("clients.jwt.algorithms", "HS256"),
        ("clients.jwt.issuers", "https://login.example"),
        ("clients.jwt.claims.client_id", "game"),
        ("clients.proxies", "127.0.0.0/8"),
        ("clients.proxy_header", "X-Forwarded-For"),
    ];
    let nodes = three_nodes(&dir, &set).await;
    assert_one_session(&nodes).await;
    assert!(matches!(
        client(&nodes[0], "shop").connect().await,
        Err(ConnectError::Refused { code: 401, .. })
    ));

    let gates: Vec<SocketAddr> = nodes.iter().map(|node| node.addrs()[0]).collect();
    let gate = Arc::new(AtomicUsize::new(0));
    let (for_dial, for_header) = (gate.clone(), gate.clone());
    let moving = client(&nodes[0], "game")
        .reconnect(Reconnect::full_jitter(Duration::from_millis(50), Duration::from_secs(1)))
        .dial_with(move || TcpStream::connect(gates[for_dial.load(Ordering::SeqCst)]))
        .header_with("X-Forwarded-For", move || {
            std::future::ready(Ok(format!("203.0.113.{}", for_header.load(Ordering::SeqCst))))
        });
    let moving = moving.request_timeout(PATIENCE).connect().await.unwrap();
    let before = who(&moving).await;
    assert_eq!(before["from"], "203.0.113.0:0");
    gate.store(1, Ordering::SeqCst);
    nodes[0].stop().await;
    let after = who(&moving).await;
    assert_eq!((&after["session"], &after["from"]), (&before["session"], &json!("203.0.113.1:0")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_whom_a_web_application_admits_has_one_session_in_strict_mode() {
    let (dir, login) = (tempfile::tempdir().unwrap(), respond_with(json!({ "uid": "ann" })).await);
    let secret = dir.path().join("secret").display().to_string();
    std::fs::write(&secret, format!("whsec_{}", "A".repeat(44))).unwrap();
    let set = [
        ("clients.sessions_per_user", "one-strict"),
        ("clients.login.url", &*login),
        ("clients.login.secret_file", &*secret),
    ];
    assert_one_session(&three_nodes(&dir, &set).await).await;
}

#[tokio::test]
async fn a_node_starts_while_its_keys_cannot_be_fetched_and_clients_are_to_try_again() {
    let keys = format!("http://{}/", dunlin_test_ports::reserve().unwrap());
    let config = config(&[
        ("clients.listen", "127.0.0.1:0"),
        ("clients.jwt.keys", &keys),
        ("clients.jwt.issuers", "https://login.example"),
    ]);
    assert_eq!(problems(&config), []);
    let node = started(&config, App::new()).await.unwrap();
    let rejected = client(&node, "game").connect().await.unwrap_err();
    assert!(
        matches!(rejected, ConnectError::Refused { code: 503, .. }) && rejected.is_retryable(),
        "{rejected:?}"
    );
    node.stop().await;
}
