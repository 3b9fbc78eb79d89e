//! A streamed response, published as the guide describes, is whole or contains `$reset`.

use std::ops::RangeInclusive;
use std::path::Path;

use dunlin::{App, FileStore, Node};
use dunlin_channels::{ChannelRules, WithChannels as _};
use serde_json::json;

use crate::adapters::reader::{Source, get};
use crate::adapters::support::{HOUR, Nodes, app, channels, pause, publish};

const CHANNEL: &str = "news:reply";
const FROM_START: &str = "channel=news:reply&since=start";
const RESET: &str = r#"$reset={"channel":"news:reply"}"#;
const END: &str = "$end=[DONE]";

/// Returns the query that the application redirects to.
async fn begin(node: &Node) -> String {
    format!("channel={CHANNEL}&since={}", channels(node).position(CHANNEL).await.unwrap())
}

async fn send(node: &Node, chunks: RangeInclusive<u64>) {
    for chunk in chunks {
        publish(node, CHANNEL, "n", chunk).await;
    }
}

async fn finish(node: &Node) {
    send(node, 3..=3).await;
    publish(node, CHANNEL, "$end", json!({"$count": 3})).await;
}

async fn reload(node: &Node, query: &str) -> Vec<String> {
    let mut wire = get(node, query).await;
    wire.read().await;
    Source::of(&wire.text().await).shown()
}

fn saved_in(directory: &Path) -> App {
    let rules = ChannelRules::anyone().history(9, HOUR).stored();
    app().channels("news", rules).room_store(FileStore::open(directory).unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_response_is_whole_after_a_deployment() {
    let mut nodes = Nodes::start(app).await;
    let query = begin(&nodes.node("a")).await;
    send(&nodes.node("a"), 1..=2).await;

    nodes.deploy().await;
    finish(&nodes.node("d")).await;
    assert_eq!(reload(&nodes.node("e"), &query).await, ["n=1", "n=2", "n=3", END]);
}

#[tokio::test(start_paused = true)]
async fn a_response_that_lost_its_beginning_with_its_node_is_reset() {
    let names = ["a", "b", "c"];
    let mut nodes = Nodes::start(app).await;
    let query = begin(&nodes.node("a")).await;
    send(&nodes.node("a"), 1..=2).await;

    let host = nodes.host_of("reply", names);
    let other = nodes.node(names.into_iter().find(|name| *name != host).unwrap());
    nodes.kill(host);
    pause(20.0).await;
    finish(&other).await;

    assert_eq!(reload(&other, &query).await, [RESET]);
    assert_eq!(reload(&other, FROM_START).await, ["n=3", RESET, END]);
}

#[tokio::test(start_paused = true)]
async fn a_response_whose_middle_was_not_saved_before_a_crash_is_reset() {
    let [directory, crashed] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let old = saved_in(directory.path()).local().await.unwrap();
    let query = begin(&old).await;
    send(&old, 1..=1).await;
    pause(20.0).await;
    for file in std::fs::read_dir(directory.path()).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), crashed.path().join(file.file_name())).unwrap();
    }
    send(&old, 2..=2).await;

    let new = saved_in(crashed.path()).local().await.unwrap();
    let mut live = get(&new, &query).await;
    live.read().await;
    finish(&new).await;

    let expected = ["n=1", "n=3", RESET, END];
    assert_eq!(Source::of(&live.text().await).shown(), expected);
    assert_eq!(reload(&new, &query).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_saved_response_is_whole_even_if_its_first_chunk_takes_minutes() {
    let directory = tempfile::tempdir().unwrap();
    let node = saved_in(directory.path()).local().await.unwrap();
    let query = begin(&node).await;

    pause(120.0).await;
    send(&node, 1..=2).await;
    finish(&node).await;
    assert_eq!(reload(&node, &query).await, ["n=1", "n=2", "n=3", END]);
}

#[tokio::test(start_paused = true)]
async fn other_bodies_of_the_end_are_ignored() {
    for body in [json!(null), json!(7), json!([7]), json!("done"), json!({"count": 7})] {
        let node = app().local().await.unwrap();
        publish(&node, CHANNEL, "$end", body).await;
        assert_eq!(reload(&node, FROM_START).await, [END]);
    }
}
