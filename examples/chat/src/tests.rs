//! Tests the chat in an in-process cluster with a paused clock, and over a real socket.

use dunlin::{App, LocalClient, TestCluster};
use dunlin_client::Client;

use super::{Join, Line, app};

/// The basic tests, which `dunlin new` writes into each chat project.
#[path = "../../../crates/dunlin-cli/templates/chat/src/tests.rs"]
mod template;

const NODES: [&str; 3] = ["one", "two", "three"];

async fn three_nodes() -> TestCluster {
    let mut cluster = TestCluster::new();
    for node in NODES {
        cluster.start(node, app()).await.unwrap();
    }
    cluster
}

async fn join(client: &LocalClient, room: &str, name: &str) -> Vec<String> {
    let join = Join { room: room.to_owned(), name: name.to_owned() };
    client.request("Chat.join", join).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn clients_of_different_nodes_meet_in_rooms_on_any_node() {
    let cluster = three_nodes().await;
    for pair in 0..12 {
        // A user may only open ten rooms a minute.
        tokio::time::sleep(std::time::Duration::from_secs(20)).await;
        let (ann, bob) = (cluster.connect("one").await.unwrap(), cluster.connect("two").await.unwrap());
        // The second room may be on a different node than the first.
        for room in [format!("lobby-{pair}"), format!("garden-{pair}")] {
            join(&ann, &room, "ann").await;
            assert_eq!(join(&bob, &room, "bob").await, ["ann", "bob"], "in {room}");
            bob.notify("Chat.say", &room).await.unwrap();
            let line: Line = ann.expect().await.unwrap();
            assert_eq!((line.from.as_str(), line.text), ("bob", room));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_keeps_its_members_while_the_nodes_restart() {
    let mut cluster = three_nodes().await;
    // In-process clients can't reconnect, so these use a gate that keeps running.
    cluster.start("gate", App::new()).await.unwrap();
    let (ann, bob) = (cluster.connect("gate").await.unwrap(), cluster.connect("gate").await.unwrap());
    join(&ann, "pond", "ann").await;
    join(&bob, "pond", "bob").await;
    for node in NODES {
        cluster.stop(node).await;
        cluster.start(node, app()).await.unwrap();
        bob.notify("Chat.say", node).await.unwrap();
        assert_eq!(ann.expect::<Line>().await.unwrap().text, node);
    }
    assert_eq!(join(&ann, "pond", "ann").await, ["ann", "bob"]);
}

#[tokio::test]
async fn the_chat_works_over_a_socket() {
    let node = app().listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    let mut builder = Client::builder(&url);
    let mut lines = builder.subscribe("onLine");
    let ann = builder.connect().await.unwrap();
    let join = Join { room: "pond".to_owned(), name: "ann".to_owned() };
    let members: Vec<String> = ann.request("Chat.join", &join).await.unwrap();
    assert_eq!(members, ["ann"]);

    ann.notify("Chat.say", "hello 🐦").await.unwrap();
    let line: Line = lines.recv().await.unwrap().json().unwrap();
    assert_eq!((line.from.as_str(), line.text.as_str()), ("ann", "hello 🐦"));
    assert!(node.stop().await.is_clean);
}
