//! The switch for the bridge to Go's nano. `dunlin-nano` tests what nodes do with and without the feature.

use dunlin::{App, Defaults, TestCluster};

#[tokio::test(start_paused = true)]
async fn nodes_share_the_seats_of_go_sessions_from_the_defaults_of_0_1_6_on() {
    let apps = [
        (App::new(), false),
        (App::with_defaults(Defaults::V0_1_5), false),
        (App::with_defaults(Defaults::V0_1_6), true),
    ];
    for (app, shares_seats) in apps {
        let mut cluster = TestCluster::new();
        cluster.start("node", app).await.unwrap();
        assert_eq!(cluster.node("node").record().unwrap().can("nano-seats/1"), shares_seats);
    }
}
