//! Nodes with a stored namespace, and a subscriber that keeps its position.

use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

use dunlin::{App, CallError, LocalClient, Node};
use dunlin_channels::{Body, ChannelRules, Channels, Item, Position, WithChannels as _};
use dunlin_postgres::Postgres;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::server::Server;

/// Timeout for expected events, allowing for a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(40);
pub(crate) const HOUR: Duration = Duration::from_secs(3_600);

pub(crate) fn rules() -> ChannelRules {
    ChannelRules::anyone().history(1_000, HOUR).stored()
}

pub(crate) fn chat(store: Postgres) -> App {
    App::for_tests().channels("chat", rules()).room_store(store.clone()).history_store(store)
}

pub(crate) fn line(number: u64) -> Item {
    Item::new("onLine", Body::Json(serde_json::value::to_raw_value(&number).unwrap()))
}

/// Publishes a number to `chat:pond`, with itself as the ID.
pub(crate) async fn publish(node: &Node, number: u64) -> dunlin::Result<Position> {
    node.extract::<Channels>().unwrap().publish_item("chat:pond", line(number).id(number.to_string())).await
}

/// Retries a call until it succeeds.
pub(crate) async fn eventually<T, E: Debug>(mut call: impl AsyncFnMut() -> Result<T, E>) -> T {
    let until = Instant::now() + PATIENCE;
    loop {
        match call().await {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < until, "{error:?}"),
        }
        sleep(Duration::from_millis(50)).await;
    }
}

pub(crate) async fn await_rows(server: &Server, statement: &str, expected: &str) {
    eventually(async || Some(server.sql(statement)).filter(|rows| rows != expected).map_or(Ok(()), Err))
        .await;
}

pub(crate) async fn subscribe(
    client: &LocalClient,
    key: &str,
    since: Option<Position>,
) -> Result<Value, CallError> {
    client.request("$channel:chat.subscribe", json!({"key": key, "since": since})).await
}

/// Subscribes to `chat:pond` page by page. Returns whether there was a reset, and the bodies since then.
pub(crate) async fn read_pages(client: &LocalClient, since: Option<Position>, last: usize) -> (bool, Value) {
    let (mut since, mut is_reset, mut bodies) = (json!(since), false, Vec::new());
    loop {
        let ask = json!({"key": "pond", "since": since, "last": last, "pages": true});
        let mut response: Value =
            eventually(async || client.request("$channel:chat.subscribe", &ask).await).await;
        if response["recovered"] == false {
            (is_reset, bodies) = (true, Vec::new());
        }
        bodies.extend(response["items"].as_array().unwrap().iter().map(|item| item["body"].clone()));
        if response.get("more").is_none() {
            return (is_reset, bodies.into());
        }
        since = response["position"].take();
    }
}

/// `recovered` and the bodies of a response.
pub(crate) fn recovery(response: &Value) -> (bool, Vec<u64>) {
    let bodies = response["items"].as_array().unwrap().iter().map(|item| item["body"].as_u64().unwrap());
    (response["recovered"].as_bool().unwrap(), bodies.collect())
}

/// A subscriber of `chat:pond` that subscribes again when its channel has ended.
pub(crate) struct Reader {
    pub(crate) client: LocalClient,
    pub(crate) position: Position,
    pub(crate) bodies: Vec<u64>,
    pub(crate) resets: usize,
    /// Numbers of the items in the last response that have not been pushed. A member of a stalled channel
    /// gets those pushes before that response, and this reader takes them from its queue only afterwards.
    recovered: Range<u64>,
}

impl Reader {
    pub(crate) async fn new(client: LocalClient) -> Self {
        let response = eventually(async || subscribe(&client, "pond", None).await).await;
        Self { client, position: position_of(&response), bodies: Vec::new(), resets: 0, recovered: 0..0 }
    }

    pub(crate) async fn read_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            let push = timeout(PATIENCE, self.client.next_push()).await;
            let push = push.unwrap_or_else(|_| panic!("no push after {:?}", self.bodies)).unwrap();
            let item: Value = serde_json::from_slice(&push.body).unwrap_or_default();
            match (&*push.route, item["body"].as_u64()) {
                ("$channel.item", _) if self.recovered.contains(&position_of(&item).number) => {
                    self.recovered.start = position_of(&item).number + 1;
                }
                ("$channel.item", Some(body)) => {
                    self.recovered = 0..0;
                    assert_eq!(position_of(&item).number, self.position.number + 1, "{item}");
                    self.position = position_of(&item);
                    self.bodies.push(body);
                }
                ("$room.lost" | "$room.ended", _) => {
                    let response =
                        eventually(async || subscribe(&self.client, "pond", Some(self.position)).await).await;
                    let (is_recovered, bodies) = recovery(&response);
                    self.position = position_of(&response);
                    let end = self.position.number + 1;
                    self.recovered = end - bodies.len() as u64..end;
                    self.resets += usize::from(!is_recovered);
                    self.bodies.extend(bodies);
                }
                _ => {}
            }
        }
    }

    /// Reads up to the last of these bodies, and checks that exactly these arrived.
    pub(crate) async fn expect(&mut self, bodies: impl IntoIterator<Item = u64>) {
        let bodies: Vec<_> = bodies.into_iter().collect();
        self.read_until(|reader| reader.bodies.last() == bodies.last() || reader.resets > 0).await;
        assert_eq!((std::mem::take(&mut self.bodies), self.resets), (bodies, 0));
    }
}

fn position_of(value: &Value) -> Position {
    value["position"].as_str().unwrap().parse().unwrap()
}
