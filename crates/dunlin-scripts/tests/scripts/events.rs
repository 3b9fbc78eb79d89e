//! The two forms of an event.

use serde_json::json;

use crate::lifecycle::cluster_with;
use crate::rig::{app, ask, pushed, user};

const CHAT: &str = "messages = { say: (client, afterSync) => this.broadcast('said', 7, { afterSync }) };
    onJoin(client) { client.send('welcome', this.key) }";

#[tokio::test(start_paused = true)]
async fn only_a_session_that_asks_gets_events_with_their_room_even_after_a_move() {
    let (mut cluster, ann) = cluster_with(app(CHAT)).await;
    let bob = cluster.node("gate").connect_with(user("bob")).await.unwrap();
    bob.notify("Game.$events", ()).await.unwrap();
    ask(&bob, "join", "a").await;
    let event = |name, data| json!({ "service": "Game", "room": "a", "name": name, "data": data });
    assert_eq!(pushed(&bob, "$room.event").await, event("welcome", json!("a")));

    cluster.start("new", app(CHAT)).await.unwrap();
    cluster.stop("old").await;
    for after_sync in [false, true] {
        ask(&ann, "say", after_sync).await;
        assert_eq!(pushed(&ann, "said").await, 7);
        assert_eq!(pushed(&bob, "$room.event").await, event("said", json!(7)));
    }
}
