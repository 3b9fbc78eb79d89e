//! A room that locks itself or shrinks, against each kind of reservation.

use std::time::Duration;

use dunlin::{App, LocalClient, Msg, Result, Room, Session, service};
use serde::{Deserialize, Serialize};

use super::matches::{gate, logged_in, wait};
use super::rejection;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Table;

#[service(room, members_max = 4)]
impl Table {
    /// The room `duel` locks itself as its second player enters, and `trio` shrinks.
    #[request(enter)]
    async fn join(&mut self, room: Room, Msg(key): Msg<String>) -> Result<()> {
        match (&*key, room.count()) {
            ("duel", 1) => room.set_members_max(0),
            ("trio", 1) => room.set_members_max(3),
            _ => {}
        }
        Ok(())
    }

    #[request]
    async fn resize(&mut self, room: Room, Msg(size): Msg<usize>) -> Result<()> {
        room.set_members_max(size);
        Ok(())
    }

    #[request]
    async fn resign(&mut self, room: Room, session: Session) -> Result<bool> {
        Ok(room.remove(&session))
    }
}

fn tables() -> App {
    gate().rooms::<Table>()
}

async fn reserve(app: &App, key: &str, users: &[&str], seconds: u32) -> Result<()> {
    app.local().await.unwrap().rooms().reserve("Table", key, users, seconds * SECOND).await
}

/// Returns `None` if the room is full.
async fn enter(client: LocalClient, key: &str, user: &str) -> Option<LocalClient> {
    let client = logged_in(client, user).await;
    match client.request::<()>("Table.join", key).await {
        Ok(()) => Some(client),
        Err(error) => {
            assert_eq!(rejection(&error), (409, "full".to_owned()));
            None
        }
    }
}

async fn join(app: &App, key: &str, user: &str) -> Option<LocalClient> {
    enter(app.connect().await.unwrap(), key, user).await
}

async fn resize(member: &LocalClient, size: usize) {
    member.request::<()>("Table.resize", size).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lock_cancels_a_reservation_and_no_retry_renews_it() {
    let app = tables();
    let ann = join(&app, "pond", "ann").await.unwrap();
    reserve(&app, "pond", &["bob"], 15).await.unwrap();
    resize(&ann, 0).await;

    assert!(join(&app, "pond", "bob").await.is_none());
    assert_eq!(reserve(&app, "pond", &["bob"], 15).await.unwrap_err().code(), 409);
    resize(&ann, 4).await;
    assert!(join(&app, "pond", "bob").await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_an_entering_handler_sets_counts_its_own_session() {
    for (key, size) in [("duel", 2), ("trio", 3)] {
        let app = tables();
        let users = ["ann", "bob", "cid", "dan"];
        reserve(&app, key, &users, 15).await.unwrap();

        let mut members = Vec::new();
        for user in users {
            members.extend(join(&app, key, user).await);
        }
        assert_eq!(members.len(), size, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_shrinks_keeps_the_longest_reservations_that_fit() {
    let app = tables();
    let ann = join(&app, "pond", "ann").await.unwrap();
    reserve(&app, "pond", &["bob", "dan"], 15).await.unwrap();
    reserve(&app, "pond", &["cid"], 120).await.unwrap();
    resize(&ann, 2).await;

    for user in ["bob", "dan", "eve"] {
        assert!(join(&app, "pond", user).await.is_none(), "{user}");
    }
    assert!(join(&app, "pond", "cid").await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_members_reservation_outlasts_a_lock_unless_the_room_removes_that_member() {
    for is_removed in [false, true] {
        let app = tables();
        let ann = join(&app, "pond", "ann").await.unwrap();
        let bob = join(&app, "pond", "bob").await.unwrap();
        reserve(&app, "pond", &["bob"], 15).await.unwrap();
        resize(&ann, 0).await;

        if is_removed {
            assert!(bob.request::<bool>("Table.resign", ()).await.unwrap());
        } else {
            bob.close().await;
        }
        wait(1).await;
        resize(&ann, 0).await;
        assert_eq!(join(&app, "pond", "bob").await.is_none(), is_removed);
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_lock_beats_a_reservation_whether_it_precedes_or_follows_a_move() {
    for locks_first in [false, true] {
        let mut cluster = dunlin::TestCluster::new();
        cluster.start("gate", gate()).await.unwrap();
        cluster.start("old", tables()).await.unwrap();
        let ann = enter(cluster.connect("gate").await.unwrap(), "pond", "ann").await.unwrap();
        cluster.node("gate").rooms().reserve("Table", "pond", &["bob"], 120 * SECOND).await.unwrap();

        resize(&ann, if locks_first { 0 } else { 4 }).await;
        cluster.start("new", tables()).await.unwrap();
        cluster.stop("old").await;
        if !locks_first {
            resize(&ann, 0).await;
        }
        assert!(enter(cluster.connect("gate").await.unwrap(), "pond", "bob").await.is_none());
    }
}
