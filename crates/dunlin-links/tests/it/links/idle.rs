//! Traffic on idle links.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin_links::{Io, Listening, MemoryNetwork, Network, Timing};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split};
use tokio::time::{Instant, sleep};

use crate::rig::Rig;

/// Records the traffic of the connections that a node dials.
#[derive(Debug, Clone)]
struct Tap {
    network: MemoryNetwork,
    connections: Arc<AtomicUsize>,
    /// The time of each write, in either direction.
    writes: Arc<Mutex<Vec<Instant>>>,
}

impl Tap {
    fn new(rig: &Rig) -> Self {
        Self { network: rig.network.clone(), connections: Arc::default(), writes: Arc::default() }
    }

    async fn relay(self, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        let mut bytes = vec![0; 4_096];
        while let Ok(len @ 1..) = from.read(&mut bytes).await {
            self.writes.lock().unwrap().push(Instant::now());
            if to.write_all(&bytes[..len]).await.is_err() {
                break;
            }
        }
        to.shutdown().await.ok();
    }
}

impl Network for Tap {
    fn listen(&self, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Listening>>> {
        self.network.listen(addr)
    }

    fn dial(&self, from: &str, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        let dialing = self.network.dial(from, addr);
        Box::pin(async move {
            let (from_peer, to_peer) = split(dialing.await?);
            let (near, far) = duplex(4_096);
            let (from_node, to_node) = split(far);
            self.connections.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(self.clone().relay(from_node, to_peer));
            tokio::spawn(self.clone().relay(from_peer, to_node));
            let near: Box<dyn Io> = Box::new(near);
            Ok(near)
        })
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn idle_links_take_two_writes_per_heartbeat_and_all_at_the_same_moment() {
    for count in [2, 11, 47] {
        let rig = Rig::new();
        let tap = Tap::new(&rig);
        let gate = rig.start(&rig.config("gate").network(tap.clone()), &[]).await;
        let mut backends = Vec::new();
        for number in 0..count {
            sleep(Duration::from_millis(13)).await;
            backends.push(rig.node(&format!("backend-{number}"), &["Echo"]).await);
            gate.peer(&backends[number]).await;
        }
        sleep(Duration::from_secs(2)).await;
        tap.writes.lock().unwrap().clear();
        let begin = Instant::now();
        sleep(Duration::from_millis(5_100)).await;
        let is_inside = |at: &Instant| *at > begin && *at <= begin + Duration::from_secs(5);
        let writes: Vec<_> = tap.writes.lock().unwrap().iter().copied().filter(is_inside).collect();
        assert_eq!(writes.len(), count * 2 * 10);
        assert_eq!(writes.iter().collect::<BTreeSet<_>>().len(), 10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_lasts_when_either_end_pings_less_often_than_the_other_one_requires() {
    let usual = Timing::default();
    let slow = Timing { heartbeat: Duration::from_secs(5), silence_max: Duration::from_secs(10), ..usual };
    for (opener, acceptor) in [(slow, usual), (usual, slow)] {
        let rig = Rig::new();
        let tap = Tap::new(&rig);
        let backend = rig.start(&rig.config("backend").timing(acceptor), &["Echo"]).await;
        let gate = rig.start(&rig.config("gate").timing(opener).network(tap.clone()), &[]).await;
        let peer = gate.peer(&backend).await;
        sleep(Duration::from_secs(30)).await;
        assert!(peer.is_up() && peer.round_trip().is_some());
        assert_eq!(tap.connections.load(Ordering::Relaxed), 1);
    }
}
