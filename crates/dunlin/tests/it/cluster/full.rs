//! Full nodes, alone and in a cluster: which rooms they reject, and where those go.

use std::time::Duration;

use dunlin::{App, CallError, ClientConfig, LocalClient, Msg, Node, Result, TestCluster, service};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::rooms::stored::Shelf;

/// Counts its visits. It is saved if its application has a store.
#[derive(Default, Serialize, Deserialize)]
struct Inn(u32);

#[service(room, idle = "1h")]
impl Inn {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.0 += 1;
        Ok(self.0)
    }
}

/// A new node concludes after 30 s that it replaces no other. The quota then ends within four rounds of 2 s.
const SCALE_OUT_TIME: Duration = Duration::from_secs(30 + 4 * 2 + 1);

type Visit = Result<u32, (u32, Value)>;

fn inns() -> App {
    App::for_tests().rooms::<Inn>().configure(|gate| gate.rooms_per_minute_max = usize::MAX)
}

#[derive(Default)]
struct Clock;

#[service(room, ephemeral, idle = "1h")]
impl Clock {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[every("1s")]
    async fn tick(&mut self) {}
}

fn full() -> Visit {
    Err((529, json!({ "reason": "node_full" })))
}

fn waiting() -> Visit {
    Err((529, json!({ "reason": "node_full", "saved": true })))
}

async fn visit(client: &LocalClient, key: u32) -> Visit {
    client.request("Inn.enter", key.to_string()).await.map_err(|error| match error {
        CallError::Server { code, details, .. } => (code, details.unwrap_or_default()),
        error => panic!("{error}"),
    })
}

async fn visit_all(node: &Node, keys: std::ops::Range<u32>, expected: Visit) {
    let client = node.connect_with(ClientConfig::default()).await.unwrap();
    for key in keys {
        assert_eq!(visit(&client, key).await, expected, "{key}");
    }
}

async fn two_nodes(app: impl Fn() -> App) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in ["one", "two"] {
        cluster.start(name, app()).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    cluster
}

fn counts(cluster: &TestCluster) -> [usize; 2] {
    ["one", "two"].map(|name| cluster.node(name).open_rooms().len())
}

