//! Channels as caches of a history store, here an in-memory one. `dunlin-postgres` tests them with a real
//! database.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::{App, NotReady, TestCluster};
use dunlin_channels::{
    Appended, Changes, ChannelRules, HistoryStore, Item, Position, Published, StoreFuture, StoredPage,
    StoredRemoval, WithChannels as _,
};
use dunlin_client::{Received, SubscribeOptions, Subscription};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use serde_json::json;
use tokio::time::Instant;

use crate::channels::cluster::three;
use crate::channels::support::{
    Events, HOUR, Line, Member, bodies, bodies_of, channels, chat, pause, publish,
};

/// The items of each channel, with item 0.
#[derive(Default)]
pub(crate) struct Database {
    channels: BTreeMap<String, Vec<Published>>,
    pub(crate) is_paused: bool,
    /// Seconds until an item is committed.
    pub(crate) append_time: f64,
    /// Whether pages of new items lack their first one.
    has_holes: bool,
    /// Every other poll lists this as blocked, as if two nodes took turns at the queue.
    blocked: Option<&'static str>,
    polls: u64,
    last_us: u64,
    pub(crate) removals: Vec<StoredRemoval>,
}

impl Database {
    fn add(&mut self, channel: &str, item: Item) -> Position {
        let now_us = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as u64;
        self.last_us = now_us.max(self.last_us + 1);
        let items = self.channels.entry(channel.to_owned()).or_default();
        let position = Position { number: items.len() as u64, time_us: self.last_us };
        items.push(Published::new(position, item));
        items[items.len() - 1].position
    }

    fn items(&mut self, channel: &str) -> &mut Vec<Published> {
        if !self.channels.contains_key(channel) {
            self.add(channel, Item::of(&Line(0)).unwrap());
        }
        self.channels.get_mut(channel).unwrap()
    }

    /// Publishes like an external program.
    fn publish(&mut self, number: u64) -> Position {
        self.items("chat:pond");
        self.add("chat:pond", Item::of(&Line(number)).unwrap())
    }
}

#[derive(Clone, Default)]
pub(crate) struct Store {
    database: Arc<Mutex<Database>>,
    /// Whether all calls fail for the node that holds this clone.
    is_cut: Arc<AtomicBool>,
}

impl Store {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Database> {
        self.database.lock().unwrap()
    }

    fn run<'a, T>(&'a self, work: impl FnOnce(&mut Database) -> T + Send + 'a) -> StoreFuture<'a, T> {
        Box::pin(async move {
            while self.lock().is_paused {
                pause(1.0).await;
            }
            if self.is_cut.load(Ordering::Relaxed) {
                return Err("connection refused".into());
            }
            Ok(work(&mut self.lock()))
        })
    }

    fn app(&self) -> App {
        chat(ChannelRules::anyone().history(3, HOUR).stored().may_send()).history_store(self.clone())
    }
}

impl HistoryStore for Store {
    fn save_removals<'a>(&'a self, removals: &'a [StoredRemoval]) -> StoreFuture<'a, ()> {
        self.run(move |database| database.removals.extend_from_slice(removals))
    }

    fn read_removals<'a>(&'a self, after: Option<&'a StoredRemoval>) -> StoreFuture<'a, Vec<StoredRemoval>> {
        self.run(move |database| if after.is_none() { database.removals.clone() } else { Vec::new() })
    }

