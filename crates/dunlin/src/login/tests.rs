//! Tests of identity across connections: page reloads, renewals, kicks and manual logins. This file defines
//! their shared application and client.

#[cfg(feature = "cluster")]
mod gates;
#[cfg(feature = "cluster")]
mod grid;
mod handlers;
mod imposed;
mod kicks;
#[cfg(feature = "cluster")]
mod rechecks;
mod renewals;
mod returns;
mod tags;
mod websocket;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use dunlin_wire::{MessageHead, PacketDecoder, PacketKind, Route};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

use crate::app::{App, Node};
use crate::context::{Admission, Admitted, Refusal, Resume};
use crate::group::Groups;
use crate::session::{Claims, Session};
use crate::{HandshakeRequest, Msg};

/// The user tag of `ann`, in every release.
const ANN_TAG: &str = "542d8fbc5f45273695d12d355cfb516ccadbe4e8";

/// Admits `{"name": ..}` as that user and `{"guest": true}` as a guest. `role` becomes a claim and a shared
/// value, `secs` the expiry, and `group` a membership.
async fn tokens(session: Session, HandshakeRequest { user, .. }: HandshakeRequest) -> Admission {
    tokio::task::yield_now().await;
    match user["name"].as_str() {
        Some(name) => session.bind(name).await?,
        None if user["guest"] == true => {}
        None => return Err(Refusal::new(401, "log in first")),
    }
    if let Some(role) = user.get("role") {
        session.set(Claims::from(Map::from_iter([("role".to_owned(), role.clone())])));
        session.share("role", role).unwrap();
    }
    if let Some(secs) = user["secs"].as_u64() {
        session.expires_at(SystemTime::now() + Duration::from_secs(secs))?;
    }
    if let Some(group) = user["group"].as_str() {
        session.extract::<Groups>().unwrap().group(group).add(&session).unwrap();
    }
    Ok(Admitted::with_user(json!(session.uid().as_deref())))
}

/// Rejects the `banned` role, which it reads from the session.
async fn bans(session: Session, _: HandshakeRequest) -> Admission {
    tokio::task::yield_now().await;
    if role(&session) == "banned" { Err(Refusal::new(403, "banned")) } else { Ok(Admitted::new()) }
}

fn role(session: &Session) -> Value {
    session.get::<Claims>().and_then(|claims| claims.get("role").cloned()).unwrap_or_default()
}

fn gate(resume: Resume) -> App {
    App::for_tests()
        .configure(|gate| gate.resume = Some(resume))
        .validate(tokens)
        .validate(bans)
        .route("Me.get", |session: Session| async move {
            Ok(json!({ "id": session.id().to_string(), "uid": session.uid().as_deref(), "role": role(&session) }))
        })
        .route("Me.login", log_in)
        .route("Me.switch", |session: Session, Msg(uid): Msg<String>| async move {
            session.unbind();
            Ok(session.bind(uid).await?)
        })
}

async fn log_in(session: Session, Msg(uid): Msg<String>) -> crate::Result<()> {
    Ok(session.bind(uid).await?)
}

async fn started(app: &App) -> Arc<Node> {
    app.local().await.unwrap()
}

