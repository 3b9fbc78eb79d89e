//! Events that web applications receive about sessions, groups and nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use dunlin::{App, Groups, Msg, Session, TestCluster, Timing};
use dunlin_api::{HttpServices as _, Webhook, Webhooks as _};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::http_services::rig::{Log, WebApp, webhook_at};

/// An application whose clients log in and join a group by themselves, and whose events go to `app`.
fn gate(app: &WebApp) -> App {
    gate_with(webhook_at(app.service()))
}

/// Same as [`gate`], for a test on the paused clock.
fn paused_gate(app: &WebApp) -> App {
    gate_with(webhook_at(app.on_paused_clock()))
}

fn gate_with(webhook: Webhook) -> App {
    let join = |session: Session, groups: Groups, Msg(name): Msg<String>| async move {
        session.bind(name).await?;
        groups.group("pond").add(&session)?;
        Ok(())
    };
    App::for_tests().route("Chat.join", join).webhooks("solo", [("app".to_owned(), webhook)]).unwrap()
}

/// All events in arrival order, including duplicates.
pub(crate) fn events(app: &WebApp) -> Vec<Value> {
    let batches = app.received().into_iter();
    batches.flat_map(|request| request.call["events"].as_array().unwrap().clone()).collect()
}

fn of_type(app: &WebApp, kind: &str) -> Vec<Value> {
    events(app).into_iter().filter(|event| event["type"] == kind).collect()
}

/// Waits until `count` events of a type have arrived.
pub(crate) async fn wait_for(app: &WebApp, kind: &str, count: usize) -> Vec<Value> {
    let waiting = async {
        while of_type(app, kind).len() < count {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), waiting).await.unwrap_or_else(|_| panic!("{kind}: {:#?}", events(app)));
    of_type(app, kind)
}

#[tokio::test]
async fn life_of_a_session_is_reported_in_order_and_its_end_also_when_the_node_stops() {
    let app = WebApp::start(|_| async { StatusCode::NO_CONTENT }).await;
    let gate = gate(&app);
    let client = gate.connect().await.unwrap();
    client.request::<Value>("Chat.join", "ann").await.unwrap();
    let occupied = wait_for(&app, "group.occupied", 1).await;
    assert_eq!(occupied[0]["data"], json!({ "group": "pond" }));
    gate.local().await.unwrap().stop().await;

    let all = events(&app);
    let of_sessions: Vec<&Value> =
        all.iter().filter(|event| event["type"].as_str().unwrap().starts_with("session.")).collect();
    let kinds: Vec<&Value> = of_sessions.iter().map(|event| &event["type"]).collect();
    assert_eq!(kinds, ["session.opened", "session.login", "session.closed"]);
    let [opened, login, closed] = [0, 1, 2].map(|index| &of_sessions[index]["data"]);
    assert_eq!((&opened["uid"], &login["uid"]), (&Value::Null, &json!("ann")));
    assert!(opened["session"] == closed["session"] && closed["seconds"] == 0, "{closed}");
    assert_eq!(closed["reason"], "shutdown");
    assert_eq!(of_type(&app, "group.empty").len(), 1, "no other node can report it");
    assert_eq!(all[0]["type"], "node.started");
    assert_eq!(all[0]["data"], json!({ "node": opened["node"], "name": "solo" }));
}

#[tokio::test]
async fn events_that_an_application_does_not_accept_are_sent_again_with_their_ids() {
    let count = Arc::new(AtomicUsize::new(0));
    let app = WebApp::start(move |_| {
        let is_first = count.fetch_add(1, Ordering::SeqCst) == 0;
        async move { if is_first { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::OK } }
    })
    .await;
    let gate = gate(&app);
    for _ in 0..3 {
        gate.connect().await.unwrap().close().await;
    }
    wait_for(&app, "session.closed", 3).await;
    let requests = app.received();
    assert_eq!(requests[0].call, requests[1].call);
    assert_eq!(requests[0].headers["webhook-id"], requests[1].headers["webhook-id"]);
    let mut sessions = of_type(&app, "session.opened");
    sessions.dedup();
    let order: Vec<u64> =
        sessions.iter().map(|event| event["data"]["session"].as_str().unwrap().parse().unwrap()).collect();
    assert!(order.len() == 3 && order.is_sorted(), "{order:?}");
}