    fn append<'a>(&'a self, channel: &'a str, item: &'a Item) -> StoreFuture<'a, Appended> {
        let time = self.lock().append_time;
        let appending = self.run(|database| {
            let previous = database.items(channel).last().map(|last| last.position);
            Appended::new(database.add(channel, item.clone()), previous)
        });
        Box::pin(async move {
            if time > 0.0 {
                pause(time).await;
            }
            appending.await
        })
    }

    fn read_before<'a>(
        &'a self,
        channel: &'a str,
        number: u64,
        count_max: usize,
    ) -> StoreFuture<'a, StoredPage> {
        self.run(move |database| {
            let items = database.items(channel);
            let end = items.len().min(number as usize).max(1);
            let start = end.saturating_sub(count_max).max(1);
            StoredPage::new(items[start - 1].position, items[start..end].to_vec())
        })
    }

    fn read_after<'a>(
        &'a self,
        channel: &'a str,
        position: Position,
    ) -> StoreFuture<'a, Option<Vec<Published>>> {
        assert!(!channel.contains('$'), "a store with typed keys would reject {channel}");
        self.run(move |database| {
            let has_holes = database.has_holes;
            let mut items = database.items(channel).iter().skip_while(|item| item.position != position);
            items.next().map(|_| items.skip(usize::from(has_holes)).take(2).cloned().collect())
        })
    }

    fn poll(&self) -> StoreFuture<'_, Changes> {
        self.run(|database| {
            database.polls += 1;
            Changes::Known(
                database
                    .channels
                    .iter()
                    .map(|(name, items)| (name.clone(), items[items.len() - 1].position))
                    .collect(),
            )
        })
    }

    fn blocked(&self) -> Vec<String> {
        let database = self.lock();
        database.blocked.filter(|_| database.polls.is_multiple_of(2)).into_iter().map(str::to_owned).collect()
    }

    fn expire<'a>(&'a self, _: &'a str, _: Duration) -> StoreFuture<'a, ()> {
        self.run(|_| ())
    }
}

