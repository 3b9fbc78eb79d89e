//! Any room service can order its calls per room, even behind a gate that doesn't host it.

use std::time::Duration;

use dunlin::service::RoomOrder;
use dunlin::{App, Error, LocalClient, Msg, Result, Session, service};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::logs::Lines;

#[derive(Default)]
struct Board {
    visits: u32,
}

#[derive(Deserialize)]
struct Visit {
    board: String,
    seconds: u64,
}

#[service(room, ephemeral, many)]
impl Board {
    #[request(enter = board)]
    async fn open(&mut self, Msg(visit): Msg<Visit>) -> Result<u32> {
        sleep(Duration::from_secs(visit.seconds)).await;
        self.visits += 1;
        Ok(self.visits)
    }
}

fn boards() -> App {
    let order = RoomOrder::by_field("board").enters(&["open"]).pushes("onBoard", "at", "/");
    App::for_tests()
        .rooms_as("Board", Board::default, |rooms| rooms.order_per_room(order.logout_push("onBoardClosed")))
}

fn with_logins(app: App) -> App {
    let log_in = |session: Session| async move {
        session.bind("ann").await?;
        Ok::<_, Error>(())
    };
    let log_out = |session: Session| async move {
        session.unbind();
        Ok::<_, Error>(())
    };
    app.route("User.in", log_in).route("User.out", log_out)
}

