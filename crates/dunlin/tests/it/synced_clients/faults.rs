//! A synchronized value through lost packets, full queues, lost connections and lost nodes.

use std::future::ready;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, LocalClient, Node, Resume, SendQueue, Synced, WhenFull};
use dunlin_client::{Client, ClientBuilder, Reconnect};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{View, app, assert_no_change, soon};

/// How long the client may take to recover the room's value after a loss.
const REPAIR: Duration = Duration::from_secs(6);

/// The network between a client and its gate.
#[derive(Clone)]
pub(super) struct Line {
    state: Arc<Mutex<LineState>>,
    is_stalled: watch::Sender<bool>,
}

#[derive(Default)]
struct LineState {
    /// The gate of the next connections; without one they fail.
    gate: Option<Arc<Node>>,
    connections: JoinSet<()>,
    /// The route that loses one packet, and how many of its packets get through first.
    loss: Option<(&'static str, usize)>,
}

impl Line {
    pub(super) fn to(node: Arc<Node>) -> Self {
        let state = LineState { gate: Some(node), ..LineState::default() };
        Self { state: Arc::new(Mutex::new(state)), is_stalled: watch::Sender::new(false) }
    }

    /// A client that reconnects over this line.
    pub(super) fn builder(&self) -> ClientBuilder {
        let (line, pause) = (self.clone(), Duration::from_millis(100));
        Client::builder("tcp://gate.test:1")
            .reconnect(Reconnect::full_jitter(pause, pause))
            .dial_with(move || ready(line.dial()))
    }

    /// Ends the current connection.
    pub(super) fn cut(&self) {
        self.state.lock().unwrap().connections.abort_all();
    }

    /// Sets the gate of the next connections.
    pub(super) fn route(&self, gate: Option<&Arc<Node>>) {
        self.state.lock().unwrap().gate = gate.cloned();
    }

    fn dial(&self) -> io::Result<DuplexStream> {
        let mut state = self.state.lock().unwrap();
        let gate = state.gate.as_ref().and_then(|gate| gate.connect_stream().ok());
        let (from_gate, to_gate) = split(gate.ok_or(io::ErrorKind::ConnectionRefused)?);
        let ((near, far), line) = (duplex(1024), self.clone());
        let (from_client, to_client) = split(far);
        state.connections.spawn(async move {
            tokio::select! {
                _ = line.forward(from_gate, to_client) => {}
                _ = line.forward(from_client, to_gate) => {}
            }
        });
        Ok(near)
    }

    async fn forward(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        loop {
            let head = from.read_u32().await?;
            let mut body = vec![0; usize::try_from(head & 0x00ff_ffff).unwrap()];
            from.read_exact(&mut body).await?;
            self.is_stalled.subscribe().wait_for(|is_stalled| !is_stalled).await.unwrap();
            if !self.loses(&body) {
                to.write_all(&[&head.to_be_bytes(), &body[..]].concat()).await?;
            }
        }
    }

