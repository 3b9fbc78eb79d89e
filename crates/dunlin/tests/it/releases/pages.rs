//! How a gate serves pages with the defaults of each release.

use std::time::Duration;

use dunlin::App;
use dunlin::Defaults::V0_1_5;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;

use crate::variants::Release;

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
async fn a_page_loads_only_from_its_own_host_before_0_1_5_unless_the_application_has_a_policy() {
    let policy_of = async |app: App| {
        let response = fetch(app.page("/", "text/html", "hello"), GET, Duration::ZERO).await;
        assert!(response.ends_with("hello"), "{response}");
        response.lines().find_map(|line| line.strip_prefix("Content-Security-Policy: ")).map(str::to_owned)
    };
    for release in Release::all() {
        let is_same_host = policy_of(release.app()).await.map(|text| text.starts_with("default-src 'self';"));
        assert_eq!(is_same_host, release.predates(V0_1_5).then_some(true));

        assert_eq!(policy_of(release.app().content_security_policy("img-src *")).await.unwrap(), "img-src *");
        assert_eq!(policy_of(release.app().content_security_policy(None)).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_serves_only_one_page_before_0_1_5() {
    for release in Release::all() {
        let responses =
            fetch(release.app().page("/", "text/html", "hello"), &GET.repeat(2), Duration::ZERO).await;
        assert_eq!(responses.matches("hello").count(), if release.predates(V0_1_5) { 1 } else { 2 });
    }
}

#[tokio::test(start_paused = true)]
async fn a_download_that_stalls_for_three_write_timeouts_is_cut_off_before_0_1_5() {
    for release in Release::all() {
        let app = release.app().page("/", "image/png", "0".repeat(1 << 20) + "end");
        let stall = 3 * app.gate_config().write_timeout;
        assert_eq!(fetch(app, GET, stall).await.ends_with("0end"), !release.predates(V0_1_5));
    }
}
