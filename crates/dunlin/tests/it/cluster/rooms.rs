//! Players on different gates meet in their rooms, with the key that `docs/gates.md` shows.

mod key;

use dunlin::{App, Groups, LocalClient, Msg, Session, TestCluster};
use serde_json::{Value, json};

use super::Line;

const PAGE: &str = include_str!("../../../../../docs/gates.md");
const CODE: &str = include_str!("rooms/key.rs");

/// Rooms are node-local groups, and a session is in the one it entered last.
fn chat() -> App {
    App::for_tests()
        .route("Chat.join", |session: Session, groups: Groups, Msg(join): Msg<Value>| async move {
            let room = join["room"].as_str().unwrap();
            session.share("room", room)?;
            groups.group(room).add(&session)?;
            Ok(())
        })
        .route("Chat.say", |session: Session, groups: Groups, Msg(text): Msg<String>| async move {
            let room: String = session.shared("room").unwrap_or_default();
            Ok(groups.group(&room).local().broadcast(&Line { text })?.queued)
        })
}

async fn join(client: &LocalClient, room: &str) {
    client.request::<Value>("Chat.join", json!({ "room": room })).await.unwrap();
}

#[test]
fn the_page_shows_the_code_that_is_tested_here() {
    let (_, code) = CODE.split_once("\n\n").unwrap();
    let shown = code.replace("pub(crate) ", "").replace("App::for_tests()", "App::new()");
    assert!(PAGE.contains(shown.trim_end()), "docs/gates.md does not have this code:\n{shown}");
}

#[tokio::test(start_paused = true)]
async fn players_of_a_room_meet_also_when_they_change_to_another_one() {
    let mut cluster = TestCluster::new();
    cluster.start("chat-1", chat()).await.unwrap();
    cluster.start("chat-2", chat()).await.unwrap();
    cluster.start("gate-1", key::gate()).await.unwrap();
    cluster.start("gate-2", key::gate()).await.unwrap();
    let mut met = 0;
    for pair in 0..12 {
        let (ann, bob) = (cluster.connect("gate-1").await.unwrap(), cluster.connect("gate-2").await.unwrap());
        for room in [format!("first-{pair}"), format!("second-{pair}")] {
            join(&ann, &room).await;
            join(&bob, &room).await;
            assert_eq!(ann.request::<usize>("Chat.say", room.clone()).await.unwrap(), 2, "in {room}");
            assert_eq!(bob.expect::<Line>().await.unwrap().text, room);
        }
        met += 1;
    }
    assert_eq!(met, 12);
}
