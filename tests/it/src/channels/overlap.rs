//! A channel waits only for itself: on one node, on equal nodes, and behind a gate without channels.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dunlin::{App, Error, Msg, Node, Result, Session, TestCluster};
use dunlin_channels::{ChannelRules, Grant, WithChannels as _};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::channels::cluster::three;
use crate::channels::permission::assert_is_outside;
use crate::channels::support::{HOUR, Line, Member, channels, chat, pause, publish};

/// The current and peak number of concurrent permission checks.
#[derive(Default)]
struct Checks {
    running: AtomicUsize,
    most: AtomicUsize,
}

/// Admits users after the seconds in `data`.
fn rules(checks: &Arc<Checks>) -> ChannelRules {
    let checks = checks.clone();
    let rules = ChannelRules::allow(move |session: Session, _, data: Value| {
        let (checks, uid) = (checks.clone(), session.uid());
        async move {
            checks.most.fetch_max(checks.running.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
            pause(data.as_f64().unwrap_or(0.0)).await;
            checks.running.fetch_sub(1, Ordering::Relaxed);
            uid.map(|_| Grant::new()).ok_or_else(|| Error::forbidden("users only"))
        }
    });
    rules.history(100, HOUR).may_send()
}

fn app(rules: ChannelRules) -> App {
    let change = |session: Session, Msg((next, seconds)): Msg<(Option<String>, f64)>| async move {
        pause(seconds).await;
        session.unbind();
        if let Some(next) = next {
            session.bind(next).await?;
        }
        Ok::<_, Error>(())
    };
    let play = |session: Session| async move { Ok::<_, Error>(session.push_raw("onMove", "{}").map(drop)?) };
    chat(rules).channels("inbox", ChannelRules::owner()).route("User.change", change).route("Game.play", play)
}

/// Runs a test with the gate of its clients, and a node that has channels.
pub(crate) async fn in_each_layout(app: impl Fn() -> App, test: impl AsyncFn(&Arc<Node>, &Arc<Node>)) {
    let node = app().local().await.unwrap();
    test(&node, &node).await;
    let (_cluster, nodes) = three(&app).await;
    for gate in &nodes[..2] {
        test(gate, gate).await;
    }
    let mut cluster = TestCluster::new();
    cluster.start("backend", app()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.settle().await;
    test(cluster.node("gate"), cluster.node("backend")).await;
}

async fn change(member: &Member, uid: Option<&str>, seconds: f64) {
    member.client.request::<_, Value>("User.change", &(uid, seconds)).await.unwrap();
}

async fn ann(gate: &Arc<Node>) -> Member {
    let member = Member::connect(gate, "", true).await;
    change(&member, Some("ann"), 0.0).await;
    member
}

/// Subscribes to `chat:0`, `chat:1`, … concurrently, with each check taking `seconds`.
async fn subscribe_all(member: &Member, count: usize, seconds: f64) -> Vec<Result<(), u32>> {
    let subscribe = async |key: usize| {
        member.call("subscribe", json!({"key": key.to_string(), "data": seconds})).await.map(drop)
    };
    join_all((0..count).map(subscribe)).await
}

#[tokio::test(start_paused = true)]
async fn forty_checks_of_300_ms_overlap_within_a_bound() {
    let checks = Arc::default();
    let test = async |gate: &Arc<Node>, _: &Arc<Node>| {
        let (member, began) = (ann(gate).await, Instant::now());
        assert_eq!(subscribe_all(&member, 40, 0.3).await, [Ok(()); 40]);
        assert!(began.elapsed() < Duration::from_millis(1_500), "{:?}", began.elapsed());
    };
    in_each_layout(|| app(rules(&checks)), test).await;
    assert_eq!(checks.most.load(Ordering::Relaxed), 32);
}

#[tokio::test(start_paused = true)]
async fn more_slow_calls_to_channels_than_unanswered_max_delay_nothing_else() {
    let test = async |gate: &Arc<Node>, _: &Arc<Node>| {
        let member = ann(gate).await;
        member.call("subscribe", json!({})).await.unwrap();
        let others = async {
            pause(0.01).await;
            let began = Instant::now();
            member.client.request::<_, Value>("Game.play", &()).await.unwrap();
            member.call("send", json!({"event": "onLine"})).await.unwrap();
            member
                .client
                .request::<_, Value>("$channel:inbox.subscribe", &json!({"key": "ann"}))
                .await
                .unwrap();
            began.elapsed()
        };
        let behind = join_all((0..100).map(|_| member.call("history", json!({"key": "0"}))));
        let (_, pages, time) = tokio::join!(biased; subscribe_all(&member, 100, 2.0), behind, others);
        assert!(time < Duration::from_millis(100), "{time:?}");
        assert!(pages.iter().all(Result::is_ok), "{pages:?}");
    };
    in_each_layout(|| app(rules(&Arc::default())), test).await;
}

#[tokio::test(start_paused = true)]
async fn calls_to_one_channel_keep_their_order_behind_an_earlier_login() {
    let test = async |gate: &Arc<Node>, _: &Arc<Node>| {
        let mut member = Member::connect(gate, "", false).await;
        let send = |number| member.call("send", json!({"event": "onLine", "body": number}));
        let ((), subscribed, sent, unsubscribed) = tokio::join!(
            biased;
            change(&member, Some("ann"), 1.0),
            member.call("subscribe", json!({"data": 1.0})),
            join_all((0..10).map(send)),
            member.call("unsubscribe", json!({})),
        );
        assert!(
            sent.iter().chain([&subscribed, &unsubscribed]).all(Result::is_ok),
            "{subscribed:?} {sent:?}"
        );
        assert_eq!(member.items().await, Vec::from_iter(0..10));
    };
    in_each_layout(|| app(rules(&Arc::default())), test).await;
}

#[tokio::test(start_paused = true)]
async fn a_logout_overtakes_a_running_check_and_ends_its_subscription() {
    let test = async |gate: &Arc<Node>, host: &Arc<Node>| {
        for users in [&[None][..], &[Some("bob")], &[Some("bob"), Some("ann")]] {
            let mut member = ann(gate).await;
            let changes = async {
                pause(0.5).await;
                for uid in users {
                    change(&member, *uid, 0.0).await;
                }
            };
            assert_eq!(tokio::join!(member.call("subscribe", json!({"data": 1.0})), changes).0, Err(503));
            publish(host, [1]).await;
            assert_is_outside(&mut member).await;
        }
    };
    in_each_layout(|| app(rules(&Arc::default())), test).await;
}

#[tokio::test(start_paused = true)]
async fn a_logout_ends_a_running_subscription_although_the_node_of_the_channel_misses_it() {
    let mut cluster = TestCluster::new();
    cluster.start("host", chat(rules(&Arc::default()))).await.unwrap();
    let login = |session: Session| async move { Ok::<_, Error>(session.bind("ann").await?) };
    cluster.start("gate", App::for_tests().route("User.login", login)).await.unwrap();
    cluster.settle().await;
    let (host, gate) = (cluster.node("host"), cluster.node("gate"));
    let mut member = Member::connect(gate, "", false).await;
    member.client.request::<_, Value>("User.login", &()).await.unwrap();
    let logout = async {
        pause(0.2).await;
        // The response and the first item are in flight when the logout is sent.
        cluster.cut("gate", "host");
        pause(0.5).await;
        publish(host, [1]).await;
        gate.users().sessions("ann")[0].unbind();
        cluster.heal();
    };
    assert_eq!(tokio::join!(member.call("subscribe", json!({"data": 0.5})), logout).0, Err(503));
    assert_is_outside(&mut member).await;
}

#[tokio::test(start_paused = true)]
async fn the_limit_on_subscriptions_counts_calls_in_the_order_in_which_they_were_sent() {
    let test = async |gate: &Arc<Node>, _: &Arc<Node>| {
        let member = ann(gate).await;
        assert_eq!(subscribe_all(&member, 5, 0.3).await, [Ok(()), Ok(()), Ok(()), Err(409), Err(409)]);
        let (left, entered) = tokio::join!(
            biased;
            member.call("unsubscribe", json!({"key": "1"})),
            member.call("subscribe", json!({})),
        );
        assert_eq!((left.err(), entered.err()), (None, None));
    };
    in_each_layout(|| app(rules(&Arc::default()).subscriptions_max(3)), test).await;
}

#[tokio::test(start_paused = true)]
async fn subscriptions_that_run_or_wait_when_their_session_moves_get_responses_and_items() {
    let (_cluster, nodes) = three(|| app(rules(&Arc::default()))).await;
    let mut member = ann(&nodes[0]).await;
    let moving = async {
        pause(0.3).await;
        member.cut();
        member.dial(&nodes[1]);
    };
    assert_eq!(tokio::join!(subscribe_all(&member, 40, 2.0), moving).0, [Ok(()); 40]);
    for key in 0..40 {
        channels(&nodes[2]).publish(&format!("chat:{key}"), &Line(key)).await.unwrap();
    }
    let mut items = member.items().await;
    items.sort_unstable();
    assert_eq!(items, Vec::from_iter(0..40));
    change(&member, None, 0.0).await;
    assert_eq!(member.pushed("$channel.removed").await.len(), 40);
}

#[tokio::test(start_paused = true)]
async fn long_responses_that_end_together_do_not_disconnect_their_client() {
    let node = app(rules(&Arc::default())).local().await.unwrap();
    for key in (0..20).flat_map(|key| [key; 4]) {
        channels(&node).publish(&format!("chat:{key}"), &Line("x".repeat(50_000))).await.unwrap();
    }
    let member = Member::connect(&node, "ann", false).await;
    let subscribe = async |key: u32| loop {
        match member.call("subscribe", json!({"key": key.to_string(), "last": 4, "data": 0.1})).await {
            Err(529) => {}
            response => break response.unwrap()["items"].as_array().unwrap().len(),
        }
    };
    assert_eq!(join_all((0..20).map(subscribe)).await, [4; 20]);
}
