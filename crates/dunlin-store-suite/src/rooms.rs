//! Conformance tests for [`RoomStore`].

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::bytes::Bytes;
use dunlin::{RoomStore, RoomStoreError, RoomToken, SaveId, TimedSave};
use futures_util::future::join_all;

use crate::new_name;

const HOUR: Duration = Duration::from_secs(3_600);

/// Checks the basic requirements for every room store: it keeps values separate, and rejects lower tokens.
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_rooms(store: &impl RoomStore) {
    values(store).await;
    keys(store).await;
    tokens(store).await;
}

/// Checks a store that implements [`RoomStore::save_in_order`] because its calls can arrive late or twice, as
/// with any database.
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_late_saves(store: &impl RoomStore) {
    let service = new_name();
    let room = Room { store, service: &service, key: "pond" };
    assert!(room.save(1, 5, Some("5")).await && room.save(1, 5, Some("5")).await, "a save can be retried");
    assert!(
        !room.save(1, 4, Some("4")).await && !room.save(1, 4, None).await,
        "a smaller number is rejected"
    );
    assert_eq!(room.load(1).await.as_deref(), Some("5"), "a rejected save changes nothing");
    assert!(!room.save(1, 4, Some("4")).await, "a load with the same token keeps the number");
    room.load(2).await;
    assert!(room.save(2, 1, None).await, "numbers restart with a greater token");
    assert!(
        !room.save(1, 9, Some("9")).await && !room.save(2, 0, Some("0")).await,
        "a closed room keeps its ID"
    );
    assert_eq!(room.token().await, Some(token(2)), "the token of a closed room is reported");

    let mut numbers: Vec<u64> = (1..=32).collect();
    fastrand::shuffle(&mut numbers);
    let texts: Vec<_> = numbers.iter().map(u64::to_string).collect();
    join_all(numbers.iter().zip(&texts).map(|(number, text)| room.save(3, *number, Some(text)))).await;
    assert_eq!(room.load(3).await.as_deref(), Some("32"), "of concurrent saves the greatest stays");
    assert!(room.save(3, i64::MAX.unsigned_abs(), Some("1")).await, "a number has 63 bits");
}

/// Checks a store that implements [`RoomStore::expire`].
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_expiry(store: &impl RoomStore) {
    let service = new_name();
    let other = new_name();
    let [room, other] = [&service, &other].map(|service| Room { store, service, key: "pond" });
    assert!(room.save(1, 1, Some("1")).await && other.save(1, 1, Some("2")).await, "a new room is saved");
    store.expire(&service, SystemTime::now() - HOUR).await.expect("expiry succeeds");
    assert!(room.exists().await, "a room that was saved after the time stays");
    store.expire(&service, SystemTime::now() + HOUR).await.expect("expiry succeeds");
    assert!(
        !room.exists().await && room.load(2).await.is_none(),
        "a room that was saved before the time is dropped"
    );
    assert!(other.exists().await, "rooms of other services stay");
    assert!(room.save(2, 1, Some("3")).await && room.exists().await, "an expired room can be opened again");
}

/// Checks a store that implements [`RoomStore::room_keys`] or [`RoomStore::room_keys_after`].
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_key_pages(store: &impl RoomStore) {
    let service = new_name();
    let other = new_name();
    let room = |key| Room { store, service: &service, key };
    for key in ["é", "b", "a\0b", "Z", "a"] {
        assert!(room(key).save(1, 1, Some("1")).await, "a new room is saved");
    }
    Room { store, service: &other, key: "c" }.save(1, 1, Some("1")).await;

    let page = async |after: &str, count_max: usize| {
        store.room_keys_after(&service, after, count_max).await.expect("a page of keys is read")
    };
    assert_eq!(page("", 3).await, ["Z", "a", "a\0b"], "keys are ordered by their bytes");
    assert_eq!(page("a\0b", 3).await, ["b", "é"], "a page continues after a key, within its service");

    assert!(room("b").save(1, 2, None).await && room("d").save(1, 1, Some("1")).await, "rooms are changed");
    assert_eq!(page("aa", 3).await, ["d", "é"], "a page has new rooms, and no closed ones");
}

