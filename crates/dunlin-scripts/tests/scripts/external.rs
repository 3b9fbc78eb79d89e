//! dunlin's `ExternalRooms`, with posted work that runs only when the room drains it.

use std::future::{pending, ready};
use std::time::Duration;

use dunlin::service::{
    BoxFuture, Drain, ExternalRooms, Reply, RoomMount, RoomRoute, RoomService, RoomTarget,
};
use dunlin::{App, Error, LocalClient, NotReady, Result, Room, TestCluster};
use dunlin_wire::sync::Encoded;
use tokio::time::Instant;

use crate::rig::{Log, Store, ask, gate, join, pass, pushed, until, user};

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
        let routes: [(&str, RoomRoute, Work); 7] = [
            ("join", RoomRoute::default().names_room(), |_, _| {}),
            ("ring", RoomRoute::default(), |counter, _| counter.count += 100),
            ("add", posting, |counter, _| counter.posted.push(Self::add)),
            ("crawl", posting, |counter, _| counter.posted.extend([(|_, _| {}) as Work; 1000])),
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

enum Elsewhere {
    Ready,
    Frozen { until: Instant },
    Failing,
    Blocked,
}

impl ExternalRooms<Counter> for Elsewhere {
    fn drain<'a>(
        &self,
        counter: &'a mut Counter,
        room: &'a Room,
        drain: Drain<'a>,
    ) -> Option<BoxFuture<'a, ()>> {
        if matches!((self, drain), (Self::Blocked, Drain::Value)) {
            return Some(Box::pin(pending()));
        }
        Some(Box::pin(async {
            for work in std::mem::take(&mut counter.posted) {
                tokio::time::sleep(Duration::from_millis(200)).await;
                work(counter, room);
            }
        }))
    }

    fn ready(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match self {
                Self::Ready | Self::Blocked => {}
                Self::Frozen { until } => tokio::time::sleep_until(*until).await,
                Self::Failing => return Err(Error::unavailable("not ready")),
            }
            Ok(())
        })
    }

    fn fault(&self) -> Option<String> {
        matches!(self, Self::Failing).then(|| "its code can't run".to_owned())
    }

    fn finish(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }
}

/// Its rooms are saved every 100 s.
fn counters(store: &Store, rooms: Elsewhere) -> App {
    gate().room_store(store.clone()).rooms_as("Game", Counter::default, |mount| {
        let read = |count, _| Ok(Counter { count, posted: Vec::new() });
        mount.external(rooms).saved(Duration::from_secs(100)).codec(1, |counter| Ok(counter.count), read)
    })
}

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
    cluster.start("old", counters(&store, Elsewhere::Ready)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let ann: LocalClient = cluster.node("gate").connect_with(user("ann")).await.unwrap();
    ask(&ann, "join", ()).await;
    if matches!(change, Change::Move) {
        cluster.start("new", counters(&store, Elsewhere::Ready)).await.unwrap();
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
        cluster.start("new", counters(&store, Elsewhere::Ready)).await.unwrap();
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
    let app = counters(&Store::default(), Elsewhere::Ready);
    let ann = join(&app, "ann", "a").await;
    ask(&ann, "add", ()).await;
    assert_eq!(ask(&ann, "join", ()).await, 1);

    ask(&ann, "cancel", ()).await;
    pass(25).await;
    assert_eq!(ask(&ann, "join", ()).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_sender_learns_of_a_notification_that_a_later_call_overtakes() {
    let mut cluster = TestCluster::new();
    let host = counters(&Store::default(), Elsewhere::Ready).route("Log.ping", || ready(Ok::<_, Error>(())));
    cluster.start("host", host).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();

    let mut clients = Vec::new();
    for node in ["host", "gate"] {
        let client = cluster.node(node).connect_with(user(node)).await.unwrap();
        ask(&client, "join", ()).await;
        clients.push(client);
    }
    for client in &clients {
        client.notify("Game.crawl", ()).await.unwrap();
        client.notify("Log.ping", ()).await.unwrap();
    }

    pass(30).await;
    for client in &clients {
        assert_eq!(pushed(client, "$session.gap").await["reason"], "notification");
    }
}

#[tokio::test(start_paused = true)]
async fn rounds_and_the_final_state_include_posted_work() {
    let app = counters(&Store::default(), Elsewhere::Ready);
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
    let app = counters(&store, Elsewhere::Ready);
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
    let app = counters(&Store::default(), Elsewhere::Failing);
    assert_eq!(ask(&app.connect().await.unwrap(), "join", ()).await, 503);
}

#[tokio::test(start_paused = true)]
async fn a_standalone_node_is_ready_only_if_its_rooms_can_run() {
    for (rooms, wanted) in [(Elsewhere::Ready, Ok(())), (Elsewhere::Failing, Err(NotReady::RoomProcess))] {
        let app = counters(&Store::default(), rooms);
        assert_eq!(app.local().await.unwrap().check_state(), wanted);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_room_that_waits_too_long_for_its_code_is_not_reported_as_lost() {
    let (log, _guard) = Log::capture();
    let store = Store::default();
    let mut cluster = TestCluster::new();
    cluster.start("old", counters(&store, Elsewhere::Ready)).await.unwrap();
    cluster.start("gate", gate()).await.unwrap();
    let ann = cluster.node("gate").connect_with(user("ann")).await.unwrap();
    ask(&ann, "join", ()).await;
    ask(&ann, "ring", ()).await;
    cluster.stop("old").await;

    let until = Instant::now() + Duration::from_secs(60);
    cluster.start("new", counters(&store, Elsewhere::Frozen { until })).await.unwrap();
    // The key's owner gives up on the room after 5 s.
    tokio::time::sleep_until(until - Duration::from_secs(7)).await;
    ask(&ann, "join", ()).await;

    pass(10).await;
    assert_eq!(ask(&ann, "join", ()).await, 100);
    assert!(!log.has("lost a room"));
}

#[tokio::test(start_paused = true)]
async fn a_save_that_waits_for_a_blocked_process_does_not_blame_its_room() {
    let (log, _guard) = Log::capture();
    let node = counters(&Store::default(), Elsewhere::Blocked).local().await.unwrap();
    let ann = node.connect_with(user("ann")).await.unwrap();
    ask(&ann, "join", ()).await;
    ask(&ann, "ring", ()).await;

    pass(150).await;
    log.assert_has(r#"cannot fetch a room's changes from the process that runs it service="Game" key="a""#);
    assert!(!log.has("hook failed") && !log.has("cannot serialize"));
}
