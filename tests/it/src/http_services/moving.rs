//! Sessions of a web application that move to another gate.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::internal::reach::{self, Membership, Push, Reach, Recipients};
use dunlin::{App, Event, Node, Resume, TestCluster};
use dunlin_api::{Webhook, Webhooks as _};
use dunlin_client::{Client, Pushes, Reconnect};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::http_services::rig::{WEBHOOK_EVENTS, WebApp, webhook_at};

const SESSION_MOVED: &str = "session.moved";
const PATIENCE: Duration = Duration::from_secs(30);

fn resuming(app: App) -> App {
    app.configure(|gate| {
        gate.resume = Some(Resume::default());
        gate.drain_window = Duration::from_millis(200);
    })
}

/// The gate to which clients connect now.
#[derive(Clone)]
struct Balancer(Arc<Mutex<Arc<Node>>>);

impl Balancer {
    fn to(node: &Arc<Node>) -> Self {
        Self(Arc::new(Mutex::new(node.clone())))
    }

    fn switch_to(&self, node: &Arc<Node>) {
        *self.0.lock().unwrap() = node.clone();
    }

    async fn connect(&self) -> (Client, Pushes) {
        let gate = self.0.clone();
        let pause = Duration::from_millis(10);
        let mut builder = Client::builder("tcp://balancer:3250")
            .reconnect(Reconnect::full_jitter(pause, pause))
            .dial_with(move || ready(gate.lock().unwrap().connect_stream().map_err(io::Error::other)));
        let lines = builder.subscribe("onLine");
        (builder.connect().await.unwrap(), lines)
    }
}

async fn next(lines: &mut Pushes) -> u32 {
    timeout(PATIENCE, lines.recv()).await.unwrap().unwrap().json().unwrap()
}

fn line(number: u32) -> Push {
    let to = Recipients::Group("pond".to_owned());
    Push::raw("onLine".to_owned(), number.to_string().into(), to, BTreeSet::new())
}

/// The received events, without duplicates.
fn events(app: &WebApp) -> Vec<Value> {
    let mut ids = BTreeSet::new();
    let batches = app.received().into_iter().filter_map(|request| request.call["events"].as_array().cloned());
    batches.flatten().filter(|event| ids.insert(event["id"].to_string())).collect()
}

fn count(app: &WebApp, kind: &str) -> usize {
    events(app).iter().filter(|event| event["type"] == kind).count()
}

