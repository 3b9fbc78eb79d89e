//! The parts of dunlin's API that scripts build on, without a script.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin::service::{Reply, RoomMount, RoomRoute, RoomService, RoomTarget};
use dunlin::{App, ClusterConfig, Room, VoterConfig};
use dunlin_client::Client;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::rig::{Store, ask, gate, join, pass, pushed};

/// Counts calls, and adds 100 for each member that leaves.
struct Counter(u32);

impl RoomService for Counter {
    const NAME: &'static str = "Game";

    fn mount(mut mount: RoomMount<'_, Self>) {
        let mut add = |method, route, target: RoomTarget, action: fn(&Room)| {
            mount.route_with(method, route, move |request| {
                request.run(target.clone(), move |counter, room, _| {
                    counter.0 += 1;
                    action(room);
                    let task = tokio::task::try_id().map(|id| id.to_string());
                    Box::pin(ready(Ok(Reply::text(json!([counter.0, task]).to_string()))))
                })
            });
        };
        let route = RoomRoute::default();
        add("join", route.names_room(), RoomTarget::Enter("a".into()), |_| {});
        add("create", route.names_room(), RoomTarget::New, |_| {});
        add("plain", route, RoomTarget::OfSession, |_| {});
        add("quick", route.quick(), RoomTarget::OfSession, |_| {});
        add("abort", route, RoomTarget::OfSession, Room::abort);
        add("end_and_abort", route, RoomTarget::OfSession, |room| {
            room.end();
            room.abort();
        });
        mount.left(
            |_| {},
            |counter, _, _, _| {
                counter.0 += 100;
                Box::pin(ready(Ok(())))
            },
        );
        mount.done();
    }
}

fn counters(reads: Arc<AtomicU32>) -> App {
    let read = move |count, _| {
        reads.fetch_add(1, Ordering::Relaxed);
        Ok(Counter(count))
    };
    gate().room_store(Store::default()).rooms_as(
        "Game",
        || Counter(0),
        |mount| {
            mount.rejoin(Duration::from_secs(9)).saved(Duration::from_secs(5)).codec(
                1,
                |counter| Ok(counter.0),
                read,
            )
        },
    )
}

#[tokio::test(start_paused = true)]
async fn only_a_quick_route_leaves_the_task_of_its_room() {
    let app = counters(Arc::default());
    let ann = join(&app, "ann", "a").await;
    let own = ask(&ann, "join", ()).await[1].clone();
    for _ in 0..5 {
        assert_eq!(ask(&ann, "plain", ()).await[1], own);
        ask(&ann, "quick", ()).await;
    }
    assert_ne!(ask(&ann, "quick", ()).await[1], own);
}

#[tokio::test(start_paused = true)]
async fn an_aborted_room_continues_from_its_last_save_unless_it_has_ended() {
    let reads = Arc::new(AtomicU32::new(0));
    let app = counters(reads.clone());
    let ann = join(&app, "ann", "a").await;
    pass(6).await;
    assert_eq!(reads.load(Ordering::Relaxed), 0, "a save is checked without `read`");
    assert_eq!(ask(&ann, "abort", ()).await[0], 2);
    assert_eq!(pushed(&ann, "$room.lost").await["room"], "a");
    assert_eq!(ask(&ann, "join", ()).await[0], 2);
    assert_eq!(reads.load(Ordering::Relaxed), 1);

    ask(&ann, "end_and_abort", ()).await;
    assert_eq!(pushed(&ann, "$room.ended").await["reason"], "closed");
    assert_eq!(ask(&ann, "join", ()).await[0], 1);
}

/// Replaces a node that has `rooms` rooms. Each node has two room threads, and its codec calls `on_read`.
async fn replace_node(rooms: usize, on_read: impl Fn() + Clone + Send + Sync + 'static) {
    let dir = tempfile::tempdir().unwrap();
    let addr = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let url = format!("http://{addr}");
    let config = |name: &str, addr: &str| ClusterConfig::new(name, addr).voters([(1, url.as_str())]);
    let voter = gate().cluster(config("voter", &addr).voter(VoterConfig::new(1, dir.path())));
    let voter = Box::pin(voter.start()).await.unwrap();
    let start = async |name| {
        let on_read = on_read.clone();
        let read = move |count, _| {
            on_read();
            Ok(Counter(count))
        };
        let app =
            gate().rooms_as("Game", || Counter(0), |mount| mount.codec(1, |counter| Ok(counter.0), read));
        let app = app.configure(|gate| gate.room_threads = 2).cluster(config(name, "127.0.0.1:0"));
        let node = Box::pin(app.listen("127.0.0.1:0").start()).await.unwrap();
        node.ready(Duration::from_secs(60)).await.unwrap();
        node
    };
    let old = start("old").await;
    let client = Client::connect(&format!("ws://{}/", old.addrs()[0])).await.unwrap();
    for _ in 0..rooms {
        client.request::<_, Value>("Game.create", &()).await.unwrap();
    }
    let new = start("new").await;
    old.stop().await;
    new.stop().await;
    voter.abort();
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn samples_and_arriving_rooms_are_read_on_room_threads() {
    let threads = Arc::new(Mutex::new(Vec::new()));
    let seen = threads.clone();

    replace_node(1, move || seen.lock().push(std::thread::current().name().unwrap_or_default().to_owned()))
        .await;
    assert_eq!(*threads.lock(), ["dunlin-room"; 2]);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn no_more_arriving_rooms_are_read_at_a_time_than_there_are_room_threads() {
    let running = Arc::new(AtomicU32::new(0));
    let overlaps = Arc::new(Mutex::new(Vec::new()));
    let seen = overlaps.clone();

    let read_slowly = move || {
        let others = running.fetch_add(1, Ordering::SeqCst);
        seen.lock().push(others);
        std::thread::sleep(Duration::from_millis(50));
        running.fetch_sub(1, Ordering::SeqCst);
    };
    replace_node(8, read_slowly).await;

    let overlaps = overlaps.lock();
    assert_eq!(overlaps.len(), 16, "each room is sampled, and then moves");
    assert!(overlaps.iter().all(|others| *others < 2), "{overlaps:?}");
}
