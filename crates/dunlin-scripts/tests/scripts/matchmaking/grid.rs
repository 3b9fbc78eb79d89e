//! Each way into a room, through each fault. Players use a gate without scripts, and rooms start on `old`.

use std::time::Duration;

use dunlin::{LocalClient, Synced, TestCluster};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{reach, search, started, teams_of, watch_rooms};
use crate::rig::{Project, Store, app, ask, game, gate, pass, until, user};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Deployment,
    GateCrash,
    HostCrash,
}

const FAULTS: [Fault; 3] = [Fault::Deployment, Fault::GateCrash, Fault::HostCrash];

const TABLE: &str = "static options = { maxClients: 2, maxSpectators: 5, publicList: true };
    state = { moves: 0 };
    sync = { moves: () => this.state.moves };
    syncPrivate = { name: (client) => client.userId };
    messages = { move: () => ++this.state.moves, lock: () => { this.setMaxClients(0); this.setListed(false) } }";

const RANKED: &str = "static options = { queues: { solo: {}, duo: { teamSize: 2 } } };
    state = { starts: 0 };
    sync = { lineup: () => this.state.lineup, starts: () => this.state.starts };
    onMatchStart(lineup) { this.state.lineup = lineup; this.state.starts++ }";

struct Site {
    cluster: TestCluster,
    members: &'static str,
    store: Store,
    fault: Fault,
    /// The gate that takes new connections.
    gate: &'static str,
}

impl Site {
    async fn start(members: &'static str, fault: Fault) -> Self {
        let store = Store::default();
        let mut cluster = TestCluster::new();
        cluster.start("old", app(members).room_store(store.clone())).await.unwrap();
        for name in ["gate", "spare"] {
            cluster.start(name, gate()).await.unwrap();
        }
        Self { cluster, members, store, fault, gate: "gate" }
    }

    async fn connect(&self, name: &str) -> LocalClient {
        self.cluster.node(self.gate).connect_with(user(name)).await.unwrap()
    }

    async fn player(&self, name: &'static str) -> Player {
        Player { name, client: self.connect(name).await }
    }

    /// Returns right after the fault. The rooms are saved by then, and `find` has forgotten its grants.
    async fn inject(&mut self) {
        self.cluster.start("new", app(self.members).room_store(self.store.clone())).await.unwrap();
        pass(16).await;
        match self.fault {
            Fault::Deployment => self.cluster.stop("old").await,
            Fault::HostCrash => self.cluster.kill("old"),
            Fault::GateCrash => {
                self.cluster.kill("gate");
                self.gate = "spare";
            }
        }
    }

    /// A local client doesn't reconnect, so this does what a page would after its gate's crash.
    async fn recover<T>(&self, player: &mut Player, handles: &mut T, open: impl FnOnce(&LocalClient) -> T) {
        if self.fault == Fault::GateCrash {
            player.client = self.connect(player.name).await;
            *handles = open(&player.client);
        }
    }
}

struct Player {
    name: &'static str,
    client: LocalClient,
}

fn enter(client: &LocalClient, key: &Value) -> Synced<Value> {
    client.sync("Game.joinExisting", key)
}

async fn play(client: &LocalClient) -> Value {
    let key = ask(client, "find", ()).await;
    assert_eq!(ask(client, "joinExisting", &key).await, Value::Null, "{key}");
    key
}