#[tokio::test(start_paused = true)]
async fn items_of_nodes_clients_and_other_programs_arrive_once_in_the_order_of_the_store() {
    let store = Store::default();
    let (_cluster, nodes) = three(|| store.app()).await;
    publish(&nodes[0], [1]).await;
    let mut ann = Member::subscribed(&nodes[1], "ann").await;
    for number in 2..=4 {
        store.lock().publish(number);
    }
    publish(&nodes[2], [5]).await;
    ann.call("send", json!({"event": "onLine", "body": 6})).await.unwrap();
    store.lock().publish(7);
    pause(0.2).await;
    assert_eq!(ann.items().await, [2, 3, 4, 5, 6, 7]);
    let newest = ann.call("history", json!({"limit": 5})).await.unwrap();
    let older = ann.call("history", json!({"before": newest["next"]})).await.unwrap();
    assert_eq!((bodies(&newest), bodies(&older), older.get("next")), (vec![3, 4, 5, 6, 7], vec![1, 2], None));
    // An application's page has a position that no poll has fetched yet.
    let since = store.lock().publish(8);
    assert_eq!(Member::connect(&nodes[0], "", false).await.recover(since).await, (true, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_the_items_that_only_the_store_has_page_by_page() {
    for is_open in [false, true] {
        let store = Store::default();
        let node = store.app().local().await.unwrap();
        let first = store.lock().publish(1);
        (2..=20).for_each(|number| _ = store.lock().publish(number));
        let ann = if is_open {
            Member::subscribed(&node, "").await
        } else {
            Member::connect(&node, "", false).await
        };
        let unknown = Position { time_us: 1, ..first };
        let cases =
            [(Some(first), 0, 2, ""), (None, 15, 6, ""), (None, 99, 1, ""), (Some(unknown), 9, 12, "reset")];
        for (since, last, from, flags) in cases {
            let (items, found) = ann.read_pages(since, last).await;
            assert_eq!(
                (bodies_of(&items), found.join(" ")),
                (json!(Vec::from_iter(from..=20)), flags.into())
            );
        }
        let page = channels(&node).history_after("chat:pond", first, 1).await.unwrap();
        assert_eq!((page.items.len(), page.next.map(|next| next.number)), (1, Some(2)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_items_are_found_behind_more_erased_ones_than_the_channel_keeps() {
    let store = Store::default();
    let node = store.app().local().await.unwrap();
    (1..=20).for_each(|number| _ = store.lock().publish(number));
    for item in &mut store.lock().items("chat:pond")[6..] {
        *item = Published::erased(item.position);
    }
    let ann = Member::connect(&node, "", false).await;
    for (last, from) in [(2, 4), (5, 1), (9, 1)] {
        let (items, flags) = ann.read_pages(None, last).await;
        assert_eq!((bodies_of(&items), flags), (json!(Vec::from_iter(from..=5)), vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn items_that_no_client_can_get_are_reported_with_their_channel() {
    let store = Store::default();
    let node = store.app().local().await.unwrap();
    let _ann = Member::subscribed(&node, "").await;
    store.lock().has_holes = true;
    (1..=2).for_each(|number| _ = store.lock().publish(number));
    store.lock().items("caht:pond");
    pause(1.0).await;
    let failures = channels(&node).failures();
    for (name, cause) in [("chat:pond", "has a gap after"), ("caht:pond", "unknown or not `stored`")] {
        assert!(failures.iter().any(|of| of.channel == name && of.cause.contains(cause)), "{failures:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_went_back_ends_the_channel_also_when_its_numbers_fit() {
    for again in 1..=3 {
        let store = Store::default();
        let node = store.app().local().await.unwrap();
        let kept = publish(&node, [1]).await;
        let lost = publish(&node, [2, 3]).await;
        let mut ann = Member::subscribed(&node, "").await;
        store.lock().items("chat:pond").truncate(2);
        for number in 1..again {
            store.lock().publish(10 + number);
        }
        publish(&node, [10 + again]).await;
        assert_eq!(ann.pushed("$room.ended").await.len(), 1, "{again}");
        assert_eq!(
            (ann.recover(lost).await, ann.recover(kept).await),
            ((false, vec![]), (true, Vec::from_iter(11..=10 + again)))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_store_calls_get_503_within_three_seconds_and_open_channels_catch_up() {
    let store = Store::default();
    let node = store.app().local().await.unwrap();
    let mut ann = Member::subscribed(&node, "").await;
    let others = join_all((0..3).map(|_| Member::connect(&node, "", false))).await;
    store.lock().is_paused = true;
    let began = Instant::now();
    let (channels, subscribes) =
        (channels(&node), others.iter().map(|other| other.call("subscribe", json!({"key": "lake"}))));
    let (published, subscribed) = tokio::join!(channels.publish("chat:pond", &Line(1)), join_all(subscribes));
    assert_eq!((published.unwrap_err().code(), subscribed), (503, vec![Err(503); 3]));
    assert!(began.elapsed() < Duration::from_secs(3));
    others[0].call("subscribe", json!({})).await.unwrap();
    store.lock().publish(2);
    store.lock().is_paused = false;
    pause(2.0).await;
    assert_eq!(ann.items().await, [2]);
    others[0].call("subscribe", json!({"key": "lake"})).await.unwrap();
}

/// The bodies of the items that a handle has received.
fn received(handle: &mut Subscription) -> Vec<u64> {
    let body = |received| match received {
        Ok(Received::Item(item)) => serde_json::from_slice(&item.body).unwrap(),
        other => panic!("{other:?}"),
    };
    std::iter::from_fn(|| handle.next().now_or_never()).map(body).collect()
}

#[tokio::test(start_paused = true)]
async fn a_handle_is_not_live_while_its_channel_cannot_get_items_and_then_misses_none() {
    let faults: [fn(&Store, bool); 3] = [
        |store, is_on| store.lock().is_paused = is_on,
        |store, is_on| store.is_cut.store(is_on, Ordering::Relaxed),
        |store, is_on| store.lock().has_holes = is_on,
    ];
    for set_fault in faults {
        let (store, events) = (Store::default(), Events::default());
        let node = events.of(store.app()).local().await.unwrap();
        let ann = Member::connect(&node, "ann", false).await;
        let mut pond = ann.client.channel("chat:pond", SubscribeOptions::new());
        pond.ready().await.unwrap();
        events.take();
        set_fault(&store, true);
        for number in [1, 2] {
            store.lock().publish(number);
        }
        pause(6.0).await;
        for _ in 0..300 {
            assert!(!pond.is_live());
            pause(0.1).await;
        }
        set_fault(&store, false);
        pause(15.0).await;
        assert!(pond.is_live());
        assert_eq!(received(&mut pond), [1, 2]);
        assert_eq!(events.take(), [""; 0], "the member has stayed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_handle_is_not_live_while_the_store_blocks_its_channel_or_namespace() {
    let store = Store::default();
    let node = store.app().local().await.unwrap();
    let ann = Member::connect(&node, "ann", false).await;
    let pond = ann.client.channel("chat:pond", SubscribeOptions::new());
    pond.ready().await.unwrap();

    for (blocked, is_live) in [("chat:pond", false), ("chat:lake", true), ("chat", false), ("news", true)] {
        store.lock().blocked = Some(blocked);
        pause(6.0).await;
        for _ in 0..100 {
            assert_eq!(pond.is_live(), is_live, "{blocked}");
            pause(0.1).await;
        }

        store.lock().blocked = None;
        pause(15.0).await;
        assert!(pond.is_live(), "after {blocked}");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_node_that_alone_loses_the_store_hands_over_its_channels() {
    let (store, mut cluster) = (Store::default(), TestCluster::new());
    let cut = Store { is_cut: Arc::default(), ..store.clone() };
    cluster.start("one", cut.app()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let ann = Member::connect(cluster.node("gate"), "", false).await;
    let mut pond = ann.client.channel("chat:pond", SubscribeOptions::new());
    pond.ready().await.unwrap();
    cluster.start("two", store.app()).await.unwrap();
    cut.is_cut.store(true, Ordering::Relaxed);
    store.lock().publish(1);
    pause(20.0).await;
    let one = cluster.node("one");
    assert_eq!(one.check_state(), Err(NotReady::Unfit));
    assert_eq!(one.unfit_reason().unwrap(), "its store for channels is failing: connection refused");
    store.lock().publish(2);
    pause(1.0).await;
    assert!(pond.is_live());
    assert_eq!(received(&mut pond), [1, 2]);
    // A node that starts like this is never ready.
    cluster.start("three", cut.app()).await.unwrap();
    assert_eq!(cluster.node("three").check_state(), Err(NotReady::Unfit));
}

#[tokio::test(start_paused = true)]
async fn members_of_a_stalled_channel_are_live_as_soon_as_it_has_moved() {
    let (store, mut cluster) = (Store::default(), TestCluster::new());
    let cut = Store { is_cut: Arc::default(), ..store.clone() };
    cluster.start("one", cut.app()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    // Each subscription has a random backoff, so one alone could be lucky.
    let mut ponds = Vec::new();
    for _ in 0..12 {
        let member = Member::connect(cluster.node("gate"), "", false).await;
        let pond = member.client.channel("chat:pond", SubscribeOptions::new());
        pond.ready().await.unwrap();
        ponds.push((member, pond));
    }
    cluster.start("two", store.app()).await.unwrap();
    cut.is_cut.store(true, Ordering::Relaxed);
    store.lock().publish(1);
    pause(5.0).await;
    assert!(ponds.iter().all(|(_, pond)| !pond.is_live()));
    let deadline = Instant::now() + Duration::from_secs(15);
    while cluster.node("two").open_rooms().is_empty() {
        assert!(Instant::now() < deadline, "the channel has not moved");
        pause(0.05).await;
    }
    pause(0.3).await;
    for (_, pond) in &mut ponds {
        assert!(pond.is_live());
        assert_eq!(received(pond), [1]);
    }
}
