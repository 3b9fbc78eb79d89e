//! The whole demo over real sockets, on free ports: three nodes, bots, and all faults.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::net::TcpStream;

use dunlin_client::{Client, Pushes, Reconnect, RequestError, Synced};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::*;
use crate::checker::RESPONSE_TIMEOUT;
use crate::messages::{LinkPhase, Phase, Snapshot, Spot, Tadpole};

/// Long enough for any step on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(40);

async fn demo(bots: u16) -> Demo {
    Demo::start(&DemoArgs { addr: Some("127.0.0.1:0".parse().unwrap()), bots }).await.unwrap()
}

/// The parts of the pond.
#[derive(Debug, PartialEq, Deserialize)]
struct PondState {
    tadpoles: BTreeMap<u32, Tadpole>,
    mine: u32,
    host: String,
}

/// A client that does what the page does.
struct Page {
    client: Client,
    pond: Synced<PondState>,
    cluster: Pushes,
    last: Snapshot,
}

impl Page {
    async fn at(demo: &Demo, gate: usize) -> Self {
        let gates = std::sync::Mutex::new(Vec::from(&*demo.gates).into_iter().cycle().skip(gate));
        let mut builder = Client::builder(&format!("ws://{}", demo.gates[gate]))
            .dial_with(move || tokio::net::TcpStream::connect(gates.lock().unwrap().next().unwrap()))
            .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_millis(500)))
            .push_queue(4_096);
        let cluster = builder.subscribe("onCluster");
        let client = builder.connect().await.unwrap();
        let mut pond = client.sync("Pond.enter", &json!({ "pond": "pond", "at": { "x": 1, "y": 2 } }));
        timeout(TIMEOUT, pond.changed()).await.unwrap().unwrap();
        let last = client.request("Lab.watch", &json!({})).await.unwrap();
        Self { client, pond, cluster, last }
    }

    async fn press(&self, button: &str, body: Value) -> Result<String, u32> {
        match self.client.request::<_, Value>(&format!("Lab.{button}"), &body).await {
            Ok(done) => Ok(done["text"].as_str().unwrap().to_owned()),
            Err(RequestError::Server(error)) => Err(error.code),
            Err(other) => panic!("no answer: {other}"),
        }
    }

    /// Waits for a matching snapshot.
    async fn cluster(&mut self, what: &str, is_so: impl Fn(&Snapshot) -> bool) -> Snapshot {
        let waiting = async {
            while !is_so(&self.last) {
                self.last = self.cluster.recv().await.expect("the connection lasts").json().unwrap();
            }
        };
        if timeout(TIMEOUT, waiting).await.is_err() {
            panic!("timeout: {what}; the last snapshot was {:?}", self.last);
        }
        self.last.clone()
    }

    /// Waits for a matching pond state.
    async fn pond(&mut self, what: &str, is_so: impl Fn(&PondState) -> bool) -> PondState {
        let found = timeout(TIMEOUT, self.pond.wait_for(is_so)).await;
        found.unwrap_or_else(|_| panic!("timeout: {what}; the pond is {:?}", self.pond.get())).unwrap()
    }
}

fn count(pond: &PondState, node: &str) -> usize {
    pond.tadpoles.values().filter(|tadpole| tadpole.node == node).count()
}

/// The IDs of all tadpoles.
fn ids(pond: &PondState) -> BTreeSet<u32> {
    pond.tadpoles.keys().copied().collect()
}

fn is_whole(snapshot: &Snapshot) -> bool {
    snapshot.leader.is_some()
        && snapshot.nodes.iter().all(|node| node.phase == Phase::Up)
        && snapshot.links.iter().all(|link| link.phase == LinkPhase::Up)
        && snapshot.under_way.is_empty()
}

fn index_of(name: &str) -> usize {
    NAMES.iter().position(|known| *known == name).unwrap()
}

/// Sends a GET request to a gate, and returns the whole response.
async fn get(addr: SocketAddr, path: &'static str) -> String {
    let ask = move || {
        let mut stream = TcpStream::connect(addr).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n").as_bytes())
            .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    };
    tokio::task::spawn_blocking(ask).await.unwrap()
}

