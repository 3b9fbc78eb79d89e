//! A Pusher client, and the application's side of the protocol.

use std::time::{SystemTime, UNIX_EPOCH};

use dunlin::Node;
use dunlin_wire::ws::{self, Control, Role, UpgradeRequest, WsDecoder, WsEvent, WsLimits};
use md5::{Digest as _, Md5};
use ring::hmac;
use serde_json::{Value, json};

use crate::adapters::support::{SECRET, Wire};

const MASK: Option<[u8; 4]> = Some([1, 2, 3, 4]);

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn sign(text: &str) -> String {
    sign_with(SECRET, text)
}

pub(crate) fn sign_with(secret: &str, text: &str) -> String {
    hex(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), text.as_bytes()).as_ref())
}

/// A signed request to the HTTP API. The parameters are sorted, and begin with `&`.
pub(crate) fn request(method: &str, path: &str, parameters: &str, body: &str) -> String {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let query =
        format!("auth_key=key&auth_timestamp={time}&body_md5={}{parameters}", hex(&Md5::digest(body)));
    let signature = sign(&format!("{method}\n/apps/7{path}\n{query}"));
    let (path, query) = (path.replace('#', "%23"), query.replace(',', "%2C"));
    format!(
        "{method} /apps/7{path}?{query}&auth_signature={signature} HTTP/1.1\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Status and body of the response to a request.
pub(crate) async fn ask(node: &Node, request: &str) -> (u16, Value) {
    let mut wire = Wire::open(node).unwrap();
    wire.send(request).await;
    wire.read().await;
    let text = wire.text().await;
    (text[9..12].parse().unwrap(), serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap())
}

pub(crate) async fn trigger(node: &Node, event: Value) {
    assert_eq!(ask(node, &request("POST", "/events", "", &event.to_string())).await, (200, json!({})));
}

pub(crate) async fn query(node: &Node, path: &str, parameters: &str) -> Value {
    ask(node, &request("GET", path, parameters, "")).await.1
}

pub(crate) struct Socket {
    pub(crate) wire: Wire,
    decoder: WsDecoder,
    message: Vec<u8>,
    pub(crate) id: String,
    /// Unconsumed messages, with their data parsed.
    pub(crate) messages: Vec<Value>,
    pub(crate) close_code: Option<u16>,
}

impl Socket {
    pub(crate) async fn connect(node: &Node) -> Self {
        Self::over(Wire::open(node).unwrap(), "/app/key?protocol=7", &[]).await
    }

    /// Upgrades a connection, and consumes `pusher:connection_established` if it arrives.
    pub(crate) async fn over(mut wire: Wire, path: &str, headers: &[(&str, &str)]) -> Self {
        let (mut bytes, key) = (Vec::new(), ws::websocket_key([7; 16]));
        let origin = Some("https://shop.example");
        ws::encode_request(
            &UpgradeRequest { host: "a.example", path, key: &key, origin, headers },
            &mut bytes,
        )
        .unwrap();
        wire.send(bytes).await;
        wire.read().await;
        if let Some((response, len)) = ws::parse_response(&wire.received).unwrap() {
            response.check_response(&key).unwrap();
            wire.received.drain(..len);
        }
        let (message, id, messages) = Default::default();
        let mut socket = Self { wire, decoder: WsDecoder::new(), message, id, messages, close_code: None };
        socket.decode().await;
        if let Some(id) = socket.messages.first().and_then(|first| first["data"]["socket_id"].as_str()) {
            socket.id = id.to_owned();
            socket.messages.remove(0);
        }
        socket
    }

    /// Decodes the received bytes and responds to pings.
    pub(crate) async fn decode(&mut self) {
        let mut received = std::mem::take(&mut self.wire.received);
        let (mut input, mut pongs) = (&mut received[..], Vec::new());
        let limits = WsLimits { control_frames_max: u32::MAX, ..WsLimits::DEFAULT };
        while let Some(event) = self.decoder.decode(&mut input, Role::Client, &limits).unwrap() {
            match event {
                WsEvent::Data { bytes, is_end, .. } => {
                    self.message.extend_from_slice(bytes);
                    if is_end {
                        let mut message: Value =
                            serde_json::from_slice(&std::mem::take(&mut self.message)).unwrap();
                        assert_eq!(
                            message["data"].is_string(),
                            message["event"] != "pusher:error",
                            "{message}"
                        );
                        if let Some(Ok(data)) = message["data"].as_str().map(serde_json::from_str) {
                            message["data"] = data;
                        }
                        self.messages.push(message);
                    }
                }
                WsEvent::Ping(_) => ws::encode_pong(&mut pongs, &Control::default(), MASK),
                WsEvent::Pong(_) => {}
                WsEvent::Close(frame) => self.close_code = frame.map(|frame| frame.code),
            }
        }
        self.wire.send(pongs).await;
    }

    /// Waits briefly, then takes the received messages.
    pub(crate) async fn take(&mut self) -> Vec<Value> {
        self.wire.settle().await;
        self.decode().await;
        std::mem::take(&mut self.messages)
    }

    /// The same, formatted as `event=data` without `pusher_internal:`.
    pub(crate) async fn shown(&mut self) -> Vec<String> {
        let show = |message: &Value| format!("{}={}", message["event"].as_str().unwrap(), message["data"]);
        self.take().await.iter().map(|message| show(message).replace("pusher_internal:", "")).collect()
    }

    pub(crate) async fn send(&mut self, message: impl ToString) {
        let mut bytes = Vec::new();
        ws::encode_text(&mut bytes, &message.to_string(), MASK);
        self.wire.send(bytes).await;
    }

    /// Sends a subscription signed by the application, with `user` for presence.
    pub(crate) async fn ask(&mut self, channel: &str, user: Option<&str>) {
        let data =
            user.map(|user| json!({"user_id": user, "user_info": {"name": user.to_uppercase()}}).to_string());
        let signed = [Some(&*self.id), Some(channel), data.as_deref()]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(":");
        let data =
            json!({"channel": channel, "auth": format!("key:{}", sign(&signed)), "channel_data": data});
        self.send(json!({"event": "pusher:subscribe", "data": data})).await;
    }

    /// Subscribes, and returns what follows the confirmation.
    pub(crate) async fn subscribe(&mut self, channel: &str, user: Option<&str>) -> Vec<String> {
        self.ask(channel, user).await;
        self.wire.read().await;
        let mut shown = self.shown().await;
        assert!(shown.remove(0).starts_with("subscription_succeeded="), "{shown:?}");
        shown
    }

    pub(crate) async fn close(mut self) {
        let mut bytes = Vec::new();
        // As a browser does when its page closes.
        ws::encode_close(&mut bytes, 1001, "", MASK);
        self.wire.send(bytes).await;
        self.wire.settle().await;
    }
}
