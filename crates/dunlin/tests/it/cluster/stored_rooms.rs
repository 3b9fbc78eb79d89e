//! Rooms in a store that several nodes share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin::{
    App, ClusterConfig, FileStore, LoginToken, Msg, Result, Room, RoomEnded, RoomStore, StartError, State,
    TestCluster, service,
};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::strict_rooms::Reached;
use crate::rooms::stored::fencing::{store_ahead, view_ahead, with_logins};
use crate::rooms::stored::{Ledger, Shelf, enter, pay, vaults};
use crate::rooms::{because, rejected};
use crate::support::Journal;

#[tokio::test(start_paused = true)]
async fn after_a_stop_of_all_nodes_and_a_crash_rooms_go_on_from_the_store() {
    let (shelf, journal, mut cluster) = (Shelf::default(), Journal::default(), TestCluster::new());
    cluster.start("gate", App::for_tests()).await.unwrap();
    let clients = async |cluster: &TestCluster, coins: u32| {
        let mut clients = Vec::new();
        for number in 0..20 {
            let client = cluster.connect("gate").await.unwrap();
            assert_eq!(enter(&client, &format!("vault-{number}")).await, (coins, 1));
            assert_eq!(pay(&client, 1).await, coins + 1);
            clients.push(client);
        }
        clients
    };
    for (coins, names) in [(0, ["one", "two"]), (1, ["three", "four"])] {
        for name in names {
            cluster.start(name, vaults(shelf.clone(), &journal)).await.unwrap();
        }
        let clients = clients(&cluster, coins).await;
        // The rooms of the first node move to the second one, and are saved there.
        for name in names {
            cluster.stop(name).await;
        }
        for client in clients {
            assert_eq!(client.expect::<RoomEnded>().await.unwrap().reason, "stopped");
        }
        assert_eq!(shelf.lock().rooms.len(), 20);
    }
    for name in ["five", "six"] {
        cluster.start(name, vaults(shelf.clone(), &journal)).await.unwrap();
    }
    let members = clients(&cluster, 2).await;
    sleep(Duration::from_secs(11)).await;
    cluster.kill("five");
    sleep(Duration::from_secs(6)).await;
    for (number, client) in members.iter().enumerate() {
        let key = format!("vault-{number}");
        assert_eq!(client.request::<u32>("Vault.visit", key).await.unwrap(), 3, "loaded by the other node");
    }
    assert_eq!(rejected(&members[0], "Vault.visit", "nowhere").await, because(404, "no_room"));
    let built = journal.entries().iter().filter(|entry| *entry == "built").count();
    assert_eq!((built, shelf.lock().rejected), (20, 0));
    assert!(!journal.entries().contains(&"demolished".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn after_a_split_the_store_rejects_the_earlier_of_two_rooms_which_ends() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let mut nodes = Vec::new();
    for name in ["one", "two"] {
        let is_reached = Arc::new(AtomicBool::new(true));
        let registry =
            Reached { registry: registry.clone(), is_reached: is_reached.clone(), keeps_leases: false };
        let config =
            ClusterConfig::new(name, network.addr_of(name)).registry(registry).network(network.clone());
        let app = vaults(shelf.clone(), &journal).cluster(config);
        app.local().await.unwrap();
        nodes.push((app, is_reached));
    }
    sleep(Duration::from_secs(3)).await;
    let mut members = Vec::new();
    for number in 0..12 {
        let (client, key) = (nodes[0].0.connect().await.unwrap(), format!("vault-{number}"));
        enter(&client, &key).await;
        pay(&client, 5).await;
        members.push((client, key));
    }
    sleep(Duration::from_secs(11)).await;
    network.cut("one", "two");
    nodes[0].1.store(false, Ordering::Relaxed);
    sleep(Duration::from_secs(12)).await;
    let (mut superseded, other) = (0, nodes[1].0.connect().await.unwrap());
    for (client, key) in &members {
        // The rooms of the second node are lost to members on the first one.
        let is_lost = client.request::<u32>("Vault.pay", 0).await.is_err();
        assert_eq!(other.request::<u32>("Vault.visit", key.clone()).await.unwrap(), 5);
        assert_eq!(pay(&other, 2).await, 7);
        if !is_lost {
            assert_eq!(pay(client, 100).await, 105, "both rooms run");
            sleep(Duration::from_secs(10)).await;
            assert_eq!(client.expect::<RoomEnded>().await.unwrap().reason, "superseded");
            superseded += 1;
        }
    }
    assert!(superseded > 1 && shelf.lock().rejected == superseded, "{superseded} rooms were superseded");
    network.heal();
    nodes[0].1.store(true, Ordering::Relaxed);
    sleep(Duration::from_secs(20)).await;
    for (client, key) in &members {
        assert_eq!(client.request::<u32>("Vault.visit", key.clone()).await.unwrap(), 7);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_store_of_its_own_joins_no_cluster() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), TestCluster::new());
    let app = vaults(FileStore::open(dir.path()).unwrap(), &Journal::default());
    assert_eq!(cluster.start("one", app).await, Err(StartError::RoomStoreNotShared));
}

/// A gate and two nodes with this application.
async fn cluster_of(app: impl Fn() -> App) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("gate", App::for_tests()).await.unwrap();
    for name in ["one", "two"] {
        cluster.start(name, app()).await.unwrap();
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_cluster_opens_a_room_that_was_stored_with_a_greater_token_and_other_rooms_go_on() {
    async fn check(store: impl RoomStore + Clone) {
        store_ahead(&store).await;
        let cluster = cluster_of(|| vaults(store.clone(), &Journal::default())).await;
        let (ann, bob) = (cluster.connect("gate").await.unwrap(), cluster.connect("gate").await.unwrap());
        enter(&bob, "lake").await;
        assert_eq!(enter(&ann, "pond").await, (5, 1));
        sleep(Duration::from_secs(30)).await;
        assert_eq!((pay(&ann, 1).await, pay(&bob, 1).await), (6, 1));
    }
    check(Ledger::default()).await;
    // This one does not report its tokens.
    check(Shelf::default()).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_from_the_registry_gets_no_greater_token() {
    let (ledger, mut cluster) = (Ledger::default(), TestCluster::new());
    store_ahead(&ledger).await;
    cluster.start("one", vaults(ledger.clone(), &Journal::default())).await.unwrap();
    let ann = cluster.connect("one").await.unwrap();
    enter(&ann, "lake").await;
    cluster.cut_registry("one");
    assert_eq!(rejected(&ann, "Vault.enter", "pond").await, because(503, "not_loaded"));
    cluster.heal();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(enter(&ann, "pond").await, (5, 1));
}

#[tokio::test(start_paused = true)]
async fn later_logins_on_all_gates_have_greater_tokens_than_a_raised_one() {
    let (cluster, stored) = (cluster_of(with_logins).await, LoginToken::new(view_ahead(), 7));
    sleep(Duration::from_secs(1)).await;
    cluster.node("one").users().raise_tokens(stored).await.unwrap();
    for name in ["ann", "bob", "cid", "dan"] {
        let token: [u8; 16] =
            cluster.connect("two").await.unwrap().request("User.login", name).await.unwrap();
        assert!(token > stored.to_bytes());
    }
}

/// A trade, which must not run again once it is closed.
#[derive(Default, Serialize, Deserialize)]
struct Trade;

#[service(room, strict, saved = "5s")]
impl Trade {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn close(&mut self, room: Room) -> Result<()> {
        room.end();
        Ok(())
    }

    #[every("1s")]
    async fn tick(&mut self, room: Room, State(journal): State<Journal>) {
        journal.note(room.key());
    }

    #[left]
    async fn gone(&mut self, room: Room, State(journal): State<Journal>) {
        journal.note(room.key());
    }
}

/// Cuts off the host of twelve trades, closes the even ones on another node, and returns the trades that run
/// after that.
async fn trades_after_a_freeze(
    store: impl RoomStore + Clone,
    has_other_gone: bool,
    are_saved: bool,
) -> Vec<usize> {
    let (journal, mut cluster) = (Journal::default(), TestCluster::new());
    let trades = |journal: &Journal| {
        App::for_tests().rooms::<Trade>().room_store(store.clone()).state(journal.clone())
    };
    cluster.start("gate", App::for_tests()).await.unwrap();
    cluster.start("one", trades(&journal)).await.unwrap();
    let mut members = Vec::new();
    for number in 0..12 {
        let client = cluster.connect("gate").await.unwrap();
        client.request::<()>("Trade.enter", number.to_string()).await.unwrap();
        members.push(client);
    }
    if are_saved {
        sleep(Duration::from_secs(6)).await;
    }
    cluster.start("two", trades(&Journal::default())).await.unwrap();
    cluster.cut_registry("one");
    ["gate", "two"].into_iter().for_each(|other| cluster.cut("one", other));
    sleep(Duration::from_secs(12)).await;
    let before = journal.entries().len();
    for number in (0..12).step_by(2) {
        let client = cluster.connect("two").await.unwrap();
        client.request::<()>("Trade.enter", number.to_string()).await.unwrap();
        client.request::<()>("Trade.close", ()).await.unwrap();
    }
    if has_other_gone {
        cluster.stop("two").await;
    }
    sleep(Duration::from_secs(1)).await;
    cluster.heal();
    sleep(Duration::from_secs(30)).await;
    let mut running: Vec<usize> =
        journal.entries()[before..].iter().map(|key| key.parse().unwrap()).collect();
    running.sort_unstable();
    running.dedup();
    running
}

#[tokio::test(start_paused = true)]
async fn a_strict_room_that_was_replaced_and_closed_does_not_come_back_with_its_host() {
    // This store forgets closed rooms, so the directory has to remember them.
    assert_eq!(trades_after_a_freeze(Shelf::default(), false, false).await, [1, 3, 5, 7, 9, 11]);
}

#[tokio::test(start_paused = true)]
async fn the_store_ends_a_replaced_strict_room_when_the_node_of_the_later_one_has_gone() {
    assert_eq!(trades_after_a_freeze(Ledger::default(), true, true).await, [1, 3, 5, 7, 9, 11]);
}

#[tokio::test(start_paused = true)]
async fn strict_rooms_that_were_never_saved_end_when_a_node_that_may_have_replaced_them_has_gone() {
    assert!(trades_after_a_freeze(Ledger::default(), true, false).await.is_empty());
}