#[tokio::test(start_paused = true)]
async fn all_events_arrive_in_order_after_a_minute_of_failures() {
    let (begin, accepted) = (Instant::now(), Arc::new(Mutex::new(Vec::new())));
    let log = accepted.clone();
    let app = WebApp::start(move |request| {
        let is_accepted = begin.elapsed() >= Duration::from_secs(60);
        if is_accepted {
            log.lock().unwrap().extend(request.call["events"].as_array().unwrap().clone());
        }
        async move { if is_accepted { StatusCode::OK } else { StatusCode::BAD_GATEWAY } }
    })
    .await;
    let gate = paused_gate(&app);
    for _ in 0..300 {
        gate.connect().await.unwrap().close().await;
        sleep(Duration::from_millis(250)).await;
    }
    gate.local().await.unwrap().stop().await;
    assert!(of_type(&app, "node.started").len() > 1, "it has failed");
    // A node's event IDs end with a sequence number.
    let number = |event: &Value| {
        let id = event["id"].as_str().unwrap().rsplit_once('_').unwrap().1;
        u64::from_str_radix(id, 16).unwrap()
    };
    let numbers: Vec<u64> = accepted.lock().unwrap().iter().map(number).collect();
    assert_eq!(numbers, (0..601).collect::<Vec<_>>());
}

/// The sessions that an application believes to be open, by the rules of the guide.
fn open_sessions(app: &WebApp) -> BTreeSet<String> {
    let (mut sessions, mut nodes) = (BTreeMap::new(), BTreeMap::new());
    for event in events(app) {
        let text = |name: &str| event["data"][name].as_str().unwrap_or_default().to_owned();
        match event["type"].as_str().unwrap() {
            "session.opened" => drop(sessions.insert(text("session"), text("node"))),
            "session.closed" => drop(sessions.remove(&text("session"))),
            "node.lost" => sessions.retain(|_, node| *node != text("node")),
            "node.started" => {
                if let Some(earlier) = nodes.insert(text("name"), text("node")) {
                    sessions.retain(|_, node| *node != earlier);
                }
            }
            _ => {}
        }
    }
    sessions.into_keys().collect()
}

#[tokio::test(start_paused = true)]
async fn application_knows_the_live_sessions_after_a_gate_was_killed_and_started_again() {
    let app = WebApp::start(|_| async { StatusCode::OK }).await;
    let timing = Timing { lease_ttl: Duration::from_secs(1), ..Timing::default() };
    let mut cluster = TestCluster::new().timing(timing);
    let gate = || {
        paused_gate(&app).route("Me.session", |session: Session| async move { Ok(session.id().to_string()) })
    };
    let mut clients = Vec::new();
    for name in ["one", "two"] {
        cluster.start(name, gate()).await.unwrap();
        for _ in 0..3 {
            clients.push(cluster.connect(name).await.unwrap());
        }
    }
    wait_for(&app, "session.opened", 6).await;
    cluster.kill("two");
    clients.truncate(3);
    cluster.start("two", gate()).await.unwrap();
    clients.push(cluster.connect("two").await.unwrap());
    wait_for(&app, "node.lost", 1).await;
    wait_for(&app, "session.opened", 7).await;
    let mut live = BTreeSet::new();
    for client in &clients {
        live.insert(client.request::<String>("Me.session", ()).await.unwrap());
    }
    assert_eq!(open_sessions(&app), live);
}

