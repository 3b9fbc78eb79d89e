//! A client whose connections the test controls.

use std::time::Duration;

use dunlin_wire::resume::{ResumeOutcome, ResumeReason};
use dunlin_wire::{ClientConfig, ClientEvent, ClientProtocol, Millis};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use crate::app::Node;
use crate::edge::MemoryPipe;

pub(super) struct Player {
    pub(super) protocol: ClientProtocol,
    pub(super) pipe: MemoryPipe,
    began: Instant,
}

impl Player {
    pub(super) async fn connect(gate: &Node) -> Self {
        let protocol = ClientProtocol::resumable(ClientConfig::default(), fastrand::u64(1..), Millis::ZERO);
        let mut player = Self { protocol: protocol.unwrap(), pipe: gate.pipe(), began: Instant::now() };
        player.protocol.keep_when_sent_away();
        assert!(matches!(player.event().await, ClientEvent::Connected { .. }));
        player.flush().await;
        player
    }

    pub(super) fn now(&self) -> Millis {
        Millis(u64::try_from(self.began.elapsed().as_millis()).unwrap())
    }

    /// Drops the connection and connects to a gate. Returns the gate's response about the session.
    pub(super) async fn return_to(&mut self, gate: &Node) -> ClientEvent {
        self.reconnect(gate.pipe());
        let event = self.event().await;
        self.flush().await;
        event
    }

    /// Sends a resume handshake followed by `more`, without reading the response.
    pub(super) async fn begin_return(&mut self, pipe: MemoryPipe, more: &[u8]) {
        self.reconnect(pipe);
        let mut bytes = Vec::new();
        while self.protocol.poll_transmit(&mut bytes) {}
        self.pipe.write_all(&[&bytes, more].concat()).await.unwrap();
    }

    fn reconnect(&mut self, pipe: MemoryPipe) {
        self.protocol.disconnect();
        self.protocol.reconnect(self.now()).unwrap();
        self.pipe = pipe;
    }

    pub(super) async fn resume_at(&mut self, gate: &Node) {
        match self.return_to(gate).await {
            ClientEvent::Resumed { returned, .. } => {
                assert_eq!((returned.outcome, returned.lost), (ResumeOutcome::Resumed, 0), "{returned:?}");
            }
            other => panic!("{other:?}"),
        }
    }

    /// Moves to the gate `other` and back, so that both gates have links.
    pub(super) async fn link_gates(&mut self, own: &Node, other: &Node) {
        for gate in [other, own] {
            self.resume_at(gate).await;
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub(super) async fn flush(&mut self) {
        let mut bytes = Vec::new();
        while self.protocol.poll_transmit(&mut bytes) {}
        self.pipe.write_all(&bytes).await.unwrap();
    }

    /// Reads what the gate has sent, and does not respond.
    pub(super) async fn read_only(&mut self) {
        let mut input = [0; 4096];
        let (len, now) = (self.pipe.read(&mut input).await.unwrap(), self.now());
        self.protocol.handle_bytes(now, &input[..len]).unwrap();
        assert!(matches!(self.protocol.poll_event(), Some(ClientEvent::Resumed { .. })));
    }

    pub(super) async fn event(&mut self) -> ClientEvent {
        let next = async {
            loop {
                self.flush().await;
                if let Some(event) = self.protocol.poll_event() {
                    return event;
                }
                let mut input = [0; 4096];
                let len = self.pipe.read(&mut input).await.unwrap();
                assert!(len > 0, "the gate closed the connection");
                let now = self.now();
                self.protocol.handle_bytes(now, &input[..len]).unwrap();
            }
        };
        timeout(Duration::from_secs(20), next).await.expect("the gate sends something")
    }

    pub(super) fn ask(&mut self, route: &str, payload: &str) -> u64 {
        let now = self.now();
        self.protocol.request(now, route, payload.as_bytes(), 15_000).unwrap()
    }

    pub(super) async fn response(&mut self) -> String {
        match self.event().await {
            ClientEvent::Response { result, .. } => String::from_utf8(result.unwrap()).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn request(&mut self, route: &str, payload: &str) -> String {
        self.ask(route, payload);
        self.response().await
    }

    /// Returns to a gate that does not continue the session. Returns the reason.
    pub(super) async fn lose_at(&mut self, gate: &Node) -> Option<ResumeReason> {
        match self.return_to(gate).await {
            ClientEvent::SessionLost { reason, .. } => reason,
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn push(&mut self) -> String {
        match self.event().await {
            ClientEvent::Push { payload, .. } => String::from_utf8(payload).unwrap(),
            other => panic!("{other:?}"),
        }
    }
}
