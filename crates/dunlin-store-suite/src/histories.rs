//! Conformance tests for [`HistoryStore`].

use std::time::Duration;

use dunlin_channels::{
    Appended, Body, Changes, Erase, HistoryStore, ITEM_LEN_MAX, Item, PAGE_COUNT_MAX, PAGE_LEN_MAX, Position,
    Published, StoredPage,
};
use futures_util::{StreamExt as _, stream};
use serde_json::value::RawValue;

use crate::new_name;

/// Number of concurrent appends.
const CONCURRENCY: usize = 32;

/// Checks a history store through two handles, as two nodes would use it. No node may poll `other` during the
/// check.
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_histories(one: &impl HistoryStore, other: &impl HistoryStore) {
    let namespace = new_name();
    let name = |key| format!("{namespace}:{key}");
    let [one, other]: [&dyn HistoryStore; 2] = [one, other];
    positions(one, other, &name("'); --é")).await;
    contents(one, other, &name("contents")).await;
    concurrency([one, other], &name("concurrency")).await;
    page_lens(one, &name("page")).await;
    polls(one, other, &name("polls")).await;
    one.expire(&namespace, Duration::from_secs(3_600)).await.expect("expiry succeeds");
    assert_eq!(before(other, &name("polls"), u64::MAX, 9).await.items.len(), 2, "young items do not expire");
}

