//! What a client does unless its builder says otherwise.

use std::time::Duration;

use dunlin_client::ClientBuilder;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::script::Gate;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn client_reconnects_unless_it_opts_out() {
    let reconnects = async |configure: fn(ClientBuilder) -> ClientBuilder| {
        let (mut gate, client) = Gate::connect_plain(configure).await;
        gate.cut().await;
        timeout(60 * SECOND, client.closed()).await.is_err()
    };

    assert!(reconnects(|builder| builder).await);
    assert!(!reconnects(ClientBuilder::without_reconnect).await);
}

#[tokio::test(start_paused = true)]
async fn client_resumes_unless_it_opts_out() {
    let resumes = async |configure: fn(ClientBuilder) -> ClientBuilder| {
        let (mut gate, _client) = Gate::connect_plain(configure).await;
        gate.new_session().await;
        gate.hello["sys"]["resume"]["token"] == "T"
    };

    assert!(resumes(|builder| builder).await);
    assert!(!resumes(ClientBuilder::without_resume).await);
}

#[tokio::test(start_paused = true)]
async fn subscription_holds_a_burst_unless_its_queue_is_shortened() {
    let dropped = async |configure: fn(ClientBuilder) -> ClientBuilder| {
        let (mut gate, client) = Gate::connect_plain(configure).await;
        let pushes = client.subscribe("onSeen");
        for number in 0..1_100 {
            gate.push("onSeen", json!(number)).await;
        }
        sleep(SECOND).await;
        pushes.dropped()
    };

    assert_eq!(dropped(|builder| builder).await, 0);
    assert_eq!(dropped(|builder| builder.push_queue(1_024)).await, 76);
}

#[tokio::test(start_paused = true)]
async fn client_asks_for_login_reports_and_renews_a_cookie() {
    let (gate, _client) = Gate::connect_plain(|builder| builder.header("cookie", "login=ann")).await;
    let caps = gate.hello["sys"]["caps"].as_array().unwrap();

    for cap in ["user/1", "user/2", "renew/1"] {
        assert!(caps.contains(&json!(cap)), "{cap}");
    }
}
