//! Each fault takes effect at the gate, and its summary is accurate.

use serde_json::{Value, json};

use crate::rig::{Playground, RESUME, SETTINGS, folder};

const BOTH: &[&str] = &["ann", "bob"];
const GATE: &[&str] = &[];

/// A playground in which ann and bob sit at a table and have subscribed to a channel.
fn seated(settings: &str, flags: &[&str]) -> Playground {
    let playground = Playground::start(settings, flags);
    playground.call(BOTH, "sync", "Table.join", &json!({ "table": "pond", "name": "{client}" }));
    playground.call(BOTH, "subscribe", "news:today", &Value::Null);
    hands(&playground);
    playground
}

/// The hands of ann and bob, when both are up to date.
fn hands(playground: &Playground) -> [Value; 2] {
    let room = |view: &Value, index: usize| view["content"][index]["rooms"][0].clone();
    let is_current = |room: Value| room["is_live"] == true && room["value"]["players"] == json!(BOTH);
    let view = playground.view_when("state", |view| (0..2).all(|index| is_current(room(view, index))));
    [0, 1].map(|index| room(&view, index)["value"]["hand"].clone())
}

pub(crate) fn a_dropped_client_resumes_the_session_that_the_gate_has() {
    let playground = seated(RESUME, &[]);
    let before = playground.sessions_at_gate();
    let sentence = playground.cause(&["ann"], &json!({ "kind": "drop" }));
    assert_eq!(sentence, "ann resumed its session within _ s; no request failed.");
    assert_eq!((before.len(), playground.sessions_at_gate()), (2, before.clone()));
    assert_eq!(playground.client("ann")["session"]["id"], before[0]);
}

pub(crate) fn without_a_network_the_gate_ends_the_session_and_the_channel_is_recovered() {
    let playground = seated("heartbeat_interval = '1s'\nresume_grace = 'none'", &[]);
    let before = playground.sessions_at_gate();
    let fault = playground.begin(&["ann"], &json!({ "kind": "lose-network", "seconds": 5 }));
    playground.act(&json!({ "action": "publish", "channel": "news:today", "event": "onNews", "body": "7" }));
    let sentence = playground.sentence(&fault);
    assert!(sentence.starts_with("ann came back within _ s with a new session; no request failed; 1 subscription recovered all items"), "{sentence}");
    assert!(sentence.contains("sessions ended at the gate (nothing received"), "{sentence}");
    assert_ne!(playground.sessions_at_gate()[0], before[0]);
    playground.view_when("channels", |view| {
        view["content"][0]["channels"]["news:today"]["items"][0]["body"] == "7"
    });
}

pub(crate) fn a_delay_applies_in_both_directions() {
    let playground = Playground::start("", &[]);
    let sentence = playground.cause(&["bob"], &json!({ "kind": "delay", "ms": 300 }));
    let took = sentence.strip_prefix("bob stayed connected; no request failed; the longest round trip took ");
    assert!(took.is_some_and(|ms| ms.trim_end_matches(" ms.").parse::<u32>().unwrap() >= 600), "{sentence}");
}

/// Floods ann while she reads slowly, and returns the fault's summary.
fn overflow(settings: &str) -> String {
    let playground = Playground::start(&format!("send_queue_bytes_max = '256KiB'\n{settings}"), &[]);
    let fault = playground.begin(&["ann"], &json!({ "kind": "slow-reader", "seconds": 4 }));
    playground.call(
        &["ann"],
        "notify",
        "Lab.push",
        &json!({ "text": "~", "repeat": 60_000, "per_second": 200 }),
    );
    playground.sentence(&fault)
}

pub(crate) fn a_slow_reader_overflows_its_queue_at_the_gate() {
    let sentence = overflow("");
    let resumed = "ann resumed its session within _ s, with a gap (pushes lost: ";
    assert!(sentence.starts_with(resumed), "{sentence}");

    let sentence = overflow("resume_grace = 'none'");
    assert!(sentence.starts_with("ann came back within _ s with a new session;"), "{sentence}");
    assert!(sentence.ends_with("sessions ended at the gate (the client reads too slowly)."), "{sentence}");
}

pub(crate) fn a_second_login_replaces_the_first() {
    let playground = seated("sessions_per_user = 'one'", &[]);
    let sentence = playground.cause(&["ann"], &json!({ "kind": "log-in-twice" }));
    assert!(sentence.starts_with("cy connected; ann was kicked with \"replaced\";"), "{sentence}");
    assert_eq!(
        playground.sessions_at_gate(),
        ["cy", "bob"].map(|name| playground.client(name)["session"]["id"].clone())
    );
}

pub(crate) fn after_a_restart_and_a_crash_all_clients_are_back_with_new_sessions() {
    let playground = seated(RESUME, &[]);
    for kind in ["restart", "crash"] {
        let before = playground.sessions_at_gate();
        let sentence = playground.cause(GATE, &json!({ "kind": kind }));
        assert!(sentence.starts_with("ann and bob came back within _ s with new sessions"), "{sentence}");
        assert!(sentence.contains("no request failed; 2 subscriptions could not be recovered"), "{sentence}");
        assert_eq!(sentence.contains("sessions ended at the gate"), kind == "restart", "{sentence}");
        let after = playground.sessions_at_gate();
        assert!(after.len() == 2 && after.iter().all(|id| !before.contains(id)), "{before:?} {after:?}");
    }
}

