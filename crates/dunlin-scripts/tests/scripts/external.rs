//! dunlin's `ExternalRooms`, with posted work that runs only when the room drains it.

use std::future::ready;
use std::time::Duration;

use dunlin::service::{
    BoxFuture, Drain, ExternalRooms, Reply, RoomMount, RoomRoute, RoomService, RoomTarget,
};
use dunlin::{App, Error, LocalClient, Result, Room, TestCluster};
use dunlin_wire::sync::Encoded;

use crate::rig::{Store, ask, gate, join, pass, pushed, until, user};

type Work = fn(&mut Counter, &Room);

#[derive(Default)]
struct Counter {
    count: u32,
    posted: Vec<Work>,
}

impl RoomService for Counter {
    const NAME: &'static str = "Game";

    fn mount(mut mount: RoomMount<'_, Self>) {
        let posting = RoomRoute::default().nonblocking();
        let routes: [(&str, RoomRoute, Work); 6] = [
            ("join", RoomRoute::default().names_room(), |_, _| {}),
            ("ring", RoomRoute::default(), |counter, _| counter.count += 100),
            ("add", posting, |counter, _| counter.posted.push(Self::add)),
            ("end", posting, |counter, _| counter.posted.push(|_, room| room.end())),
            ("cancel", posting, |counter, _| {
                counter.posted.push(|_, room| assert!(room.cancel_timer("ring")));
            }),
            ("pester", posting, |_, room| drop(tokio::spawn(pester(room.clone())))),
        ];
        for (method, route, work) in routes {
            let target = if method == "join" { RoomTarget::Enter("a".into()) } else { RoomTarget::OfSession };
            mount.route_with(method, route, move |request| {
                request.run(target.clone(), move |counter, room, _| {
                    work(counter, room);
                    Box::pin(ready(Ok(Reply::text(counter.count.to_string()))))
                })
            });
        }
        mount.synced_with(
            "count",
            |_, _| (),
            |counter, _, (), previous| Encoded::new(&counter.count, previous),
        );
        mount.done();
    }
}

impl Counter {
    fn add(&mut self, room: &Room) {
        self.count += 1;
        room.set_timer("ring", Duration::from_secs(20), "Game.ring", &()).unwrap();
    }
}

async fn pester(room: Room) {
    loop {
        room.mark_changed();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

struct Elsewhere {
    is_ready: bool,
}

impl ExternalRooms<Counter> for Elsewhere {
    fn drain<'a>(&self, counter: &'a mut Counter, room: &'a Room, _: Drain<'a>) -> Option<BoxFuture<'a, ()>> {
        Some(Box::pin(async {
            for work in std::mem::take(&mut counter.posted) {
                tokio::time::sleep(Duration::from_millis(200)).await;
                work(counter, room);
            }
        }))
    }

    fn ready(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(ready(if self.is_ready { Ok(()) } else { Err(Error::unavailable("not ready")) }))
    }

    fn fault(&self) -> Option<String> {
        (!self.is_ready).then(|| "its code can't run".to_owned())
    }

    fn finish(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
}

/// Its rooms are saved every 100 s.
fn counters(store: &Store, rooms: Elsewhere) -> App {
    gate().room_store(store.clone()).rooms_as("Game", Counter::default, |mount| {
        let read = |count, _| Ok(Counter { count, posted: Vec::new() });
        mount.external(rooms).codec(1, Some(Duration::from_secs(100)), |counter| Ok(counter.count), read)
    })
}

const READY: Elsewhere = Elsewhere { is_ready: true };

#[derive(Debug, Clone, Copy)]
enum Change {
    Move,
    Restart,
    CrashAfterSave,
}

/// Posts work, replaces the room's node, and returns the count after the timer is due.
async fn count_after(methods: &[&str], change: Change) -> serde_json::Value {
    let store = Store::default();
    let mut cluster = TestCluster::new();
    cluster.start("old", counters(&store, READY)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let ann: LocalClient = cluster.node("gate").connect_with(user("ann")).await.unwrap();
    ask(&ann, "join", ()).await;
    if matches!(change, Change::Move) {
        cluster.start("new", counters(&store, READY)).await.unwrap();
    }

    for method in methods {
        assert_eq!(ask(&ann, method, ()).await, 0, "the work is only posted");
    }
    if matches!(change, Change::CrashAfterSave) {
        pass(105).await;
        cluster.kill("old");
        pass(30).await;
    } else {
        cluster.stop("old").await;
    }
    if !matches!(change, Change::Move) {
        cluster.start("new", counters(&store, READY)).await.unwrap();
    }

    ask(&ann, "join", ()).await;
    pass(25).await;
    ask(&ann, "join", ()).await
}

#[tokio::test(start_paused = true)]
async fn posted_work_and_its_timer_survive_their_node() {
    for change in [Change::Move, Change::Restart, Change::CrashAfterSave] {
        assert_eq!(count_after(&["add", "add"], change).await, 102, "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_posted_work_ends_continues_nowhere() {
    for change in [Change::Move, Change::Restart, Change::CrashAfterSave] {
        assert_eq!(count_after(&["add", "end"], change).await, 0, "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn posted_work_cancels_a_timer_that_becomes_due_before_it_has_run() {
    let app = counters(&Store::default(), READY);
    let ann = join(&app, "ann", "a").await;
    ask(&ann, "add", ()).await;
    assert_eq!(ask(&ann, "join", ()).await, 1);

    ask(&ann, "cancel", ()).await;
    pass(25).await;
    assert_eq!(ask(&ann, "join", ()).await, 1);
}

#[tokio::test(start_paused = true)]
async fn rounds_and_the_final_state_include_posted_work() {
    let app = counters(&Store::default(), READY);
    let ann = app.connect().await.unwrap();
    let mut view = ann.sync("Game.join", ());
    until(&mut view, |view| view["count"] == 0).await;
    ask(&ann, "add", ()).await;
    pass(1).await;
    assert_eq!(view.get().unwrap()["count"], 1);

    ask(&ann, "add", ()).await;
    ask(&ann, "end", ()).await;
    pushed(&ann, "$room.ended").await;
    assert_eq!(view.get().unwrap()["count"], 2);
}

#[tokio::test(start_paused = true)]
async fn changes_from_outside_keep_no_room_open() {
    let store = Store::default();
    let app = counters(&store, READY);
    let ann = join(&app, "ann", "a").await;
    ask(&ann, "pester", ()).await;
    ann.close().await;
    pass(35).await;

    assert!(store.0.lock().remove("a").is_some());
    pass(110).await;
    assert!(store.0.lock().is_empty(), "an open room would have been saved again");
}

#[tokio::test(start_paused = true)]
async fn no_room_opens_before_its_code_can_run() {
    let app = counters(&Store::default(), Elsewhere { is_ready: false });
    assert_eq!(ask(&app.connect().await.unwrap(), "join", ()).await, 503);
}
