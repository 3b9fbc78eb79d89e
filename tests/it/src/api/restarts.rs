//! Retries with an idempotency key when no node that knows of the first attempt is left.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin::{App, Error, FileStore, Node, Result, RoomStore, RoomStoreError, RoomToken, SaveId};
use dunlin_api::{Api, ServerApi as _};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tempfile::tempdir;
use tokio::sync::{Mutex, mpsc};

use crate::api::retries::{ID_COUNT, order, order_all, shop};
use crate::api::rig::{Rig, gate, pass};
use crate::http_services::rig::Log;

/// A directory that several servers use, as they would a database.
#[derive(Clone)]
struct Database {
    files: Arc<FileStore>,
    is_down: Arc<AtomicBool>,
    /// Listings wait while a test holds this.
    listing: Arc<Mutex<()>>,
}

impl Database {
    fn open(dir: &Path) -> Self {
        Self {
            files: Arc::new(FileStore::open(dir).unwrap()),
            is_down: Arc::default(),
            listing: Arc::default(),
        }
    }

    fn files(&self) -> Result<&FileStore, RoomStoreError> {
        if self.is_down.load(Ordering::Relaxed) {
            return Err(RoomStoreError::failed("the database is down"));
        }
        Ok(&self.files)
    }
}

impl RoomStore for Database {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.files()?.load(service, key, token).await
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        self.files()?.save_in_order(service, key, id, value).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.files()?.contains(service, key).await
    }

    async fn room_keys(&self, service: &str) -> Result<Vec<String>, RoomStoreError> {
        drop(self.listing.lock().await);
        self.files()?.room_keys(service).await
    }

    fn keeps_revocations(&self) -> bool {
        true
    }
}

/// Starts a single server. Its API is the rig's last.
async fn start(rig: &mut Rig, app: App, store: impl RoomStore) -> Arc<Node> {
    let node = app.server_api().room_store(store).local().await.unwrap();
    rig.apis.push(Api::start(rig.config(), &node).await.unwrap());
    node
}

/// Retries after 503, as a client does. The other server saves its result in the background.
async fn order_until_decided(rig: &Rig, api: usize, id: u32) -> (u16, Value) {
    loop {
        let response = order(rig, api, id).await;
        if response.0 != 503 {
            return response;
        }
    }
}

#[tokio::test]
async fn a_retry_gets_the_first_response_after_the_only_server_restarts() {
    let (orders, dir) = (Arc::default(), tempdir().unwrap());
    let mut rig = Rig::start(&[], gate).await;
    let log = Log::begin();

    for api in 0..3 {
        let node = start(&mut rig, shop(&orders), FileStore::open(dir.path()).unwrap()).await;
        order_all(&rig, api).await;
        node.stop().await;
    }
    assert_eq!(log.lines("may run twice"), [""; 0]);
}