fn session_of(node: &Node, uid: &str) -> Session {
    node.sessions().of_uid(uid).remove(0)
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// A browser tab: its store, and the connection of its current page.
struct Tab {
    caps: Vec<&'static str>,
    client: u64,
    connection: u64,
    token: Value,
    received: u64,
    /// Whether the page has been admitted.
    was_admitted: bool,
    /// If set, the tab uses WebSocket and sends this header.
    cookie: Option<String>,
    pipe: Option<Box<dyn Stream>>,
    decoder: PacketDecoder,
    input: Vec<u8>,
    /// Routes and payloads.
    pushes: Vec<(String, Value)>,
}

impl Tab {
    fn new() -> Self {
        Self {
            caps: vec!["err/1", "renew/1", "resume/1", "user/1"],
            client: fastrand::u64(1..),
            connection: 0,
            token: Value::Null,
            received: 0,
            was_admitted: false,
            cookie: None,
            pipe: None,
            decoder: PacketDecoder::new(),
            input: Vec::new(),
            pushes: Vec::new(),
        }
    }

    /// A tab whose client has `user/2`.
    fn newest() -> Self {
        let mut tab = Self::new();
        tab.caps.extend(["away/1", "user/2"]);
        tab
    }

    async fn open(node: &Node, user: Value) -> Self {
        let mut tab = Self::new();
        assert_eq!(tab.connect(node, user).await["code"], 200);
        tab
    }

    /// Another page with the same store.
    fn copy(&self) -> Self {
        Self {
            caps: self.caps.clone(),
            cookie: self.cookie.clone(),
            client: self.client,
            connection: self.connection,
            token: self.token.clone(),
            ..Self::new()
        }
    }

    async fn disconnect(&mut self) {
        self.pipe = None;
        sleep(Duration::from_millis(100)).await;
    }

    /// Loads another page. Returns its handshake response.
    async fn load(&mut self, node: &Node, user: Value) -> Value {
        *self = self.copy();
        self.connect(node, user).await
    }

    /// Opens the page's next connection. Returns its handshake response.
    async fn connect(&mut self, node: &Node, user: Value) -> Value {
        self.connection += 1;
        self.pipe = Some(match &self.cookie {
            Some(cookie) => Box::new(websocket::open(node, cookie).await),
            None => Box::new(node.pipe()),
        });
        self.decoder = PacketDecoder::new();
        self.input.clear();

        let sys = json!({
            "caps": self.caps,
            "client": format!("{:016x}", self.client),
            "connection": self.connection,
            "manual": !self.was_admitted,
            "resume": { "token": self.token, "received": self.was_admitted.then_some(self.received) },
        });
        let mut packet = Vec::new();
        let body = json!({ "sys": sys, "user": user }).to_string();
        dunlin_wire::encode_packet(PacketKind::Handshake, body.as_bytes(), &mut packet).unwrap();
        self.send(&packet).await;
        let response: Value = serde_json::from_slice(&self.packet().await.unwrap().1).unwrap();
        if response["code"] == 200 {
            let resume = &response["sys"]["resume"];
            (self.token, self.was_admitted) = (resume["token"].clone(), true);
            self.received = resume["sent"].as_u64().unwrap_or(0);
            self.send(&dunlin_wire::ACK_PACKET).await;
            sleep(Duration::from_millis(10)).await;
        }
        response
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.pipe.as_mut().unwrap().write_all(bytes).await.unwrap();
    }

    /// The next packet other than an acknowledgement; `None` at the end of the connection.
    async fn packet(&mut self) -> Option<(PacketKind, Vec<u8>)> {
        let mut acks = dunlin_wire::resume::AckDecoder::default();
        loop {
            let mut rest = &self.input[..];
            while !rest.is_empty() && acks.is_next(&self.decoder, rest) {
                acks.decode(&mut rest).unwrap();
            }
            let packet = self.decoder.decode(&mut rest, 1 << 20).unwrap();
            let packet = packet.map(|packet| (packet.kind, packet.body.into_owned()));
            self.input = rest.to_vec();
            if packet.is_some() {
                return packet;
            }
            let read = self.pipe.as_mut().unwrap().read_buf(&mut self.input);
            if timeout(Duration::from_secs(600), read).await.unwrap().unwrap_or(0) == 0 {
                return None;
            }
        }
    }

    async fn send_request(&mut self, id: u64, route: &str, payload: Value) {
        let head = MessageHead::Request { id, route: Route::Name(route.into()) };
        let mut packet = Vec::new();
        dunlin_wire::encode_data_packet(&head, false, payload.to_string().as_bytes(), 1 << 20, &mut packet)
            .unwrap();
        self.send(&packet).await;
    }

    /// Returns the response, which may be an error. Pushes that precede it are kept.
    async fn request(&mut self, route: &str, payload: Value) -> Value {
        self.send_request(1, route, payload).await;
        loop {
            let (PacketKind::Data, body) = self.packet().await.unwrap() else { continue };
            self.received += 1;
            let message = dunlin_wire::decode_message(&body).unwrap();
            let payload = serde_json::from_slice(message.payload).unwrap();
            match message.head {
                MessageHead::Push { route: Route::Name(route) } => self.pushes.push((route.into(), payload)),
                _ => return payload,
            }
        }
    }

    async fn me(&mut self) -> Value {
        self.request("Me.get", Value::Null).await
    }

    async fn renew(&mut self, user: Value) -> Value {
        self.request("$login.refresh", json!({ "user": user })).await
    }

    /// Takes the times of the pushes `$login.expires` up to now, in rounded seconds.
    async fn expiries(&mut self) -> Vec<Option<u64>> {
        for _ in 0..2 {
            self.me().await;
        }
        let pushes = self.pushes.drain(..).filter(|(route, _)| route == "$login.expires");
        pushes.map(|(_, payload)| payload["in_ms"].as_u64().map(|ms| (ms + 500) / 1000)).collect()
    }

    /// Waits for the end of the connection. Returns the kick, if there is one.
    async fn kick(&mut self) -> Option<Value> {
        loop {
            match self.packet().await? {
                (PacketKind::Kick, body) => return serde_json::from_slice(&body).ok(),
                (PacketKind::Heartbeat, _) => self.send(&dunlin_wire::HEARTBEAT_PACKET).await,
                (PacketKind::Data, _) => self.received += 1,
                _ => {}
            }
        }
    }
}

/// Outcome and reason of a return.
fn outcome(response: &Value) -> [&str; 2] {
    ["outcome", "reason"].map(|field| response["sys"]["resume"][field].as_str().unwrap_or_default())
}

fn tag(response: &Value) -> Option<&str> {
    response["sys"]["user_tag"].as_str()
}

fn named(name: &str) -> Value {
    json!({ "name": name })
}
