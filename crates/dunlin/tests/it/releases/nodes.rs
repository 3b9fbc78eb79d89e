//! Cluster behavior that programs built on `84bf08c` rely on: custom stores, hooks, and which threads run
//! calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin::{
    App, ClusterConfig, Error, FaultKind, Msg, Result, RoomStore, RoomStoreError, RoomToken, State,
    TestCluster, service,
};
use dunlin_registry::MemoryRegistry;
use serde_json::json;
use tokio::time::sleep;

use crate::blockade::{call, client};
use crate::rooms::stored::{Mood, Shelf, enter, pay, vaults};
use crate::support::{Journal, eventually, serve};

/// A store whose keys are numbers, as in a table with a `bigint` column.
#[derive(Clone, Default)]
struct Numbered(Shelf);

impl Numbered {
    fn shelf(&self, key: &str) -> Result<&Shelf, RoomStoreError> {
        key.parse::<i64>().map(|_| &self.0).map_err(RoomStoreError::failed)
    }
}

impl RoomStore for Numbered {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.shelf(key)?.load(service, key, token).await
    }

    async fn save(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        value: Bytes,
    ) -> Result<(), RoomStoreError> {
        self.shelf(key)?.save(service, key, token, value).await
    }

    async fn remove(&self, service: &str, key: &str, token: RoomToken) -> Result<(), RoomStoreError> {
        self.shelf(key)?.remove(service, key, token).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.shelf(key)?.contains(service, key).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_with_typed_keys_is_faulty_only_while_it_fails() {
    let (store, mut cluster) = (Numbered::default(), TestCluster::new());
    cluster.start("one", vaults(store.clone(), &Journal::default())).await.unwrap();
    let faults = async || {
        sleep(Duration::from_secs(30)).await;
        cluster.node("one").faults().iter().map(|fault| fault.kind()).collect::<Vec<_>>()
    };
    assert_eq!(faults().await, []);
    let ann = cluster.connect("one").await.unwrap();
    enter(&ann, "7").await;
    assert_eq!(pay(&ann, 1).await, 1);
    // A client's invalid key says nothing about the store.
    cluster.connect("one").await.unwrap().request::<(u32, usize)>("Vault.enter", "pond").await.unwrap_err();
    assert_eq!(faults().await, []);
    store.0.set(Mood::Fails);
    assert_eq!(faults().await, [FaultKind::RoomStore]);
    store.0.set(Mood::Works);
    assert_eq!(faults().await, []);
}

#[derive(Default)]
struct Closed;

#[service(room)]
impl Closed {
    #[init]
    async fn open(&mut self, State(runs): State<Arc<AtomicUsize>>) -> Result<()> {
        runs.fetch_add(1, Ordering::Relaxed);
        Err(Error::unavailable("closed today"))
    }

    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_init_that_fails_with_503_runs_on_a_second_node_unless_retries_are_off() {
    for (retries, expected) in [(true, 10), (false, 5)] {
        let (runs, mut cluster) = (Arc::new(AtomicUsize::new(0)), TestCluster::new());
        for name in ["one", "two", "three"] {
            let app = App::for_tests().state(runs.clone()).rooms::<Closed>();
            cluster.start(name, app.configure(|gate| gate.retries_opening = retries)).await.unwrap();
        }
        sleep(Duration::from_secs(2)).await;
        let ann = cluster.connect("one").await.unwrap();
        for key in 0..5 {
            ann.request::<()>("Closed.enter", key.to_string()).await.unwrap_err();
        }
        assert_eq!(runs.load(Ordering::Relaxed), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_call_continues_on_a_worker_only_by_its_setting() {
    for is_on_workers in [false, true] {
        let registry = MemoryRegistry::new();
        let config = |name| ClusterConfig::new(name, "127.0.0.1:0").registry(registry.clone());
        let backend = App::for_tests().route("Far.thread", || async {
            tokio::task::yield_now().await;
            Ok(std::thread::current().name().map(str::to_owned))
        });
        let backend = backend.configure(|gate| gate.forwarded_calls_on_workers = is_on_workers);
        let _backend = serve(backend.cluster(config("backend"))).await.0;
        let gate = serve(App::for_tests().cluster(config("gate"))).await.0;
        eventually("a link to the backend", || gate.links().iter().any(|link| link.is_up)).await;
        let thread = call(&mut client(&gate).await, "Far.thread", json!(null)).await;
        assert_eq!(thread != "dunlin-link", is_on_workers, "{thread}");
    }
}
