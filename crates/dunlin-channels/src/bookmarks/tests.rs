//! The serialized form of bookmarks, and the size of a subscription's record.

use serde_json::json;

use super::*;

const NOW_S: u32 = 1_800_000_000;
const MARK: u64 = u64::MAX - 1;
const POSITION: Position = Position { number: 3, time_us: 9 };

/// Returns the position of the bookmark that it takes, and whether it is reset.
fn subscribe(bookmarks: &mut Bookmarks, session: u64) -> (Option<Position>, bool) {
    let (session, client) = (SessionId::of(session), Client { mark: MARK, socket: "1.1".into() });
    let taken = bookmarks.find(session, MARK);
    let position = taken.as_ref().map(|bookmark| bookmark.position);
    (position, bookmarks.handle_subscribe(session, client, Arrival { is_new: true, taken, last: 5 }, NOW_S))
}

#[test]
fn bookmarks_survive_a_move() {
    let mut bookmarks = Bookmarks::default();
    subscribe(&mut bookmarks, 1);
    bookmarks.keep(SessionId::of(1), POSITION, Instant::now());

    let mut bookmarks: Bookmarks = serde_json::from_str(&json!(bookmarks).to_string()).unwrap();
    bookmarks.resume(Instant::now());
    assert_eq!(subscribe(&mut bookmarks, 2), (Some(POSITION), false));
}

#[test]
fn a_page_that_reloads_after_its_reset_is_not_reset_for_each_lookalike() {
    let mut bookmarks = Bookmarks::default();
    for session in [1, 2, 3] {
        subscribe(&mut bookmarks, session);
    }
    for session in [1, 2, 3] {
        bookmarks.keep(SessionId::of(session), POSITION, Instant::now());
    }
    for session in [4, 5, 6] {
        assert_eq!(subscribe(&mut bookmarks, session), (Some(POSITION), false));
    }

    assert_eq!(subscribe(&mut bookmarks, 7), (None, true));
    bookmarks.handle_left(SessionId::of(7), Ending::Intended, NOW_S);
    assert_eq!(subscribe(&mut bookmarks, 8), (None, false), "the reloaded page");
    assert_eq!([9, 10, 11].map(|session| subscribe(&mut bookmarks, session).1), [true, true, false]);
}

#[test]
fn a_saved_trace_resets_one_subscription_and_again_if_its_gate_retries() {
    let mut bookmarks = Bookmarks::default();
    subscribe(&mut bookmarks, 1);
    bookmarks.keep(SessionId::of(1), POSITION, Instant::now());
    assert!(bookmarks.to_saved().is_none());
    assert_eq!(bookmarks.next_expired(None, NOW_S), Some(SessionId::of(1)));
    let mut saved: Bookmarks = serde_json::from_str(&json!(bookmarks.to_saved()).to_string()).unwrap();
    assert_eq!([2, 2, 3].map(|session| subscribe(&mut saved, session).1), [true, true, false]);
}

#[test]
fn a_channel_that_471a2bc_saved_keeps_its_traces() {
    let stored = r#"{"history":{"before":"5-9","items":[]},"members":null,"bookmarks":{"sessions":{},
        "ambiguous":[],"traces":{
        "by_mark":{"18446744073709551614":{"count":2,"next":4,"at_s":1800000000}}}}}"#;
    let channel: crate::channel::Channel = serde_json::from_str(stored).unwrap();
    let mut bookmarks: Bookmarks = serde_json::from_str(&json!(channel)["bookmarks"].to_string()).unwrap();
    assert_eq!([1, 2, 3].map(|session| subscribe(&mut bookmarks, session).1), [true, true, false]);
}

#[test]
fn a_subscription_takes_at_most_56_bytes() {
    assert!(size_of::<Marked>() <= 56);
    assert!(size_of::<Rank>() <= size_of::<Option<u64>>());
}
