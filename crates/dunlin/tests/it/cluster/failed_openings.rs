//! Rooms that fail to open, and what that says about their node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin::{
    App, Error, FaultKind, Msg, Result, RoomStore, RoomStoreError, RoomToken, State, TestCluster, service,
};
use tokio::time::sleep;

use crate::rooms::stored::{Mood, Shelf, enter, pay, vaults};
use crate::support::Journal;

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

#[service(room, ephemeral)]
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
async fn an_init_that_fails_with_503_runs_on_a_second_node() {
    let (runs, mut cluster) = (Arc::new(AtomicUsize::new(0)), TestCluster::new());
    for name in ["one", "two", "three"] {
        let app = App::for_tests().state(runs.clone()).rooms::<Closed>();
        cluster.start(name, app).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    let ann = cluster.connect("one").await.unwrap();
    for key in 0..5 {
        ann.request::<()>("Closed.enter", key.to_string()).await.unwrap_err();
    }
    assert_eq!(runs.load(Ordering::Relaxed), 10);
}
