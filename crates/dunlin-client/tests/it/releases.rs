//! What a client does with the defaults of each release, unless its builder says otherwise.

use std::future::ready;
use std::iter::once;
use std::time::Duration;

use dunlin_client::Defaults::{self, V0_1_4, V0_1_5, V0_1_6};
use dunlin_client::{Client, ClientBuilder, Reconnect, RequestError};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::script::Gate;

const SECOND: Duration = Duration::from_secs(1);

fn releases() -> impl Iterator<Item = Option<Defaults>> {
    once(None).chain(Defaults::ALL.iter().copied().map(Some))
}

async fn connect(
    defaults: Option<Defaults>,
    configure: fn(ClientBuilder) -> ClientBuilder,
) -> (Gate, Client) {
    Gate::connect_plain(|builder| defaults.into_iter().fold(configure(builder), ClientBuilder::with_defaults))
        .await
}

fn reconnecting(builder: ClientBuilder) -> ClientBuilder {
    builder.reconnect(Reconnect::full_jitter(SECOND, SECOND))
}

#[tokio::test(start_paused = true)]
async fn a_client_reconnects_only_on_request_before_0_1_4() {
    for defaults in releases() {
        let reconnects = async |configure| {
            let (mut gate, client) = connect(defaults, configure).await;
            gate.cut().await;
            timeout(60 * SECOND, client.closed()).await.is_err()
        };

        assert_eq!(reconnects(|builder| builder).await, defaults >= Some(V0_1_4), "{defaults:?}");
        assert!(reconnects(reconnecting).await, "{defaults:?}");
        assert!(!reconnects(ClientBuilder::without_reconnect).await, "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_resumes_only_on_request_before_0_1_4() {
    for defaults in releases() {
        let resumes = async |configure| {
            let (mut gate, _client) = connect(defaults, configure).await;
            gate.new_session().await;
            gate.hello["sys"]["resume"]["token"] == "T"
        };

        assert_eq!(resumes(reconnecting).await, defaults >= Some(V0_1_4), "{defaults:?}");
        assert!(resumes(|builder| reconnecting(builder).resume()).await, "{defaults:?}");
        assert!(!resumes(|builder| reconnecting(builder).without_resume()).await, "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_queued_call_is_sent_as_the_next_user_before_0_1_5() {
    for defaults in releases() {
        let with_tokens = |builder| reconnecting(builder).resume().user_with(|| ready(Ok(json!("token"))));
        let (mut gate, client) = connect(defaults, with_tokens).await;
        gate.push("$login.user", json!({ "user_tag": "ann" })).await;
        sleep(SECOND).await;
        gate.cut().await;
        sleep(SECOND).await;
        let queued = tokio::spawn(async move { client.request::<_, Value>("Shop.buy", &()).await });
        sleep(SECOND).await;

        gate.accept(json!({ "code": 200, "sys": { "resume": { "token": "T" }, "user_tag": "bob" } })).await;
        if defaults < Some(V0_1_5) {
            assert_eq!(gate.answer(json!(7)).await.route, "Shop.buy");
            assert_eq!(queued.await.unwrap().unwrap(), 7);
        } else {
            assert!(matches!(queued.await.unwrap(), Err(RequestError::UserChanged)), "{defaults:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_subscription_drops_a_part_of_a_burst_before_0_1_6() {
    for defaults in releases() {
        let dropped = async |configure| {
            let (mut gate, client) = connect(defaults, configure).await;
            let pushes = client.subscribe("onSeen");
            for number in 0..1_100 {
                gate.push("onSeen", json!(number)).await;
            }
            sleep(SECOND).await;
            pushes.dropped()
        };

        assert_eq!(dropped(|builder| builder).await, if defaults < Some(V0_1_6) { 76 } else { 0 });
        assert_eq!(dropped(|builder| builder.push_queue(1_024)).await, 76, "{defaults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_asks_for_login_reports_and_renews_a_cookie_since_0_1_6() {
    for defaults in releases() {
        let (gate, _client) = connect(defaults, |builder| builder.header("cookie", "login=ann")).await;
        let caps = gate.hello["sys"]["caps"].as_array().unwrap();

        for cap in ["user/2", "renew/1"] {
            assert_eq!(caps.contains(&json!(cap)), defaults >= Some(V0_1_6), "{cap} with {defaults:?}");
        }
    }
}
