//! Thousands of small pushes from one handler pass every queue on their way to a client.

use std::time::Duration;

use dunlin::service::{Call, Next, Reply, RoomOrder, from_fn};
use dunlin::{App, CloseReason, Event, Msg, Result, Room, Session, TestCluster, WhenFull, service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::{Player, Setup, Site};

const BURST: u32 = 2_000;

#[derive(Serialize, Deserialize, Event)]
#[event("onSeen")]
struct Seen {
    square: u32,
    number: u32,
    look: String,
}

#[derive(Deserialize)]
struct Crowd {
    square: u32,
    #[serde(default)]
    look_len: usize,
}

impl Crowd {
    fn events(&self) -> impl Iterator<Item = Seen> {
        (0..BURST).map(|number| Seen { square: self.square, number, look: "x".repeat(self.look_len) })
    }

    /// Returns how many pushes were accepted.
    fn show_to(&self, session: &Session) -> usize {
        self.events().filter(|event| session.push(event).is_ok()).count()
    }
}

#[derive(Default)]
struct Square;

#[service(room, ephemeral)]
impl Square {
    #[request(enter = square)]
    async fn enter(&mut self, Msg(_crowd): Msg<Crowd>) -> Result<()> {
        Ok(())
    }

    #[request(to = square)]
    async fn push(&mut self, session: Session, Msg(crowd): Msg<Crowd>) -> Result<usize> {
        Ok(crowd.show_to(&session))
    }

    #[request(to = square)]
    async fn broadcast(&mut self, room: Room, Msg(crowd): Msg<Crowd>) -> Result<usize> {
        Ok(crowd.events().filter(|event| room.broadcast(event).is_ok()).count())
    }

    #[request(to = square)]
    async fn after_sync(&mut self, room: Room, Msg(crowd): Msg<Crowd>) -> Result<usize> {
        Ok(crowd.events().filter(|event| room.broadcast_after_sync(event).is_ok()).count())
    }

    #[synced]
    fn name(&self, room: &Room) -> String {
        room.key().to_owned()
    }
}

/// Adds the squares, and a layer that pushes between a session's seating and its response, so that those
/// pushes are buffered. It responds with the number of accepted ones.
fn with_buffered_burst(app: App, is_per_room: bool) -> App {
    let layer = from_fn(async |call: Call, next: Next| {
        let session = call.session().clone();
        let crowd = serde_json::from_slice::<Crowd>(call.body()).unwrap();
        next.run(call).await?;
        Ok(Reply::text(crowd.show_to(&session).to_string()))
    });
    let order = RoomOrder::by_field("square").enters(&["enter"]).pushes("onSeen", "square", "");

    app.layer(layer).rooms_as("Square", Square::default, move |rooms| {
        if is_per_room { rooms.order_per_room(order) } else { rooms }
    })
}

/// Starts a gate, and a host with [`with_buffered_burst`].
async fn buffering_site(app: &dyn Fn() -> App, is_per_room: bool) -> Site {
    let mut cluster = TestCluster::new();
    cluster.start("host", with_buffered_burst(app(), is_per_room)).await.unwrap();
    cluster.start("gate", app()).await.unwrap();
    Site { gate: cluster.node("gate").clone(), cluster }
}

async fn call(player: &Player, route: &str, look_len: usize) -> Value {
    player.client.request(route, &json!({ "square": 1, "look_len": look_len })).await.unwrap()
}

async fn expect_burst(player: &mut Player) {
    sleep(Duration::from_secs(2)).await;
    let pushes = std::iter::from_fn(|| player.pushes.try_recv()).filter(|push| &*push.route == "onSeen");
    let numbers: Vec<_> = pushes.map(|push| push.json::<Seen>().unwrap().number).collect();
    assert!(numbers.iter().copied().eq(0..BURST), "{} pushes arrived", numbers.len());
}

#[tokio::test(start_paused = true)]
async fn a_burst_arrives_in_order_from_any_node() {
    for setup in Setup::all() {
        let site = setup.start_with(&|app| app, &App::rooms::<Square>).await;
        let mut ann = Player::connect(&site).await;
        call(&ann, "Square.enter", 0).await;

        for route in ["Square.push", "Square.broadcast", "Square.after_sync"] {
            assert_eq!(call(&ann, route, 0).await, BURST, "{route}");
            expect_burst(&mut ann).await;
        }
        assert_eq!(site.gate.stats().slow_clients, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_waits_for_a_client_that_resumes_on_any_gate() {
    for setup in Setup::clusters() {
        let site = setup.start_with(&|app| app, &App::rooms::<Square>).await;
        let mut ann = Player::connect(&site).await;
        let bob = Player::connect(&site).await;
        call(&ann, "Square.enter", 0).await;

        for gate in ["a", "b"] {
            ann.move_to(site.cluster.node(gate)).await;
            call(&bob, "Square.broadcast", 0).await;
            expect_burst(&mut ann).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_waits_behind_the_response_that_enters_its_room() {
    for is_per_room in [false, true] {
        let site = buffering_site(&App::for_tests, is_per_room).await;
        let mut ann = Player::connect(&site).await;

        assert_eq!(call(&ann, "Square.enter", 0).await, BURST);
        expect_burst(&mut ann).await;
    }
}

#[tokio::test(start_paused = true)]
async fn buffered_pushes_are_limited_by_size() {
    for is_per_room in [false, true] {
        let app = || {
            App::for_tests().configure(|gate| {
                gate.send_queue.bytes_max = 10_000;
                gate.send_queue.when_full = WhenFull::DropNewest;
            })
        };
        let site = buffering_site(&app, is_per_room).await;
        let ann = Player::connect(&site).await;

        // The route and body of the first ten pushes have 1,000 bytes each.
        let accepted = call(&ann, "Square.enter", 961).await;
        assert_eq!(accepted, 10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_takes_more_than_1024_events_only_if_they_fit_a_send_queue() {
    let short_queue = App::for_tests().configure(|gate| gate.send_queue.packets_max = 1_024);
    for (app, look_len) in [(short_queue, 0), (App::for_tests(), 1_024)] {
        let app = app.rooms::<Square>();
        let ann = app.connect().await.unwrap();
        let crowd = json!({ "square": 1, "look_len": look_len });
        ann.request::<()>("Square.enter", &crowd).await.unwrap();
        ann.leave_room("Square", None).await.unwrap();

        assert_eq!(ann.request::<usize>("Square.after_sync", &crowd).await.unwrap(), 1_024);
    }
}

#[tokio::test(start_paused = true)]
async fn the_test_client_receives_the_response_behind_a_burst() {
    let app = App::for_tests().rooms::<Square>().configure(|gate| gate.send_queue.packets_max = 4_000);
    let ann = app.connect().await.unwrap();
    ann.request::<()>("Square.enter", json!({ "square": 1 })).await.unwrap();

    let pushing = ann.request::<u32>("Square.push", json!({ "square": 1 }));
    let response = timeout(Duration::from_secs(1), pushing).await;
    assert_eq!(response.unwrap().unwrap(), BURST);
}

#[tokio::test(start_paused = true)]
async fn tiny_pushes_still_disconnect_a_client_that_never_reads() {
    let (opened, mut sessions) = mpsc::unbounded_channel();
    let app = App::for_tests().on_opened(move |session| drop(opened.send(session.clone())));
    let _stalled = app.connect().await.unwrap();
    let session = sessions.recv().await.unwrap();

    // This is more than the client's queue, the pipe and the send queue hold together.
    for _ in 0..50 {
        for _ in 0..1_000 {
            session.push_raw("onSeen", "1").ok();
        }
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(session.close_reason(), Some(CloseReason::TooSlow));
}
