//! The subscriptions of the Rust client, with a real node.

use dunlin_channels::{ChannelRules, Erase};
use dunlin_client::{ChannelPosition, SubscribeOptions, Subscription, SubscriptionEvent};
use serde_json::json;

use crate::channels::support::{HOUR, Line, Member, channels, chat, pause, publish};

async fn next_number(pond: &mut Subscription) -> u64 {
    match pond.next_event().await.unwrap() {
        SubscriptionEvent::Item(item) => item.json().unwrap(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn all_of_15_000_pieces_arrive_with_last_and_with_since() {
    let node = chat(ChannelRules::anyone().history(20_000, HOUR)).local().await.unwrap();
    let start = channels(&node).position("chat:pond").await.unwrap().to_string().parse().unwrap();
    publish(&node, 1..=15_000).await;
    for options in [SubscribeOptions::new().last(20_000), SubscribeOptions::new().since(start)] {
        // The items must not fit into the client's queue.
        let builder = dunlin_client::Client::builder("tcp://gate:1");
        let ann = Member::connect_with(&node, builder.push_queue(1_024)).await;
        let mut pond = ann.client.channel("chat:pond", options);
        // The pages wait for the reader, and this must not wait for them.
        pond.ready().await.unwrap();
        assert!(!pond.is_live());
        for number in 1..=15_000 {
            assert_eq!(next_number(&mut pond).await, number);
        }
        assert!(pond.is_live());
    }
}

#[tokio::test(start_paused = true)]
async fn client_that_was_away_gets_the_notice_of_an_erasure_and_not_its_items() {
    let node = chat(ChannelRules::anyone().history(100, HOUR)).local().await.unwrap();
    let first = publish(&node, [1]).await;
    let since: ChannelPosition = first.to_string().parse().unwrap();
    let second = publish(&node, [2]).await;
    publish(&node, [3]).await;
    for position in [first, second] {
        channels(&node).erase("chat:pond", Erase::At(position)).await.unwrap();
    }
    let ann = Member::connect(&node, "", false).await;
    let mut pond = ann.client.channel("chat:pond", SubscribeOptions::new().since(since));
    assert_eq!(next_number(&mut pond).await, 3);
    let event = pond.next_event().await.unwrap();
    assert!(matches!(&event, SubscriptionEvent::Erased(erasure) if erasure.covers(since)), "{event:?}");
    let page = pond.history_after(since, 10).await.unwrap();
    assert_eq!(page.items.iter().map(|item| item.json().unwrap()).collect::<Vec<u64>>(), [3]);
}

#[tokio::test(start_paused = true)]
async fn cut_passing_events_and_updates_of_the_info_reach_the_program() {
    let rules = ChannelRules::users().history(1, HOUR).presence().may_pass();
    let node = chat(rules).local().await.unwrap();
    publish(&node, 1..=3).await;
    let ann = Member::connect(&node, "ann", false).await;
    let mut pond = ann.client.channel("chat:pond", SubscribeOptions::new().last(5));
    assert_eq!(pond.next_event().await.unwrap(), SubscriptionEvent::Cut);
    assert_eq!(next_number(&mut pond).await, 3);
    pond.pass("typing", &true).await.unwrap();
    channels(&node).pass("chat:pond", &Line(0)).await.unwrap();
    for from in [Some("ann"), None] {
        let Ok(SubscriptionEvent::Passing(event)) = pond.next_event().await else {
            panic!("no passing event")
        };
        assert_eq!(event.from.as_deref(), from);
    }
    let (status, typing) = (json!({ "status": "away" }), json!({ "typing": true }));
    tokio::try_join!(pond.update_info(&status), pond.update_info(&typing)).unwrap();
    pause(1.0).await;
    assert_eq!(pond.members(None).await.unwrap().members["ann"], json!({ "status": "away", "typing": true }));
}

#[tokio::test(start_paused = true)]
async fn rejection_of_a_misspelled_namespace_names_it() {
    let node = chat(ChannelRules::anyone()).local().await.unwrap();
    let ann = Member::connect(&node, "", false).await;
    let error = ann.client.channel("caht:pond", SubscribeOptions::new()).ready().await.unwrap_err();
    let error = error.server().unwrap();
    assert!(error.code == 404 && format!("{error}").contains("namespace \"caht\""), "{error}");
}
