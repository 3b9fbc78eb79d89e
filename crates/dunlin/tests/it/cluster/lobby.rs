//! A lobby in a cluster: one list of the rooms on all nodes, and seats in rooms of other nodes.

use std::time::Duration;

use dunlin::{App, LocalClient, Msg, Result, Room, Rooms, Session, TestCluster, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::rooms::{because, rejected};

#[derive(Default, Serialize, Deserialize)]
struct Table;

#[service(room, members_max = 2)]
impl Table {
    /// The payload is the key. Its first letter is the mode of the game.
    #[request(enter)]
    async fn join(&mut self, room: Room, Msg(key): Msg<String>) -> Result<()> {
        room.set_info(&Info { mode: key.chars().take(1).collect() })
    }

    #[request]
    async fn hide(&mut self, room: Room, Msg(is_hidden): Msg<bool>) -> Result<()> {
        room.set_listed(!is_hidden);
        Ok(())
    }

    #[request]
    async fn end(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Info {
    mode: String,
}

#[derive(Default)]
struct Secret;

#[service(room, ephemeral)]
impl Secret {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

/// Two nodes with rooms, and a gate.
async fn lobby() -> (TestCluster, Rooms) {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        cluster.start(name, App::for_tests().rooms::<Table>().rooms::<Secret>()).await.unwrap();
    }
    let log_in = |session: Session, Msg(name): Msg<String>| async move { Ok(session.bind(name).await?) };
    cluster.start("gate", App::for_tests().route("Users.log_in", log_in)).await.unwrap();
    let rooms = cluster.node("gate").rooms();
    (cluster, rooms)
}

async fn join(cluster: &TestCluster, keys: impl IntoIterator<Item = String>) -> Vec<LocalClient> {
    let mut clients = Vec::new();
    for key in keys {
        let client = cluster.connect("gate").await.unwrap();
        client.request::<()>("Table.join", key).await.unwrap();
        clients.push(client);
    }
    clients
}

/// A mode's tables that have a free seat, one second after the last change.
async fn tables(rooms: &Rooms, mode: &str, after: Option<&str>, len: usize) -> Vec<String> {
    sleep(Duration::from_secs(1)).await;
    let list = rooms.list::<Info>("Table").filter(|table| table.info.mode == mode && !table.is_full());
    list.page(after, len).await.unwrap().into_iter().map(|table| table.key).collect()
}

#[tokio::test(start_paused = true)]
async fn a_list_has_the_rooms_of_all_nodes_that_exist_and_are_listed() {
    let (cluster, rooms) = lobby().await;
    let all: Vec<String> = (10..30).map(|number| format!("a{number}")).collect();
    let clients = join(&cluster, all.clone()).await;
    let others = join(&cluster, ["b1".to_owned(), "b1".to_owned()]).await;
    others[0].request::<()>("Secret.join", "cellar").await.unwrap();
    assert_eq!(tables(&rooms, "a", None, 100).await, all);
    assert_eq!(tables(&rooms, "a", None, 7).await, all[..7]);
    assert_eq!(tables(&rooms, "a", Some("a16"), 100).await, all[7..]);
    assert_eq!(tables(&rooms, "b", None, 100).await, [""; 0], "it is full");
    assert_eq!(rooms.list::<()>("Secret").page(None, 9).await.unwrap().len(), 0);
    clients[0].request::<()>("Table.hide", true).await.unwrap();
    clients[1].request::<()>("Table.end", ()).await.unwrap();
    assert_eq!(tables(&rooms, "a", None, 100).await, all[2..]);
    clients[0].request::<()>("Table.hide", false).await.unwrap();
    assert_eq!(tables(&rooms, "a", None, 2).await, ["a10", "a12"]);
    assert_eq!(tables(&cluster.node("one").rooms(), "a", None, 100).await.len(), 19, "also on a host");
}

#[tokio::test(start_paused = true)]
async fn a_list_equals_the_rooms_that_exist_after_a_stop_a_death_and_a_split() {
    let (mut cluster, rooms) = lobby().await;
    let all: Vec<String> = (10..30).map(|number| format!("a{number}")).collect();
    let clients = join(&cluster, all.clone()).await;
    cluster.stop("two").await;
    assert_eq!(tables(&rooms, "a", None, 100).await, all, "they have moved");
    cluster.start("two", App::for_tests().rooms::<Table>()).await.unwrap();
    let more = join(&cluster, (30..60).map(|number| format!("a{number}"))).await;
    assert_eq!(tables(&rooms, "a", None, 100).await.len(), 50);
    cluster.cut("gate", "two");
    // An unresponsive node is detected after two seconds.
    sleep(Duration::from_secs(3)).await;
    let reached = tables(&rooms, "a", None, 100).await;
    assert!(reached.len() > 20 && reached.len() < 50 && reached[..20] == all, "{reached:?}");
    cluster.heal();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(tables(&rooms, "a", None, 100).await.len(), 50);
    cluster.kill("two");
    sleep(Duration::from_millis(1_100)).await;
    assert_eq!(tables(&rooms, "a", None, 100).await, reached);
    drop((clients, more));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(tables(&rooms, "a", None, 100).await.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_seat_is_kept_on_any_node_and_while_the_room_moves() {
    let (mut cluster, rooms) = lobby().await;
    let mut users = Vec::new();
    for name in ["ann", "bob", "cid"] {
        let client = cluster.connect("gate").await.unwrap();
        client.request::<()>("Users.log_in", name).await.unwrap();
        users.push(client);
    }
    let tables: Vec<String> = (10..20).map(|number| format!("a{number}")).collect();
    for table in &tables {
        rooms.reserve("Table", table, &["ann", "bob"], Duration::from_secs(15)).await.unwrap();
    }
    cluster.stop("one").await;
    for table in tables {
        assert_eq!(rejected(&users[2], "Table.join", table.clone()).await, because(409, "full"));
        users[0].request::<()>("Table.join", table).await.unwrap();
    }
    sleep(Duration::from_secs(15)).await;
    users[2].request::<()>("Table.join", "a19").await.unwrap();
    assert_eq!(rejected(&users[1], "Table.join", "a19").await, because(409, "full"), "the seat was not used");
}