#[tokio::test(start_paused = true)]
async fn group_on_three_gates_is_reported_once_and_a_killed_gate_as_lost() {
    let app = WebApp::start(|_| async { StatusCode::OK }).await;
    let timing = Timing { lease_ttl: Duration::from_secs(1), ..Timing::default() };
    let mut cluster = TestCluster::new().timing(timing);
    let mut clients = Vec::new();
    for name in ["one", "two", "three"] {
        cluster.start(name, paused_gate(&app)).await.unwrap();
    }
    for name in ["one", "two", "three"] {
        let client = cluster.connect(name).await.unwrap();
        client.request::<Value>("Chat.join", name).await.unwrap();
        clients.push(client);
    }
    wait_for(&app, "group.occupied", 1).await;
    for client in clients {
        client.close().await;
    }
    wait_for(&app, "group.empty", 1).await;
    let started = wait_for(&app, "node.started", 3).await;
    cluster.kill("three");
    // Both other gates report it with the same id.
    let lost = wait_for(&app, "node.lost", 2).await;
    let killed = started.iter().find(|event| event["data"]["name"] == "three").unwrap();
    assert!(
        lost.iter().all(|event| event["id"] == lost[0]["id"] && event["data"] == killed["data"]),
        "{lost:?}"
    );
    assert_eq!((of_type(&app, "group.occupied").len(), of_type(&app, "group.empty").len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn each_group_of_a_stopped_or_killed_gate_is_reported_as_empty_once() {
    const GROUPS: usize = 24;
    // In the last case the survivors have joined after the groups were occupied.
    for (is_killed, early) in [(false, 3), (true, 3), (true, 1)] {
        let (app, chat) = (WebApp::start(|_| async {}).await, WebApp::obedient().await);
        let (webhook, chat) = (webhook_at(app.on_paused_clock()), chat.on_paused_clock());
        let gate = || {
            let gate = App::for_tests().http_service("Chat", chat.clone()).unwrap();
            gate.webhooks("solo", [("app".to_owned(), webhook.clone())]).unwrap()
        };
        let (mut cluster, names) = (TestCluster::new(), ["two", "one", "three"]);
        for name in &names[..early] {
            cluster.start(name, gate()).await.unwrap();
        }
        let client = cluster.connect("two").await.unwrap();
        client.request::<Value>("Chat.do", json!({ "join": (0..GROUPS).collect::<Vec<_>>() })).await.unwrap();
        wait_for(&app, "group.occupied", GROUPS).await;
        for name in &names[early..] {
            cluster.start(name, gate()).await.unwrap();
            sleep(Duration::from_secs(3)).await;
        }
        match is_killed {
            true => cluster.kill("two"),
            false => cluster.stop("two").await,
        }
        sleep(Duration::from_secs(40)).await;
        let empty = of_type(&app, "group.empty");
        let groups: BTreeSet<String> = empty.iter().map(|event| event["data"].to_string()).collect();
        let counts = [groups.len(), empty.len(), of_type(&app, "group.occupied").len()];
        assert_eq!(counts, [GROUPS; 3], "killed: {is_killed}, early: {early}");
    }
}

#[tokio::test]
async fn logout_is_reported_with_the_user_whom_the_end_of_the_session_no_longer_names() {
    let (app, chat) = (WebApp::start(|_| async {}).await, WebApp::obedient().await);
    let gate = gate(&app).http_service("Chat", chat.service()).unwrap();
    let client = gate.connect().await.unwrap();
    for reply in [json!({ "uid": "ann" }), json!({ "logout": true, "uid": "bob" }), json!({ "logout": true })]
    {
        client.request::<Value>("Chat.do", reply).await.unwrap();
    }
    client.close().await;
    wait_for(&app, "session.closed", 1).await;
    let found: Value =
        events(&app)[2..].iter().map(|event| json!([event["type"], event["data"]["uid"]])).collect();
    let (login, logout) = ("session.login", "session.logout");
    let expected =
        json!([[login, "ann"], [logout, "ann"], [login, "bob"], [logout, "bob"], ["session.closed", null]]);
    assert_eq!(found, expected);
}

#[tokio::test]
async fn unknown_event_is_rejected_with_the_names_of_all() {
    let webhook = Webhook {
        events: vec!["session.open".to_owned()],
        ..webhook_at(WebApp::own("127.0.0.1:9".parse().unwrap()).service())
    };
    let error = App::for_tests().webhooks("solo", [("app".to_owned(), webhook)]).unwrap_err().to_string();
    assert!(error.contains("`session.open`") && error.contains("session.opened, session.login"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn shutdown_with_the_receiver_down_reports_the_undelivered_events_and_the_cause() {
    let log = Log::begin();
    let app = WebApp::start(|_| async { StatusCode::BAD_GATEWAY }).await;
    let gate = paused_gate(&app);
    let node = gate.local().await.unwrap();
    wait_for(&app, "node.started", 2).await;

    let summary = node.stop().await.to_string();
    assert!(summary.contains("webhook events not delivered: 1"), "{summary}");
    let lines = log.lines("could not be delivered before shutdown");
    assert!(lines.len() == 1 && lines[0].contains("status 502"), "{lines:?}");
}
