//! Rooms of many megabytes.

use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::{RoomStore as _, RoomToken, SaveId};
use dunlin_postgres::Postgres;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::server::{Server, Way};

const ID: SaveId = SaveId { token: RoomToken::new(1, 1), number: 1 };

fn value(mib: usize) -> Bytes {
    vec![b'7'; mib << 20].into()
}

async fn save(store: &Postgres, key: &str, value: Bytes) {
    store.save_in_order("Table", key, ID, Some(value)).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_room_of_64_mib_is_saved_and_outlasts_the_load_timeout_of_a_small_one() {
    let server = Server::new(Way::Pooled);
    let store = server.store().await;
    save(&store, "lake", value(64)).await;
    save(&store, "pond", "1".into()).await;
    assert_eq!(store.stored_len("Table", "lake").await.unwrap(), Some(64 << 20));

    let blocker = server.connect("postgres").await;
    blocker.batch_execute("BEGIN; SELECT FROM dunlin.rooms FOR UPDATE").await.unwrap();
    let unblocking = async {
        assert!(store.load("Table", "pond", ID.token).await.is_err());
        sleep(Duration::from_millis(500)).await;
        blocker.batch_execute("COMMIT").await.unwrap();
    };
    let (loaded, ()) = tokio::join!(store.load("Table", "lake", ID.token), unblocking);
    assert!(loaded.unwrap() == Some(value(64)));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn large_saves_leave_connections_for_a_small_one() {
    let server = Server::new(Way::Pooled);
    let store = server.store().await;
    let keys: Vec<_> = (0..16).map(|number| format!("lake {number}")).collect();
    join_all(keys.iter().map(|key| save(&store, key, "1".into()))).await;

    let blocker = server.connect("postgres").await;
    blocker.batch_execute("BEGIN; SELECT FROM dunlin.rooms FOR UPDATE").await.unwrap();
    let large_saves = join_all(keys.iter().map(|key| save(&store, key, value(2))));
    let small_save = async {
        sleep(Duration::from_millis(100)).await;
        save(&store, "pond", "1".into()).await;
        blocker.batch_execute("COMMIT").await.unwrap();
    };
    tokio::join!(large_saves, small_save);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_sample_has_the_small_rooms_and_the_smallest_large_one() {
    let server = Server::new(Way::Pooled);
    let store = server.store().await;
    for (key, mib) in [("bay", 20), ("lake", 10), ("pond", 1)] {
        save(&store, key, value(mib)).await;
    }

    let rooms = store.sample_rooms("Table", 9).await.unwrap();
    assert!(rooms == [("lake".to_owned(), value(10)), ("pond".to_owned(), value(1))]);
}
