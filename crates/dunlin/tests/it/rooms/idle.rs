//! `Room::try_with`: a turn on the caller's thread.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use dunlin::{App, LocalClient, Msg, Node, Result, Room, State, service};
use futures_util::poll;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::stored::Shelf;

#[derive(Clone, Default)]
struct Handle(Arc<OnceLock<Room>>);

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    marks: Vec<u32>,
}

#[service(room, saved = "1s")]
impl Tally {
    /// Adds a mark after that many seconds.
    #[request(enter = 0)]
    async fn mark(
        &mut self,
        room: Room,
        State(handle): State<Handle>,
        Msg((_, mark)): Msg<(String, u32)>,
    ) -> Result<Vec<u32>> {
        handle.0.get_or_init(|| room);
        sleep(Duration::from_secs(mark.into())).await;
        self.marks.push(mark);
        Ok(self.marks.clone())
    }

    #[synced]
    fn marks(&self) -> &[u32] {
        &self.marks
    }
}

async fn start(shelf: &Shelf) -> (Arc<Node>, LocalClient, Room) {
    let handle = Handle::default();
    let app = App::for_tests().state(handle.clone()).room_store(shelf.clone()).rooms::<Tally>();
    let (node, client) = (app.local().await.unwrap(), app.connect().await.unwrap());
    mark(&client, 0).await;
    (node, client, handle.0.get().unwrap().clone())
}

async fn mark(client: &LocalClient, mark: u32) -> Vec<u32> {
    client.request("Tally.mark", ("a", mark)).await.unwrap()
}

fn try_mark(room: &Room, mark: u32) -> bool {
    room.try_with(|tally: &mut Tally| tally.marks.push(mark)).is_some()
}

#[tokio::test(start_paused = true)]
async fn a_turn_runs_only_in_a_room_that_has_nothing_else_to_do() {
    let shelf = Shelf::default();
    let (node, client, room) = start(&shelf).await;
    assert!(try_mark(&room, 7));
    assert_eq!(room.try_with(|_: &mut String| ()), None, "another type");
    assert_eq!(room.try_with(|_: &mut Tally| try_mark(&room, 8)), Some(false), "inside a turn");
    let during = async {
        sleep(Duration::from_secs(1)).await;
        try_mark(&room, 8)
    };
    assert_eq!(tokio::join!(mark(&client, 2), during), (vec![0, 7, 2], false));

    let cluster = node.cluster();
    let mut waiting = Box::pin(cluster.call::<Vec<u32>>("Tally.mark", &("a", 0)));
    assert!(poll!(&mut waiting).is_pending());
    assert!(!try_mark(&room, 8), "it would overtake a call");
    assert_eq!(waiting.await.unwrap(), [0, 7, 2, 0]);

    room.end();
    assert!(!try_mark(&room, 8), "the room is ending");
    sleep(Duration::from_secs(1)).await;
    assert!(!try_mark(&room, 8), "the room has ended");
}

#[tokio::test(start_paused = true)]
async fn the_change_of_a_turn_is_synchronized_and_saved_also_after_a_panic() {
    let shelf = Shelf::default();
    let (node, client, room) = start(&shelf).await;
    let state = client.sync::<Value>("Tally.mark", &("a", 0));
    sleep(Duration::from_secs(60)).await;
    let turn = |tally: &mut Tally| {
        tally.marks.push(7);
        panic!("on purpose");
    };
    assert!(catch_unwind(AssertUnwindSafe(|| room.try_with(turn))).is_err());
    sleep(Duration::from_secs(1)).await;
    assert_eq!(state.get().unwrap(), json!({"marks": [0, 0, 7]}));
    assert!(try_mark(&room, 8));
    assert!(node.stop().await.is_clean);
    drop((state, node, client, room));
    let (_node, client, _) = start(&shelf).await;
    assert_eq!(mark(&client, 0).await, [0, 0, 7, 8, 0, 0]);
}
