//! An application with both entrances, connections to it, and three nodes behind a balancer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Admitted, App, Node, Refusal, TestCluster};
use dunlin_api::{Pusher, Sse};
use dunlin_channels::{Body, ChannelRules, Channels, Item, WithChannels as _};
use serde_json::Value;
use serde_json::value::to_raw_value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

pub(crate) const HOUR: Duration = Duration::from_secs(3_600);
pub(crate) const SECRET: &str = "the secret of the shop";

pub(crate) fn pusher() -> Pusher {
    Pusher::new("7", "key", SECRET)
}

/// The `news` namespace is public. A token is either a user name or a rejection code.
#[expect(clippy::needless_pass_by_value, reason = "callers build the settings in place")]
pub(crate) fn app_with(pusher: Pusher) -> App {
    let app = App::for_tests().channels("news", ChannelRules::anyone().history(20_000, HOUR).may_send());
    let app = app.validate(|session, handshake| async move {
        match handshake.user["token"].as_str().map(|token| token.parse().map_err(|_| token)) {
            Some(Ok(code)) => return Err(Refusal::new(code, "refused\ndata: forged")),
            Some(Err(user)) => session.bind(user).await?,
            None => {}
        }
        Ok(Admitted::new())
    });
    pusher.add_to(Sse::new("/events").add_to(app)).unwrap()
}

pub(crate) fn app() -> App {
    app_with(pusher())
}

pub(crate) async fn pause(seconds: f64) {
    sleep(Duration::from_secs_f64(seconds)).await;
}

pub(crate) fn channels(node: &Node) -> Channels {
    node.extract().unwrap()
}

pub(crate) fn item(event: &str, body: impl Into<Value>) -> Item {
    Item::new(event, Body::Json(to_raw_value(&body.into()).unwrap()))
}

pub(crate) async fn publish(node: &Node, channel: &str, event: &str, body: impl Into<Value>) {
    channels(node).publish_item(channel, item(event, body)).await.unwrap();
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection and its unconsumed input.
pub(crate) struct Wire {
    stream: Box<dyn Stream>,
    pub(crate) received: Vec<u8>,
    pub(crate) is_closed: bool,
}

impl Wire {
    pub(crate) fn open(node: &Node) -> Option<Self> {
        Some(Self { stream: Box::new(node.connect_stream().ok()?), received: Vec::new(), is_closed: false })
    }

    pub(crate) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.is_closed |= self.stream.write_all(bytes.as_ref()).await.is_err();
    }

    /// Reads once. Returns `false` at EOF.
    pub(crate) async fn read(&mut self) -> bool {
        self.received.reserve(1 << 16);
        self.is_closed = !self.stream.read_buf(&mut self.received).await.is_ok_and(|len| len > 0);
        !self.is_closed
    }

    /// Reads until the server is silent for a moment.
    pub(crate) async fn settle(&mut self) {
        while timeout(Duration::from_millis(20), self.read()).await == Ok(true) {}
    }

    /// Waits for silence, then takes the received text.
    pub(crate) async fn text(&mut self) -> String {
        self.settle().await;
        String::from_utf8_lossy(&std::mem::take(&mut self.received)).into_owned()
    }
}

/// The nodes that get new connections.
#[derive(Clone, Default)]
pub(crate) struct Balancer(Arc<Mutex<Vec<Arc<Node>>>>);

impl Balancer {
    pub(crate) fn pick(&self, random: &mut fastrand::Rng) -> Arc<Node> {
        random.choice(self.0.lock().unwrap().iter()).unwrap().clone()
    }
}

/// Three equal nodes, at first `a`, `b` and `c`.
pub(crate) struct Nodes {
    pub(crate) cluster: TestCluster,
    pub(crate) balancer: Balancer,
    app: Box<dyn Fn() -> App>,
}

impl Nodes {
    pub(crate) async fn start(app: impl Fn() -> App + 'static) -> Self {
        let mut nodes =
            Self { cluster: TestCluster::new(), balancer: Balancer::default(), app: Box::new(app) };
        for name in ["a", "b", "c"] {
            nodes.add(name).await;
        }
        nodes
    }

    pub(crate) async fn add(&mut self, name: &str) {
        self.cluster.start(name, (self.app)()).await.unwrap();
        pause(1.0).await;
        self.balancer.0.lock().unwrap().push(self.node(name));
    }

    pub(crate) fn node(&self, name: &str) -> Arc<Node> {
        self.cluster.node(name).clone()
    }

    fn withdraw(&self, name: &str) {
        self.balancer.0.lock().unwrap().retain(|node| !Arc::ptr_eq(node, self.cluster.node(name)));
    }

    pub(crate) async fn stop(&mut self, name: &str) {
        self.withdraw(name);
        self.cluster.stop(name).await;
    }

    pub(crate) fn kill(&mut self, name: &str) {
        self.withdraw(name);
        self.cluster.kill(name);
    }

    /// Replaces the first three nodes one by one.
    pub(crate) async fn deploy(&mut self) {
        for (old, new) in [("a", "d"), ("b", "e"), ("c", "f")] {
            self.stop(old).await;
            self.add(new).await;
        }
    }

    /// The first of these nodes that has the channel with this key.
    pub(crate) fn host_of<'a>(&self, key: &str, names: [&'a str; 3]) -> &'a str {
        names
            .into_iter()
            .find(|name| self.node(name).open_rooms().iter().any(|room| room.key() == key))
            .unwrap()
    }
}
