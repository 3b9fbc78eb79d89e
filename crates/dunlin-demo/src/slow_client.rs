//! The slow client: a bot that stops reading until its gate disconnects it. Other clients are not affected.
//! Then it reconnects.
//!
//! The pond's state alone cannot fill a send queue, because the room skips members that are behind. So the
//! gate pushes large events.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use dunlin::{CloseReason, Session};
use dunlin_client::Client;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::messages::{Enter, Flood, Snapshot};
use crate::snapshot::Watchers;
use crate::swimmer::Swimmer;
use crate::valve::{Valve, Valved};

/// The socket's receive buffer size, kept small so that it fills quickly.
const RECEIVE_BUFFER_LEN: u32 = 8 * 1024;

/// Size and interval of the unread pushes. They fill the gate's send buffer too.
const WATER_LEN: usize = 32 * 1024;
const WATER_EVERY: Duration = Duration::from_millis(10);

/// How long to wait for the disconnect. Timing out would be a bug.
const FLOOD_TIMEOUT: Duration = Duration::from_secs(20);

/// How long the client swims before it stops reading, and after it reconnects.
const SWIM_FIRST: Duration = Duration::from_millis(800);
const SWIM_AFTER: Duration = Duration::from_secs(8);
const STROKE: Duration = Duration::from_millis(120);

/// The slow client, connected to the pond.
pub(crate) struct SlowClient {
    client: Client,
    valve: Valve,
    swimmer: Swimmer,
}

impl SlowClient {
    /// Enters the pond at a gate.
    ///
    /// # Errors
    ///
    /// Fails if the gate rejects the client.
    pub(crate) async fn enter(gate: SocketAddr) -> anyhow::Result<Self> {
        let socket = if gate.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_recv_buffer_size(RECEIVE_BUFFER_LEN)?;
        let valve = Valve::default();
        let stream = Valved { stream: socket.connect(gate).await?, valve: valve.clone() };
        let client =
            Client::builder(&format!("tcp://{gate}")).without_reconnect().connect_over(stream).await?;
        let swimmer = Swimmer::new(fastrand::f64);
        let enter = Enter::of_bot(swimmer.spot());
        client.request::<_, ()>("Pond.enter", &enter).await.context("cannot enter the pond")?;
        Ok(Self { client, valve, swimmer })
    }

    /// Swims for a while.
    async fn swim(&mut self, time: Duration) {
        let mut strokes = interval(STROKE);
        let swimming = async {
            loop {
                strokes.tick().await;
                self.swimmer.swim(STROKE.as_secs_f64(), fastrand::f64());
                // An error means that the connection has ended.
                self.client.request::<_, ()>("Pond.swim", &self.swimmer.spot()).await.ok();
            }
        };
        timeout(time, swimming).await.unwrap_or(());
    }

    /// Stops reading while its node pushes, until it is disconnected. Returns how long that took, and the
    /// number of pushed bytes.
    ///
    /// # Errors
    ///
    /// Fails if the node does not hold the session or does not disconnect it.
    pub(crate) async fn stop_reading(mut self, watchers: &Watchers) -> anyhow::Result<(Duration, usize)> {
        self.swim(SWIM_FIRST).await;
        self.client.request::<_, Snapshot>("Lab.watch", &()).await?;
        let id = self.client.request("Lab.session", &()).await?;
        let session = watchers.get(id).context("the node cannot find the client's session")?;

        let (tell, ended) = oneshot::channel();
        // The receiver may have timed out.
        session.on_close(move |_, reason| drop(tell.send(reason.clone())))?;

        self.valve.shut();
        let begin = Instant::now();
        let flooded =
            timeout(FLOOD_TIMEOUT, flood(&session)).await.context("the client was not disconnected")?;
        let took = begin.elapsed();

        self.valve.open();
        self.client.closed().await;
        match ended.await? {
            CloseReason::TooSlow => Ok((took, flooded)),
            // Another fault may have stopped its node.
            other => anyhow::bail!("the session ended for another reason: {other}"),
        }
    }

    /// Swims for a few seconds, then leaves.
    pub(crate) async fn swim_on(mut self) {
        self.swim(SWIM_AFTER).await;
        self.client.close().await;
    }
}

/// Pushes to a session until it ends. Returns the number of pushed bytes.
async fn flood(session: &Session) -> usize {
    let water = Flood { water: "~".repeat(WATER_LEN) };
    let mut flooded = 0;
    while !session.is_closed() {
        if session.push(&water).is_ok() {
            flooded += WATER_LEN;
        }
        sleep(WATER_EVERY).await;
    }
    flooded
}
