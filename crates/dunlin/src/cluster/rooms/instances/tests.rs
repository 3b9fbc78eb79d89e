//! A session enters a newer instance of its room, while the older one on the node `one` still pushes.
//!
//! The tests hand the session's gate the newer instance's address, as its host `two` would.

use std::sync::Arc;
use std::time::Duration;

use dunlin_cluster_proto::frame::RoomState;
use dunlin_cluster_proto::rooms::{RoomToken, token_bytes};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::cluster::ClusterHub;
use crate::room::with_session_rooms;
use crate::{App, LocalClient, Msg, Result, Room, Session, State, TestCluster, service};

const MOMENT: Duration = Duration::from_millis(100);

/// The room that was entered last, and its node's copy of the member.
#[derive(Clone, Default)]
struct Entered(Arc<Mutex<Option<(Room, Session)>>>);

#[derive(Default, Serialize, Deserialize)]
struct Topic;

#[service(room, many)]
impl Topic {
    #[request(enter)]
    async fn join(
        &mut self,
        room: Room,
        session: Session,
        State(entered): State<Entered>,
        Msg(_key): Msg<String>,
    ) -> Result<()> {
        *entered.0.lock() = Some((room, session));
        Ok(())
    }

    #[request(internal)]
    async fn greet(&mut self, room: Room) -> Result<()> {
        for member in room.members() {
            member.push_raw("onGreeting", "{}")?;
        }
        Ok(())
    }
}

struct Scene {
    cluster: TestCluster,
    gate: &'static str,
    client: LocalClient,
    entered: Entered,
    /// The older instance.
    room: Room,
    member: Session,
}

impl Scene {
    /// Connects a client to `gate`, and enters the room `pond`.
    async fn new(gate: &'static str) -> Self {
        let entered = Entered::default();
        let mut cluster = TestCluster::new();
        cluster.start("one", App::for_tests().rooms::<Topic>().state(entered.clone())).await.unwrap();
        cluster.start("two", App::for_tests().route("Two.ping", || async { Ok(()) })).await.unwrap();
        cluster.start("gate", App::for_tests()).await.unwrap();

        let client = cluster.connect(gate).await.unwrap();
        client.request::<()>("Two.ping", ()).await.unwrap();
        client.request::<()>("Topic.join", "pond").await.unwrap();
        let (room, member) = entered.0.lock().clone().unwrap();
        Self { cluster, gate, client, entered, room, member }
    }

    /// Reports to the gate that the member has entered an instance of `pond` on `host`.
    fn report_entry(&self, host: &str, token: RoomToken, call: u64) {
        let hub = ClusterHub::of(self.cluster.node(self.gate).shared()).unwrap();
        let peer = hub.mesh.links.peer(self.cluster.node(host).cluster_id().unwrap()).unwrap();
        let state = RoomState {
            service: "Topic".to_owned(),
            key: "pond".to_owned(),
            token: token_bytes(token),
            session: self.member.id().get(),
            keeps_others: true,
            call,
            ..RoomState::default()
        };
        hub.rooms.handle_room_state(&peer, &state);
    }

    fn enter_newer_instance(&self) {
        self.report_entry("two", RoomToken::new(self.room.token().view() + 1, 0), 0);
    }

    /// Heals the cluster, and returns the routes of the pushes that the client then has.
    async fn received(&self) -> Vec<String> {
        self.cluster.heal();
        sleep(MOMENT).await;
        let routes = std::iter::from_fn(|| self.client.try_push()).map(|push| push.route);
        routes.filter(|route| route != "$room.opened").collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_link_delivers_all_pushes_except_those_of_a_superseded_room() {
    let scene = Scene::new("gate").await;
    scene.client.request::<()>("Topic.join", "lake").await.unwrap();
    let (lake, _) = scene.entered.0.lock().clone().unwrap();

    scene.cluster.cut_one_way("one", "gate");
    scene.room.broadcast_raw("onPond", "{}").unwrap();
    scene.cluster.node("one").rooms().room("pond").call::<()>("Topic.greet", &()).await.unwrap();
    lake.broadcast_raw("onLake", "{}").unwrap();
    scene.member.push_raw("onNote", "{}").unwrap();
    scene.enter_newer_instance();

    assert_eq!(scene.received().await, ["onLake", "onNote"]);
    assert_eq!(scene.room.count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_superseded_room_stays_silent_if_the_session_had_begun_to_leave_it() {
    let scene = Scene::new("gate").await;
    scene.cluster.cut("one", "gate");
    scene.room.broadcast_raw("onPond", "{}").unwrap();

    // A reloaded page leaves its channels in this way.
    let hub = ClusterHub::of(scene.cluster.node("gate").shared()).unwrap();
    let session = hub.mesh.copied.get(scene.member.id()).unwrap();
    for membership in with_session_rooms(&session, |rooms| rooms.leave_where(|_| true)).unwrap() {
        membership.leave(&session);
    }
    scene.enter_newer_instance();

    scene.member.push_raw("onNote", "{}").unwrap();
    assert_eq!(scene.received().await, ["onNote"]);
}

#[tokio::test(start_paused = true)]
async fn a_session_leaves_a_superseded_room_on_its_own_gate() {
    let scene = Scene::new("one").await;
    scene.room.broadcast_raw("onBefore", "{}").unwrap();
    scene.enter_newer_instance();
    scene.room.broadcast_raw("onAfter", "{}").unwrap();

    assert_eq!(scene.received().await, ["onBefore"]);
    assert_eq!(scene.room.count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_late_entry_into_a_superseded_room_is_undone_and_reported() {
    let scene = Scene::new("gate").await;
    scene.cluster.cut("one", "gate");
    scene.enter_newer_instance();

    // The gate no longer waits for this call.
    scene.report_entry("one", scene.room.token(), u64::MAX);
    scene.room.broadcast_raw("onPond", "{}").unwrap();
    assert_eq!(scene.received().await, ["$room.lost"]);
}
