//! Listeners behind HTTP proxies: the upgrade request has the client's address.

use std::net::SocketAddr;

use dunlin::{Admitted, App, Listen, Node, Refusal, Resume, Session};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use crate::support::{Wire, eventually};

/// A gate that allows one connection for each address, bans one address, and sends each client its address.
async fn serve(header: &str, proxies: &[&str]) -> (Node, SocketAddr) {
    let app = App::for_tests()
        .configure(|gate| {
            (gate.connections_per_address_max, gate.connections_per_private_address_max) = (Some(1), Some(1));
            gate.resume = Some(Resume::default());
        })
        .validate(|session, _| async move {
            match session.remote_addr() {
                Some(addr) if addr.ip().to_string() == "203.0.113.66" => Err(Refusal::new(403, "banned")),
                addr => Ok(Admitted::with_user(json!(addr))),
            }
        })
        .route("Who.am_i", |session: Session| async move { Ok(session.remote_addr()) });
    let listen = Listen::plain("127.0.0.1:0").proxy_header(header, proxies.iter().copied());
    let node = app.listen(listen).start().await.unwrap();
    let addr = node.addrs()[0];
    (node, addr)
}

/// Connects with these header lines, and returns the response to the handshake.
async fn come(addr: SocketAddr, headers: &str, sys: Value) -> (Wire, Value) {
    let mut wire = Wire::tcp(addr).await;
    assert_eq!(wire.upgrade(headers).await, 101, "{headers}");
    let response = wire.shake_hands(&json!({ "sys": sys }).to_string()).await;
    (wire, response)
}

#[tokio::test]
async fn a_session_has_the_address_that_its_proxy_has_written_into_the_named_header() {
    let both = "Forwarded: for=192.0.2.1\r\nX-Forwarded-For: 192.0.2.2\r\nX-Real-IP: 2001:db8::5\r\n\
                forwarded: for=\"[::ffff:203.0.113.7]:40000\", for=10.0.0.1\r\n\
                x-forwarded-for: 203.0.113.8\r\nX-Forwarded-For: 10.0.0.1\r\n";
    for (header, client) in [
        ("Forwarded", "203.0.113.7:40000"),
        ("x-forwarded-for", "203.0.113.8:0"),
        ("X-Real-IP", "[2001:db8::5]:0"),
    ] {
        let (node, addr) = serve(header, &["127.0.0.1", "10.0.0.0/8"]).await;
        assert_eq!(come(addr, both, json!({})).await.1["user"], client);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_peer_that_is_not_a_trusted_proxy_keeps_its_address_and_its_limit() {
    let (node, addr) = serve("X-Forwarded-For", &["10.0.0.0/8"]).await;
    let (wire, response) = come(addr, "X-Forwarded-For: 203.0.113.7\r\n", json!({})).await;
    assert_eq!(response["user"], json!(wire.stream.local_addr().unwrap()));
    Wire::tcp(addr).await.expect_end().await;
    assert_eq!(node.stats().connections_shed, 1);
    drop(wire);
    node.stop().await;
}

#[tokio::test]
async fn limits_and_bans_apply_to_clients_and_not_to_their_proxies() {
    let (node, addr) = serve("X-Forwarded-For", &["127.0.0.1", "10.0.0.1"]).await;
    let from = |client: &str| format!("X-Forwarded-For: {client}\r\n");
    let mut wires = Vec::new();
    for client in ["203.0.113.8", "unknown", "unknown", "unknown, 10.0.0.1", "10.0.0.1"] {
        wires.push(come(addr, &from(client), json!({})).await);
    }
    let ann = come(addr, &from("203.0.113.7"), json!({})).await;
    assert_eq!(Wire::tcp(addr).await.upgrade(&from("192.0.2.1, 203.0.113.7")).await, 429);
    assert_eq!(node.stats().connections_shed, 1);
    drop(ann);
    eventually("Ann is gone", || node.stats().connections() == 5).await;
    assert_eq!(come(addr, &from("203.0.113.7"), json!({})).await.1["code"], 200);
    assert_eq!(come(addr, &from("203.0.113.66"), json!({})).await.1["code"], 403);
    drop(wires);
    node.stop().await;
}

#[tokio::test]
async fn a_resumed_session_has_the_address_and_counts_for_the_limit_of_its_new_connection() {
    let (node, addr) = serve("X-Forwarded-For", &["127.0.0.1"]).await;
    let sys = |connection: u32, token: &Value| json!({ "caps": ["resume/1"], "client": "0".repeat(16), "connection": connection, "resume": { "token": token } });
    let (first, response) = come(addr, "X-Forwarded-For: 203.0.113.7\r\n", sys(1, &Value::Null)).await;
    let token = &response["sys"]["resume"]["token"];
    let (mut second, response) = come(addr, "X-Forwarded-For: 203.0.113.8\r\n", sys(2, token)).await;
    assert_eq!(response["sys"]["resume"]["outcome"], "gap");
    assert_eq!(second.request(1, "Who.am_i", b"{}").await.1, b"\"203.0.113.8:0\"");
    assert_eq!(Wire::tcp(addr).await.upgrade("X-Forwarded-For: 203.0.113.8\r\n").await, 429);
    drop((first, second));
    node.stop().await;
}

#[tokio::test]
async fn a_download_leaves_no_address_on_the_connection_that_a_proxy_reuses() {
    let app = App::for_tests()
        .configure(|gate| gate.connections_per_address_max = Some(1))
        .validate(|session, _| async move { Ok(Admitted::with_user(json!(session.remote_addr()))) })
        .page("/file", "image/png", "0".repeat(20_000) + "end")
        .listen(Listen::plain("127.0.0.1:0").proxy_header("X-Forwarded-For", ["127.0.0.1"]));
    let node = app.start().await.unwrap();
    let addr = node.addrs()[0];
    let ann = "X-Forwarded-For: 203.0.113.7\r\n";

    let mut reused = Wire::tcp(addr).await;
    for _ in 0..2 {
        reused.send(format!("GET /file HTTP/1.1\r\n{ann}\r\n").as_bytes()).await;
        let mut response = Vec::new();
        while !response.ends_with(b"0end") {
            assert!(reused.stream.read_buf(&mut response).await.unwrap() > 0);
        }
    }
    assert_eq!(come(addr, ann, json!({})).await.1["code"], 200);

    assert_eq!(reused.upgrade("").await, 101);
    let response = reused.shake_hands("{}").await;
    assert_eq!(response["user"], json!(reused.stream.local_addr().unwrap()));
    drop(reused);
    node.stop().await;
}