#[tokio::test(start_paused = true)]
async fn a_full_node_stays_ready_and_rejects_only_new_rooms_and_only_by_its_setting() {
    for (cpu, memory) in [(0.8, 0.0), (0.0, 0.8), (9.0, 1.0)] {
        for (rejects, expected) in [(false, Ok(1)), (true, full())] {
            let app = inns().configure(|gate| gate.rejects_when_full = rejects);
            let node = app.local().await.unwrap();
            visit_all(&node, 0..1, Ok(1)).await;

            node.simulate_utilization(cpu, memory);
            assert!(node.utilization().is_full && node.check_state().is_ok());
            visit_all(&node, 0..1, Ok(2)).await;
            visit_all(&node, 1..2, expected.clone()).await;
            assert_eq!(node.stats().overloads, u64::from(expected.is_err()));

            node.simulate_utilization(0.7, 0.7);
            visit_all(&node, 2..3, Ok(1)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_rooms_avoid_a_full_node_fail_at_once_if_all_are_full_and_go_to_a_new_node() {
    let mut cluster = two_nodes(inns).await;
    cluster.node("one").simulate_utilization(0.9, 0.0);
    visit_all(cluster.node("one"), 0..20, Ok(1)).await;
    assert_eq!(counts(&cluster), [0, 20]);

    cluster.node("two").simulate_utilization(0.9, 0.0);
    let began = Instant::now();
    visit_all(cluster.node("one"), 20..30, full()).await;
    assert!(began.elapsed() < Duration::from_millis(200));

    cluster.start("three", inns()).await.unwrap();
    sleep(SCALE_OUT_TIME).await;
    visit_all(cluster.node("one"), 20..30, Ok(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_node_keeps_its_space_for_the_rooms_of_a_full_one_until_that_has_stopped() {
    let mut cluster = TestCluster::new();
    cluster.start("one", inns()).await.unwrap();
    visit_all(cluster.node("one"), 0..20, Ok(1)).await;
    cluster.node("one").simulate_utilization(0.85, 0.0);

    cluster.start("two", inns()).await.unwrap();
    visit_all(cluster.node("two"), 20..25, full()).await;
    sleep(Duration::from_secs(10)).await;
    visit_all(cluster.node("two"), 20..25, full()).await;

    cluster.stop("one").await;
    visit_all(cluster.node("two"), 0..20, Ok(2)).await;
    // The second node reports no load, as a much larger one would.
    sleep(Duration::from_secs(10)).await;
    visit_all(cluster.node("two"), 20..25, Ok(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_deployment_loses_no_room_to_a_shortage_of_cpu_or_to_rooms_max() {
    let mut cluster = two_nodes(|| inns().configure(|gate| gate.rooms_max = 10)).await;
    visit_all(cluster.node("two"), 0..20, Ok(1)).await;
    for name in ["one", "two"] {
        cluster.node(name).simulate_utilization(3.0, 0.92);
    }

    cluster.stop("one").await;
    visit_all(cluster.node("two"), 0..20, Ok(2)).await;
}

#[tokio::test(start_paused = true)]
async fn saved_rooms_wait_for_memory_but_not_for_cpu_after_a_crash_or_a_stop() {
    for crashes in [true, false] {
        let shelf = Shelf::default();
        let mut cluster = two_nodes(|| inns().room_store(shelf.clone())).await;
        let two = cluster.node("two").clone();
        two.simulate_utilization(0.0, 0.92);
        visit_all(&two, 0..10, Ok(1)).await;
        sleep(Duration::from_secs(3)).await;

        if crashes {
            cluster.kill("one");
        } else {
            cluster.stop("one").await;
        }
        sleep(Duration::from_secs(30)).await;
        visit_all(&two, 0..10, waiting()).await;

        two.simulate_utilization(3.0, 0.85);
        visit_all(&two, 0..10, Ok(2)).await;
        visit_all(&two, 10..11, full()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rooms_max_counts_as_an_overload_in_a_cluster() {
    let no_host = Err((503, json!({ "reason": "no_host" })));
    for (rejects, expected) in [(false, no_host), (true, full())] {
        let cluster =
            two_nodes(|| inns().configure(|gate| (gate.rooms_max, gate.rejects_when_full) = (3, rejects)))
                .await;
        let one = cluster.node("one");
        visit_all(one, 0..6, Ok(1)).await;

        let before = one.stats().overloads;
        visit_all(one, 6..7, expected).await;
        assert_eq!(one.stats().overloads, before + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_opens_while_any_node_is_below_rooms_max() {
    let mut cluster = TestCluster::new();
    for (name, rooms_max) in [("one", 1), ("two", 1), ("three", 1), ("four", 17)] {
        let app = inns().configure(move |gate| gate.rooms_max = rooms_max);
        cluster.start(name, app).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;

    visit_all(cluster.node("one"), 0..20, Ok(1)).await;
    visit_all(cluster.node("one"), 20..21, full()).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_node_relieves_a_full_one_without_waiting_for_a_quiet_time() {
    for (cpu, is_relieved) in [(0.7, false), (0.9, true)] {
        let mut cluster = TestCluster::new();
        cluster.start("one", inns()).await.unwrap();
        visit_all(cluster.node("one"), 0..30, Ok(1)).await;
        cluster.node("one").simulate_utilization(cpu, 0.0);

        cluster.start("two", inns()).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(counts(&cluster)[1] > 0, is_relieved, "{cpu}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_node_sheds_below_its_share_and_receives_nothing_while_it_is_full() {
    let cluster = two_nodes(inns).await;
    visit_all(cluster.node("one"), 0..30, Ok(1)).await;
    cluster.node("one").simulate_utilization(1.5, 0.0);
    sleep(Duration::from_secs(20)).await;
    cluster.node("one").simulate_utilization(0.85, 0.0);
    sleep(Duration::from_secs(1)).await;

    let relieved = counts(&cluster);
    assert!(relieved[0] < 10, "{relieved:?}");
    sleep(Duration::from_secs(60)).await;
    assert_eq!(counts(&cluster), relieved);
}

/// Returns a cluster whose only node has 40 rooms, and needs 1.6 times its capacity for them.
async fn overloaded(app: App) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("one", app).await.unwrap();
    visit_all(cluster.node("one"), 0..40, Ok(1)).await;
    cluster.node("one").simulate_utilization(1.59, 0.0);
    sleep(Duration::from_millis(10_500)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_new_node_takes_running_rooms_before_new_ones() {
    let app = || App::for_tests().rooms::<Inn>().configure(|gate| gate.rooms_per_minute_max = usize::MAX);
    let mut cluster = overloaded(app()).await;

    cluster.start("two", app()).await.unwrap();
    let client = cluster.node("two").connect_with(ClientConfig::default()).await.unwrap();
    let mut admitted = 0;
    for key in 100..110 {
        admitted += usize::from(visit(&client, key).await != full());
    }
    sleep(Duration::from_secs(2)).await;

    assert_eq!((admitted, counts(&cluster)), (0, [21, 19]));

    cluster.node("one").simulate_utilization(0.85, 0.0);
    sleep(SCALE_OUT_TIME).await;
    assert_eq!(visit(&client, 200).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_new_node_reserves_nothing_for_rooms_that_do_not_come() {
    let mut cluster = overloaded(inns()).await;
    // This node can't read the other one's rooms.
    cluster
        .start("two", App::for_tests().rooms::<renovated::Inn>().configure(|gate| gate.checks_rooms = false))
        .await
        .unwrap();
    let client = cluster.node("two").connect_with(ClientConfig::default()).await.unwrap();
    assert_eq!([visit(&client, 100).await, visit(&client, 101).await], [full(), full()]);

    sleep(SCALE_OUT_TIME).await;
    visit_all(cluster.node("two"), 102..110, Ok(1)).await;
    assert_eq!(counts(&cluster), [40, 8]);
}

mod renovated {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub(super) struct Inn {
        guests: Vec<String>,
    }

    #[service(room, idle = "1h")]
    impl Inn {
        #[request(enter)]
        async fn enter(&mut self, Msg(key): Msg<String>) -> Result<usize> {
            self.guests.push(key);
            Ok(self.guests.len())
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_heavy_rooms_stops_at_the_capacity() {
    // `App::for_tests` would pin the utilization at zero.
    let node = App::new().rooms::<Clock>().local().await.unwrap();
    let interval = Duration::from_millis(250);
    node.simulate_ticks(interval, 0.0);

    let entering = join_all((0..30).map(async |key| {
        let client = node.connect_with(ClientConfig::default()).await.unwrap();
        client.request::<()>("Clock.enter", key.to_string()).await.is_ok()
    }));
    let measuring = async {
        for _ in 0..2 {
            sleep(interval).await;
            node.simulate_ticks(interval, 4.0 * 0.17);
        }
    };
    let (entered, ()) = tokio::join!(entering, measuring);

    // A fifth room would bring the node to 0.85.
    assert_eq!(entered.into_iter().filter(|has_entered| *has_entered).count(), 4);
}
