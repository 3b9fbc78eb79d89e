//! A node that starts on a copy of the registry, as staging does on a dump of the production database.

use std::time::Duration;

use dunlin::{App, ClusterConfig};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use tokio::time::sleep;

use crate::observation::Observation;
use crate::trace;

const ROUTE: &str = "Production.reach";

/// Adds the route that only this node calls.
pub(crate) fn add_to(app: App) -> App {
    app.route(ROUTE, || async {
        trace::observe(Observation::Intrusion);
        Ok(())
    })
}

/// Calls all nodes that the copy lists, for some seconds.
pub(crate) async fn run(network: MemoryNetwork, copy: MemoryRegistry) {
    let config = ClusterConfig::new("staging", network.addr_of("staging")).network(network).registry(copy);
    let app = App::new().cluster(config);
    let node = app.local().await.expect("a node with a registry of its own starts");
    for _ in 0..10 {
        node.cluster().call_all::<()>(ROUTE, &()).await.ok();
        sleep(Duration::from_millis(500)).await;
    }
}
