//! An idle standalone server stops polling its store, and still runs its deadlines.

use super::{Calendar, HOUR, Record, abandon, saved, wait};

async fn polls_in(calendar: &Calendar, seconds: u64) -> usize {
    calendar.take_polls();
    wait(seconds).await;
    calendar.take_polls()
}

#[tokio::test(start_paused = true)]
async fn an_idle_server_polls_only_between_the_pauses_that_its_store_allows() {
    for (pause, expected) in [(HOUR, 0..=0), (60, 2..=2), (0, 49..=53)] {
        let calendar = Calendar::pausing(pause);
        let app = saved(calendar.clone(), &Record::new());
        app.local().await.unwrap();
        wait(65).await;
        let polls = polls_in(&calendar, 100).await;
        assert!(expected.contains(&polls), "{polls} polls with pauses of {pause} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadline_that_is_set_during_a_pause_runs_on_time() {
    let (calendar, record) = (Calendar::pausing(HOUR), Record::new());
    let app = saved(calendar.clone(), &record);
    app.local().await.unwrap();
    wait(100).await;
    abandon(&app, "pond", "Duel.deadline", 300, &[]).await;
    wait(200).await;
    assert_eq!(polls_in(&calendar, 60).await, 0);
    wait(50).await;
    assert_eq!(record.times(), [400]);
}

#[tokio::test(start_paused = true)]
async fn a_paused_server_takes_over_the_deadline_of_one_that_crashed() {
    let (calendar, record) = (Calendar::pausing(100), Record::new());
    let (idle, other) = (saved(calendar.clone(), &record), saved(calendar, &record));
    idle.local().await.unwrap();
    wait(70).await;
    abandon(&other, "pond", "Duel.deadline", 150, &[]).await;
    wait(1).await;
    other.local().await.unwrap().abort();
    wait(160).await;
    assert_eq!(record.times(), [220]);
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_node_in_a_cluster_never_pauses() {
    let (calendar, mut cluster) = (Calendar::pausing(HOUR), dunlin::TestCluster::new());
    cluster.start("one", saved(calendar.clone(), &Record::new())).await.unwrap();
    wait(65).await;
    assert!(polls_in(&calendar, 10).await >= 4);
}