/// Checks a store that implements [`RoomStore::claim_due_rooms`].
///
/// # Panics
///
/// Panics if a check fails or the store returns an error.
pub async fn check_wake_times(store: &impl RoomStore) {
    assert!(store.can_wake(), "the store reports that it can wake rooms");
    let service = new_name();
    let other = new_name();
    let keys = ["late", "a\0b", "early", "plain", "closed"];
    let [late, middle, early, plain, closed] = keys.map(|key| Room { store, service: &service, key });
    let other = Room { store, service: &other, key: "early" };
    for (room, second) in [(&late, 30), (&middle, 20), (&early, 10), (&plain, 1), (&closed, 1), (&other, 1)] {
        assert!(room.save_until(2, second).await, "a room is saved with a wake time");
    }
    assert!(plain.save(2, 2, Some("2")).await && closed.save(2, 2, None).await, "a room is saved again");
    assert!(!late.save_until(1, 1).await, "a save with a smaller token is rejected");
    assert_eq!(early.load(3).await.as_deref(), Some("1"), "a room with a wake time has its value");

    let claim = async |due: u64, retry_at: u64, count_max: usize| {
        let rooms = store.claim_due_rooms(&[service.as_str()], at(due), at(retry_at), count_max).await;
        let rooms = rooms.expect("a claim succeeds");
        assert!(rooms.iter().all(|(name, _)| *name == service), "only the named services are claimed");
        let mut keys: Vec<String> = rooms.into_iter().map(|(_, key)| key).collect();
        keys.sort_unstable();
        keys
    };
    assert!(claim(9, 40, 9).await.is_empty(), "later saves clear a wake time, and rejected ones set none");
    assert_eq!(claim(20, 40, 1).await, ["early"], "the earliest room comes first, even after a load");
    early.load(4).await;
    assert_eq!(claim(20, 50, 9).await, ["a\0b"], "a claimed room gives way to the others");
    assert_eq!(claim(40, 60, 9).await, ["early", "late"], "a claimed room is due again at its retry time");
    assert!(late.save_until(2, 45).await, "a claim does not change the ID of the save");
    assert_eq!(claim(45, 60, 9).await, ["late"], "a save replaces the retry time");
    store.expire(&service, SystemTime::now() + HOUR).await.expect("expiry succeeds");
    assert!(late.exists().await, "a room with a wake time does not expire");
    let claims = join_all([(); 4].map(|()| claim(60, 70, 9))).await;
    assert_eq!(claims.concat().len(), 3, "concurrent claims return each room once");
}

/// Returns a time far from the store's own clock, which must not affect the results.
fn at(second: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(4_000_000_000 + second)
}