#[tokio::test]
async fn every_gate_serves_the_page() {
    let demo = demo(0).await;
    for addr in demo.gates.iter().copied() {
        let page = get(addr, "/?static=1").await;
        assert!(page.starts_with("HTTP/1.1 200 OK\r\n"), "{page}");
        assert!(page.contains("\r\nContent-Type: text/html; charset=utf-8\r\n"), "{page}");
        assert!(page.contains("<title>dunlin"), "{page}");
        for (path, content_type, words) in [
            ("/dunlin.js", "text/javascript", "export function connect"),
            ("/sync.js", "text/javascript", "export function sync"),
            ("/style.css", "text/css", ":root"),
            ("/icon.svg", "image/svg+xml", "<svg"),
            ("/pond.rs", "text/plain", "async fn swim"),
            ("/gates.json", "application/json", &demo.gates[2].port().to_string()),
        ] {
            let response = get(addr, path).await;
            assert!(response.contains(&format!("Content-Type: {content_type}")), "{response}");
            assert!(response.contains(words), "{response}");
        }
        assert!(get(addr, "/nothing").await.starts_with("HTTP/1.1 404 "));
    }
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn all_tadpoles_are_visible_at_every_gate() {
    let demo = demo(6).await;
    let (mut one, mut other) = (Page::at(&demo, 0).await, Page::at(&demo, 1).await);
    for page in [&mut one, &mut other] {
        let all = |pond: &PondState| NAMES.map(|node| count(pond, node)) == [3, 3, 2];
        let before = page.pond("all tadpoles", all).await;
        let moved = |pond: &PondState| {
            let spots = |pond: &PondState, node: &str| -> Vec<_> {
                let bots = pond.tadpoles.iter().filter(|(_, tadpole)| tadpole.bot && tadpole.node == node);
                bots.map(|(id, tadpole)| (*id, tadpole.at)).collect()
            };
            NAMES.iter().all(|node| spots(pond, node) != spots(&before, node))
        };
        page.pond("bots of all nodes moved", moved).await;
    }
    one.client.request::<_, ()>("Pond.swim", &json!({ "x": 4_321, "y": 60_000 })).await.unwrap();
    let id = one.pond.get().unwrap().mine;
    assert_ne!(id, other.pond.get().unwrap().mine);
    let expected = Tadpole { node: "n1".to_owned(), at: Spot { x: 4_321, y: 10_000 }, bot: false };
    let is_there = |pond: &PondState| pond.tadpoles.get(&id) == Some(&expected);
    other.pond("the other tadpole at its place, no further than the shore", is_there).await;
    one.client.close().await;
    other.pond("the tadpole gone with its client", |pond| count(pond, "n1") == 2).await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn after_the_leader_is_killed_requests_continue_and_it_restarts() {
    let demo = demo(9).await;
    let mut page = Page::at(&demo, 0).await;
    let before = page.cluster("a whole cluster", is_whole).await;
    let old = before.leader.clone().unwrap();
    // The page is connected to a gate that stays up.
    let safe = (index_of(&old) + 1) % NAMES.len();
    page.client.close().await;
    let mut page = Page::at(&demo, safe).await;
    assert!(page.press("kill_leader", json!({})).await.unwrap().contains(&old));
    assert_eq!(page.press("kill_leader", json!({})).await, Err(409));
    let elected =
        |now: &Snapshot| now.leader.as_ref().is_some_and(|leader| *leader != old) && now.term > before.term;
    let after = page.cluster("another leader with a greater term", elected).await;
    assert_eq!(after.nodes[index_of(&old)].phase, Phase::Down);
    let responses = after.counters.answered;
    page.cluster("requests go on", |now| now.counters.answered > responses + 30).await;
    // A client keeps the last value of a lost room.
    let last = page.pond.get().unwrap();
    page.pond("all bots swim on, wherever", |pond| *pond != last && ids(pond).len() == 10).await;
    let back = page.cluster("the node back and all links up", is_whole).await;
    assert!(back.counters.is_clean(), "{:?}", back.counters);
    page.pond("bots at home again", |pond| count(pond, &old) > 0).await;
    let overdue = after.now_ms + u64::try_from(RESPONSE_TIMEOUT.as_millis()).unwrap();
    let late = page.cluster("the time limit of all requests at the kill", |now| now.now_ms > overdue).await;
    assert!(late.counters.is_clean(), "{:?}", late.counters);
    let page = get(demo.gates[index_of(&old)], "/").await;
    assert!(page.contains("<title>dunlin"), "{page}");
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn members_behind_a_cut_link_leave_the_pond_and_return_when_it_is_restored() {
    let demo = demo(6).await;
    let mut page = Page::at(&demo, 0).await;
    let host = page.pond("any state", |_| true).await.host;
    page.client.close().await;
    let behind = NAMES[(index_of(&host) + 1) % NAMES.len()];
    let mut page = Page::at(&demo, index_of(&host)).await;
    page.cluster("a whole cluster", is_whole).await;
    page.pond("all tadpoles", |pond| ids(pond).len() == 7).await;
    assert_eq!(page.press("restore", json!({})).await, Err(409));
    assert_eq!(page.press("cut", json!({ "one": "n1", "other": "n9" })).await, Err(404));
    page.press("cut", json!({ "one": host, "other": behind })).await.unwrap();
    assert_eq!(page.press("cut", json!({ "one": "n2", "other": "n3" })).await, Err(409));
    let is_cut = |now: &Snapshot| now.links.iter().any(|link| link.phase == LinkPhase::Cut);
    page.cluster("the link shown as cut", is_cut).await;
    page.pond("the bots behind the cut gone", |pond| count(pond, behind) == 0 && ids(pond).len() == 5).await;
    page.press("restore", json!({})).await.unwrap();
    page.pond("it is back", |pond| count(pond, behind) == 2).await;
    let healed = page.cluster("a whole cluster again", is_whole).await;
    assert!(healed.counters.is_clean(), "{:?}", healed.counters);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn all_sessions_keep_their_tadpoles_when_the_node_of_the_pond_drains() {
    let demo = demo(6).await;
    let mut page = Page::at(&demo, 0).await;
    page.cluster("a whole cluster", is_whole).await;
    let before = page.pond("all tadpoles", |pond| ids(pond).len() == 7).await;
    let (host, session) = (&before.host, page.client.request::<_, u64>("Lab.session", &()).await.unwrap());
    page.press("drain", json!({ "node": host })).await.unwrap();
    assert_eq!(page.press("drain", json!({ "node": "n2" })).await, Err(409));
    let moved = |pond: &PondState| {
        assert_eq!(ids(pond), ids(&before));
        pond.host != *host && count(pond, host) <= usize::from(host == "n1")
    };
    page.pond("the pond and the bots at other nodes", moved).await;
    while demo.lab.nodes.phase(index_of(host)) == Phase::Draining {
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(page.client.request::<_, u64>("Lab.session", &()).await.unwrap(), session);
    while page.cluster.try_recv().is_some() {}
    page.last = page.client.request("Lab.watch", &json!({})).await.unwrap();
    let back = page.cluster("a whole cluster again", is_whole).await;
    assert!(back.counters.is_clean(), "{:?}", back.counters);
    let is_clean_stop = back.events.iter().any(|event| event.text.contains("nothing was cut short"));
    assert!(is_clean_stop, "{:?}", back.events);
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn a_stop_request_from_outside_drains_a_node() {
    let demo = demo(0).await;
    let mut page = Page::at(&demo, 0).await;
    page.cluster("a whole cluster", is_whole).await;
    demo.lab.nodes.node(1).unwrap().ask_to_stop();
    page.cluster("it drains", |now| now.nodes[1].phase == Phase::Draining).await;
    page.cluster("a whole cluster again", is_whole).await;
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn only_the_slow_client_is_disconnected() {
    let demo = demo(6).await;
    let mut page = Page::at(&demo, 0).await;
    page.cluster("a whole cluster", is_whole).await;
    let ended = || -> (u64, u64) {
        let stats = || (0..NAMES.len()).filter_map(|index| Some(demo.lab.nodes.node(index)?.stats()));
        (stats().map(|stats| stats.sessions_closed).sum(), stats().map(|stats| stats.slow_clients).sum())
    };
    let (closed, slow) = ended();
    page.press("slow_client", json!({})).await.unwrap();
    assert_eq!(page.press("slow_client", json!({})).await, Err(409));
    let is_reported =
        |now: &Snapshot| now.events.iter().any(|event| event.text.contains("disconnected the slow client"));
    let now = page.cluster("the slow client ended", is_reported).await;
    assert_eq!(ended(), (closed + 1, slow + 1), "it alone was ended");
    assert!(now.counters.is_clean(), "{:?}", now.counters);
    page.pond("it is back", |pond| NAMES.iter().map(|node| count(pond, node)).sum::<usize>() == 8).await;
}

#[tokio::test]
async fn an_address_in_use_is_rejected_with_advice() {
    let first = demo(0).await;
    let args = DemoArgs { addr: Some(first.gates[0]), bots: 0 };
    let text = format!("{:#}", Demo::start(&args).await.err().unwrap());
    assert!(text.contains("--addr 127.0.0.1:0"), "{text}");
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn the_folder_is_removed_at_the_end() {
    let mut demo = demo(2).await;
    let dir = demo.dir.as_ref().unwrap().path().to_owned();
    assert!(dir.join("n1").is_dir());
    let begin = Instant::now();
    demo.end().await;
    assert!(!dir.exists());
    assert!(begin.elapsed() < Duration::from_secs(5), "{:?}", begin.elapsed());
}

#[tokio::test]
async fn the_banner_has_all_addresses_and_optional_colours() {
    let demo = demo(2).await;
    let banner = |is_styled| Banner { demo: &demo, is_styled }.to_string();
    for addr in demo.gates.iter() {
        assert!(banner(false).contains(&format!("http://{addr}/")));
    }
    assert!(!banner(false).contains('\x1b'));
    assert!(banner(true).contains('\x1b'));
}
