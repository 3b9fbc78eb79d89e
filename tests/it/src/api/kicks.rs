//! A kick takes effect even on a gate that missed it.

use std::time::Duration;

use dunlin::internal::reach::{Client, Kick, Reach};
use dunlin::{Logins, TestCluster};
use dunlin_api::ServerApi as _;
use tokio::time::sleep;

use crate::api::rig::gate;

#[tokio::test(start_paused = true)]
async fn the_kick_of_a_user_or_session_reaches_a_gate_when_it_is_back() {
    for has_expired in [false, true] {
        let mut cluster = TestCluster::new();
        for name in ["near", "far"] {
            cluster.start(name, gate().server_api()).await.unwrap();
        }
        cluster.settle().await;
        let (users, mut connected) = (cluster.node("far").users(), Vec::new());
        for name in ["ann", "bob", "cat"] {
            let client = cluster.connect("far").await.unwrap();
            client.request::<String>("Me.login", name).await.unwrap();
            connected.push(client);
        }
        cluster.cut("near", "far");
        if has_expired {
            cluster.cut_registry("far");
        }
        sleep(Duration::from_secs(12)).await;
        let reach: Reach = cluster.node("near").extract().unwrap();
        for client in [Client::User("ann".to_owned()), Client::Session(users.sessions("bob")[0].id().get())] {
            assert_eq!(reach.kick(&Kick { client, reason: "out".to_owned() }).await.unwrap().response, 0);
        }
        cluster.heal();
        cluster.heal_registry("far");
        sleep(Duration::from_secs(8)).await;
        assert_eq!(["ann", "bob", "cat"].map(|name| users.sessions(name).len()), [0, 0, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_kick_names_a_gate_that_has_missed_it_or_outlasts_its_sender() {
    let mut cluster = TestCluster::new();
    for name in ["near", "other", "far"] {
        cluster.start(name, gate().logins(Logins::newest_wins()).server_api()).await.unwrap();
    }
    cluster.settle().await;
    let ann = cluster.connect("far").await.unwrap();
    ann.request::<String>("Me.login", "ann").await.unwrap();
    let reach: Reach = cluster.node("near").extract().unwrap();
    let kick =
        async |uid: String| reach.kick(&Kick { client: Client::User(uid), reason: "out".into() }).await;
    cluster.cut("near", "far");
    let mut missing = Vec::new();
    for number in 0..20 {
        // It fails for the users that the far node owns.
        missing.extend(kick(number.to_string()).await.map(|reached| reached.missing));
    }
    missing.dedup();
    assert_eq!(missing, [["far"]]);
    cluster.cut("other", "far");
    cluster.cut_registry("far");
    sleep(Duration::from_secs(12)).await;
    assert_eq!(kick("ann".to_owned()).await.unwrap().missing, [""; 0]);
    cluster.kill("near");
    cluster.heal();
    cluster.heal_registry("far");
    sleep(Duration::from_secs(8)).await;
    assert_eq!(cluster.node("far").users().sessions("ann").len(), 0);
}

#[tokio::test(start_paused = true)]
async fn another_gate_repeats_a_kick_that_a_listed_gate_has_missed() {
    let mut cluster = TestCluster::new();
    for name in ["near", "other", "far"] {
        cluster.start(name, gate().server_api()).await.unwrap();
    }
    let ann = cluster.connect("far").await.unwrap();
    ann.request::<String>("Me.login", "ann").await.unwrap();
    cluster.cut("near", "far");
    cluster.cut("other", "far");
    let reach: Reach = cluster.node("near").extract().unwrap();
    let kick = Kick { client: Client::User("ann".to_owned()), reason: "out".to_owned() };
    assert_eq!(reach.kick(&kick).await.unwrap().missing, ["far"]);
    cluster.kill("near");
    assert_eq!(cluster.node("far").users().sessions("ann").len(), 1);
    cluster.heal_between("other", "far");
    sleep(Duration::from_secs(8)).await;
    assert_eq!(cluster.node("far").users().sessions("ann").len(), 0);
}
