//! Deadlines in a cluster.

use dunlin::{App, TestCluster};

use super::{Calendar, HOUR, Record, saved, unsaved, wait};

const ROOMS: usize = 20;

/// Sets a deadline in each of several rooms, and leaves them.
async fn abandon_all(cluster: &TestCluster, delay: u64) {
    for number in 0..ROOMS {
        let client = cluster.connect("gate").await.unwrap();
        client.request::<()>("Duel.join", format!("duel-{number}")).await.unwrap();
        client.request::<u64>("Duel.deadline", ("end", delay, [(); 0])).await.unwrap();
    }
}

/// Each room has run its deadline once, at most `late` seconds after `due` on its clock.
fn assert_ran_once(record: &Record, due: u64, late: u64) {
    let clocks = record.clocks();
    assert!(clocks.len() == ROOMS && clocks.iter().all(|at| (due..=due + late).contains(at)), "{clocks:?}");
}

async fn start(app: impl Fn() -> App) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("gate", App::for_tests()).await.unwrap();
    for name in ["one", "two"] {
        cluster.start(name, app()).await.unwrap();
    }
    cluster
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn an_unsaved_room_takes_its_deadline_to_the_next_node() {
    let record = Record::new();
    let mut cluster = start(|| unsaved(&record)).await;
    abandon_all(&cluster, 120).await;
    wait(45).await;
    cluster.stop("one").await;
    wait(200).await;
    assert_ran_once(&record, 120, 1);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn each_closed_room_is_opened_once_although_all_nodes_search_the_store() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let cluster = start(|| saved(calendar.clone(), &record)).await;
    abandon_all(&cluster, 200).await;
    wait(300).await;
    assert_ran_once(&record, 200, 1);
    assert_eq!((record.openings().len(), calendar.waiting()), (2 * ROOMS, 0));
}

#[tokio::test(start_paused = true)]
async fn another_node_runs_the_deadlines_of_a_node_that_crashes_just_before_them() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let mut cluster = start(|| saved(calendar.clone(), &record)).await;
    abandon_all(&cluster, 60).await;
    wait(55).await;
    cluster.kill("one");
    wait(120).await;
    assert_ran_once(&record, 60, 20);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn deadlines_that_pass_while_all_nodes_are_down_run_at_the_next_start() {
    let (calendar, record) = (Calendar::default(), Record::new());
    let mut cluster = start(|| saved(calendar.clone(), &record)).await;
    abandon_all(&cluster, 600).await;
    for name in ["gate", "one", "two"] {
        cluster.stop(name).await;
    }
    wait(HOUR).await;
    cluster.start("three", saved(calendar.clone(), &record)).await.unwrap();
    wait(30).await;
    assert_ran_once(&record, HOUR, 60);
}
