//! How long connections stay open.

use std::time::Duration;

use dunlin_api::{Api, ServerApi as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::api::rig::{Rig, gate, pass};

async fn connect(rig: &Rig) -> TcpStream {
    TcpStream::connect(rig.apis[0].url().trim_start_matches("http://")).await.unwrap()
}

/// Sends a request that declares a two-byte body.
async fn send(stream: &mut TcpStream, key: &str, body: &str) {
    let head =
        format!("POST /v1/groups HTTP/1.1\r\nhost: api\r\nauthorization: Bearer {key}\r\ncontent-length: 2");
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
}

/// The next response, or empty if the connection is closed. Times out before an idle connection would.
async fn receive(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    while !response.ends_with(b"}") {
        if timeout(Duration::from_secs(20), stream.read_buf(&mut response)).await.unwrap().unwrap() == 0 {
            break;
        }
    }
    String::from_utf8(response).unwrap()
}

#[tokio::test]
async fn connection_of_a_known_key_stays_open_for_a_minute_and_announces_its_time() {
    let rig = Rig::start(&["one"], gate).await;
    let mut stream = connect(&rig).await;
    for _ in 0..2 {
        send(&mut stream, &rig.key, "{}").await;
        let response = receive(&mut stream).await;
        assert!(
            response.starts_with("HTTP/1.1 200") && response.contains("keep-alive: timeout=90"),
            "{response}"
        );
        pass(Duration::from_secs(60)).await;
    }
    pass(Duration::from_secs(60)).await;
    assert_eq!(receive(&mut stream).await, "");
}

#[tokio::test]
async fn connection_without_a_request_or_key_or_whole_body_is_closed() {
    let rig = Rig::start(&["one"], gate).await;
    let (mut silent, mut slow, mut unknown) = (connect(&rig).await, connect(&rig).await, connect(&rig).await);
    send(&mut slow, &rig.key, "{").await;
    send(&mut unknown, "dunlin_key_00", "{}").await;
    assert!(receive(&mut unknown).await.starts_with("HTTP/1.1 401"));
    assert_eq!(receive(&mut unknown).await, "");
    pass(Duration::from_secs(40)).await;
    assert!(receive(&mut slow).await.starts_with("HTTP/1.1 408"));
    assert_eq!([receive(&mut silent).await, receive(&mut slow).await], [""; 2]);
}

#[tokio::test]
async fn stop_of_a_node_responds_to_running_requests_and_closes_the_port_before_the_node_leaves() {
    let rig = Rig::start(&["one", "two"], gate).await;
    let (_ann, _) = rig.client("two", "ann").await;
    let (mut idle, mut running) = (connect(&rig).await, connect(&rig).await);
    for stream in [&mut idle, &mut running] {
        send(stream, &rig.key, "{}").await;
        assert!(receive(stream).await.contains("pond"));
    }
    send(&mut running, &rig.key, "{").await;
    let finish = async {
        assert_eq!(receive(&mut idle).await, "");
        running.write_all(b"}").await.unwrap();
        receive(&mut running).await
    };
    let (stopped, response) = tokio::join!(rig.cluster.node("one").stop(), finish);
    assert!(stopped.is_clean);
    assert!(response.contains("pond"), "the other node has this group: {response}");
    assert!(TcpStream::connect(rig.apis[0].url().trim_start_matches("http://")).await.is_err());
}

#[tokio::test]
async fn request_on_a_shard_gets_a_response_after_the_clients_of_the_shard_have_gone() {
    let rig = Rig::start(&[], gate).await;
    let node = gate().server_api().listen("127.0.0.1:0").start().await.unwrap();
    let api = Api::start(rig.config(), &node).await.unwrap();
    let connect = async || TcpStream::connect(api.url().trim_start_matches("http://")).await.unwrap();
    let (mut running, mut idle) = (connect().await, connect().await);
    for stream in [&mut running, &mut idle] {
        send(stream, &rig.key, "{}").await;
        assert!(receive(stream).await.starts_with("HTTP/1.1 200"));
    }
    send(&mut running, &rig.key, "{").await;
    let finish = async {
        assert_eq!(receive(&mut idle).await, "");
        running.write_all(b"}").await.unwrap();
        receive(&mut running).await
    };
    let (stopped, response) = tokio::join!(node.stop(), finish);
    assert!(stopped.is_clean && response.starts_with("HTTP/1.1 200"), "{response}");
    let (done, is_done) = tokio::sync::oneshot::channel();
    node.shards().run(Box::pin(async { done.send(()).unwrap() })).await;
    assert!(is_done.await.is_ok(), "a task for the shards runs after their end, too");
}

#[tokio::test]
async fn request_that_arrives_just_before_a_stop_gets_its_response() {
    let rig = Rig::start(&["one"], gate).await;
    let mut stream = connect(&rig).await;
    send(&mut stream, &rig.key, "{}").await;
    receive(&mut stream).await;

    // The write doesn't yield, so the server learns of the stop first.
    send(&mut stream, &rig.key, "{}").await;
    rig.apis[0].stop().await;

    assert!(receive(&mut stream).await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn other_paths_and_methods_are_rejected_and_close_the_connection() {
    let rig = Rig::start(&["one"], gate).await;
    for (line, status, header) in [
        ("GET /v1/push", 405, "allow: POST"),
        ("POST /v1/openapi.json", 405, "allow: GET,HEAD"),
        ("HEAD /v1/openapi.json?x", 200, "content-type: application/json"),
        ("POST /v1/", 404, "content-type: application/json"),
        ("POST /v1/push/", 404, "content-type: application/json"),
        ("POST /push", 404, "content-type: application/json"),
    ] {
        let (mut stream, mut response) = (connect(&rig).await, String::new());
        stream.write_all(format!("{line} HTTP/1.1\r\nhost: api\r\n\r\n").as_bytes()).await.unwrap();
        timeout(Duration::from_secs(20), stream.read_to_string(&mut response)).await.unwrap().unwrap();
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(header),
            "{line}: {response}"
        );
    }
}
