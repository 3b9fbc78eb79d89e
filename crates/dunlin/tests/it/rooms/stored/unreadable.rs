//! Releases that can't read their rooms, without a declared version. The simulation's `rollout/` cells cross
//! these mistakes with each kind of room and deployment.

use std::time::Duration;

use dunlin::{App, FaultKind, Msg, Result, Room, State, TestCluster, service};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::Ledger;
use crate::logs::Lines;
use crate::rooms::{because, rejected};

const HOUR: Duration = Duration::from_secs(3_600);
/// Time for reports to reach all nodes.
const SETTLED: Duration = Duration::from_secs(3);

#[derive(Default, Serialize, Deserialize)]
struct Turn {
    number: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct Seat {
    seat: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct TextTurn {
    number: String,
}

macro_rules! release {
    ($name:ident { $($field:ident)? }, $method:tt, $payload:ident) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name {
            moves: u32,
            $($field: u32,)?
        }

        #[service(room, name = "Match")]
        impl $name {
            #[request(enter)]
            async fn play(&mut self, room: Room, idle: State<Duration>, Msg(key): Msg<String>) -> Result<u32> {
                room.set_idle(*idle.0);
                let route = concat!("Match.", $method);
                match key.as_str() {
                    "deadline" => _ = room.set_deadline("turn", HOUR, route, &$payload::default())?,
                    "timer" => room.later(HOUR, route, &$payload::default())?,
                    "typo" => room.later(HOUR, "Match.missing", &())?,
                    _ => {}
                }
                self.moves += 1;
                Ok(self.moves)
            }

            #[request(to)]
            async fn look(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
                Ok(self.moves)
            }

            #[request(internal, name = $method)]
            async fn time_out(&mut self, Msg(_payload): Msg<$payload>) -> Result<()> {
                Ok(())
            }
        }

        impl $name {
            fn app() -> App {
                App::for_tests().configure(|gate| gate.checks_rooms = true).rooms::<Self>()
            }
        }
    };
}

release!(Old {}, "forfeit", Turn);
release!(NewField { bonus }, "forfeit", Turn);
release!(NewRoute {}, "resign", Turn);
release!(NewPayload {}, "forfeit", Seat);
release!(NewPayloadType {}, "forfeit", TextTurn);

struct Site {
    cluster: TestCluster,
    ledger: Option<Ledger>,
}

impl Site {
    /// Starts the node `old`, and makes one move in the room `key`.
    async fn new(ledger: Option<Ledger>, key: &str) -> Self {
        let mut site = Self { cluster: TestCluster::new(), ledger };
        assert!(site.start("old", Old::app()).await);
        assert_eq!(site.play("old", key).await, 1);
        site
    }

    /// Starts a node, and returns whether it is ready.
    async fn start(&mut self, name: &str, mut app: App) -> bool {
        if let Some(ledger) = &self.ledger {
            app = app.room_store(ledger.clone());
        }
        // `start` waits a minute for a node that never joins, and rooms without a store must outlast that.
        let idle = if self.ledger.is_some() { Duration::from_secs(30) } else { HOUR };
        self.cluster.start(name, app.state(idle)).await.unwrap();
        let was_ready = self.is_ready(name);
        sleep(SETTLED).await;
        assert!(!was_ready || self.is_ready(name), "{name} was ready before its check");
        self.is_ready(name)
    }

    fn is_ready(&self, name: &str) -> bool {
        self.cluster.node(name).check_state().is_ok()
    }

