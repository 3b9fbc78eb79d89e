//! Rooms on several threads.
//! `cluster/rooms/moves/tests.rs` mixes borrowing with moves, ends and ticks.

use std::time::Duration;

use dunlin_client::{Client, RequestError};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use crate::service::Quick;
use crate::{App, Msg, Result, service};

/// Its calls return the name of their thread.
#[derive(Default)]
struct Mill;

#[service(room, ephemeral)]
impl Mill {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn thread(&mut self) -> Result<Option<String>> {
        Ok(std::thread::current().name().map(str::to_owned))
    }

    #[request]
    async fn quick(&mut self, _quick: Quick, Msg(blocks): Msg<bool>) -> Result<Option<String>> {
        if blocks {
            block_in_place(|| ());
        }
        self.thread().await
    }
}

#[tokio::test]
async fn a_quick_call_stays_on_its_shard_and_may_block_in_place() {
    let node = App::for_tests().rooms::<Mill>().listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    let client = Client::builder(url.as_str()).connect().await.unwrap();
    let _: serde_json::Value = client.request("Mill.join", &"a").await.unwrap();
    let thread: String = client.request("Mill.thread", &()).await.unwrap();
    assert_eq!(thread, "dunlin-room", "nothing is known of the route");

    // The room's task sends a response before it becomes idle.
    let room = &node.open_rooms()[0];
    let idle = async {
        while room.try_with(|_: &mut Mill| ()).is_none() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(60), idle).await.unwrap();
    for blocks in [false, true] {
        let thread: String = client.request("Mill.quick", &blocks).await.unwrap();
        assert!(thread.starts_with("dunlin-shard"), "{thread}");
    }
}

#[tokio::test]
async fn a_members_call_fails_at_once_after_the_rooms_task_was_aborted() {
    let node = App::for_tests().rooms::<Mill>().listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    let client = Client::builder(url.as_str()).connect().await.unwrap();
    let _: serde_json::Value = client.request("Mill.join", &"a").await.unwrap();

    // This is how a shard sees `Node::abort`, until it notices that it must stop too.
    let room = node.open_rooms().remove(0);
    room.table().started().unwrap().parts.tasks.abort();
    room.wait_until_over().await;

    let response: Result<String, RequestError> = client.request("Mill.thread", &()).await;
    assert!(matches!(&response, Err(RequestError::Server(error)) if error.code == 503), "{response:?}");
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_call_waits_for_a_thread_that_is_delayed_between_the_table_and_the_directory() {
    let mut cluster = crate::TestCluster::new();
    cluster.start("one", App::for_tests().rooms::<Mill>()).await.unwrap();
    let node = cluster.node("one");
    let rooms = node.rooms();
    rooms.call::<()>("Mill.join", "a").await.unwrap();

    // The first step of `Room::release_key`. The directory still has the room.
    let room = node.open_rooms().remove(0);
    room.table().remove(&room);
    let delayed = async {
        sleep(Duration::from_millis(500)).await;
        room.end();
    };
    let (joined, ()) = tokio::join!(rooms.call::<()>("Mill.join", "a"), delayed);
    joined.unwrap();
    assert!(node.open_rooms()[0].token() > room.token());
}