async fn wait_for(app: &WebApp, kind: &str, wanted: usize) {
    let waiting = async {
        while count(app, kind) < wanted {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap_or_else(|_| panic!("{kind}: {:#?}", events(app)));
}

/// The sessions that an application believes to be open, by the rules of the guide.
fn open_sessions(app: &WebApp) -> Vec<Value> {
    let mut sessions = BTreeMap::new();
    for event in events(app) {
        let data = &event["data"];
        match event["type"].as_str().unwrap() {
            "session.opened" | SESSION_MOVED => {
                drop(sessions.insert(data["session"].to_string(), data.clone()));
            }
            "session.closed" => drop(sessions.remove(&data["session"].to_string())),
            "node.lost" => sessions.retain(|_, session| session["node"] != data["node"]),
            _ => {}
        }
    }
    sessions.into_values().map(|session| session["session"].clone()).collect()
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn session_keeps_user_attributes_and_groups_when_its_gate_stops_and_webhooks_report_the_move() {
    let (app, aware, unaware) =
        (WebApp::obedient().await, WebApp::obedient().await, WebApp::obedient().await);
    let gate = || {
        let all = WEBHOOK_EVENTS.into_iter().chain([SESSION_MOVED]);
        let webhooks = [
            ("aware", Webhook { events: all.map(str::to_owned).collect(), ..webhook_at(aware.service()) }),
            ("unaware", webhook_at(unaware.service())),
        ];
        resuming(app.gate())
            .webhooks("solo", webhooks.map(|(name, webhook)| (name.to_owned(), webhook)))
            .unwrap()
    };
    let mut cluster = TestCluster::new();
    cluster.start("one", gate()).await.unwrap();
    cluster.start("two", gate()).await.unwrap();
    let balancer = Balancer::to(cluster.node("one"));
    let (bob, mut lines) = balancer.connect().await;
    // Enough groups that both nodes own some.
    let groups: Vec<String> =
        (0..19).map(|number| format!("group {number}")).chain(["pond".to_owned()]).collect();
    bob.request::<_, Value>("Chat.do", &json!({ "set": { "x": 1 }, "join": groups })).await.unwrap();
    wait_for(&aware, "group.occupied", 20).await;

    balancer.switch_to(cluster.node("two"));
    cluster.stop("one").await;
    bob.request::<_, Value>("Chat.do", &json!({ "uid": "bob" })).await.unwrap();
    let me: Value = bob.request("Chat.me", &()).await.unwrap();
    assert_eq!((&me["uid"], &me["attributes"]), (&json!("bob"), &json!({ "x": 1 })));
    cluster.node("two").extract::<Reach>().unwrap().push(&line(1)).await.unwrap();
    assert_eq!(next(&mut lines).await, 1);
    wait_for(&aware, "node.lost", 1).await;
    wait_for(&aware, "session.login", 1).await;
    wait_for(&unaware, "events.lost", 1).await;
    assert_eq!(open_sessions(&aware), [me["session"].clone()]);

    bob.close().await;
    wait_for(&aware, "group.empty", 20).await;
    let kinds = ["session.opened", SESSION_MOVED, "session.closed", "group.occupied", "events.lost"];
    assert_eq!(kinds.map(|kind| count(&aware, kind)), [1, 1, 1, 20, 0]);
}

#[tokio::test]
async fn session_is_a_member_once_whether_its_backend_or_the_api_adds_and_removes_it() {
    let app = WebApp::obedient().await;
    let mut cluster = TestCluster::new().timing(crate::http_services::rig::patient_timing());
    cluster.start("backend", app.gate()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let reach: Reach = cluster.node("gate").extract().unwrap();
    let bob = cluster.connect("gate").await.unwrap();
    let by_reply = async |field: &str| {
        drop(bob.request::<Value>("Chat.do", json!({ "uid": "bob", field: ["pond"] })).await.unwrap());
    };
    let by_api = async |is_member: bool| {
        let change =
            Membership { group: "pond".to_owned(), client: reach::Client::User("bob".to_owned()), is_member };
        reach.change_membership(&change).await.unwrap().response
    };
    let deliveries = async || reach.push(&line(0)).await.unwrap().response.queued;

    by_reply("join").await;
    assert_eq!((by_api(true).await, deliveries().await), (1, 1));
    assert_eq!((by_api(false).await, deliveries().await), (1, 0));
    assert_eq!(by_api(true).await, 1);
    by_reply("join").await;
    assert_eq!(deliveries().await, 1);
    by_reply("leave").await;
    assert_eq!((deliveries().await, by_api(false).await), (0, 0));
}

#[derive(Serialize, Event)]
#[event("onLine")]
struct Line(u32);

#[tokio::test(start_paused = true)]
async fn members_get_each_broadcast_once_and_in_order_while_equal_nodes_are_restarted() {
    let node = || {
        let follow = |session: dunlin::Session, groups: dunlin::Groups| async move {
            Ok(groups.group("pond").add(&session)?)
        };
        resuming(App::for_tests()).route("News.follow", follow)
    };
    let mut cluster = TestCluster::new();
    for name in ["one", "two", "sender"] {
        cluster.start(name, node()).await.unwrap();
    }
    let balancer = Balancer::to(cluster.node("one"));
    let mut members = Vec::new();
    for _ in 0..6 {
        let (client, lines) = balancer.connect().await;
        client.request::<_, Value>("News.follow", &()).await.unwrap();
        members.push((client, lines));
    }
    let pond = cluster.node("sender").groups().group("pond");
    let sending = async {
        for number in 0..500 {
            pond.broadcast(&Line(number)).unwrap();
            sleep(Duration::from_millis(5)).await;
        }
    };
    let restarting = async {
        for (stopped, other) in [("one", "two"), ("two", "one")] {
            balancer.switch_to(cluster.node(other));
            cluster.stop(stopped).await;
            cluster.start(stopped, node()).await.unwrap();
        }
    };
    let receiving = members.iter_mut().map(|(_, lines)| async move {
        for number in 0..500 {
            assert_eq!(next(lines).await, number);
        }
    });
    tokio::join!(sending, restarting, futures_util::future::join_all(receiving));
}
