//! Rooms during a registry rollback, as after a database failover to a lagging standby.

use std::sync::Arc;
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::{App, ClusterConfig, LocalClient, Msg, Node, Result, service};
use dunlin_links::MemoryNetwork;
use dunlin_registry::LogRegistry;
use dunlin_registry::shared_log::{Entry, MemoryLog, Page, Position, SharedLog, SharedLogError};
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::sleep;

const ROOMS: usize = 8;

#[derive(Default)]
struct Counter(u32);

#[service(room, ephemeral, many, idle = "1h")]
impl Counter {
    #[request(enter)]
    async fn add(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.0 += 1;
        Ok(self.0)
    }
}

/// A node's connection to the log. Its exchanges block while it is frozen.
#[derive(Debug, Clone, Default)]
struct Link {
    log: MemoryLog,
    is_frozen: watch::Sender<bool>,
}

impl SharedLog for Link {
    fn exchange(
        &self,
        after: Position,
        entries: Vec<Entry>,
    ) -> BoxFuture<'_, Result<Option<Page>, SharedLogError>> {
        Box::pin(async move {
            self.is_frozen.subscribe().wait_for(|is_frozen| !is_frozen).await.unwrap();
            self.log.exchange(after, entries).await
        })
    }

    fn load_image(&self) -> BoxFuture<'_, Result<Option<(Position, Bytes)>, SharedLogError>> {
        self.log.load_image()
    }

    fn save_image(&self, at: Position, image: Bytes) -> BoxFuture<'_, Result<(), SharedLogError>> {
        self.log.save_image(at, image)
    }
}

#[derive(Default)]
struct World {
    network: MemoryNetwork,
    log: MemoryLog,
}

impl World {
    async fn start(&self, name: &str) -> (Arc<Node>, LocalClient, Link) {
        let link = Link { log: self.log.clone(), ..Link::default() };
        let config = ClusterConfig::new(name, self.network.addr_of(name))
            .registry(LogRegistry::new(link.clone()))
            .network(self.network.clone());
        let app = App::for_tests().rooms::<Counter>().cluster(config);
        let started = (app.local().await.unwrap(), app.connect().await.unwrap(), link);
        sleep(Duration::from_secs(2)).await;
        started
    }
}

/// The count of each room; `None` after an error.
async fn add(client: &LocalClient) -> Vec<Option<u32>> {
    let mut counts = Vec::new();
    for key in 0..ROOMS {
        counts.push(client.request("Counter.add", key.to_string()).await.ok());
    }
    counts
}

#[tokio::test(start_paused = true)]
async fn rooms_outlast_a_registry_that_lacks_their_node_and_lists_one_that_has_left() {
    for is_entered_meanwhile in [false, true] {
        let world = World::default();
        let ((_first, client, _), (gone, ..)) = (world.start("first").await, world.start("gone").await);
        let dump = world.log.dump();
        gone.stop().await;
        let (late, _, link) = world.start("late").await;
        assert_eq!(add(&client).await, [Some(1); ROOMS]);
        let rooms = late.open_rooms();
        assert!(!rooms.is_empty());

        // The other node writes a list of owners before this one notices that its record is missing.
        link.is_frozen.send_replace(true);
        world.log.restore(&dump);
        sleep(Duration::from_secs(1)).await;
        let healing = async {
            sleep(Duration::from_millis(500)).await;
            link.is_frozen.send_replace(false);
        };
        let entering = async { if is_entered_meanwhile { add(&client).await } else { Vec::new() } };
        let (counts, ()) = tokio::join!(entering, healing);
        assert!(!counts.contains(&Some(1)), "a room was opened twice: {counts:?}");

        sleep(Duration::from_secs(15)).await;
        let open = late.open_rooms();
        assert!(rooms.iter().all(|room| open.contains(room)), "{rooms:?} became {open:?}");
        assert!(add(&client).await.iter().all(|count| *count > Some(1)));
    }
}
