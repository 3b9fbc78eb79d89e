//! Conformance tests for room holds.

use std::time::Duration;

use dunlin::{Hold, RoomHolder, RoomStore, RoomToken};
use futures_util::future::join_all;

use crate::new_name;

/// Longer than a test takes, even on a busy machine.
const HOUR: Duration = Duration::from_secs(3_600);

/// Checks a store that implements [`RoomStore::hold_room`], `release_room` and `renew_holder`.
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_holds(store: &impl RoomStore) {
    let service = new_name();
    let holders = ["first", "second"].map(|name| RoomHolder::new(fastrand::u64(..) >> 1, name));
    let [first, second] = &holders;
    // Returns the name of the conflicting holder, if any.
    let hold = async |key: &str, number, holder| match store
        .hold_room(&service, key, RoomToken::new(1, number), holder)
        .await
        .expect("holds succeed")
    {
        Hold::Refused { name, .. } => Some(name),
        _ => None,
    };
    let release = async |number, holder| {
        let token = RoomToken::new(1, number);
        store.release_room(&service, "pond", token, holder).await.expect("releases succeed");
    };
    let renew = async |holder, time| store.renew_holder(holder, time).await.expect("renewals succeed");

    assert_eq!(hold("pond", 5, first).await, None, "a room without a holder is granted");
    assert_eq!(hold("pond", 9, second).await.as_deref(), Some("first"), "a hold makes its holder live");
    assert!(!store.contains(&service, "pond").await.expect("reads succeed"), "a hold creates no room");
    join_all(holders.iter().map(|holder| renew(holder, HOUR))).await;
    assert_eq!(hold("lake", 1, second).await, None, "each room has its own holder");
    assert_eq!(hold("pond", 3, first).await, None, "a holder gets its own room with any token");
    release(4, first).await;
    release(9, second).await;
    assert!(hold("pond", 9, second).await.is_some(), "an earlier room or another holder releases nothing");
    release(5, first).await;
    assert_eq!(hold("pond", 1, second).await, None, "a released room is granted");

    for key in (0..32).map(|number: u8| number.to_string()) {
        let rejections = join_all(holders.iter().map(|holder| hold(&key, 1, holder))).await;
        assert_eq!(rejections.iter().flatten().count(), 1, "of two concurrent holders one gets the room");
    }
    renew(second, Duration::ZERO).await;
    assert_eq!(hold("pond", 1, first).await, None, "the rooms of a holder that has stopped are granted");
    renew(second, HOUR).await;
    assert!(hold("pond", 2, second).await.is_some(), "a holder that returns has lost such a room");
    assert!(hold("lake", 2, first).await.is_some(), "and has its other rooms again");
    join_all(holders.iter().map(|holder| renew(holder, Duration::ZERO))).await;
}
