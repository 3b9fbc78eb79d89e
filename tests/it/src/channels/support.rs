//! An application with logins, and clients whose connection a test can cut.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Admitted, App, Event, Node};
use dunlin_channels::{ChannelEvent, ChannelRules, Channels, Position, WithChannels as _};
use dunlin_client::{Client, ClientBuilder, Pushes, Reconnect, RequestError, Synced};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::AbortHandle;

pub(crate) const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Serialize, Event)]
#[event("onLine")]
pub(crate) struct Line<T: Serialize>(pub(crate) T);

/// An application with the namespace `chat`, whose clients name their user in the handshake.
pub(crate) fn chat(rules: ChannelRules) -> App {
    App::for_tests().channels("chat", rules).validate(|session, handshake| async move {
        if let Some(uid) = handshake.user["uid"].as_str() {
            session.bind(uid).await?;
        }
        Ok(Admitted::new())
    })
}

pub(crate) fn channels(node: &Node) -> Channels {
    node.extract().unwrap()
}

/// Publishes these numbers to `chat:pond`, and returns the last position.
pub(crate) async fn publish(node: &Node, numbers: impl IntoIterator<Item = u64>) -> Position {
    let mut last = None;
    for number in numbers {
        last = Some(channels(node).publish("chat:pond", &Line(number)).await.unwrap());
    }
    last.unwrap()
}

pub(crate) async fn pause(seconds: f64) {
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
}

/// The bodies of the items in a response.
pub(crate) fn bodies(response: &Value) -> Vec<u64> {
    response["items"].as_array().unwrap().iter().map(|item| item["body"].as_u64().unwrap()).collect()
}

/// The bodies of these items.
pub(crate) fn bodies_of(items: &[Value]) -> Value {
    items.iter().map(|item| item["body"].clone()).collect()
}

/// Channel events as strings.
#[derive(Clone, Default)]
pub(crate) struct Events(Arc<Mutex<Vec<String>>>);

impl Events {
    pub(crate) fn of(&self, app: App) -> App {
        let events = self.clone();
        app.on_channel_event(move |channel, event| {
            let text = match event {
                ChannelEvent::Joined { uid, .. } => format!("+{uid}"),
                ChannelEvent::Left { uid } => format!("-{uid}"),
                other => format!("{other:?} {channel}"),
            };
            events.0.lock().unwrap().push(text);
        })
    }

    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

/// The node that a client connects to next, and its current connection.
#[derive(Default)]
struct Wire {
    node: Option<Arc<Node>>,
    connection: Option<AbortHandle>,
}

pub(crate) struct Member {
    pub(crate) client: Client,
    pushes: Pushes,
    wire: Arc<Mutex<Wire>>,
}

impl Member {
    /// A client of this user, or without a login for an empty name.
    pub(crate) async fn connect(node: &Arc<Node>, uid: &str, resumes: bool) -> Self {
        let mut builder = Client::builder("tcp://gate:1");
        if !uid.is_empty() {
            builder = builder.user(json!({ "uid": uid }));
        }
        let builder = if resumes {
            builder.reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)))
        } else {
            builder.without_reconnect()
        };
        Self::connect_with(node, builder).await
    }

    pub(crate) async fn connect_with(node: &Arc<Node>, builder: ClientBuilder) -> Self {
        let wire = Arc::new(Mutex::new(Wire { node: Some(node.clone()), connection: None }));
        let dialed = wire.clone();
        let mut builder = builder.dial_with(move || {
            let mut wire = dialed.lock().unwrap();
            let server = wire.node.as_ref().and_then(|node| node.connect_stream().ok());
            let stream = server.map(|mut server| {
                let (stream, mut far) = tokio::io::duplex(1 << 16);
                let copying =
                    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut far, &mut server).await });
                wire.connection = Some(copying.abort_handle());
                stream
            });
            std::future::ready(stream.ok_or_else(|| std::io::ErrorKind::ConnectionRefused.into()))
        });
        let pushes = builder.subscribe_all();
        Self { client: builder.connect().await.unwrap(), pushes, wire }
    }

    /// A subscriber of `chat:pond` that does not resume.
    pub(crate) async fn subscribed(node: &Arc<Node>, uid: &str) -> Self {
        let member = Self::connect(node, uid, false).await;
        member.call("subscribe", json!({})).await.unwrap();
        member
    }

    pub(crate) fn cut(&self) {
        let mut wire = self.wire.lock().unwrap();
        wire.node = None;
        wire.connection.take().unwrap().abort();
    }

    pub(crate) fn dial(&self, node: &Arc<Node>) {
        self.wire.lock().unwrap().node = Some(node.clone());
    }

    /// Calls a method on `chat:pond`, or on the key in the payload. Errors are returned as their code.
    pub(crate) async fn call(&self, method: &str, mut payload: Value) -> Result<Value, u32> {
        payload.as_object_mut().unwrap().entry("key").or_insert("pond".into());
        let response = self.client.request(&format!("$channel:chat.{method}"), &payload).await;
        response.map_err(|error| match error {
            RequestError::Server(error) => error.code,
            other => panic!("{other:?}"),
        })
    }

    /// Subscribes with a position. Returns `recovered` and the bodies.
    pub(crate) async fn recover(&self, since: Position) -> (bool, Vec<u64>) {
        let response = self.call("subscribe", json!({ "since": since })).await.unwrap();
        (response["recovered"].as_bool().unwrap(), bodies(&response))
    }

    /// Subscribes page by page. Returns all items, and the flags `recovered: false` and `cut` in their order.
    pub(crate) async fn read_pages(&self, since: Option<Position>, last: usize) -> (Vec<Value>, Vec<&str>) {
        let (mut since, mut items, mut flags) = (json!(since), Vec::new(), Vec::new());
        for _ in 0..100 {
            let mut response =
                self.call("subscribe", json!({"since": since, "last": last, "pages": true})).await.unwrap();
            flags.extend([
                (response["recovered"] == false).then_some("reset"),
                response.get("cut").map(|_| "cut"),
            ]);
            items.append(response["items"].as_array_mut().unwrap());
            if response.get("more").is_none() {
                return (items, flags.into_iter().flatten().collect());
            }
            since = response["position"].take();
        }
        panic!("the pages do not end");
    }

    pub(crate) fn presence(&self) -> Synced<Value> {
        self.client.sync_room("$channel:chat.subscribe", &json!({"key": "pond"}), "pond")
    }

    /// Waits briefly, then returns the pushes since the last call with their routes.
    pub(crate) async fn all_pushed(&mut self) -> Vec<(String, Value)> {
        pause(0.2).await;
        let pushes = std::iter::from_fn(|| self.pushes.try_recv());
        pushes
            .map(|push| (push.route.to_string(), serde_json::from_slice(&push.payload).unwrap_or_default()))
            .collect()
    }

    /// Returns one route's pushes and drops the rest.
    pub(crate) async fn pushed(&mut self, route: &str) -> Vec<Value> {
        self.all_pushed().await.into_iter().filter(|(of, _)| of == route).map(|(_, push)| push).collect()
    }

    /// The bodies of the items that were pushed since the last call.
    pub(crate) async fn items(&mut self) -> Vec<u64> {
        self.pushed("$channel.item").await.iter().filter_map(|item| item["body"].as_u64()).collect()
    }
}