/// Checks a store that implements [`HistoryStore::erase`] and `channels_of`.
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_erasure(store: &impl HistoryStore) {
    let channel = &format!("{}:pond", new_name());
    let uid = new_name();
    let sent = Item::new("$erased", json("4").body);
    let mut items = [json("1"), json("2").id("two"), json("3").author(&uid), sent, json("5")];
    items[3].from = Some(uid.clone());

    let mut at = Vec::new();
    for item in &items {
        at.push(append(store, channel, item).await.position);
    }

    let channels_of = async || store.channels_of(&uid).await.expect("`channels_of` succeeds");
    assert_eq!(channels_of().await, [&**channel], "a user has the channels of its items");

    let erasures = [
        (Erase::At(at[0]), 1, format!(r#"{{"positions":["{}"]}}"#, at[0])),
        (Erase::Id("two".into()), 1, format!(r#"{{"positions":["{}"]}}"#, at[1])),
        (Erase::User(uid.clone()), 2, format!(r#"{{"positions":["{}","{}"]}}"#, at[2], at[3])),
        (Erase::All, 1, r#"{"all":true}"#.to_owned()),
    ];
    let content = |of: &Published| {
        let body = String::from_utf8_lossy(of.item.body.as_bytes()).replace(' ', "");
        (of.position, of.item.event.clone(), body, of.item.from.clone())
    };

    for (what, count, notice) in erasures {
        let erased = store.erase(channel, &what).await.expect("an erasure succeeds");
        let again = store.erase(channel, &what).await.expect("an erasure can be repeated");
        assert_eq!((erased.count, again.count, erased.has_more), (count, 0, false), "the items of {what:?}");
        let newest = before(store, channel, u64::MAX, 1).await.items;
        let expected = erased.newest.map(|position| (position, "$erased".to_owned(), notice, None));
        assert_eq!(newest.first().map(content), expected, "one notice follows {what:?}");
    }

    let left: Vec<_> = before(store, channel, 6, 5).await.items.iter().map(content).collect();
    let erased: Vec<_> = at.iter().map(|position| content(&Published::erased(*position))).collect();
    assert_eq!(left, erased, "only the positions of erased items remain");
    assert_eq!(append(store, channel, &items[1]).await.position, at[1], "and their IDs");
    assert!(channels_of().await.is_empty(), "an erased item has no user");
}

async fn positions(one: &dyn HistoryStore, other: &dyn HistoryStore, channel: &str) {
    let StoredPage { before: zero, items, .. } = before(one, channel, u64::MAX, 9).await;
    assert!(
        zero.number == 0 && zero.time_us > 0 && items.is_empty(),
        "a channel begins with an empty item 0"
    );

    let mut all = vec![zero];
    for (number, previous) in (1..=5).zip(0..) {
        let Appended { position, previous: found, .. } = append(other, channel, &json("1")).await;
        assert_eq!((position.number, found), (number, Some(all[previous])), "an item follows the one before");
        assert!(position.time_us > all[previous].time_us, "times grow");
        all.push(position);
    }

    for (index, position) in all.iter().enumerate() {
        let rest = after(one, channel, *position).await.map(|items| places(&items));
        assert_eq!(rest.as_deref(), Some(&all[index + 1..]), "a position is followed by all later items");
        let other_time = Position { time_us: position.time_us + 1, ..*position };
        assert!(after(one, channel, other_time).await.is_none(), "a number with another time is unknown");
    }

    for number in [6, i64::MAX.unsigned_abs()] {
        assert!(
            after(one, channel, Position { number, ..all[5] }).await.is_none(),
            "a later number is unknown"
        );
    }
    assert!(
        after(one, &format!("{channel}x"), zero).await.is_none(),
        "a position of another channel is unknown"
    );

    for (number, count, first, end) in
        [(u64::MAX, 9, 1, 6), (u64::MAX, 2, 4, 6), (u64::MAX, 0, 6, 6), (4, 2, 2, 4), (1, 9, 1, 1)]
    {
        let page = before(one, channel, number, count).await;
        assert_eq!(
            (page.before, &*places(&page.items)),
            (all[first - 1], &all[first..end]),
            "{count} items below {number}"
        );
    }
}

async fn contents(one: &dyn HistoryStore, other: &dyn HistoryStore, channel: &str) {
    let mut sent = json(r#"{"b":1.0, "a":"é\u0000","a":1e400}"#).id("'é'");
    sent.event = "on\"É'".to_owned();
    sent.from = Some("a\0nn".to_owned());
    let bytes = |bytes: Vec<u8>| Item::new("onBytes", Body::Bytes(bytes.into()));
    let items = [sent, json("null"), bytes((0..=u8::MAX).collect()), bytes(b"1".to_vec()), bytes(Vec::new())];

    for item in &items {
        append(one, channel, item).await;
    }

    let read = before(other, channel, u64::MAX, 9).await.items;
    let parts =
        |item: &Item| (item.event.clone(), item.from.clone(), item.id.clone(), format!("{:?}", item.body));
    let read: Vec<_> = read.iter().map(|published| parts(&published.item)).collect();
    assert_eq!(
        read,
        items.iter().map(parts).collect::<Vec<_>>(),
        "items are read byte for byte, as JSON or as bytes"
    );

    let elsewhere = append(one, &format!("{channel}x"), &items[0]).await;
    assert!(elsewhere.previous.is_some(), "an ID counts only in its channel");
}

async fn concurrency(stores: [&dyn HistoryStore; 2], channel: &str) {
    let count = PAGE_COUNT_MAX + 1;
    // Each ID is sent through both handles at once.
    let appends = (0..2 * count)
        .map(|n| async move { append(stores[n % 2], channel, &json("1").id((n / 2).to_string())).await });
    let appended: Vec<Appended> = stream::iter(appends).buffered(CONCURRENCY).collect().await;

    let mut numbers = Vec::new();
    for [one, other] in appended.as_chunks().0 {
        assert_eq!(one.position, other.position, "the same ID has one position");
        assert!(one.previous.is_some() != other.previous.is_some(), "the same ID is added once");
        numbers.push(one.position.number);
    }
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq((1..).take(count)), "concurrent items get numbers without gaps");

    let page = before(stores[0], channel, u64::MAX, count).await;
    assert_eq!(
        (page.before.number, page.items.len()),
        (1, PAGE_COUNT_MAX),
        "a page has a limited number of items"
    );
    let zero = before(stores[0], channel, 1, 1).await.before;
    assert_eq!(
        after(stores[0], channel, zero).await.map(|items| items.len()),
        Some(PAGE_COUNT_MAX),
        "so has a later page"
    );
}

async fn page_lens(store: &dyn HistoryStore, channel: &str) {
    let zero = before(store, channel, u64::MAX, 0).await.before;
    let count = PAGE_LEN_MAX / ITEM_LEN_MAX;
    let mut all = Vec::new();
    for _ in 0..=count {
        all.push(
            append(store, channel, &Item::new("onLarge", Body::Bytes(vec![7; ITEM_LEN_MAX].into())))
                .await
                .position,
        );
    }
    assert_eq!(
        places(&before(store, channel, u64::MAX, 99).await.items),
        all[1..],
        "a full page has the newest items"
    );
    let oldest = after(store, channel, zero).await.map(|items| places(&items));
    assert_eq!(oldest.as_deref(), Some(&all[..count]), "a full page after a position has the oldest items");
}

async fn polls(one: &dyn HistoryStore, other: &dyn HistoryStore, channel: &str) {
    let poll = async || match other.poll().await.expect("a poll succeeds") {
        Changes::Known(channels) => {
            Some(channels.into_iter().find(|(name, _)| name == channel).map(|(_, newest)| newest))
        }
        _ => None,
    };
    poll().await;
    append(one, channel, &json("1")).await;
    let newest = append(one, channel, &json("2")).await.position;
    assert_eq!(poll().await, Some(Some(newest)), "a poll names a changed channel with its newest position");
    assert_eq!(poll().await, Some(None), "the next poll does not name it again");
}

fn json(text: &str) -> Item {
    Item::new("onLine", Body::Json(RawValue::from_string(text.to_owned()).expect("the suite has valid JSON")))
}

fn places(items: &[Published]) -> Vec<Position> {
    items.iter().map(|item| item.position).collect()
}

async fn append(store: &dyn HistoryStore, channel: &str, item: &Item) -> Appended {
    store.append(channel, item).await.expect("an append succeeds")
}

async fn before(store: &dyn HistoryStore, channel: &str, number: u64, count_max: usize) -> StoredPage {
    store.read_before(channel, number, count_max).await.expect("`read_before` succeeds")
}

async fn after(store: &dyn HistoryStore, channel: &str, position: Position) -> Option<Vec<Published>> {
    store.read_after(channel, position).await.expect("`read_after` succeeds")
}
