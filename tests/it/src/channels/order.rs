//! A channel write stays in order with its session's other calls, unless the store is stalled.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Error, Node, Session};
use dunlin_channels::{ChannelRules, Channels, WithChannels as _};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::channels::database::Store;
use crate::channels::overlap::in_each_layout;
use crate::channels::support::{HOUR, Member, channels, chat, pause};

/// `chat` is in the store if there is one.
fn app(store: Option<&Store>) -> App {
    let rules = ChannelRules::users().history(99, HOUR).may_send();
    let app = store.map_or_else(
        || chat(rules.clone()),
        |store| chat(rules.clone().stored()).history_store(store.clone()),
    );
    app.route("User.login", |session: Session| async move { Ok::<_, Error>(session.bind("ann").await?) })
        .route("User.logout", |session: Session| async move {
            session.unbind();
            Ok::<_, Error>(())
        })
        .route("Game.play", || async { Ok::<_, Error>(()) })
        .route("Game.count", |channels: Channels| async move {
            Ok::<_, Error>(channels.position("chat:pond").await?.number)
        })
}

async fn request(member: &Member, route: &str) -> Value {
    member.client.request(route, &()).await.unwrap()
}

async fn send(member: &Member, key: &str) -> Result<Value, u32> {
    member.call("send", json!({"key": key, "event": "onLine"})).await
}

async fn subscriber(gate: &Arc<Node>, keys: &[&str]) -> Member {
    let member = Member::connect(gate, "", false).await;
    request(&member, "User.login").await;
    for key in keys {
        member.call("subscribe", json!({ "key": key })).await.unwrap();
    }
    member
}

#[tokio::test(start_paused = true)]
async fn what_a_client_sends_is_published_before_its_later_calls_and_its_logout() {
    let store = Store::default();
    // A burst takes longer than later calls would wait for one item.
    store.lock().append_time = 0.04;
    let test = async |gate: &Arc<Node>, host: &Arc<Node>| {
        let member = subscriber(gate, &["pond"]).await;
        let start = channels(host).position("chat:pond").await.unwrap().number;
        let burst = || join_all((0..10).map(|_| send(&member, "pond")));
        let (first, count, second, _) = tokio::join!(biased; burst(), request(&member, "Game.count"), burst(), request(&member, "User.logout"));
        assert!(first.iter().chain(&second).all(Result::is_ok), "{first:?} {second:?}");
        assert_eq!(count, start + 10);
        assert_eq!(channels(host).position("chat:pond").await.unwrap().number, start + 20);
    };
    for store in [None, Some(&store)] {
        in_each_layout(|| app(store), &test).await;
    }
}

#[tokio::test(start_paused = true)]
async fn items_for_two_channels_are_published_in_the_order_in_which_they_were_sent() {
    let store = Store::default();
    store.lock().append_time = 0.04;
    let test = async |gate: &Arc<Node>, _: &Arc<Node>| {
        let member = subscriber(gate, &["pond", "lake"]).await;
        let responses = join_all(["pond", "pond", "pond", "lake"].map(|key| send(&member, key))).await;
        let time_of = |response: Result<Value, u32>| {
            response.unwrap()["position"]
                .as_str()
                .unwrap()
                .parse::<dunlin_channels::Position>()
                .unwrap()
                .time_us
        };
        assert!(responses.into_iter().map(time_of).is_sorted());
    };
    in_each_layout(|| app(Some(&store)), test).await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_store_holds_up_later_calls_only_briefly_unless_the_order_is_strict() {
    for (is_strict, expected) in [(false, 250..400), (true, 2_000..3_200)] {
        let store = Store::default();
        let test = async |gate: &Arc<Node>, _: &Arc<Node>| {
            let member = subscriber(gate, &["pond", "lake"]).await;
            store.lock().is_paused = true;
            let play = async {
                let began = Instant::now();
                request(&member, "Game.play").await;
                began.elapsed()
            };
            let recover = async {
                pause(1.5).await;
                store.lock().is_paused = false;
            };
            let sends = join_all(["pond", "lake", "pond"].map(|key| send(&member, key)));
            let (sent, time, ()) = tokio::join!(biased; sends, play, recover);
            assert!(sent.iter().all(Result::is_ok), "{sent:?}");
            let expected = Duration::from_millis(expected.start)..Duration::from_millis(expected.end);
            assert!(expected.contains(&time), "{time:?}");
        };
        // In the last layout only the backend is strict.
        in_each_layout(|| app(Some(&store)).configure(|gate| gate.strict_call_order = is_strict), test).await;
    }
}