    fn loses(&self, packet: &[u8]) -> bool {
        let loss = &mut self.state.lock().unwrap().loss;
        let Some((route, passing)) = *loss else { return false };
        if packet.windows(route.len()).any(|bytes| bytes == route.as_bytes()) {
            *loss = passing.checked_sub(1).map(|passing| (route, passing));
        }
        loss.is_none()
    }
}

/// A member that changes the room.
pub(super) async fn keeper(node: &Node) -> LocalClient {
    let keeper = node.connect_with(dunlin::ClientConfig::default()).await.unwrap();
    keeper.request::<String>("Pond.join", "a").await.unwrap();
    keeper
}

pub(super) async fn set(keeper: &LocalClient, bird: &str, place: u32) {
    keeper.request::<()>("Pond.set", (bird, place)).await.unwrap();
}

fn place_of(pond: &Synced<View>, bird: &str) -> Option<u32> {
    pond.get().ok()?.birds.get(bird).copied()
}

pub(super) fn resumable(app: App) -> App {
    app.configure(|gate| gate.resume = Some(Resume::default()))
}

#[tokio::test(start_paused = true)]
async fn value_is_right_six_seconds_after_the_loss_of_any_packet() {
    // The snapshot and four patches, and an acknowledgement of each.
    let losses = (0..5).flat_map(|passing| [("$patch", passing), ("$ack", passing)]);
    for loss in losses.chain([("$sync", 0)]) {
        let node = app().local().await.unwrap();
        let (keeper, line) = (keeper(&node).await, Line::to(node));
        line.state.lock().unwrap().loss = Some(loss);
        // Only a client that does not announce its handle needs `$sync` for the first snapshot.
        let mut config = dunlin::ClientConfig::default();
        config.sys.caps.retain(|cap| loss.0 != "$sync" || cap != dunlin_wire::member::CAP_MEMBER);
        let client = line.builder().without_resume().protocol(config).connect().await.unwrap();
        let pond = client.sync::<View>("Pond.join", "a");
        for place in 1..=4 {
            sleep(Duration::from_millis(600)).await;
            set(&keeper, "dunlin", place).await;
        }
        sleep(REPAIR).await;
        assert_eq!(line.state.lock().unwrap().loss, None, "no packet was lost");
        assert_eq!((place_of(&pond, "dunlin"), pond.is_live()), (Some(4), true), "{loss:?}");
        set(&keeper, "dunlin", 5).await;
        sleep(Duration::from_millis(100)).await;
        assert_eq!(place_of(&pond, "dunlin"), Some(5), "{loss:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn value_is_right_six_seconds_after_a_full_queue_under_each_policy() {
    for when_full in [WhenFull::Disconnect, WhenFull::DropOldest, WhenFull::DropNewest, WhenFull::Coalesce] {
        let queue = SendQueue { packets_max: 4, when_full, ..SendQueue::default() };
        let node = app().configure(|gate| gate.send_queue = queue).local().await.unwrap();
        let (keeper, line) = (keeper(&node).await, Line::to(node));
        let client = line.builder().connect().await.unwrap();
        let mut pond = client.sync::<View>("Pond.join", "a");
        soon(pond.changed()).await.unwrap();
        line.is_stalled.send_replace(true);
        for place in 1..=12 {
            keeper.request::<()>("Pond.splash", 40_000).await.unwrap();
            set(&keeper, "dunlin", place).await;
            sleep(Duration::from_millis(60)).await;
        }
        line.is_stalled.send_replace(false);
        sleep(Duration::from_millis(1)).await;
        if when_full != WhenFull::Disconnect {
            assert_ne!(place_of(&pond, "dunlin"), Some(12), "no patch was lost under {when_full:?}");
        }
        sleep(REPAIR).await;
        assert_eq!((place_of(&pond, "dunlin"), pond.is_live()), (Some(12), true), "{when_full:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn reconnect_causes_no_change_and_absence_causes_one() {
    for resumes in [true, false] {
        let node = resumable(app()).local().await.unwrap();
        let (keeper, line) = (keeper(&node).await, Line::to(Arc::clone(&node)));
        let builder = if resumes { line.builder() } else { line.builder().without_resume() };
        let client = builder.connect().await.unwrap();
        set(&keeper, "dunlin", 1).await;
        let mut pond = client.sync::<View>("Pond.join", "a");
        soon(pond.changed()).await.unwrap();
        line.cut();
        assert_no_change(&mut pond).await;
        assert_eq!(client.resumed().is_some(), resumes);

        line.route(None);
        line.cut();
        for place in 2..=5 {
            sleep(Duration::from_secs(1)).await;
            set(&keeper, "dunlin", place).await;
        }
        assert_eq!((place_of(&pond, "dunlin"), pond.is_live()), (Some(1), false));
        line.route(Some(&node));
        assert_eq!(soon(pond.changed()).await.unwrap().birds["dunlin"], 5);
        assert_no_change(&mut pond).await;
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn restart_of_the_gates_and_a_move_cause_no_change_and_a_new_start_causes_one() {
    let mut cluster = dunlin::TestCluster::new();
    cluster.start("b1", app()).await.unwrap();
    cluster.start("g1", resumable(App::for_tests())).await.unwrap();
    let line = Line::to(Arc::clone(cluster.node("g1")));
    let client = line.builder().connect().await.unwrap();
    let mut pond = client.sync::<View>("Pond.join", "a").starts_over();
    soon(pond.changed()).await.unwrap();
    let assert_follows = async |pond: &mut Synced<View>, place: u32| {
        assert_no_change(pond).await;
        client.request::<_, ()>("Pond.set", &("dunlin", place)).await.unwrap();
        assert_eq!(soon(pond.changed()).await.unwrap().birds, [("dunlin".to_owned(), place)].into());
    };
    assert_follows(&mut pond, 1).await;

    cluster.start("g2", resumable(App::for_tests())).await.unwrap();
    line.route(Some(cluster.node("g2")));
    cluster.stop("g1").await;
    assert_follows(&mut pond, 2).await;

    cluster.start("b2", app()).await.unwrap();
    cluster.stop("b1").await;
    assert_follows(&mut pond, 3).await;

    assert!(!pond.take_started_over());

    cluster.start("b3", app()).await.unwrap();
    cluster.kill("b2");
    assert!(soon(pond.changed()).await.unwrap().birds.is_empty());
    assert!(pond.take_started_over());
    assert_follows(&mut pond, 4).await;

    let local = cluster.connect("g2").await.unwrap();
    let view = soon(local.sync::<View>("Pond.join", "a").changed()).await.unwrap();
    assert_eq!(view.birds, pond.get().unwrap().birds);
}
