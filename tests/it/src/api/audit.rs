//! Audit log entries.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use dunlin_channels::{ChannelRules, WithChannels as _};
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::subscriber::set_default;
use tracing_subscriber::EnvFilter;

use crate::api::rig::{Rig, gate};

#[tokio::test]
async fn each_change_has_a_line_even_if_its_caller_gives_up_and_requests_without_a_key_have_none() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let lines =
        tracing_subscriber::fmt().with_env_filter(EnvFilter::new("dunlin::audit=info")).with_ansi(false);
    // With a single subscriber, `tracing` turns a log statement off for all threads if another thread is the
    // first to reach it.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _guard = set_default(lines.without_time().with_writer(log.reopen().unwrap()).finish());
    let began = Arc::new(Notify::new());
    let app = || {
        let began = began.clone();
        gate().channels("chat", ChannelRules::anyone()).route("Shop.hang", move || {
            began.notify_one();
            pending::<dunlin::Result<()>>()
        })
    };
    let rig = Rig::start(&["one"], app).await;
    let _ann = rig.client("one", "ann").await;
    let push = json!({ "event": "e", "all": true, "body": "secret" });
    rig.post_with(0, "push", &[], push.clone()).await;
    let commands = json!([{ "push": push }, { "groups": {} }, { "kick": { "user": "ann" } }]);
    rig.post(0, "batch", json!({ "commands": commands })).await;
    rig.post(0, "publish", json!({ "channel": "chat:pond", "event": "e", "body": "secret" })).await;
    rig.post(0, "history", json!({ "channel": "chat:pond" })).await;
    rig.post(0, "leave", json!({ "channel": "chat:pond", "user": "ann" })).await;
    rig.post(0, "pass", json!({ "channels": ["chat:a", "chat:b"], "event": "e", "body": "secret" })).await;
    rig.post(0, "erase", json!({ "channel": "chat:pond", "all": true })).await;
    rig.post(0, "erase", json!({ "user": "ann", "all_channels": true })).await;
    tokio::select! {
        response = rig.post(0, "call", json!({ "route": "Shop.hang" })) => panic!("{response:?}"),
        () = began.notified() => {}
    }
    let written = || std::fs::read_to_string(log.path()).unwrap();
    let waiting = async {
        while !written().contains("Shop.hang") {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.unwrap();
    let expected = [
        r#"method="push" count=1 status=200 subject="all clients""#,
        r#"method="kick" count=1 status=200 subject="user ann""#,
        r#"method="publish" count=0 status=200 subject="channel chat:pond""#,
        r#"method="leave" count=0 status=200 subject="user ann in channel chat:pond""#,
        r#"method="pass" count=0 status=200 subject="2 channels""#,
        r#"method="erase" count=0 status=200 subject="all items in channel chat:pond""#,
        r#"method="erase" count=0 status=200 subject="user ann in all channels""#,
        r#"method="call" count=0 status=499 subject="route Shop.hang""#,
    ];
    let expected = expected.map(|fields| format!(" INFO dunlin::audit: server API key=\"root\" {fields}\n"));
    assert_eq!(written(), expected.concat());
}