    async fn play(&self, name: &str, key: &str) -> u32 {
        self.cluster.node(name).cluster().call("Match.play", key).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_cannot_read_a_running_room_is_never_ready_and_logs_what_does_not_fit() {
    for (app, key, cause) in [
        (NewField::app(), "plain", "missing field `bonus`"),
        (NewRoute::app(), "deadline", "`Match.forfeit` cannot run"),
        (NewPayload::app(), "timer", "missing field `seat`"),
        (NewPayloadType::app(), "deadline", "field `number`: invalid type"),
    ] {
        let (lines, _guard) = Lines::caught();
        let mut site = Site::new(None, key).await;
        assert!(!site.start("new", app).await && site.is_ready("old"));
        assert_eq!(site.cluster.node("new").faults()[0].kind(), FaultKind::RoomVersion);
        let logged = lines.with("this release cannot read");
        let is_helpful = |line: &String| line.contains(r#"service="Match""#) && line.contains(cause);
        assert!(logged.len() == 1 && logged.iter().all(is_helpful), "{logged:?}");
        site.cluster.stop("new").await;
        assert!(site.start("back", Old::app()).await);
        site.cluster.stop("old").await;
        assert_eq!(site.play("back", key).await, 2);
    }
}

/// Has all that `Old` has, and a field that no room has used yet.
#[derive(Default, Serialize, Deserialize)]
struct WithPrize {
    moves: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    prize: Option<u32>,
}

#[service(room, name = "Match")]
impl WithPrize {
    #[request(enter)]
    async fn play(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.moves += 1;
        Ok(self.moves)
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_halts_for_a_field_that_rooms_could_start_to_use_after_the_check() {
    let (lines, _guard) = Lines::caught();
    let mut site = Site::new(None, "plain").await;
    let new = App::for_tests().configure(|gate| gate.checks_rooms = true).rooms::<WithPrize>();
    assert!(site.start("new", new).await);
    site.cluster.stop("old").await;

    assert!(!site.start("back", Old::app()).await);
    assert_eq!(lines.with("this release lacks `prize`").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_route_that_one_of_many_rooms_has_scheduled_halts_the_rollout_even_after_that_room_ends() {
    let mut site = Site::new(None, "timer").await;
    for key in 0..600 {
        site.play("old", &key.to_string()).await;
    }
    assert!(!site.start("new", NewRoute::app()).await);
    assert!(site.cluster.node("old").end_room("Match", "timer").await.unwrap());
    sleep(SETTLED).await;
    assert!(!site.is_ready("new"));
}

#[tokio::test(start_paused = true)]
async fn a_room_that_is_only_in_the_store_halts_the_rollout_until_the_old_nodes_are_gone() {
    let mut site = Site { cluster: TestCluster::new(), ledger: Some(Ledger::default()) };
    let stored =
        App::for_tests().rooms_as("Match", Old::default, |rooms| rooms.saved(Duration::from_secs(10)));
    assert!(site.start("old", stored).await);
    assert_eq!(site.play("old", "plain").await, 1);
    sleep(Duration::from_secs(35)).await;
    assert!(site.cluster.node("old").open_rooms().is_empty());
    assert!(!site.start("one", NewField::app()).await && !site.start("two", NewField::app()).await);
    site.cluster.stop("old").await;
    sleep(2 * SETTLED).await;
    assert_eq!(["one", "two"].map(|name| site.cluster.node(name).unfit_reason()), [None, None]);
}

#[tokio::test(start_paused = true)]
async fn rooms_that_were_already_broken_keep_no_node_from_being_ready() {
    let ledger = Ledger::default();
    ledger.set_text("damaged", "{}");
    let mut site = Site::new(Some(ledger), "typo").await;
    assert!(site.start("new", Old::app()).await);
    let client = site.cluster.connect("new").await.unwrap();
    for _ in 0..4 {
        assert_eq!(rejected(&client, "Match.play", "damaged").await, because(503, "not_loaded"));
        sleep(SETTLED).await;
        assert!(["old", "new"].iter().all(|name| site.cluster.node(name).faults().is_empty()));
    }
    site.cluster.stop("old").await;
    assert_eq!(site.play("new", "typo").await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_joined_without_the_check_does_not_let_others_of_its_release_start() {
    let mut site = Site::new(None, "deadline").await;
    assert!(site.start("forced", NewRoute::app().configure(|gate| gate.checks_rooms = false)).await);
    assert!(!site.start("new", NewRoute::app()).await);
    assert!(site.start("back", Old::app()).await);
}

#[tokio::test(start_paused = true)]
async fn a_client_cannot_request_samples() {
    let mut site = Site::new(None, "plain").await;
    assert!(site.start("gate", App::for_tests()).await);
    for name in ["old", "gate"] {
        let client = site.cluster.connect(name).await.unwrap();
        assert_eq!(
            rejected(&client, "$room.samples", serde_json::json!({ "service": "Match" })).await.0,
            404
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_room_stays_stored_until_an_operator_ends_it() {
    for (app, cause) in
        [(NewField::app(), "bonus"), (NewRoute::app(), "forfeit"), (NewPayload::app(), "seat")]
    {
        let ledger = Ledger::default();
        Site::new(Some(ledger.clone()), "deadline").await.cluster.stop("old").await;
        let (app, stored) = (app.state(HOUR).room_store(ledger.clone()), ledger.text("deadline"));
        let (node, client) = (app.local().await.unwrap(), app.connect().await.unwrap());
        assert_eq!(rejected(&client, "Match.look", "deadline").await, because(503, "not_loaded"));
        let rooms = node.unreadable_rooms().await;
        assert!(
            matches!(&*rooms, [room] if room.key == "deadline" && room.error.contains(cause)),
            "{rooms:?}"
        );
        assert_eq!(ledger.text("deadline"), stored);

        assert!(node.end_room("Match", "deadline").await.unwrap());
        assert!(node.unreadable_rooms().await.is_empty());
        // This response releases the players of a match.
        assert_eq!(rejected(&client, "Match.look", "deadline").await, because(404, "no_room"));
        assert_eq!(client.request::<u32>("Match.play", "deadline").await.unwrap(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_another_node_has_loaded_since_is_neither_listed_nor_deleted() {
    for lists_first in [false, true] {
        let ledger = Ledger::default();
        let mut site = Site::new(Some(ledger.clone()), "plain").await;
        site.cluster.stop("old").await;
        let new = NewField::app().state(HOUR).room_store(ledger.clone());
        let (node, client) = (new.local().await.unwrap(), new.connect().await.unwrap());
        assert_eq!(rejected(&client, "Match.look", "plain").await, because(503, "not_loaded"));
        assert!(site.start("back", Old::app()).await);
        assert_eq!(site.play("back", "plain").await, 2);
        assert!(!lists_first || node.unreadable_rooms().await.is_empty());
        assert!(!node.end_room("Match", "plain").await.unwrap());
        assert!(ledger.text("plain").is_some());
    }
}