#[tokio::test]
async fn no_command_runs_twice_after_the_only_server_crashes() {
    let (orders, dir) = (Arc::<AtomicU32>::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let mut rig = Rig::start(&[], gate).await;
    let node = start(&mut rig, shop(&orders), database.clone()).await;
    order_all(&rig, 0).await;
    node.abort();

    let _node = start(&mut rig, shop(&orders), database).await;
    // Each claim has saved the response before it.
    let last = ID_COUNT - 1;
    for id in 0..last {
        assert_eq!(order(&rig, 1, id).await, (200, json!(id)));
    }
    assert!(matches!(order(&rig, 1, last).await.0, 200 | 503));
    assert_eq!(orders.load(Ordering::Relaxed), ID_COUNT);
}

#[tokio::test]
async fn a_retry_is_rejected_if_the_only_server_crashed_while_running_the_command() {
    let dir = tempdir().unwrap();
    let database = Database::open(dir.path());
    let (sender, mut runs) = mpsc::channel(2);
    let app = || {
        let sender = sender.clone();
        gate().route("Shop.order", move || {
            sender.try_send(()).unwrap();
            std::future::pending::<Result<u32>>()
        })
    };

    let mut rig = Rig::start(&[], gate).await;
    let connection = Database { is_down: Arc::default(), ..database.clone() };
    let node = start(&mut rig, app(), connection.clone()).await;
    tokio::select! {
        response = order(&rig, 0, 7) => panic!("{response:?}"),
        _ = runs.recv() => node.abort(),
    }
    // The aborted node's tasks share this runtime, and would save the call's timeout.
    connection.is_down.store(true, Ordering::Relaxed);

    let _node = start(&mut rig, app(), database).await;
    assert_eq!(order(&rig, 1, 7).await.0, 503, "the other server may be alive");
    pass(Duration::from_secs(20)).await;
    let (status, body) = order(&rig, 1, 7).await;
    assert_eq!((status, &body["details"]), (409, &json!({ "reason": "outcome_unknown" })), "{body}");
    assert!(runs.is_empty());
}

#[tokio::test]
async fn a_command_that_asked_for_a_retry_runs_after_a_restart() {
    let (orders, dir) = (Arc::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let mut rig = Rig::start(&[], gate).await;
    let closed = gate().route("Shop.order", async || Err::<u32, _>(Error::unavailable("closed")));
    let node = start(&mut rig, closed, database.clone()).await;
    assert_eq!(order(&rig, 0, 0).await.0, 503);
    node.stop().await;

    let _node = start(&mut rig, shop(&orders), database).await;
    order_all(&rig, 1).await;
}

#[tokio::test]
async fn two_servers_that_overlap_in_a_deployment_run_each_command_once() {
    let (orders, dir) = (Arc::<AtomicU32>::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let mut rig = Rig::start(&[], gate).await;
    let _old = start(&mut rig, shop(&orders), database.clone()).await;
    let _new = start(&mut rig, shop(&orders), database).await;

    for id in 0..ID_COUNT {
        let [first, second] = if id % 2 == 0 { [0, 1] } else { [1, 0] };
        assert_eq!(order(&rig, first, id).await, (200, json!(id)));
        assert_eq!(order_until_decided(&rig, second, id).await, (200, json!(id)));
    }
    assert_eq!(orders.load(Ordering::Relaxed), ID_COUNT);

    for id in ID_COUNT..2 * ID_COUNT {
        for (status, body) in join_all([order(&rig, 0, id), order(&rig, 1, id)]).await {
            assert!(status == 503 || (status, &body) == (200, &json!(id)), "{status} {body}");
        }
        assert_eq!(order_until_decided(&rig, 0, id).await, (200, json!(id)));
    }
}

#[tokio::test]
async fn a_retry_gets_the_first_response_after_all_nodes_stop() {
    let (orders, dir) = (Arc::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let app = || shop(&orders).room_store(database.clone());
    let names = ["one", "two", "three"];

    let rig = Rig::start(&names, app).await;
    order_all(&rig, 0).await;
    assert_eq!(database.room_keys("$api").await.unwrap(), [""; 0], "the nodes back each other up");
    join_all(names.map(|name| rig.cluster.node(name).stop())).await;

    let rig = Rig::start(&names, app).await;
    order_all(&rig, 1).await;
}

#[tokio::test]
async fn a_retry_gets_the_first_response_after_one_of_two_nodes_stops_and_the_other_crashes() {
    let (orders, dir) = (Arc::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let app = || shop(&orders).room_store(database.clone());

    let mut rig = Rig::start(&["one", "two"], app).await;
    order_all(&rig, 0).await;
    rig.cluster.stop("one").await;
    pass(Duration::from_secs(1)).await;
    rig.cluster.kill("two");

    let rig = Rig::start(&["three"], app).await;
    order_all(&rig, 0).await;
}

#[tokio::test]
async fn no_command_runs_while_a_new_server_is_still_reading_the_store() {
    let (orders, dir) = (Arc::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let mut rig = Rig::start(&[], gate).await;
    let node = start(&mut rig, shop(&orders), database.clone()).await;
    order_all(&rig, 0).await;
    node.stop().await;

    let slow = database.listing.lock().await;
    let _node = start(&mut rig, shop(&orders), database.clone()).await;
    let (status, body) = order(&rig, 1, 0).await;
    assert_eq!(status, 503, "{body}");

    drop(slow);
    order_all(&rig, 1).await;
}

#[tokio::test]
async fn commands_run_with_a_warning_while_the_store_is_down_and_are_saved_afterward() {
    let (orders, dir) = (Arc::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let mut rig = Rig::start(&[], gate).await;
    let node = start(&mut rig, shop(&orders), database.clone()).await;

    let log = Log::begin();
    database.is_down.store(true, Ordering::Relaxed);
    order_all(&rig, 0).await;
    assert_eq!(log.lines("the store that backs up a command's ID is failing").len(), 1);

    database.is_down.store(false, Ordering::Relaxed);
    node.stop().await;
    let _node = start(&mut rig, shop(&orders), database).await;
    order_all(&rig, 1).await;
}

#[tokio::test]
async fn an_idle_server_removes_its_predecessors_expired_responses_from_the_store() {
    let (orders, dir) = (Arc::default(), tempdir().unwrap());
    let database = Database::open(dir.path());
    let mut rig = Rig::start(&[], gate).await;
    let node = start(&mut rig, shop(&orders), database.clone()).await;
    order_all(&rig, 0).await;
    node.stop().await;
    assert!(!database.room_keys("$api").await.unwrap().is_empty());

    let _node = start(&mut rig, shop(&orders), database.clone()).await;
    for _ in 0..8 {
        pass(Duration::from_secs(60)).await;
    }
    assert_eq!(database.room_keys("$api").await.unwrap(), [""; 0]);
    assert_eq!(order(&rig, 1, 0).await, (200, json!(ID_COUNT)));
}
