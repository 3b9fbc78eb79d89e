//! A node whose direct connection hangs uses the registry through another one.

use tokio::task::JoinHandle;

use super::*;
use crate::memory::MemoryRegistry;
use crate::registry::RegistryExt as _;
use crate::store::StoreError;

const PATIENCE: Duration = Duration::from_secs(1);

/// A connection whose requests hang while it is down.
#[derive(Debug)]
struct Connection(MemoryRegistry, watch::Receiver<bool>);

impl Connection {
    async fn reach(&self) -> &MemoryRegistry {
        self.1.clone().wait_for(|is_up| *is_up).await.unwrap();
        &self.0
    }
}

impl Registry for Connection {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(async { self.reach().await.execute(operation).await })
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move { self.reach().await.range(range, limit, consistency).await })
    }

    fn watch(&self, range: KeyRange, from: Revision) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(async move { self.reach().await.watch(range, from).await })
    }
}

impl Relay for RelayedRegistry {
    fn name(&self) -> &'static str {
        "other"
    }

    fn send(&self, request: Bytes, time: Duration) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move { timeout(time, self.serve(request)).await.ok()? })
    }
}

struct Node {
    registry: RelayedRegistry,
    is_up: watch::Sender<bool>,
    _routing: JoinHandle<()>,
}

fn node(store: &MemoryRegistry, relays: &[&Node]) -> Node {
    let (is_up, connection) = watch::channel(true);
    let registry = RelayedRegistry::new(Arc::new(Connection(store.clone(), connection)), PATIENCE);
    let relays: Vec<Arc<dyn Relay>> =
        relays.iter().map(|node| Arc::new(node.registry.clone()) as _).collect();
    let routed = registry.clone();
    let routing = tokio::spawn(async move { routed.keep_route(|| relays.clone()).await });
    Node { registry, is_up, _routing: routing }
}

#[tokio::test(start_paused = true)]
async fn writes_reads_errors_and_watches_pass_through_a_relay_until_the_connection_is_back() {
    let store = MemoryRegistry::new();
    let other = node(&store, &[]);
    let Node { registry, is_up, .. } = node(&store, &[&other]);
    let mut direct_watch = registry.watch(KeyRange::all(), 0).await.unwrap();
    is_up.send_replace(false);
    assert_eq!(registry.put("lost", "", 0).await, Err(RegistryError::TimedOut));
    assert_eq!(direct_watch.next().await, Err(RegistryError::TimedOut));

    let mut watch = registry.watch(KeyRange::all(), 0).await.unwrap();
    let late_put = async {
        sleep(5 * PATIENCE).await;
        registry.put("key", "value", 0).await.unwrap();
    };
    assert_eq!(tokio::join!(watch.next(), late_put).0.unwrap().entry.key, "key");
    assert_eq!(registry.get("key", Consistency::Linearizable).await.unwrap().unwrap().value, "value");
    assert_eq!(registry.keep_alive(7).await, Err(StoreError::LeaseUnknown { lease: 7 }.into()));

    is_up.send_replace(true);
    assert_eq!(watch.next().await, Err(RegistryError::TimedOut));
    assert!(registry.relay().is_none());
    assert_eq!(store.get("lost", Consistency::Linearizable).await, Ok(None), "it was not retried");
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_fails_is_replaced() {
    let store = MemoryRegistry::new();
    let (first, second) = (node(&store, &[]), node(&store, &[]));
    let late = node(&store, &[&first, &second]);
    for down in [&second, &first] {
        for node in [&first, &second] {
            node.is_up.send_replace(!std::ptr::eq(node, down));
        }
        late.is_up.send_replace(false);
        sleep(2 * PATIENCE).await;
        late.registry.put("key", "", 0).await.ok();
        sleep(2 * PATIENCE).await;
        late.registry.put("key", "", 0).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_that_ends_for_all_nodes_at_once_abandons_no_request() {
    let store = MemoryRegistry::new();
    let other = node(&store, &[]);
    let own = node(&store, &[&other]);
    let set_all = |is_up| [&own, &other].map(|node| node.is_up.send_replace(is_up));
    set_all(false);
    let ending = async {
        sleep(3 * PATIENCE).await;
        set_all(true);
    };
    tokio::join!(own.registry.put("key", "", 0), ending).0.unwrap();
    sleep(PATIENCE).await;
    assert!(own.registry.relay().is_none());
}
