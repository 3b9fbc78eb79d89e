//! Rooms that are larger than a link's buffer move, are saved and are sampled, while other calls continue.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::{
    App, FaultKind, FileStore, Msg, Node, Result, Room, RoomStore, RoomStoreError, RoomToken, SaveId, State,
    TestCluster, service,
};
use serde::{Deserialize, Serialize, Serializer};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::rooms::stored::Ledger;
use crate::support::serve;

/// More than a link buffers.
const LARGE_MIB: usize = 17;
const HOUR: Duration = Duration::from_secs(3_600);
/// Only catches a hang.
const PATIENCE: Duration = Duration::from_secs(60);

/// Runs a function whenever its room has been serialized up to here.
#[derive(Clone, Default, Deserialize)]
#[serde(from = "()")]
struct Hook(Option<Arc<dyn Fn() + Send + Sync>>);

impl From<()> for Hook {
    fn from((): ()) -> Self {
        Self(None)
    }
}

impl Serialize for Hook {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        if let Some(hook) = &self.0 {
            hook();
        }
        serializer.serialize_unit()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Replay {
    entries: Vec<String>,
    hook: Hook,
}

/// One MiB, which differs from the other entries throughout.
fn entry(index: usize) -> String {
    format!("{index:08}").repeat(1 << 17)
}

#[service(room)]
impl Replay {
    #[after_init]
    async fn stay(&mut self, room: Room) {
        room.set_idle(HOUR);
    }

    #[request(internal, open)]
    async fn fill(&mut self, State(hook): State<Hook>, Msg(mib): Msg<usize>) -> Result<()> {
        self.entries = (0..mib).map(entry).collect();
        self.hook = Hook::clone(&hook);
        Ok(())
    }

    /// Counts the entries that are intact.
    #[request(internal, open)]
    async fn count(&mut self) -> Result<usize> {
        Ok(self.entries.iter().enumerate().filter(|(index, own)| **own == entry(*index)).count())
    }
}

/// A release that has renamed a field.
#[derive(Default, Serialize, Deserialize)]
struct Renamed {
    inputs: Vec<String>,
    hook: Hook,
}

#[service(room, name = "Replay")]
impl Renamed {
    #[request(internal, open)]
    async fn count(&mut self) -> Result<usize> {
        Ok(self.inputs.len())
    }
}

fn host(hook: Hook) -> App {
    App::for_tests().rooms::<Replay>().state(hook).configure(|gate| gate.stop_timeout = PATIENCE)
}

async fn fill(node: &Node, key: &str, mib: usize) {
    node.rooms().room(key).call::<()>("Replay.fill", &mib).await.unwrap();
}

async fn count(node: &Node, key: &str) -> usize {
    node.rooms().room(key).call("Replay.count", &()).await.unwrap()
}

/// The node `old` has rooms, and is about to be replaced by `new`.
struct Deployment {
    cluster: TestCluster,
    packed: Arc<Notify>,
}

impl Deployment {
    async fn with_rooms(keys: &[&str], mib: usize) -> Self {
        let packed = Arc::new(Notify::new());
        let signal = packed.clone();
        let hook = Hook(Some(Arc::new(move || signal.notify_waiters())));

        let mut cluster = TestCluster::new();
        cluster.start("old", host(hook)).await.unwrap();
        for key in keys {
            fill(cluster.node("old"), key, mib).await;
        }
        let new = host(Hook::default()).route("Neighbor.ping", || async { Ok(()) });
        cluster.start("new", new).await.unwrap();
        Self { cluster, packed }
    }

    /// Stops `old` without a loss, and runs `work` once its first room is on its way.
    async fn stop_during<T>(&self, work: impl Future<Output = T>) -> T {
        let packed = self.packed.notified();
        let working = async {
            packed.await;
            work.await
        };
        let (losses, output) = tokio::join!(self.cluster.node("old").stop(), working);
        assert_eq!(losses.to_string(), "nothing was lost");
        output
    }

    /// Makes a call on the link that carries the rooms.
    async fn ping(&self) {
        self.cluster.node("old").cluster().call::<()>("Neighbor.ping", &()).await.unwrap();
    }

