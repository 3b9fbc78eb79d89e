//! Three equal nodes behind a balancer, and players whose clients resume their sessions.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Admitted, App, Node, Resume, TestCluster};
use dunlin_client::{Client, Reconnect};
use serde_json::json;

use crate::variants::Variant;

pub(crate) const NODES: [&str; 3] = ["a", "b", "c"];

pub(crate) async fn pause(seconds: f64) {
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
}

pub(crate) struct Site {
    pub(crate) cluster: TestCluster,
    app: fn() -> App,
    variant: Variant,
    /// The nodes that get connections, the next one first.
    balancer: Arc<Mutex<Vec<Arc<Node>>>>,
}

impl Site {
    pub(crate) async fn new(app: fn() -> App) -> Self {
        Self::with_variant(app, Variant::BARE).await
    }

    pub(crate) async fn with_variant(app: fn() -> App, variant: Variant) -> Self {
        let mut site = Self { cluster: TestCluster::new(), app, variant, balancer: Arc::default() };
        for name in NODES {
            site.start(name).await;
        }
        pause(1.0).await;
        site
    }

    pub(crate) async fn start(&mut self, name: &str) {
        let app = (self.app)().configure(|gate| gate.resume = Some(Resume::default()));
        let app = app.validate(|session, handshake| async move {
            session.bind(handshake.user.as_str().unwrap()).await?;
            Ok(Admitted::new())
        });
        self.cluster.start(name, self.variant.apply(app)).await.unwrap();
        self.balancer.lock().unwrap().push(self.cluster.node(name).clone());
    }

    pub(crate) async fn stop(&mut self, name: &str) {
        self.unlist(name);
        self.cluster.stop(name).await;
    }

    pub(crate) fn kill(&mut self, name: &str) {
        self.unlist(name);
        self.cluster.kill(name);
    }

    fn unlist(&self, name: &str) {
        self.balancer.lock().unwrap().retain(|node| !Arc::ptr_eq(node, self.cluster.node(name)));
    }

    /// The name of a node with a room of this service.
    pub(crate) fn host_of(&self, service: &str) -> &'static str {
        let has_room = |name: &&str| {
            self.cluster.node(name).open_rooms().iter().any(|room| **room.service() == *service)
        };
        NODES.into_iter().find(has_room).unwrap()
    }

    /// The service's rooms on all nodes.
    pub(crate) fn rooms(&self, service: &str) -> Vec<dunlin::Room> {
        let rooms =
            self.balancer.lock().unwrap().iter().flat_map(|node| node.open_rooms()).collect::<Vec<_>>();
        rooms.into_iter().filter(|room| **room.service() == *service).collect()
    }

    pub(crate) async fn connect(&self, user: &str) -> Client {
        let balancer = self.balancer.clone();
        let builder = Client::builder("tcp://gate:1").dial_with(move || {
            let mut nodes = balancer.lock().unwrap();
            nodes.rotate_left(1);
            std::future::ready(nodes[0].connect_stream().map_err(|_| ErrorKind::ConnectionRefused.into()))
        });
        let reconnect = Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1));
        builder.user(json!(user)).reconnect(reconnect).connect().await.unwrap()
    }
}
