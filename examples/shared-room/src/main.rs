//! Spreads rooms across two backends. This process runs both backends and two gates, which talk to each other
//! over loopback sockets.
//!
//! Clients on either gate can enter any room. The service is in `rooms.rs`, and its tests show what happens
//! when a backend crashes.

mod rooms;

use std::error::Error;
use std::io::{Write as _, stdout};

use dunlin::{App, ClusterConfig, Node};
use dunlin_registry::MemoryRegistry;

/// Starts a cluster node on a free port.
async fn start(app: App, name: &str, registry: &MemoryRegistry) -> Result<Node, Box<dyn Error>> {
    // All nodes run in this process, so they can share an in-memory registry. Across machines, you would use
    // voters instead.
    let config = ClusterConfig::new(name, "127.0.0.1:0").registry(registry.clone());
    Ok(app.cluster(config).start().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let registry = MemoryRegistry::new();
    let backends = [
        start(rooms::backend(), "rooms-1", &registry).await?,
        start(rooms::backend(), "rooms-2", &registry).await?,
    ];
    let one = start(rooms::gate().listen("127.0.0.1:3251"), "gate-1", &registry).await?;
    let two = start(rooms::gate().listen("127.0.0.1:3252"), "gate-2", &registry).await?;
    writeln!(stdout(), "enter a room at ws://127.0.0.1:3251 or ws://127.0.0.1:3252, Ctrl-C ends")?;
    tokio::signal::ctrl_c().await?;

    // Stop the gates first, so the backends can still respond to their clients' pending requests.
    for node in [&one, &two].into_iter().chain(&backends) {
        node.stop().await;
    }
    Ok(())
}