    fn arrived_count(&self) -> usize {
        self.cluster.node("new").open_rooms().len()
    }
}

async fn assert_calls_pass_a_move(keys: &[&str], mib: usize) {
    let deployment = Deployment::with_rooms(keys, mib).await;
    let pinging = async {
        let mut calls = 0;
        while deployment.arrived_count() < keys.len() {
            deployment.ping().await;
            calls += 1;
        }
        calls
    };

    // A call waits for at most 2 MiB of pieces, and as many can follow it before its response arrives.
    let calls = deployment.stop_during(pinging).await;
    assert!(calls >= keys.len() * mib / 4, "only {calls} calls completed during the move");
    for key in keys {
        assert_eq!(count(deployment.cluster.node("new"), key).await, mib);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_on_the_same_link_keep_completing_while_a_large_room_moves() {
    assert_calls_pass_a_move(&["a"], LARGE_MIB).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn several_rooms_of_64_mib_move_at_once_and_overflow_no_link() {
    assert_calls_pass_a_move(&["a", "b"], 64).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_large_room_stays_whole_if_its_link_fails_during_the_move() {
    // The link resumes after the first outage, and is lost in the second.
    for outage in [Duration::ZERO, Duration::from_secs(3)] {
        let deployment = Deployment::with_rooms(&["a"], LARGE_MIB).await;
        let cluster = &deployment.cluster;
        let failing = async {
            deployment.ping().await;
            deployment.ping().await;
            cluster.cut("old", "new");
            cluster.reset("old", "new");

            sleep(outage).await;
            assert_eq!(deployment.arrived_count(), 0);
            cluster.heal();
        };

        deployment.stop_during(failing).await;
        assert_eq!(count(cluster.node("new"), "a").await, LARGE_MIB);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_large_room_halts_only_a_release_that_cannot_read_it() {
    let checking = |app: App| app.configure(|gate| gate.checks_rooms = true);
    let mut cluster = TestCluster::new();
    cluster.start("old", host(Hook::default())).await.unwrap();
    // No frame can have this size.
    fill(cluster.node("old"), "a", 21).await;

    cluster.start("renamed", checking(App::for_tests().rooms::<Renamed>())).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(cluster.node("renamed").faults()[0].kind(), FaultKind::RoomVersion);
    cluster.stop("renamed").await;

    cluster.start("same", checking(host(Hook::default()))).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert!(cluster.node("same").check_state().is_ok());
}

#[tokio::test]
#[ignore = "slow: runs in CI"]
async fn a_large_room_is_saved_in_a_file_and_loaded_while_its_only_thread_serves_other_rooms() {
    let dir = tempfile::tempdir().unwrap();
    let start = async |hook: Hook| {
        let app = host(hook).room_store(FileStore::open(dir.path()).unwrap());
        let app = app.configure(|gate| {
            gate.room_threads = 1;
            gate.request_timeout = PATIENCE;
        });
        serve(app).await.0
    };

    // The hook blocks its save until `release` is dropped.
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let saving = Arc::new(Notify::new());
    let signal = saving.clone();
    let node = start(Hook(Some(Arc::new(move || {
        signal.notify_one();
        released.lock().unwrap().recv().ok();
    }))))
    .await;

    fill(&node, "a", LARGE_MIB).await;
    timeout(PATIENCE, saving.notified()).await.unwrap();
    assert_eq!(count(&node, "neighbor").await, 0);
    drop(release);
    assert_eq!(node.stop().await.to_string(), "nothing was lost");
    drop(node);

    assert_eq!(count(&start(Hook::default()).await, "a").await, LARGE_MIB);
}

/// A store that takes longer for a value than a small room may, and than a key's owner waits.
#[derive(Clone, Default)]
struct Distant(Ledger);

impl Distant {
    const TIME: Duration = Duration::from_secs(6);
}

impl RoomStore for Distant {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        let value = self.0.load(service, key, token).await?;
        if value.is_some() {
            sleep(Self::TIME).await;
        }
        Ok(value)
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        sleep(Self::TIME).await;
        self.0.save_in_order(service, key, id, value).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.0.contains(service, key).await
    }

    async fn stored_len(&self, _: &str, key: &str) -> Result<Option<usize>, RoomStoreError> {
        Ok(self.0.text(key).map(|text| text.len()))
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_room_gets_more_time_for_its_last_save_and_its_load() {
    let store = Distant::default();
    let app = || host(Hook::default()).room_store(store.clone());
    let mut cluster = TestCluster::new();
    cluster.start("old", app()).await.unwrap();
    fill(cluster.node("old"), "a", LARGE_MIB).await;
    assert_eq!(cluster.node("old").stop().await.to_string(), "nothing was lost");
    cluster.kill("old");

    cluster.start("new", app()).await.unwrap();
    assert_eq!(count(cluster.node("new"), "a").await, LARGE_MIB);
}