async fn values(store: &impl RoomStore) {
    let service = new_name();
    let room = Room { store, service: &service, key: "pond" };
    assert!(!room.exists().await && room.token().await.is_none(), "an unknown room is not in the store");
    assert!(room.load(1).await.is_none() && !room.exists().await, "a load creates no room");

    // Many databases and proxies limit a message to 16 MiB.
    let large = format!("\"{}\"", "x".repeat(17 << 20));
    for (number, value) in (1..).zip([r#"{"b":1.0, "a":"é\u0000","a":1e400}"#, &large, "null"]) {
        assert!(
            room.save(1, number, Some(value)).await && room.exists().await,
            "a saved room is in the store"
        );
        assert!(room.load(1).await.as_deref() == Some(value), "value {number} is loaded byte for byte");
        let len = store.stored_len(&service, room.key).await.expect("the store measures a room");
        assert!(len.is_none_or(|len| len == value.len()), "value {number} has its size, if it has any");
    }

    assert!(room.save(1, 8, None).await && room.save(1, 9, None).await, "a room can be closed twice");
    assert!(!room.exists().await && room.load(2).await.is_none(), "a closed room has no value");
    assert!(room.save(2, 1, Some("2")).await && room.exists().await, "a closed room can be opened again");
}

async fn keys(store: &impl RoomStore) {
    let services = [new_name(), format!("${}:a", new_name())];
    let long = "é".repeat(64);
    let keys =
        ["pond", "Pond", "pond ", "po%", "../pond", "a\0b", "a\0c", "'); --", "é", "e\u{301}", "🐸", &long];
    let rooms = || services.iter().flat_map(|service| keys.map(|key| Room { store, service, key })).zip(0..);
    for (room, index) in rooms() {
        assert!(!room.exists().await, "the key {:?} is not mistaken for another one", room.key);
        room.save(1, 1, Some(&u32::to_string(&index))).await;
    }
    for (room, index) in rooms() {
        assert_eq!(
            room.load(1).await,
            Some(index.to_string()),
            "the key {:?} has a value of its own",
            room.key
        );
    }
}

async fn tokens(store: &impl RoomStore) {
    let service = new_name();
    let room = Room { store, service: &service, key: "pond" };

    room.save(0x7f, 1, Some("1")).await;
    assert_eq!(room.load(0x80).await.as_deref(), Some("1"), "tokens are compared as unsigned bytes");
    assert!(
        !room.save(0x7f, 2, Some("2")).await && !room.save(0x7f, 3, None).await,
        "a load rejects saves from the room's previous instance"
    );

    let loaded = store.load(&service, "pond", token(0x7f)).await;
    assert!(
        matches!(loaded, Err(RoomStoreError::Superseded)),
        "a load with a smaller token is rejected: {loaded:?}"
    );
    assert!(room.token().await.is_none_or(|stored| stored == token(0x80)), "the greatest token is reported");
    assert_eq!(room.load(0x100).await.as_deref(), Some("1"), "rejected calls change nothing");

    let later_view = store.load(&service, "pond", RoomToken::new(2, 0)).await;
    assert!(
        later_view.is_ok() && !room.save(u64::MAX, 1, Some("3")).await,
        "all 16 bytes of a token are compared"
    );
}

const fn token(counter: u64) -> RoomToken {
    RoomToken::new(1, counter)
}

/// A handle to one room that panics on store errors.
struct Room<'a, S> {
    store: &'a S,
    service: &'a str,
    key: &'a str,
}

impl<S: RoomStore> Room<'_, S> {
    /// Returns whether the save was accepted.
    async fn save(&self, counter: u64, number: u64, value: Option<&str>) -> bool {
        let id = SaveId { token: token(counter), number };
        let value = value.map(|text| Bytes::from(text.to_owned()));
        match self.store.save_in_order(self.service, self.key, id, value).await {
            Err(RoomStoreError::Superseded) => false,
            result => result.map(|()| true).expect("a save succeeds or is refused"),
        }
    }

    /// Saves with a wake time, and returns whether that was accepted.
    async fn save_until(&self, counter: u64, second: u64) -> bool {
        let id = SaveId { token: token(counter), number: 1 };
        let save = TimedSave { id, value: Bytes::from_static(b"1"), wake_at: at(second) };
        match self.store.save_with_wake_time(self.service, self.key, save).await {
            Err(RoomStoreError::Superseded) => false,
            result => result.map(|()| true).expect("a save succeeds or is rejected"),
        }
    }

    async fn load(&self, counter: u64) -> Option<String> {
        let value = self.store.load(self.service, self.key, token(counter)).await;
        value
            .expect("a load with the greatest token succeeds")
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn exists(&self) -> bool {
        self.store.contains(self.service, self.key).await.expect("`contains` succeeds")
    }

    async fn token(&self) -> Option<RoomToken> {
        self.store.stored_token(self.service, self.key).await.expect("`stored_token` succeeds")
    }
}
