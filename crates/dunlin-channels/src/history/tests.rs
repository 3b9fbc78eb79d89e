//! Tests of histories, against a list of all items.

use serde_json::value::to_raw_value;

use super::*;
use crate::item::{Body, Item};
use crate::limits::PAGE_LEN_MAX;

fn entry(position: Position, len: usize) -> Entry {
    let item = Item::new("onLine", Body::Json(to_raw_value(&"x".repeat(len)).unwrap()));
    Entry::new(&Published { position, item: item.id(position.number.to_string()) })
}

#[test]
fn each_position_gives_exactly_the_rest_or_nothing() {
    for seed in 0..200 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (count_max, mut all) = (rng.usize(0..12), vec![Position { number: 0, time_us: 1 }]);
        let mut history = History::after(all[0]);
        for now in 0..40 {
            match rng.u8(0..10) {
                0 => history.expire(rng.u64(0..40)),
                1 => history.shorten(rng.usize(0..1_000)),
                kind => {
                    all.push(history.last().next(now));
                    history.push(
                        entry(history.last().next(now), if kind == 2 && seed % 20 == 0 { 65_000 } else { 9 }),
                        Capacity { count: count_max, len: PAGE_LEN_MAX },
                    );
                }
            }
            let kept: Vec<_> = history.entries().iter().map(|entry| entry.position).collect();
            assert!(all.ends_with(&kept) && kept.len() <= count_max && history.len <= PAGE_LEN_MAX);
            for (index, position) in all.iter().enumerate() {
                let missed = all.len() - 1 - index;
                assert_eq!(
                    history.count_after(*position),
                    (missed <= kept.len()).then_some(missed),
                    "seed {seed}"
                );
                assert!(history.has_passed(*position));
                assert_eq!(
                    history.position_of(&index.to_string()),
                    kept.contains(position).then_some(*position)
                );
                let of_restored_store = Position { time_us: 1_000, ..*position };
                assert!(
                    history.count_after(of_restored_store).is_none()
                        && !history.has_passed(of_restored_store)
                );
            }
        }
        let mut copy: History =
            serde_json::from_str(&serde_json::to_string(&history.packed(usize::MAX)).unwrap()).unwrap();
        copy.restore();
        assert_eq!((copy.last(), copy.len, copy.memory), (history.last(), history.len, history.memory));
    }
}

#[test]
fn the_longest_histories_are_shortened_first() {
    assert_eq!(fair_share(vec![900, 10, 500, 40], 650), 300);
    assert_eq!(fair_share(vec![10, 10], 20), usize::MAX);
    assert_eq!(fair_share(vec![10, 10], 0), 0);
}

#[test]
fn a_packed_history_has_the_newest_items_that_fit() {
    let mut history = History::after(Position { number: 0, time_us: 1 });
    for now in 0..50 {
        let quotes = Item::new("onLine", Body::Json(to_raw_value(&"\"".repeat(now as usize)).unwrap()));
        let item = Published { position: history.last().next(now), item: quotes.id("\"").author("\\") };
        history.push(Entry::new(&item), Capacity { count: 50, len: usize::MAX });
    }
    for len_max in (100..20_000).step_by(100) {
        let text = serde_json::to_string(&history.packed(len_max)).unwrap();
        let copy: History = serde_json::from_str(&text).unwrap();
        assert!(text.len() <= len_max && copy.last() == history.last(), "{len_max}");
        assert_eq!(history.count_after(copy.before), Some(copy.entries.len()));
    }
}

#[test]
fn only_the_sender_or_author_of_an_item_matches_and_no_client_can_send_a_notice() {
    let position = Position { number: 1, time_us: 1 };
    let entry = |event: &str, body: &str, from: Option<&str>| {
        let body = Body::Json(serde_json::value::RawValue::from_string(body.to_owned()).unwrap());
        Entry::new(&Published {
            position,
            item: Item { from: from.map(str::to_owned), ..Item::new(event, body) },
        })
    };
    let is_by_ann = Entry::is_by("ann");
    assert!(is_by_ann(&entry("e", "1", Some("ann"))));
    for body in [r#"{"a":1,"from":"ann"}"#, r#"",\"from\":\"ann""#, r#""ann""#] {
        assert!(
            !is_by_ann(&entry("e", body, None)) && !is_by_ann(&entry("e", body, Some("joann"))),
            "{body}"
        );
    }
    assert!(!is_by_ann(&entry("e", "1", Some(r#"bob","from":"ann"#))));
    for body in ["null", r#"{"all":true}"#] {
        assert!(
            entry("$erased", body, Some("ann")).has_content() && !entry("$erased", body, None).has_content()
        );
    }
}
