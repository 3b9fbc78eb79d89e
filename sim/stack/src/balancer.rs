//! A round-robin balancer in front of the gates, and the connections of clients through it.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use dunlin::Node;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, copy, duplex, split};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::application::secrets::Scanner;
use crate::observation::{AtKiosk, Observation, Seen};
use crate::trace;

/// Time for which a gate considers a connection open that its client knows to be dead.
pub(crate) const HALF_OPEN: Duration = Duration::from_secs(4);

/// How long the balancer needs to notice that a gate is shutting down.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A gate with its name.
type Gate = (&'static str, Weak<Node>);

#[derive(Clone, Default)]
pub(crate) struct Balancer(Arc<Mutex<Vec<Gate>>>);

impl Balancer {
    pub(crate) fn add(&self, name: &'static str, gate: &Arc<Node>) {
        self.0.lock().push((name, Arc::downgrade(gate)));
    }

    pub(crate) fn remove(&self, name: &str) {
        self.0.lock().retain(|(other, _)| *other != name);
    }

    /// The gate with this name, if it serves.
    pub(crate) fn gate(&self, name: &str) -> Option<Arc<Node>> {
        let gates = self.0.lock();
        let named = gates.iter().filter(|(other, _)| *other == name);
        named.filter_map(|(_, gate)| gate.upgrade()).find(|gate| !gate.is_stopping())
    }

    /// The next gate. A suspended one is among them: its kernel still accepts connections.
    fn next(&self) -> Option<Arc<Node>> {
        let mut gates = self.0.lock();
        gates.retain(|(_, gate)| gate.strong_count() > 0);
        let gate = gates.first()?.1.upgrade();
        gates.rotate_left(1);
        gate
    }
}

/// How a client loses its connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Loss {
    /// Time before the client notices it, in which the bytes of both sides are lost.
    pub(crate) stall: Duration,
    /// Time after that in which the client cannot connect.
    pub(crate) offline: Duration,
    /// Whether the gate notices the loss only seconds after the client.
    pub(crate) is_half_open: bool,
}

/// The network of one device.
#[derive(Clone)]
pub(crate) struct Uplink {
    /// `None` for the kiosk.
    user: Option<usize>,
    balancer: Balancer,
    state: Arc<Mutex<UplinkState>>,
}

struct UplinkState {
    online_at: Instant,
    connections: Vec<oneshot::Sender<Loss>>,
}

impl Uplink {
    pub(crate) fn new(user: Option<usize>, balancer: Balancer) -> Self {
        let state = UplinkState { online_at: Instant::now(), connections: Vec::new() };
        Self { user, balancer, state: Arc::new(Mutex::new(state)) }
    }

    pub(crate) fn dial(&self) -> io::Result<DuplexStream> {
        let mut state = self.state.lock();
        if Instant::now() < state.online_at {
            return Err(io::ErrorKind::NetworkUnreachable.into());
        }

        let mut gate = self
            .balancer
            .next()
            .and_then(|gate| gate.connect_stream().ok())
            .ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, mut far) = duplex(64 * 1024);
        let (lose, lost) = oneshot::channel();
        state.connections.push(lose);

        let user = self.user;
        tokio::spawn(async move {
            let loss: Loss = tokio::select! {
                biased;
                Ok(loss) = lost => loss,
                _ = forward(user, &mut far, &mut gate) => return,
            };
            sleep(loss.stall).await;
            drop(far);
            if loss.is_half_open {
                sleep(HALF_OPEN).await;
            }
        });
        Ok(near)
    }

    /// Lets the device connect again.
    pub(crate) fn restore(&self) {
        self.state.lock().online_at = Instant::now();
    }

    /// Interrupts all connections.
    pub(crate) fn lose(&self, loss: Loss) {
        let mut state = self.state.lock();
        state.online_at = Instant::now() + loss.stall + loss.offline;
        for connection in state.connections.drain(..) {
            // It may have ended before.
            connection.send(loss).ok();
        }
    }
}

/// Copies bytes in both directions, and reports the secrets in those for the client.
async fn forward(
    user: Option<usize>,
    client: &mut DuplexStream,
    gate: impl AsyncRead + AsyncWrite,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_gate, mut to_gate) = split(gate);
    let up = async {
        copy(&mut from_client, &mut to_gate).await?;
        to_gate.shutdown().await
    };

    let down = async {
        let mut scanner = Scanner::default();
        let mut bytes = Vec::with_capacity(8 * 1024);
        while from_gate.read_buf(&mut bytes).await? > 0 {
            for owner in scanner.scan(&bytes) {
                trace::observe(match user {
                    Some(user) => Observation::Client(user, Seen::Secret(owner)),
                    None => Observation::Kiosk(AtKiosk::Secret(owner)),
                });
            }
            to_client.write_all(&bytes).await?;
            bytes.clear();
        }
        to_client.shutdown().await
    };
    tokio::try_join!(up, down).map(drop)
}
