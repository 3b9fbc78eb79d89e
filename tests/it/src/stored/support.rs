//! Logins, requests and waits that work on paused time with files, and on real time with a database.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::{Admitted, App, CallError, Claims, ClientConfig, LocalClient, Node};
use dunlin_channels::{ChannelRules, Channels, WithChannels as _};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

/// A timeout that only a hang reaches, even on a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);

/// How long the stored items, timers, finished rooms and removals last.
pub(super) const FORTY_YEARS: Duration = Duration::from_secs(40 * 365 * 86_400);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns an application whose clients name their own user and claims.
pub(super) fn gate() -> App {
    App::for_tests().validate(|session, handshake| async move {
        if let Some(uid) = handshake.user["uid"].as_str() {
            session.bind(uid).await?;
        }
        if let Some(claims) = handshake.user["claims"].as_object() {
            session.set(Claims::from(claims.clone()));
        }
        Ok(Admitted::new())
    })
}

/// Returns a [`gate`] with `log`, the namespace of most stored channels.
pub(super) fn gate_with_log() -> App {
    gate().channels("log", ChannelRules::anyone().history(100, FORTY_YEARS).stored())
}

pub(super) async fn login(node: &Arc<Node>, uid: &str) -> LocalClient {
    login_with(node, json!({ "uid": uid })).await
}

pub(super) async fn login_with(node: &Arc<Node>, user: Value) -> LocalClient {
    node.connect_with(ClientConfig { user, ..ClientConfig::default() }).await.unwrap()
}

/// Sends a request, and returns the response, or the error's code and details. Like a real client, it retries
/// while the store is loading, which can take a database on a busy machine longer than a call waits.
pub(super) async fn call(
    client: &LocalClient,
    route: &str,
    body: impl Serialize,
) -> Result<Value, (u32, Value)> {
    let body = json!(body);
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (code, details) = match client.request(route, &body).await {
            Ok(response) => return Ok(response),
            Err(CallError::Server { code, details, .. }) => (code, details.unwrap_or_default()),
            Err(error) => panic!("{route}: {error:?}"),
        };
        let is_loading = code == 503 && details["reason"] != "parked" && details["unreadable"] != true;
        if !is_loading || Instant::now() > deadline {
            return Err((code, details));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Sends a request that must succeed.
pub(super) async fn ask(client: &LocalClient, route: &str, body: impl Serialize) -> Value {
    call(client, route, body).await.unwrap_or_else(|error| panic!("{route}: {error:?}"))
}

/// Waits until `find` returns the expected value.
pub(super) async fn becomes<T: PartialEq + Debug>(mut find: impl AsyncFnMut() -> T, expected: T) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let found = find().await;
        if found == expected || Instant::now() > deadline {
            return assert_eq!(found, expected);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the event and the JSON body of each item that isn't erased.
pub(super) async fn items(node: &Node, channel: &str) -> Vec<(String, Value)> {
    let page = channels(node).history(channel, None, 100).await.unwrap();
    let items = page.items.into_iter().map(|published| published.item).filter(|item| item.event != "$erased");
    items.map(|item| (item.event, serde_json::from_slice(item.body.as_bytes()).unwrap())).collect()
}

/// Returns the field `text` of each item that isn't erased.
pub(super) async fn texts(node: &Node, channel: &str) -> Value {
    items(node, channel).await.iter().map(|(_, body)| body["text"].clone()).collect()
}

pub(super) fn channels(node: &Node) -> Channels {
    node.extract().unwrap()
}

pub(super) fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

/// Whether this machine's clock has reached a time that a writer noted, in seconds.
pub(super) fn has_passed(time: &Value) -> bool {
    unix_time().as_secs_f64() > time.as_f64().unwrap()
}
