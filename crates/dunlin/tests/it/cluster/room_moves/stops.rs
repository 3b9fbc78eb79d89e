//! How long shutdown waits for rooms and their members, and what it reports.

use dunlin::{ClusterConfig, Node, Stopped, Timing, VoterConfig};
use futures_util::future::join_all;

use super::*;
use crate::logs::Lines;
use crate::support::{Wire, serve};

const SECOND: Duration = Duration::from_secs(1);

/// The node `two` with rooms of one member each, an empty node `one`, and the gate of the members.
async fn two_with_rooms(timing: Timing, rooms: usize) -> (TestCluster, Vec<LocalClient>, Journal) {
    let (mut cluster, mut members, journal) =
        (TestCluster::new().timing(timing), Vec::new(), Journal::default());
    cluster.start("two", host("two", &journal)).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    for number in 0..rooms {
        let client = cluster.connect("gate").await.unwrap();
        client.request::<u32>("Sum.join", format!("room-{number}")).await.unwrap();
        members.push(client);
    }
    cluster.start("one", host("one", &journal)).await.unwrap();
    sleep(SECOND).await;
    (cluster, members, journal)
}

fn long_timing() -> Timing {
    Timing { silence_max: 12 * SECOND, lease_ttl: 30 * SECOND, ..Timing::default() }
}

/// Stops `two` while its frames to the gate are delayed for this time.
async fn stop_with_paused_gate(cluster: &TestCluster, pause: Duration) -> Stopped {
    cluster.cut_one_way("two", "gate");
    let healing = async {
        sleep(pause).await;
        cluster.heal();
    };
    tokio::join!(cluster.node("two").stop(), healing).0
}

