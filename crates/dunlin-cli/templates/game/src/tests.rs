//! Tests with clients inside the process. Time is paused, so a round of 20 seconds takes no time.

use dunlin::{App, LocalClient, TestCluster};
use dunlin_client::Client;

use super::{Join, Joined, ROUND_SECONDS, View, app};

fn seat(table: &str, name: &str) -> Join {
    Join { table: table.to_owned(), name: name.to_owned() }
}

async fn join(app: &App, table: &str, name: &str) -> (LocalClient, View) {
    let client = app.connect().await.unwrap();
    let joined: Joined = client.request("Table.join", seat(table, name)).await.unwrap();
    (client, joined.view)
}

fn points(view: &View) -> Vec<(&str, u32)> {
    view.players.iter().map(|player| (player.name.as_str(), player.points)).collect()
}

#[tokio::test(start_paused = true)]
async fn the_first_correct_answer_gets_a_point_and_begins_a_round() {
    let app = app();
    let (ann, _) = join(&app, "pond", "ann").await;
    let (bob, seen_by_bob) = join(&app, "pond", "bob").await;
    let (cid, _) = join(&app, "lake", "cid").await;
    assert_eq!(ann.expect::<View>().await.unwrap(), seen_by_bob, "both players see the same table");

    assert!(!ann.request::<bool>("Table.answer", "turtle").await.unwrap());
    assert!(bob.request::<bool>("Table.answer", &seen_by_bob.word).await.unwrap());
    let view: View = ann.expect().await.unwrap();
    assert_eq!((view.round, points(&view)), (2, vec![("bob", 1), ("ann", 0)]));
    assert!(!ann.request::<bool>("Table.answer", &seen_by_bob.word).await.unwrap(), "this round is over");
    assert!(cid.try_push().is_none(), "other tables are not affected");
}

#[tokio::test(start_paused = true)]
async fn a_round_ends_when_its_time_is_up() {
    let app = app();
    let (ann, first) = join(&app, "pond", "ann").await;
    for seconds_left in (1..ROUND_SECONDS).rev() {
        let view: View = ann.expect().await.unwrap();
        assert_eq!((view.round, view.seconds_left), (first.round, seconds_left));
    }
    assert_eq!(ann.expect::<View>().await.unwrap().round, first.round + 1);
}

#[tokio::test(start_paused = true)]
async fn a_player_who_leaves_makes_room_for_another() {
    let app = app();
    let mut players = Vec::new();
    for place in 1..=8 {
        players.push(join(&app, "pond", &format!("player {place}")).await.0);
    }
    let late = app.connect().await.unwrap();
    let refused = late.request::<Joined>("Table.join", seat("pond", "late")).await.err().unwrap();
    assert!(refused.to_string().contains("409"), "{refused}");

    players.remove(0).close().await;
    let last = players.last().unwrap();
    while last.expect::<View>().await.unwrap().players.len() == 8 {}
    let joined: Joined = late.request("Table.join", seat("pond", "late")).await.unwrap();
    assert_eq!(joined.view.players.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn a_player_keeps_the_points_while_the_nodes_restart() {
    let mut cluster = TestCluster::new();
    let nodes = ["one", "two", "three"];
    for node in nodes {
        cluster.start(node, app()).await.unwrap();
    }
    // Clients inside the process cannot reconnect, so this one uses a gate that stays.
    cluster.start("gate", App::new()).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    let first: Joined = ann.request("Table.join", seat("pond", "ann")).await.unwrap();
    assert!(ann.request::<bool>("Table.answer", &first.view.word).await.unwrap());
    for node in nodes {
        cluster.stop(node).await;
        cluster.start(node, app()).await.unwrap();
    }
    let again: Joined = ann.request("Table.join", seat("pond", "ann")).await.unwrap();
    assert_eq!(points(&again.view), [("ann", 1)]);
}

#[tokio::test]
async fn a_player_can_join_over_a_socket() {
    let node = app().listen("127.0.0.1:0").start().await.unwrap();
    let client = Client::connect(&format!("ws://{}/", node.addrs()[0])).await.unwrap();
    let joined: Joined = client.request("Table.join", &seat("pond", "ann")).await.unwrap();
    assert_eq!(points(&joined.view), [("ann", 0)]);
    assert!(node.stop().await.is_clean);
}