async fn assert_is_ordered_per_room(client: &LocalClient) {
    client.request::<Value>("User.in", ()).await.unwrap();
    let began = Instant::now();
    let open = async |board: &str, seconds: u64| {
        let visits = client.request::<u32>("Board.open", json!({ "board": board, "seconds": seconds })).await;
        (visits.unwrap(), began.elapsed().as_secs())
    };
    let visits = tokio::join!(open("slow", 2), open("slow", 0), open("quick", 0));
    assert_eq!(visits, ((1, 2), (2, 2), (1, 0)));

    client.request::<Value>("User.out", ()).await.unwrap();
    let pushes = std::iter::from_fn(|| client.try_push()).filter(|push| push.route == "onBoardClosed");
    let mut bodies: Vec<_> = pushes.map(|push| push.body).collect();
    bodies.sort();
    assert_eq!(bodies, [r#"{"at":"/quick"}"#, r#"{"at":"/slow"}"#]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_room_delays_only_its_own_calls_and_a_logout_is_reported() {
    let app = with_logins(boards());
    assert_is_ordered_per_room(&app.connect().await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_release_undoes_an_entry_that_is_still_running() {
    let app = boards();
    let client = app.connect().await.unwrap();
    let open = |board| client.request::<u32>("Board.open", json!({ "board": board, "seconds": 2 }));
    let release = async {
        sleep(Duration::from_secs(1)).await;
        client.leave_room("Board", Some("released")).await.unwrap();
    };

    let (released, kept, ()) = tokio::join!(open("released"), open("kept"), release);
    assert!(released.is_err() && kept.is_ok(), "{released:?}, {kept:?}");
    let rooms = app.local().await.unwrap().open_rooms();
    let entered: Vec<_> = rooms.iter().filter(|room| room.count() > 0).map(dunlin::Room::key).collect();
    assert_eq!(entered, ["kept"]);
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_logout_revokes_a_room_that_a_handler_is_entering_for_the_session() {
    let open = |session: Session, Msg(logs_out): Msg<bool>| async move {
        let visit = json!({ "board": "pond", "seconds": 2 });
        let meanwhile = async {
            sleep(Duration::from_secs(1)).await;
            if logs_out {
                session.unbind();
            }
        };
        tokio::join!(session.call::<u32>("Board.open", &visit), meanwhile).0
    };
    let mut cluster = dunlin::TestCluster::new();
    cluster.start("backend", boards()).await.unwrap();
    cluster.start("gate", with_logins(App::for_tests()).route("User.open", open)).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();

    for (logs_out, expected) in [(true, 0), (false, 1)] {
        client.request::<Value>("User.in", ()).await.unwrap();
        assert_eq!(client.request::<u32>("User.open", logs_out).await.is_err(), logs_out);
        sleep(Duration::from_millis(100)).await;
        let members: usize = cluster.node("backend").open_rooms().iter().map(dunlin::Room::count).sum();
        assert_eq!(members, expected);
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_gate_without_the_service_follows_the_order_that_the_host_announces() {
    let mut cluster = dunlin::TestCluster::new();
    cluster.start("backend", boards()).await.unwrap();
    cluster.start("gate", with_logins(App::for_tests())).await.unwrap();
    cluster.settle().await;
    assert_is_ordered_per_room(&cluster.connect("gate").await.unwrap()).await;
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn a_gate_keeps_the_order_of_a_service_when_a_node_without_it_joins() {
    let mut cluster = dunlin::TestCluster::new();
    cluster.start("backend", boards()).await.unwrap();
    cluster.start("gate", with_logins(App::for_tests())).await.unwrap();
    cluster.settle().await;
    let client = cluster.connect("gate").await.unwrap();
    client.request::<Value>("User.in", ()).await.unwrap();
    client.request::<u32>("Board.open", json!({ "board": "pond", "seconds": 0 })).await.unwrap();

    cluster.start("other", with_logins(App::for_tests())).await.unwrap();
    cluster.settle().await;
    client.request::<Value>("User.out", ()).await.unwrap();
    let routes: Vec<_> = std::iter::from_fn(|| client.try_push()).map(|push| push.route).collect();
    assert!(routes.iter().any(|route| *route == "onBoardClosed"), "{routes:?}");
}

#[tokio::test]
async fn an_order_that_cannot_work_fails_at_startup() {
    let cases = [
        (RoomOrder::default(), "no field"),
        (RoomOrder::by_field("board").enters(&["opne"]), "`opne`"),
        (RoomOrder::by_field("board").enters(&["open"]).logout_push("onBoardClosed"), "logout_push"),
    ];
    for (order, problem) in cases {
        let app = App::for_tests().rooms_as("Board", Board::default, |rooms| rooms.order_per_room(order));
        let error = format!("{:?}", app.local().await.err());
        assert!(error.contains(problem), "{error}");
    }
}

#[derive(Default)]
struct Sign(String);

#[service(room, ephemeral, many)]
impl Sign {
    #[request(enter = board)]
    async fn open(&mut self, Msg(visit): Msg<Visit>) -> Result<()> {
        sleep(Duration::from_secs(visit.seconds)).await;
        self.0 = visit.board;
        Ok(())
    }

    #[synced]
    fn text(&self) -> &str {
        &self.0
    }
}

fn signs(field: &str) -> App {
    let order = RoomOrder::by_field(field).enters(&["open"]);
    App::for_tests().rooms_as("Sign", Sign::default, |rooms| rooms.order_per_room(order))
}

#[tokio::test(start_paused = true)]
async fn a_call_that_overtakes_an_announced_call_does_not_take_its_snapshot() {
    let app = signs("board");
    let client = app.connect().await.unwrap();
    let open = async |board: &str, seconds: u64| {
        client.request::<()>("Sign.open", json!({ "board": board, "seconds": seconds })).await.unwrap();
    };
    let announced = async {
        sleep(Duration::from_millis(100)).await;
        client.notify("$member.follow", ()).await.unwrap();
        open("slow", 0).await;
    };
    let overtaking = async {
        sleep(Duration::from_millis(200)).await;
        open("quick", 0).await;
    };
    tokio::join!(open("slow", 2), announced, overtaking);
    sleep(Duration::from_millis(200)).await;
    let patches = std::iter::from_fn(|| client.try_push()).filter(|push| push.route == "$patch");
    let patches: String = patches.map(|push| String::from_utf8_lossy(&push.body).into_owned()).collect();
    assert!(patches.contains("slow") && !patches.contains("quick"), "{patches:?}");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_follows_the_first_sync_because_that_of_the_entry_can_overtake_the_response() {
    let app = signs("board");
    let client = app.connect().await.unwrap();
    let count_patches =
        || std::iter::from_fn(|| client.try_push()).filter(|push| push.route == "$patch").count();
    client.notify("$member.follow", ()).await.unwrap();
    client.request::<()>("Sign.open", json!({ "board": "pond", "seconds": 0 })).await.unwrap();
    sleep(Duration::from_millis(200)).await;
    assert_eq!(count_patches(), 1);

    client.request_raw("Sign.$sync", r#"{"room":"pond"}"#).await.unwrap();
    sleep(Duration::from_millis(200)).await;
    assert_eq!(count_patches(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_misspelled_field_is_logged_when_a_client_enters() {
    let (lines, _guard) = Lines::caught();
    for (field, warnings) in [("board", 0), ("baord", 1)] {
        let app = signs(field);
        let client = app.connect().await.unwrap();
        client.request::<()>("Sign.open", json!({ "board": "pond", "seconds": 0 })).await.unwrap();
        assert_eq!(lines.with("RoomOrder::by_field").len(), warnings, "{field}");
    }
}
