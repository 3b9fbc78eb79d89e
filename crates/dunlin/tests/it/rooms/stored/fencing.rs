//! Late saves change nothing, and a greater token in the store does not keep a room closed.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::{App, FileStore, LoginToken, Logins, Msg, RoomStore, RoomToken, Session};
use serde::de::IgnoredAny;
use tokio::time::sleep;

use super::{Ledger, Shelf, enter, pay, stop, vaults};
use crate::rooms::{because, rejected};
use crate::support::Journal;

/// The view of tokens issued while the clock was two hours ahead.
pub(crate) fn view_ahead() -> u64 {
    let ahead = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + Duration::from_secs(7_200);
    ahead.as_millis().try_into().unwrap()
}

/// Stores the vault `pond` with five coins and a token of [`view_ahead`].
pub(crate) async fn store_ahead(store: &impl RoomStore) {
    let value =
        r#"{"value":{"coins":5,"visitors":{}},"members":[],"members_max":9,"tick_waits":[],"scheduled":[]}"#;
    store.save("Vault", "pond", RoomToken::new(view_ahead(), u64::MAX), value.into()).await.unwrap();
}

/// An application whose route `User.login` returns the token of the login.
pub(crate) fn with_logins() -> App {
    let login = |session: Session, Msg(name): Msg<String>| async move {
        session.bind(name).await?;
        Ok(session.login_token().map(LoginToken::to_bytes))
    };
    App::for_tests().logins(Logins::newest_wins()).route("User.login", login)
}

#[tokio::test(start_paused = true)]
async fn a_late_save_replaces_no_later_one_and_brings_no_closed_room_back() {
    for is_closed in [false, true] {
        let ledger = Ledger::default();
        let app = vaults(ledger.clone(), &Journal::default());
        let ann = app.connect().await.unwrap();
        enter(&ann, "pond").await;
        pay(&ann, 2).await;
        ledger.delay_next_save(Duration::from_secs(100));
        sleep(Duration::from_secs(11)).await;
        pay(&ann, 8).await;
        sleep(Duration::from_secs(30)).await;
        if is_closed {
            ann.request::<IgnoredAny>("Vault.close", ()).await.unwrap();
        }
        drop(ann);
        sleep(Duration::from_secs(100)).await;
        let bob = app.connect().await.unwrap();
        assert_eq!(enter(&bob, "pond").await.0, if is_closed { 0 } else { 10 });
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_was_stored_while_the_clock_was_ahead_opens_and_is_saved() {
    async fn check<S: RoomStore>(store: impl Fn() -> S) {
        store_ahead(&store()).await;
        for coins in [5, 6] {
            let app = vaults(store(), &Journal::default());
            let ann = app.connect().await.unwrap();
            assert_eq!(enter(&ann, "pond").await, (coins, 1));
            pay(&ann, 1).await;
            stop(app).await;
        }
    }
    let (dir, ledger, shelf) = (tempfile::tempdir().unwrap(), Ledger::default(), Shelf::default());
    check(|| FileStore::open(dir.path()).unwrap()).await;
    check(|| ledger.clone()).await;
    // This one does not report its tokens.
    check(|| shelf.clone()).await;
}

#[tokio::test(start_paused = true)]
async fn a_room_with_the_greatest_token_is_rejected() {
    let ledger = Ledger::default();
    ledger.save("Vault", "pond", RoomToken::from_bytes([255; 16]), "{}".into()).await.unwrap();
    let app = vaults(ledger, &Journal::default());
    let ann = app.connect().await.unwrap();
    assert_eq!(rejected(&ann, "Vault.enter", "pond").await, because(503, "not_loaded"));
    assert_eq!(enter(&ann, "lake").await, (0, 1));
}

#[tokio::test(start_paused = true)]
async fn later_logins_have_greater_tokens_than_a_raised_one() {
    let (app, stored) = (with_logins(), LoginToken::new(view_ahead(), 7));
    let login = async || app.connect().await.unwrap().request::<[u8; 16]>("User.login", "ann").await.unwrap();
    assert!(login().await < stored.to_bytes());
    app.local().await.unwrap().users().raise_tokens(stored).await.unwrap();
    assert!(login().await > stored.to_bytes());
}

#[test]
fn keys_of_rooms_sort_by_service_and_text_and_saves_by_token_and_number() {
    let keys = ["Chat", "Table"].map(|service| {
        ["a", "b", "c", "d", "e"].map(|key| dunlin_cluster_proto::rooms::RoomKey::new(service, key))
    });
    assert!(keys.as_flattened().is_sorted());
    let save = |(view, number)| dunlin::SaveId { token: RoomToken::new(view, 1), number };
    assert!([(1, 2), (1, 3), (2, 1)].map(save).is_sorted());
}
