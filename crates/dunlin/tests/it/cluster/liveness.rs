//! Which nodes count as alive: late ones, stalled ones, dead ones, and those of another registry.

use std::time::Duration;

use dunlin::{
    App, ClusterConfig, FaultKind, LocalClient, Logins, Msg, NotReady, Result, TestCluster, Timing, service,
};
use dunlin_links::MemoryNetwork;
use dunlin_registry::store::KeyRange;
use dunlin_registry::{Consistency, MemoryRegistry, Registry as _, RegistryExt as _};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::logs::Lines;
use crate::rooms::stored::{Shelf, enter, pay, vaults};
use crate::support::Journal;

const NAMES: [&str; 3] = ["one", "two", "three"];
const ROOMS: u32 = 24;

/// A room that is only in memory.
#[derive(Default, Serialize, Deserialize)]
struct Score(u32);

#[service(room)]
impl Score {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.0)
    }

    #[request(to)]
    async fn read(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.0)
    }

    #[request]
    async fn add(&mut self) -> Result<u32> {
        self.0 += 1;
        Ok(self.0)
    }
}

fn scores() -> App {
    App::for_tests().rooms::<Score>()
}

async fn wait(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// Three backends and a gate.
async fn start(timing: Timing, app: impl Fn() -> App) -> TestCluster {
    let mut cluster = TestCluster::new().timing(timing);
    for name in NAMES {
        cluster.start(name, app()).await.unwrap();
    }
    cluster.start("gate", App::for_tests()).await.unwrap();
    wait(2).await;
    cluster
}

/// Enters each room with a new client, and returns the clients that succeeded, with their scores.
async fn visit(cluster: &TestCluster) -> Vec<(LocalClient, u32)> {
    let visits = join_all((0..ROOMS).map(async |key| {
        let client = cluster.connect("gate").await.unwrap();
        let score = client.request::<u32>("Score.enter", key.to_string()).await.ok()?;
        Some((client, score))
    }));
    visits.await.into_iter().flatten().collect()
}

/// Adds a point in each room, and checks the new score.
async fn play(members: &[(LocalClient, u32)], score: u32) {
    assert_eq!(members.len(), ROOMS as usize);
    for (member, _) in members {
        assert_eq!(member.request::<u32>("Score.add", ()).await.unwrap(), score);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_alone_lacks_the_registry_says_so_and_hands_its_rooms_over() {
    let cluster = start(Timing::default(), scores).await;
    let (members, late) = (visit(&cluster).await, cluster.node("three"));
    assert!(!late.open_rooms().is_empty());
    cluster.disconnect_registry("three");
    for second in 1..=20 {
        play(&members, second).await;
        wait(1).await;
    }
    assert_eq!((late.check_state(), late.faults()[0].kind()), (Err(NotReady::Unfit), FaultKind::Registry));
    assert!(late.unfit_reason().unwrap().starts_with("it reaches the registry only through"));
    assert!(late.open_rooms().is_empty());
    assert!(visit(&cluster).await.iter().all(|(_, score)| *score == 20));
    cluster.heal_registry("three");
    wait(20).await;
    assert_eq!(late.check_state(), Ok(()));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_majority_that_is_late_at_the_registry_keeps_its_rooms_and_stays_ready() {
    let cluster = start(Timing::default(), scores).await;
    let members = visit(&cluster).await;
    ["two", "three", "gate"].into_iter().for_each(|name| cluster.disconnect_registry(name));
    for second in 1..=20 {
        play(&members, second).await;
        wait(1).await;
    }
    play(&visit(&cluster).await, 21).await;
    assert!(NAMES.iter().all(|name| cluster.node(name).check_state().is_ok()));
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_relay_closes_their_connections_finds_another_one_before_it_is_removed() {
    let cluster = start(Timing::default(), scores).await;
    let late = cluster.node("three");
    cluster.disconnect_registry("three");
    wait(15).await;
    let (began, reason) = (Instant::now(), late.unfit_reason().unwrap());
    let relay = ["one", "two", "gate"].into_iter().find(|name| reason.ends_with(name)).unwrap();
    cluster.reset("three", relay);
    wait(3).await;
    assert!(!late.cluster().may_have_been_absent(began));
}

#[tokio::test(start_paused = true)]
async fn a_stop_during_an_outage_of_the_registry_moves_the_rooms() {
    // The leases of a real registry pause while it is down.
    let mut cluster =
        start(Timing { lease_ttl: Duration::from_secs(120), ..Timing::default() }, scores).await;
    let members = visit(&cluster).await;
    play(&members, 1).await;
    NAMES.into_iter().chain(["gate"]).for_each(|name| cluster.cut_registry(name));
    wait(2).await;
    assert!(!cluster.node("two").open_rooms().is_empty());
    cluster.stop("two").await;
    play(&members, 2).await;
    cluster.heal();
    wait(5).await;
    play(&visit(&cluster).await, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_keeps_its_rooms_within_its_lease() {
    let seconds = Duration::from_secs;
    let timing = Timing { lease_ttl: seconds(60), silence_max: seconds(30), ..Timing::default() };
    let mut cluster = start(timing, scores).await;
    let members = visit(&cluster).await;
    play(&members, 1).await;
    ["one", "two", "gate"].into_iter().for_each(|other| cluster.cut("three", other));
    cluster.cut_registry("three");
    let (began, stopping) = (Instant::now(), cluster.node("two").clone());
    let visiting = async {
        while began.elapsed() < seconds(18) {
            assert!(visit(&cluster).await.iter().all(|(_, score)| *score == 1), "a room has opened twice");
        }
        cluster.heal();
    };
    tokio::join!(stopping.stop(), visiting);
    cluster.kill("two");
    let stalled = cluster.node("three").open_rooms().len();
    wait(10).await;
    assert!(stalled > 0 && cluster.node("three").open_rooms().len() >= stalled);
}

fn reset_three(cluster: &TestCluster) {
    cluster.disconnect_registry("three");
    for other in ["one", "two", "gate"] {
        cluster.cut("three", other);
        cluster.reset("three", other);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_keeps_its_rooms_in_memory_even_from_a_new_owner_and_logs_who_removed_it() {
    let (lines, _guard) = Lines::caught();
    let mut cluster = start(Timing::default(), scores).await;
    let members = visit(&cluster).await;
    play(&members, 1).await;
    reset_three(&cluster);
    sleep(Duration::from_millis(1_200)).await;
    assert_eq!(cluster.node("one").cluster().nodes().absent()[0].name, "three");
    // The node runs long before it has a link to the removed one.
    tokio::time::timeout(Duration::from_millis(100), cluster.start("four", scores())).await.unwrap_err();
    assert_eq!(cluster.node("four").cluster().nodes().absent()[0].name, "three");
    let (visits, ()) = tokio::join!(visit(&cluster), async {
        wait(2).await;
        cluster.heal();
    });
    play(&visits, 2).await;
    let line = &lines.with("this node was removed")[0];
    assert!(["one", "two", "gate"].iter().any(|name| line.contains(&format!("by=\"{name}\""))), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_keeps_its_rooms_although_another_one_left_before_it_returned() {
    let mut cluster = start(Timing::default(), scores).await;
    let _members = visit(&cluster).await;
    let count = cluster.node("three").open_rooms().len();
    reset_three(&cluster);
    wait(2).await;
    cluster.kill("two");
    cluster.heal();
    wait(2).await;
    let _returned = visit(&cluster).await;
    let before = cluster.node("three").open_rooms().len();
    wait(10).await;
    assert!(count > 0 && before >= count);
    assert_eq!(cluster.node("three").open_rooms().len(), before);
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_is_awaited_for_as_long_as_the_registry_is_down() {
    let cluster = start(Timing::default(), scores).await;
    reset_three(&cluster);
    wait(2).await;
    ["one", "two", "gate"].into_iter().for_each(|name| cluster.cut_registry(name));
    wait(10).await;
    assert_eq!(cluster.node("one").cluster().nodes().absent().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_sends_its_clients_away_until_it_is_back() {
    let cluster = start(Timing::default(), scores).await;
    let (node, client) = (cluster.node("three"), cluster.connect("three").await.unwrap());
    reset_three(&cluster);
    wait(4).await;
    assert_eq!(node.check_state(), Ok(()));

    wait(2).await;
    assert_eq!(node.check_state(), Err(NotReady::Unfit));
    assert!(node.unfit_reason().unwrap().contains("isolated") && node.faults()[0].is_own);
    assert_eq!(node.stats().sessions_closed, 1);
    assert!(cluster.connect("three").await.is_err());
    let called = node.rooms().call::<u32>("Score.read", "0").await;
    assert!(called.is_err_and(|error| error.message().contains("cut off from its cluster")));
    drop(client);

    cluster.heal();
    wait(3).await;
    assert_eq!(node.check_state(), Ok(()));
    cluster.connect("three").await.unwrap();
}

/// Takes the registry from the node `one`. Returns whether it stays ready, and checks that it keeps its
/// client exactly then.
async fn serves_without_registry(cluster: &TestCluster) -> bool {
    let _client = cluster.connect("one").await.unwrap();
    cluster.disconnect_registry("one");
    wait(20).await;

    let is_ready = cluster.node("one").check_state().is_ok();
    assert_eq!(cluster.node("one").stats().sessions_closed == 0, is_ready);
    is_ready
}

#[tokio::test(start_paused = true)]
async fn the_last_node_keeps_serving_if_the_others_refuse_connections() {
    // No node has a link to a gate without services.
    for other in [scores, App::for_tests] {
        let mut cluster = TestCluster::new();
        cluster.start("one", App::for_tests().rooms::<Score>()).await.unwrap();
        cluster.start("two", other()).await.unwrap();
        cluster.start("three", other()).await.unwrap();

        cluster.kill("two");
        cluster.kill("three");
        assert!(serves_without_registry(&cluster).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_setting_decides_whether_a_node_serves_when_all_others_are_silent() {
    for (in_even_split, count, serves) in [(false, 2, false), (true, 2, true), (true, 3, false)] {
        let mut cluster = TestCluster::new();
        for name in &NAMES[..count] {
            let app = App::for_tests().configure(|gate| gate.serves_in_even_split = in_even_split);
            cluster.start(name, app.rooms::<Score>()).await.unwrap();
        }

        for other in &NAMES[1..count] {
            cluster.cut("one", other);
        }
        assert_eq!(serves_without_registry(&cluster).await, serves, "{count} nodes, {in_even_split}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_outlasts_a_frozen_node_and_logs_its_name() {
    let (lines, _guard) = Lines::caught();
    let cluster = start(Timing::default(), scores).await;
    let _members = visit(&cluster).await;
    let count = cluster.node("one").open_rooms().len() + cluster.node("two").open_rooms().len();
    ["one", "two", "gate"].into_iter().for_each(|other| cluster.cut("three", other));
    cluster.cut_registry("three");
    assert!(cluster.node("two").stop().await.is_clean);
    assert_eq!(cluster.node("one").open_rooms().len(), count);
    assert!(lines.with("waiting for other nodes")[0].contains("three"));
}

/// Kills a node, and returns the times until its removal and until all saved rooms have served a new client.
async fn recovery(app: impl Fn(App) -> App) -> (Duration, Duration) {
    let shelf = Shelf::default();
    let mut cluster = start(Timing::default(), || app(vaults(shelf.clone(), &Journal::default()))).await;
    let enter_all = async |cluster: &TestCluster| {
        join_all((0..ROOMS).map(async |key| {
            let client = cluster.connect("one").await.unwrap();
            (enter(&client, &key.to_string()).await.0, pay(&client, 1).await, client)
        }))
        .await
    };
    let _members = enter_all(&cluster).await;
    wait(11).await;
    assert!(!cluster.node("three").open_rooms().is_empty());
    cluster.kill("three");
    let killed_at = Instant::now();
    sleep(Duration::from_millis(10)).await;
    let removed = async {
        while cluster.node("one").cluster().nodes().len() > 3 {
            sleep(Duration::from_millis(10)).await;
        }
        killed_at.elapsed()
    };
    let served = async {
        assert!(enter_all(&cluster).await.iter().all(|(coins, ..)| *coins == 1));
        killed_at.elapsed()
    };
    let is_undisturbed = async {
        while killed_at.elapsed() < Duration::from_secs(6) {
            assert!(!cluster.node("two").cluster().may_have_been_absent(killed_at), "a survivor is in doubt");
            sleep(Duration::from_millis(20)).await;
        }
    };
    let (removed, served, ()) = tokio::join!(removed, served, is_undisturbed);
    (removed, served)
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_is_removed_in_a_second_and_its_saved_rooms_serve_within_two() {
    let (removed, served) = recovery(|app| app).await;
    assert!(
        removed < Duration::from_millis(1_100) && served < Duration::from_secs(2),
        "{removed:?} {served:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_with_strict_logins_keeps_its_lease() {
    let (removed, _) = recovery(|app| app.logins(Logins::newest_wins().strict())).await;
    assert!(removed > Duration::from_secs(3), "{removed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_on_a_copy_of_the_registry_reaches_no_room_and_logs_the_cause() {
    let (lines, _guard) = Lines::caught();
    let (network, registry, copy) = (MemoryNetwork::new(), MemoryRegistry::new(), MemoryRegistry::new());
    let config = |name, registry| {
        ClusterConfig::new(name, network.addr_of(name)).registry(registry).network(network.clone())
    };
    let production = scores().cluster(config("production", registry.clone())).local().await.unwrap();
    let member = production.connect_with(Default::default()).await.unwrap();
    member.request::<u32>("Score.enter", "final").await.unwrap();
    for entry in registry.range(KeyRange::all(), 0, Consistency::Linearizable).await.unwrap().0.entries {
        copy.put(entry.key, entry.value, 0).await.unwrap();
    }
    let staging = App::for_tests().cluster(config("staging", copy)).local().await.unwrap();
    let intruder = staging.connect_with(Default::default()).await.unwrap();
    assert!(intruder.request::<u32>("Score.enter", "final").await.is_err());
    assert!(intruder.request::<u32>("Score.add", ()).await.is_err());
    assert_eq!(member.request::<u32>("Score.add", ()).await.unwrap(), 1);
    assert!(!lines.with("a dump or a branch of its database").is_empty());
    assert!(lines.with("not in the registry")[0].contains("staging"));
    assert_eq!(production.check_state(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_first_node_with_a_wrong_address_lets_its_replacement_become_ready() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let config = |name| {
        ClusterConfig::new(name, network.addr_of(name)).registry(registry.clone()).network(network.clone())
    };
    let mut wrong = config("first");
    wrong.advertise = Some("wrong:1".to_owned());
    let first = scores().cluster(wrong).local().await.unwrap();
    wait(30).await;
    let began = Instant::now();
    let fixed = scores().cluster(config("fixed")).local().await.unwrap();
    while fixed.check_state().is_err() && began.elapsed() < Duration::from_secs(10) {
        sleep(Duration::from_millis(100)).await;
    }
    wait(2).await;
    assert_eq!((first.check_state(), fixed.check_state()), (Err(NotReady::Unfit), Ok(())));
    assert!(first.unfit_reason().unwrap().contains("http://wrong:1 does not lead to it"));
}

#[tokio::test(start_paused = true)]
async fn nodes_link_by_the_one_address_that_leads_to_each_although_others_are_dead_or_lead_elsewhere() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let addrs = ["one", "two", "three"].map(|name| (name, network.addr_of(name)));
    let mut nodes = Vec::new();
    for (name, addr) in &addrs {
        let mut config = ClusterConfig::new(*name, addr).registry(registry.clone()).network(network.clone());
        // As on a container bridge network, where two machines can share an address.
        config.advertise = Some(format!("wrong:1, {}, {addr}", addrs[0].1));
        nodes.push(scores().cluster(config).local().await.unwrap());
    }
    wait(10).await;
    for node in &nodes {
        assert_eq!((node.check_state(), node.faults().len()), (Ok(()), 0));
        assert_eq!(node.links().iter().filter(|link| link.is_up).count(), 2);
    }
}
