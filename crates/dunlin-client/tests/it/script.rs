//! A gate that the test drives step by step, over pipes with paused time.

use std::time::Duration;

use dunlin_client::{Client, ClientBuilder, Reconnect};
use dunlin_wire::{MessageHead, PacketKind, Route, decode_message, encode_packet};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::server::{push, response};

/// Longer than any pause of a client between two calls.
const QUIET: Duration = Duration::from_secs(100);

/// The server's side of the connections of one client.
pub(crate) struct Gate {
    dialed: mpsc::UnboundedReceiver<DuplexStream>,
    stream: DuplexStream,
    /// The last handshake of the client.
    pub(crate) hello: Value,
}

/// A request or notification of the client.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) id: u64,
    pub(crate) route: String,
    pub(crate) body: Value,
}

impl Gate {
    /// Connects a client that reconnects quickly.
    pub(crate) async fn connect(configure: impl FnOnce(ClientBuilder) -> ClientBuilder) -> (Self, Client) {
        let pause = Duration::from_millis(10);
        Self::connect_plain(|builder| configure(builder.reconnect(Reconnect::full_jitter(pause, pause))))
            .await
    }

    /// Connects a client with the default backoff.
    pub(crate) async fn connect_plain(
        configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> (Self, Client) {
        let (dial, dialed) = mpsc::unbounded_channel();
        let builder =
            Client::builder("tcp://gate.test:1").connect_timeout(Duration::MAX).dial_with(move || {
                let (ours, theirs) = duplex(1 << 16);
                dial.send(ours).ok();
                async { Ok(theirs) }
            });
        let mut gate = Self { dialed, stream: duplex(1).0, hello: Value::Null };
        let (client, ()) = tokio::join!(configure(builder).connect(), gate.welcome(json!({})));
        (gate, client.unwrap())
    }

    /// Ends the connection.
    pub(crate) async fn cut(&mut self) {
        self.stream.shutdown().await.ok();
    }

    /// Accepts the next connection and responds to its handshake.
    pub(crate) async fn accept(&mut self, response: Value) {
        self.stream = timeout(QUIET, self.dialed.recv()).await.unwrap().unwrap();
        self.hello = serde_json::from_slice(&self.read().await.1).unwrap();
        self.send(PacketKind::Handshake, response).await;
    }

    /// Admits the next connection, with extra fields of `sys.resume`.
    pub(crate) async fn welcome(&mut self, mut resume: Value) {
        resume.as_object_mut().unwrap().insert("token".to_owned(), "T".into());
        self.accept(json!({ "code": 200, "sys": { "resume": resume } })).await;
    }

    /// Ends the connection, and gives the client a new session.
    pub(crate) async fn new_session(&mut self) {
        self.cut().await;
        self.welcome(json!({ "outcome": "new", "reason": "unknown" })).await;
    }

    /// The next call; `None` if the client makes none for a long time.
    pub(crate) async fn call(&mut self) -> Option<Call> {
        let body = loop {
            let (kind, body) = timeout(QUIET, self.read()).await.ok()?;
            if kind == PacketKind::Data as u8 {
                break body;
            }
        };
        let message = decode_message(&body).unwrap();
        let (id, route) = match message.head {
            MessageHead::Request { id, route: Route::Name(route) } => (id, route),
            MessageHead::Notify { route: Route::Name(route) } => (0, route),
            head => panic!("{head:?} from a client"),
        };
        Some(Call { id, route: route.into_owned(), body: serde_json::from_slice(message.payload).unwrap() })
    }

    /// Responds to the next call and returns it.
    pub(crate) async fn respond(&mut self, reply: Value) -> Call {
        let call = self.call().await.unwrap();
        self.write(&response(call.id, false, reply.to_string().as_bytes())).await;
        call
    }

    /// Responds to the next call with an error.
    pub(crate) async fn reject(&mut self, code: u32, reason: &str) {
        let (call, error) = (self.call().await, json!({ "code": code, "details": { "reason": reason } }));
        self.write(&response(call.unwrap().id, true, error.to_string().as_bytes())).await;
    }

    pub(crate) async fn push(&mut self, route: &str, body: Value) {
        self.write(&push(route, body.to_string().as_bytes())).await;
    }

    pub(crate) async fn send(&mut self, kind: PacketKind, body: Value) {
        let mut packet = Vec::new();
        encode_packet(kind, body.to_string().as_bytes(), &mut packet).unwrap();
        self.write(&packet).await;
    }

    async fn write(&mut self, packet: &[u8]) {
        self.stream.write_all(packet).await.unwrap();
    }

    async fn read(&mut self) -> (u8, Vec<u8>) {
        let [kind, high, middle, low] = self.stream.read_u32().await.unwrap().to_be_bytes();
        let mut body = vec![0; u32::from_be_bytes([0, high, middle, low]).try_into().unwrap()];
        self.stream.read_exact(&mut body).await.unwrap();
        (kind, body)
    }
}
