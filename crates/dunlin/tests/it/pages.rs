//! How a gate serves pages.

use std::time::Duration;

use dunlin::App;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;

const GET: &str = "GET / HTTP/1.1\r\nHost: x\r\n\r\n";

/// Sends requests, reads nothing during `stall`, and then reads until the gate closes the connection.
async fn fetch(app: App, requests: &str, stall: Duration) -> String {
    let node = app.local().await.unwrap();
    let mut stream = node.connect_stream().unwrap();
    stream.write_all(requests.as_bytes()).await.unwrap();
    sleep(stall).await;

    let mut responses = String::new();
    stream.read_to_string(&mut responses).await.unwrap();
    responses
}

#[tokio::test(start_paused = true)]
async fn a_page_has_a_policy_only_if_the_application_sets_one() {
    let policy_of = async |app: App| {
        let response = fetch(app.page("/", "text/html", "hello"), GET, Duration::ZERO).await;
        assert!(response.ends_with("hello"), "{response}");
        response.lines().find_map(|line| line.strip_prefix("Content-Security-Policy: ")).map(str::to_owned)
    };
    assert_eq!(policy_of(App::for_tests()).await, None);
    assert_eq!(policy_of(App::for_tests().content_security_policy("img-src *")).await.unwrap(), "img-src *");
    assert_eq!(policy_of(App::for_tests().content_security_policy(None)).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_connection_serves_several_pages() {
    let app = App::for_tests().page("/", "text/html", "hello");
    let responses = fetch(app, &GET.repeat(2), Duration::ZERO).await;
    assert_eq!(responses.matches("hello").count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_download_survives_a_stall_of_three_write_timeouts() {
    let app = App::for_tests().page("/", "image/png", "0".repeat(1 << 20) + "end");
    let stall = 3 * app.gate_config().write_timeout;
    assert!(fetch(app, GET, stall).await.ends_with("0end"));
}