#[tokio::test(start_paused = true)]
async fn members_follow_their_rooms_if_their_gate_is_paused_for_less_than_its_link_allows() {
    for (timing, pause) in [(long_timing(), 6 * SECOND), (Timing::default(), Duration::from_millis(1_450))] {
        let (cluster, members, journal) = two_with_rooms(timing, 4).await;
        let stopped = stop_with_paused_gate(&cluster, pause).await;
        assert!(stopped.is_clean, "{stopped}");
        for member in &members {
            let Status { node, members, .. } = member.request("Sum.status", ()).await.unwrap();
            assert_eq!((&*node, members), ("one", 1));
        }
        assert_eq!(journal.entries(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_the_nodes_own_client_is_opening_moves_too() {
    let journal = Journal::default();
    let mut cluster = TestCluster::new();
    cluster.start("two", host("two", &journal)).await.unwrap();
    let founder = cluster.connect("two").await.unwrap();
    founder.notify("Sum.join", "slow").await.unwrap();
    founder.notify("Sum.add", 1).await.unwrap();
    sleep(Duration::from_millis(10)).await;
    cluster.start("one", host("one", &journal)).await.unwrap();

    let stopped = cluster.node("two").stop().await;
    assert!(stopped.is_clean, "{stopped}");
    let guest = cluster.connect("one").await.unwrap();
    assert_eq!(guest.request::<u32>("Sum.join", "slow").await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_clean_stop_logs_its_moved_rooms_without_a_warning_even_if_one_moves_late() {
    // The stop waits 5 s for moves, and then briefly for running calls.
    for busy_ms in [0_u64, 5_200] {
        let (lines, _guard) = Lines::caught();
        let (cluster, members, _) = two_with_rooms(Timing::default(), 2).await;
        members[0].notify("Sum.think", busy_ms).await.unwrap();
        sleep(Duration::from_millis(100)).await;
        let stopped = cluster.node("two").stop().await;
        assert!(stopped.is_clean, "{stopped}");
        assert_eq!(lines.with("moved rooms to other nodes before shutdown moved=2 count=2").len(), 1);
        assert_eq!(lines.with("not all rooms could be moved"), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_that_expels_members_is_unclean_and_both_nodes_log_it() {
    let (lines, _guard) = Lines::caught();
    let (cluster, _members, journal) = two_with_rooms(Timing::default(), 4).await;
    let stopped = stop_with_paused_gate(&cluster, 8 * SECOND).await;
    assert_eq!((stopped.is_clean, &*stopped.to_string()), (false, "members expelled: 4"));
    assert_eq!(journal.entries().len(), 4);
    assert_eq!(lines.with("waiting for members to follow their rooms to other nodes members=4").len(), 1);
    assert!(!lines.with("a room has moved here without some of its members").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_member_that_leaves_while_its_room_moves_delays_nothing_and_is_no_loss() {
    let (cluster, members, journal) = two_with_rooms(long_timing(), 4).await;
    // The host does not learn of it before the move.
    cluster.cut_one_way("gate", "two");
    drop(members);
    let checking = async {
        sleep(2 * SECOND).await;
        assert_eq!((cluster.node("one").open_rooms().len(), journal.entries().len()), (4, 4));
        cluster.heal();
    };
    let (stopped, ()) = tokio::join!(cluster.node("two").stop(), checking);
    assert!(stopped.is_clean, "{stopped}");
}

#[tokio::test(start_paused = true)]
async fn a_stop_continues_beyond_half_of_its_time_while_a_room_moves_each_second() {
    let (cluster, members, _) = two_with_rooms(Timing::default(), 7).await;
    for (member, seconds) in members.iter().zip(1_u64..) {
        member.notify("Sum.think", seconds * 1_000).await.unwrap();
    }
    sleep(Duration::from_millis(100)).await;
    let stopped = cluster.node("two").stop().await;
    assert!(stopped.is_clean, "{stopped}");
    assert_eq!(cluster.node("one").open_rooms().len(), 7);
}

/// A node on which `Late` has the same rooms as `Sum`, but moves them late.
fn host_with_late_rooms(name: &'static str) -> App {
    host(name, &Journal::default()).rooms_as("Late", Sum::default, |rooms| rooms.moves_late())
}

#[tokio::test(start_paused = true)]
async fn clients_leave_without_waiting_for_a_late_room_which_then_still_moves_or_ends() {
    // The stop has 10 s. Its clients wait for a quarter of that, and a room that stands still gets half.
    for (busy_ms, losses) in [(4_500_u64, "nothing was lost"), (7_000, "rooms not moved or saved: 1")] {
        let mut cluster = TestCluster::new();
        let two = host_with_late_rooms("two").configure(|gate| gate.stop_timeout = 10 * SECOND);
        cluster.start("two", two).await.unwrap();
        cluster.start("gate", App::for_tests()).await.unwrap();
        let member = cluster.connect("gate").await.unwrap();
        member.request::<u32>("Late.join", "lobby").await.unwrap();
        cluster.start("one", host_with_late_rooms("one")).await.unwrap();
        sleep(SECOND).await;

        let visitor = cluster.connect("two").await.unwrap();
        member.notify("Late.think", busy_ms).await.unwrap();
        sleep(Duration::from_millis(100)).await;
        let began = Instant::now();
        let leaving = async {
            visitor.closed().await;
            began.elapsed()
        };
        let (stopped, left) = tokio::join!(cluster.node("two").stop(), leaving);

        assert!(left < 4 * SECOND, "{left:?}");
        assert_eq!(stopped.to_string(), losses);
        if stopped.is_clean {
            let Status { node, members, .. } = member.request("Late.status", ()).await.unwrap();
            assert_eq!((&*node, members), ("one", 1));
        } else {
            member.expect::<RoomEnded>().await.unwrap();
        }
    }
}

/// serde buffers a flattened field, and can then read its integer keys only from format 2.
#[derive(Default, Serialize, Deserialize)]
struct Board {
    #[serde(flatten)]
    grid: Grid,
}

#[derive(Default, Serialize, Deserialize)]
struct Grid {
    marks: BTreeMap<u32, bool>,
}

#[service(room)]
impl Board {
    #[request(enter = 0)]
    async fn mark(&mut self, Msg((_, cell)): Msg<(String, u32)>) -> Result<usize> {
        self.grid.marks.insert(cell, true);
        Ok(self.grid.marks.len())
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_room_whose_first_state_is_unreadable_is_named_and_moves_with_its_retry() {
    let (lines, _guard) = Lines::caught();
    let app = || App::for_tests().rooms_as("Board", Board::default, |rooms| rooms.moves_late());
    let mut cluster = TestCluster::new();
    cluster.start("two", app()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let member = cluster.connect("gate").await.unwrap();
    member.request::<usize>("Board.mark", ("chalk", 1)).await.unwrap();
    cluster.start("one", app()).await.unwrap();

    let stopped = cluster.node("two").stop().await;
    assert!(stopped.is_clean, "{stopped}");
    assert_eq!(member.request::<usize>("Board.mark", ("chalk", 2)).await.unwrap(), 2);
    let errors = lines.with("cannot deserialize a room from another node");
    assert!(errors.len() == 1 && errors[0].contains(r#"key="chalk""#), "{errors:?}");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn equal_nodes_that_stop_at_nearly_the_same_time_are_quick_and_clean() {
    for skew_ms in [0, 1, 30, 150, 250] {
        let (mut cluster, names, mut players) = (TestCluster::new(), ["a", "b", "c"], Vec::new());
        for name in names {
            cluster.start(name, host(name, &Journal::default())).await.unwrap();
        }
        for (number, name) in (0..30).zip(names.into_iter().cycle()) {
            let client = cluster.connect(name).await.unwrap();
            // They continue to enter rooms until their connections end.
            players.push(tokio::spawn(async move {
                for round in 0.. {
                    let joined = client.request::<u32>("Sum.join", format!("{number}-{round}")).await;
                    if joined.is_err_and(|error| !matches!(error, dunlin::CallError::Server { .. })) {
                        return;
                    }
                    sleep(Duration::from_millis(200)).await;
                }
            }));
        }
        sleep(SECOND).await;
        let (began, cluster) = (Instant::now(), &cluster);
        let stop = |(name, place): (&'static str, u64)| async move {
            sleep(Duration::from_millis(place * skew_ms)).await;
            cluster.node(name).stop().await
        };
        for stopped in join_all(names.into_iter().zip(0..).map(stop)).await {
            assert!(stopped.is_clean, "{skew_ms} ms apart: {stopped}");
        }
        assert!(began.elapsed() < 5 * SECOND, "{skew_ms} ms apart: {:?}", began.elapsed());
    }
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn voters_that_stop_stay_until_the_last_stopping_node_has_removed_its_record() {
    let (lines, _guard) = Lines::caught();
    let addrs = [(); 3].map(|()| dunlin_test_ports::reserve().unwrap().to_string());
    let (urls, dir) = (addrs.each_ref().map(|addr| format!("http://{addr}")), tempfile::tempdir().unwrap());
    let start = async |(id, addr): (u64, &String)| {
        let config = ClusterConfig::new(format!("node-{id}"), addr).timing(long_timing());
        let config = config.voters((1..).zip(urls.iter().map(String::as_str)));
        let config = config.voter(VoterConfig::new(id, dir.path().join(id.to_string())));
        let wait = || async {
            sleep(3 * SECOND).await;
            Ok(())
        };
        let app = App::for_tests().route("Slow.wait", wait).configure(|gate| gate.stop_timeout = 60 * SECOND);
        serve(app.cluster(config)).await.0
    };
    let nodes = join_all((1..).zip(&addrs).map(start)).await;
    let mut client = Wire::tcp(nodes[2].addrs()[0]).await;
    client.shake_hands("{}").await;
    let stopping = async {
        sleep(SECOND / 2).await;
        join_all(nodes.iter().map(Node::stop)).await
    };
    let began = Instant::now();
    let (response, stops) = tokio::join!(client.request(1, "Slow.wait", b"null"), stopping);
    assert_eq!(response.0, 0x04);
    assert!(stops.iter().all(|stopped| stopped.is_clean), "{stops:?}");
    assert_eq!(lines.with("cannot remove this node's registry record"), [""; 0]);
    assert!(began.elapsed() < 30 * SECOND);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_node_whose_voter_is_removed_moves_its_rooms_and_stops_cleanly() {
    for removes_leader in [true, false] {
        let journal = Journal::default();
        let addrs = [(); 3].map(|()| dunlin_test_ports::reserve().unwrap().to_string());
        let urls = addrs.each_ref().map(|addr| format!("http://{addr}"));
        let dir = tempfile::tempdir().unwrap();
        let names = ["one", "two", "three"];
        let start = async |index: usize| {
            let config = ClusterConfig::new(names[index], &addrs[index]).timing(long_timing());
            let config = config.voters((1..).zip(urls.iter().map(String::as_str)));
            let config = config.voter(VoterConfig::new(index as u64 + 1, dir.path().join(names[index])));
            let app = host(names[index], &journal).cluster(config);
            (app.local().await.unwrap(), app)
        };
        let (nodes, apps): (Vec<_>, Vec<_>) = join_all((0..3).map(start)).await.into_iter().unzip();
        let registries = [0, 1, 2].map(|index| nodes[index].voter().unwrap());
        let leader = registries[0].state().leader;
        let leaver =
            registries.iter().position(|voter| (voter.member_id() == leader) == removes_leader).unwrap();
        let stayer = (leaver + 1) % 3;

        let mut members = Vec::new();
        while members.len() < 4 {
            let client = apps[stayer].connect().await.unwrap();
            client.request::<u32>("Sum.join", format!("room-{}", fastrand::u64(..))).await.unwrap();
            if client.request::<Status>("Sum.status", ()).await.unwrap().node == names[leaver] {
                client.request::<u32>("Sum.add", 1).await.unwrap();
                members.push(client);
            }
        }

        let removing = registries[stayer].remove_member(registries[leaver].member_id());
        let (served, removed) = tokio::join!(nodes[leaver].run_until_signal(), removing);
        served.unwrap();
        removed.unwrap();
        for member in &members {
            assert_eq!(member.request::<u32>("Sum.add", 2).await.unwrap(), 2);
        }
    }
}