#[tokio::test(start_paused = true)]
async fn find_returns_a_pair_to_its_locked_match() {
    for fault in FAULTS {
        let mut site = Site::start(TABLE, fault).await;
        let (ann, bob) = (site.connect("ann").await, site.connect("bob").await);
        let key = play(&ann).await;
        assert_eq!(play(&bob).await, key);
        ask(&ann, "move", ()).await;
        ask(&ann, "lock", ()).await;

        site.inject().await;
        assert_ne!(play(&site.connect("cat").await).await, key, "{fault:?}");
        for (name, moves) in [("ann", 2), ("bob", 3)] {
            let tab = site.connect(name).await;
            assert_eq!(play(&tab).await, key, "{fault:?}: {name}");
            assert_eq!(ask(&tab, "move", ()).await, moves, "{fault:?}: {name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_player_is_matched_with_one_who_comes_later() {
    for fault in FAULTS {
        let solo = json!({ "mode": "Game.solo" });
        let mut site = Site::start(RANKED, fault).await;
        let mut ann = site.player("ann").await;
        let mut of_ann = search(&ann.client, &solo);
        reach(&mut of_ann, "waiting").await;

        site.inject().await;
        site.recover(&mut ann, &mut of_ann, |client| search(client, &solo)).await;
        let bob = site.connect("bob").await;
        let mut of_bob = search(&bob, &solo);
        let key = reach(&mut of_ann, "found").await;
        assert_eq!(reach(&mut of_bob, "found").await, key, "{fault:?}");

        let (mut room, _other) = (enter(&ann.client, &key), enter(&bob, &key));
        assert_eq!(teams_of(&started(&mut room).await), [["ann"], ["bob"]], "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_returns_a_player_to_the_running_match_which_starts_only_once() {
    for fault in FAULTS {
        let solo = json!({ "mode": "Game.solo" });
        let mut site = Site::start(RANKED, fault).await;
        let (ann, bob) = (site.connect("ann").await, site.connect("bob").await);
        let (mut of_ann, _of_bob) = (search(&ann, &solo), search(&bob, &solo));
        let key = reach(&mut of_ann, "found").await;
        let (mut room, _other) = (enter(&ann, &key), enter(&bob, &key));
        started(&mut room).await;

        site.inject().await;
        let tab = site.connect("ann").await;
        assert_eq!(reach(&mut search(&tab, &solo), "started").await, key, "{fault:?}");
        let mut room = enter(&tab, &key);
        started(&mut room).await;
        pass(3).await;
        assert_eq!(room.get().unwrap()["starts"], 1, "{fault:?}");
    }
}

/// Waits for the party's search, and enters the queue with it.
async fn follow(client: &LocalClient, party: &mut Synced<Value>) -> Synced<Value> {
    search(client, &until(party, |view| view["party"]["search"].is_object()).await["party"]["search"])
}

#[tokio::test(start_paused = true)]
async fn a_party_stays_together_and_gets_one_team() {
    for fault in FAULTS {
        let gather =
            |client: &LocalClient| client.sync::<Value>("PartyRoom.enter", "ducks").tied().starts_over();
        let is_complete =
            |view: &Value| view["party"]["users"].as_array().is_some_and(|users| users.len() == 2);
        let mut site = Site::start(RANKED, fault).await;
        let (mut ann, mut dan) = (site.player("ann").await, site.player("dan").await);
        let (mut of_ann, mut of_dan) = (gather(&ann.client), gather(&dan.client));
        until(&mut of_ann, is_complete).await;

        site.inject().await;
        site.recover(&mut ann, &mut of_ann, gather).await;
        site.recover(&mut dan, &mut of_dan, gather).await;
        pass(15).await;
        let is_ann_first = until(&mut of_ann, is_complete).await["party"]["users"][0] == "ann";
        let leader = if is_ann_first { &ann } else { &dan };
        leader.client.request::<Value>("PartyRoom.start", "Game.duo").await.unwrap();

        let (bob, cat) = (site.connect("bob").await, site.connect("cat").await);
        let duo = json!({ "mode": "Game.duo" });
        let mut searches = [
            search(&bob, &duo),
            follow(&ann.client, &mut of_ann).await,
            search(&cat, &duo),
            follow(&dan.client, &mut of_dan).await,
        ];
        let key = reach(&mut searches[1], "found").await;
        let mut rooms = [&ann.client, &bob, &cat, &dan.client].map(|client| enter(client, &key));
        assert_eq!(teams_of(&started(&mut rooms[0]).await), [["ann", "dan"], ["bob", "cat"]], "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_spectator_keeps_watching_without_a_seat() {
    for fault in FAULTS {
        let mut site = Site::start(TABLE, fault).await;
        let ann = site.connect("ann").await;
        let key = play(&ann).await;
        ask(&ann, "move", ()).await;
        let watch = |client: &LocalClient| client.sync::<Value>("Game.watch", &key);
        let mut zoe = site.player("zoe").await;
        let mut view = watch(&zoe.client);
        until(&mut view, |view| view["moves"] == 1).await;

        site.inject().await;
        site.recover(&mut zoe, &mut view, watch).await;
        let (tab, bob) = (site.connect("ann").await, site.connect("bob").await);
        assert_eq!(play(&tab).await, key, "{fault:?}");
        assert_eq!(ask(&bob, "joinExisting", &key).await, Value::Null, "{fault:?}");
        ask(&bob, "move", ()).await;
        until(&mut view, |view| *view == json!({ "moves": 2, "name": null })).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lobby_keeps_following_old_and_new_rooms() {
    for fault in FAULTS {
        let watch = |client: &LocalClient| watch_rooms(client, false, &json!({}));
        let mut site = Site::start(TABLE, fault).await;
        let mut zoe = site.player("zoe").await;
        let mut view = watch(&zoe.client);
        let ann = site.connect("ann").await;
        let first = play(&ann).await;
        let count = |view: &Value, key: &Value| view["rooms"][key.as_str().unwrap()]["clients"].as_u64();
        until(&mut view, |view| count(view, &first) == Some(1)).await;

        site.inject().await;
        site.recover(&mut zoe, &mut view, watch).await;
        let (tab, bob, cat) =
            (site.connect("ann").await, site.connect("bob").await, site.connect("cat").await);
        assert_eq!(play(&tab).await, first, "{fault:?}");
        ask(&bob, "joinExisting", &first).await;
        let second = play(&cat).await;
        until(&mut view, |view| count(view, &first) == Some(2) && count(view, &second) == Some(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lobby_whose_host_has_crashed_delays_no_call_to_a_game() {
    let mut site = Site::start(TABLE, Fault::HostCrash).await;
    let ann = site.connect("ann").await;
    let mut view = watch_rooms(&ann, false, &json!({}));
    until(&mut view, |_| true).await;

    // The lobby stays on `old`, and `new` can take it over. Only `duels` runs Ann's game.
    let duels = Project::new(&game(TABLE).replace("class Game", "class Duel")).load(false).unwrap();
    site.cluster.start("duels", duels.mount(gate()).room_store(site.store.clone())).await.unwrap();
    site.cluster.start("new", app(TABLE).room_store(site.store.clone())).await.unwrap();
    site.cluster.settle().await;
    ann.request::<Value>("Duel.join", "pond").await.unwrap();

    site.cluster.kill("old");
    for moves in 1..=100 {
        let began = Instant::now();
        assert_eq!(ann.request::<u32>("Duel.move", ()).await.unwrap(), moves);
        assert!(began.elapsed() < Duration::from_millis(500), "move {moves}: {:?}", began.elapsed());
        sleep(Duration::from_millis(100)).await;
    }

    let key = play(&site.connect("bob").await).await;
    until(&mut view, |view| view["rooms"][key.as_str().unwrap()].is_object()).await;
}
