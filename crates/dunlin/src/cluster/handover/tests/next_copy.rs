//! Calls that outlive their copy of a session while the link to their gate stays open.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::sleep;

use super::{Player, gate};
use crate::app::{App, TestCluster};
use crate::cluster::ClusterHub;
use crate::cluster::mesh::gate_link::GateLink;
use crate::session::{CloseReason, Session};

const MOMENT: Duration = Duration::from_millis(100);

/// A call whose handler runs until the test releases it.
#[derive(Clone)]
struct HeldCall {
    session: Session,
    release: Arc<Notify>,
}

struct Backend {
    cluster: TestCluster,
    player: Player,
    started: Arc<Mutex<Vec<HeldCall>>>,
}

impl Backend {
    async fn start() -> Self {
        let started = Arc::new(Mutex::new(Vec::new()));
        let calls = started.clone();
        let app = App::for_tests().route("Hold.me", move |session: Session| {
            let release = Arc::new(Notify::new());
            calls.lock().unwrap().push(HeldCall { session, release: release.clone() });
            async move {
                release.notified().await;
                Ok(())
            }
        });

        let mut cluster = TestCluster::new();
        cluster.start("backend", app).await.unwrap();
        cluster.start("gate", gate()).await.unwrap();
        let player = Player::connect(cluster.node("gate")).await;
        Self { cluster, player, started }
    }

    fn link(&self) -> Arc<GateLink> {
        let hub = ClusterHub::of(self.cluster.node("backend").shared()).unwrap();
        hub.mesh.gate(self.cluster.node("gate").cluster_id().unwrap()).unwrap()
    }

    fn started(&self) -> Vec<HeldCall> {
        self.started.lock().unwrap().clone()
    }

    async fn send_call(&mut self) {
        self.player.ask("Hold.me", "null");
        self.player.flush().await;
        sleep(MOMENT).await;
    }

    async fn finish_call(&self, index: usize) {
        self.started()[index].release.notify_one();
        sleep(MOMENT).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_call_starts_queued_calls_as_the_copy_that_replaced_its_own() {
    let mut backend = Backend::start().await;
    backend.send_call().await;

    // A move replaces a link's copy in this way, and keeps the order of its calls.
    let link = backend.link();
    let first = backend.started()[0].session.clone();
    let next = link.new_copy(first.id(), Some(&first.description())).unwrap();
    first.finish(&CloseReason::GateLost, || {});
    link.add_session(next.clone());
    backend.send_call().await;
    assert_eq!(backend.started().len(), 1, "the second call is queued");

    backend.finish_call(0).await;
    assert!(backend.started()[1].session.is_same(&next));
}

#[tokio::test(start_paused = true)]
async fn a_late_call_does_not_let_the_next_copys_calls_overlap() {
    let mut backend = Backend::start().await;
    backend.send_call().await;

    // `Endings` does this if the call has shared the copy of a previous gate, whose link is then lost.
    let link = backend.link();
    let first = backend.started()[0].session.clone();
    first.finish(&CloseReason::GateLost, || {});
    link.remove_session(first.id());
    link.send_state_lost([first.id()]);
    assert_eq!(backend.player.push().await, r#"{"reason":"state"}"#);
    backend.send_call().await;
    backend.send_call().await;

    backend.finish_call(0).await;
    assert_eq!(backend.started().len(), 2, "the third call waits for the second");
    backend.finish_call(1).await;
    assert!(!backend.started()[2].session.is_closed());
}
