//! Other nodes can see the record of a node before the node has finished joining.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin::{App, Cluster, ClusterConfig, service};
use dunlin_links::MemoryNetwork;
use dunlin_registry::store::{Answered, KeyRange, Operation, RangeAnswer};
use dunlin_registry::{Consistency, MemoryRegistry, Registry, RegistryError, Watch};
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};

/// A registry that writes at once, and confirms that half a second later.
#[derive(Debug)]
struct SlowToConfirm(MemoryRegistry);

impl Registry for SlowToConfirm {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(async move {
            let response = self.0.execute(operation).await;
            sleep(Duration::from_millis(500)).await;
            response
        })
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        self.0.range(range, limit, consistency)
    }

    fn watch(&self, range: KeyRange, from_revision: u64) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        self.0.watch(range, from_revision)
    }
}

struct Clock;

#[service(client)]
impl Clock {
    #[request]
    async fn hour(&self) -> dunlin::Result<u32> {
        Ok(12)
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_runs_while_its_node_joins_can_call_other_nodes() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let config = |name| ClusterConfig::new(name, network.addr_of(name)).network(network.clone());
    let gate = App::for_tests().service(Clock).cluster(config("gate").registry(registry.clone()));
    let client = gate.connect().await.unwrap();

    let has_joined = Arc::new(AtomicBool::new(false));
    let seen = has_joined.clone();
    let late = App::for_tests().cluster(config("late").registry(SlowToConfirm(registry)));
    let late = late.route("Tower.ring", move |cluster: Cluster| {
        let had_joined = seen.load(Ordering::Relaxed);
        async move { Ok((had_joined, ClockClient::hour(&cluster).await.map_err(|error| error.to_string()))) }
    });
    let joining = async {
        late.local().await.unwrap();
        has_joined.store(true, Ordering::Relaxed);
    };
    let first_response = async {
        // Calls fail until the gate sees that the node is up.
        loop {
            match client.request::<(bool, Result<u32, String>)>("Tower.ring", ()).await {
                Ok(response) => break response,
                Err(_) => sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let ((), response) = tokio::join!(joining, timeout(Duration::from_secs(10), first_response));
    assert_eq!(response.unwrap(), (false, Ok(12)));
}