pub(crate) fn a_paused_node_responds_when_it_continues() {
    let playground = seated(RESUME, &[]);
    let fault = playground.begin(GATE, &json!({ "kind": "pause", "seconds": 2 }));
    playground.view_when("rooms", |view| {
        view["nodes"][0]["phase"] == "paused" || !view["is_gate_busy"].as_bool().unwrap()
    });
    playground.call(&["ann"], "request", "Table.join", &json!({ "table": "pond", "name": "ann" }));
    assert_eq!(playground.get("view?area=rooms")["nodes"][0]["phase"], "up");
    assert_eq!(playground.sentence(&fault), "ann and bob stayed connected; no request failed.");
}

pub(crate) fn two_clients_have_different_hands_and_keep_them_in_a_rolling_restart() {
    let playground = seated(RESUME, &["--nodes", "2"]);
    let (sessions, before) = (playground.sessions_at_gate(), hands(&playground));
    assert_ne!(before[0], before[1]);
    assert_ne!(playground.client("ann")["node"], playground.client("bob")["node"]);
    let sentence = playground.cause(GATE, &json!({ "kind": "restart" }));
    assert_eq!(sentence, "ann and bob resumed their sessions within _ s; no request failed.");
    assert_eq!((playground.sessions_at_gate(), hands(&playground)), (sessions, before));
}

pub(crate) fn faults_apply_to_a_real_client_of_a_server_that_runs_already() {
    let server = Playground::start(RESUME, &[]);
    let url = format!("tcp://{}", server.clients);
    let playground = Playground::start("", &["--url", &url, "--proxy-port", "0"]);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let pause = std::time::Duration::from_millis(50);
    let builder = dunlin_client::Client::builder(&format!("ws://{}/", playground.clients));
    let builder = builder.reconnect(dunlin_client::Reconnect::full_jitter(pause, pause));
    let client = runtime.block_on(builder.connect()).unwrap();
    // The session begins when the gate has the client's acknowledgment, which any response proves.
    let response = runtime.block_on(client.request::<_, Value>("No.route", &()));
    assert_eq!(response.unwrap_err().server().map(|error| error.code), Some(404));
    let sentence = playground.cause(&["real-1"], &json!({ "kind": "drop" }));
    assert_eq!(sentence, "real-1 resumed its session within _ s; no request failed.");
    assert!(client.resumed().is_some());
}

pub(crate) fn a_new_build_is_started_with_watch() {
    let dir = folder(SETTINGS);
    let (program, build) = (dir.path().join("program"), dir.path().join("build"));
    // A file written by this process could still be open in another test's child, which would prevent
    // executing it.
    let copy =
        |to| std::process::Command::new("cp").arg(std::env::current_exe().unwrap()).arg(to).status().unwrap();
    assert!(copy(&program).success() && copy(&build).success());
    let playground = Playground::start_in(dir, &["--watch"]);
    let edition = playground.get("view?area=rooms")["edition"].clone();
    std::fs::rename(build, program).unwrap();
    let view = playground
        .view_when("rooms", |view| view["faults"][0]["value"]["action"] == "Restart with a new build");
    assert!(playground.sentence(&view["faults"][0]["id"]).starts_with("ann and bob came back"));
    assert_ne!(view["edition"], edition, "the types were read again");
}

pub(crate) fn failed_requests_are_counted_and_their_exchanges_are_listed() {
    let application = dunlin_test_ports::reserve().unwrap();
    let section = format!("url = 'http://{application}/'\nsecret_file = 'secret'");
    let dir = folder(&format!("{SETTINGS}[http_services.Shop]\n{section}\n[webhooks.shop]\n{section}"));
    std::fs::write(dir.path().join("secret"), dunlin_api::new_secret().unwrap()).unwrap();
    let playground = Playground::start_in(dir, &[]);
    let call = json!({ "mode": "request", "route": "Shop.buy", "body": "7" });
    let buy = json!({ "action": "call", "clients": [playground.client("ann")["id"]], "call": call });
    let fault = playground.begin(GATE, &json!({ "kind": "pause", "seconds": 3 }));
    assert_eq!(playground.act(&buy)[0]["is_error"], true);
    assert_eq!(playground.sentence(&fault), "ann and bob stayed connected; 1 request failed (code 503).");
    let has = |view: &Value, part: &str, error: Value| {
        let mut exchanges = view["content"].as_array().unwrap().iter().map(|exchange| &exchange["value"]);
        exchanges.any(|it| {
            it["request"].as_str().unwrap().contains(part) && it["status"].is_null() && it["error"] == error
        })
    };
    let error = json!("503 the service is unavailable; try again later");
    playground.view_when("http", |view| {
        has(view, "Shop.buy", error.clone()) && has(view, "node.started", Value::Null)
    });
}
