//! Nodes running `b0d6e39` receive values in format 1, and newer ones receive exact values.
//!
//! All nodes here run the current code, but advertise a given release's features. A node therefore shows
//! `Some(Null)` if it received format 2, and `None` for format 1.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, ClusterConfig, LocalClient, Msg, Result, Resume, Room, Session, service};
use dunlin_cluster::MemoryNetwork;
use dunlin_registry::nodes::{NodeRecord, key_of};
use dunlin_registry::{Consistency, MemoryRegistry, RegistryExt as _};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::load_page;
use crate::rooms::stored::Ledger;
use crate::support::serve;

const B0D6E39: &[&str] = &["move/1", "move/2", "keys/1", "rooms/1"];
const LATER: &[&str] = &["move/1", "move/2", "keys/1", "rooms/1", "groups/1"];
const EXACT: &str = "admin Some(Null) Some(inf)";
const PLAIN: &str = "admin None None";

#[derive(Default, Serialize, Deserialize)]
struct Profile {
    role: String,
    extra: Option<Value>,
    best: Option<f32>,
}

impl Profile {
    fn admin() -> Self {
        Self { role: "admin".into(), extra: Some(Value::Null), best: Some(f32::INFINITY) }
    }

    fn shown(&self) -> String {
        format!("{} {:?} {:?}", self.role, self.extra, self.best)
    }
}

struct Nodes(MemoryNetwork, MemoryRegistry);

impl Nodes {
    fn new() -> Self {
        Self(MemoryNetwork::new(), MemoryRegistry::new())
    }

    fn config(&self, name: &str) -> ClusterConfig {
        ClusterConfig::new(name, self.0.addr_of(name)).registry(self.1.clone()).network(self.0.clone())
    }

    async fn start(&self, name: &str, features: &[&str], app: App) -> App {
        let app = app.cluster(self.config(name));
        app.local().await.unwrap();
        self.limit(name, features).await;
        sleep(Duration::from_secs(1)).await;
        app
    }

    /// Removes all other features from the record of a node.
    async fn limit(&self, name: &str, features: &[&str]) {
        let table = dunlin_registry::nodes::Nodes::watch(self.1.clone()).await.unwrap().table();
        let key = key_of(table.iter().find(|node| node.name == name).unwrap().id);
        let entry = self.1.get(key.clone(), Consistency::Linearizable).await.unwrap().unwrap();
        let mut record = NodeRecord::decode(entry.value).unwrap();
        record.features.retain(|feature| features.contains(&feature.as_str()));
        self.1.put(key, record.encode_to_vec(), entry.lease).await.unwrap();
    }
}

/// Format 1 cannot hold its keys.
type Grid = BTreeMap<(u8, u8), u8>;

fn sharing(service: &str) -> App {
    App::for_tests()
        .route(&format!("{service}.share"), |session: Session| async move {
            session.share("grid", &Grid::from([((1, 2), 3)]))?;
            Ok(session.share("profile", &Profile::admin())?)
        })
        .route(&format!("{service}.copy"), |session: Session, Msg(name): Msg<String>| async move {
            Ok(session.share(&name, &session.shared::<Profile>("profile").unwrap())?)
        })
        .route(&format!("{service}.show"), |session: Session| async move {
            let profile = session.shared::<Profile>("profile").unwrap_or_default();
            Ok((profile.shown(), session.shared::<Grid>("grid").is_some()))
        })
}

async fn shared(client: &LocalClient, service: &str) -> Value {
    client.request(&format!("{service}.show"), ()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn each_backend_gets_shared_values_in_its_format_and_changes_only_those_that_it_sets() {
    let nodes = Nodes::new();
    let _old = nodes.start("old", B0D6E39, sharing("Old")).await;
    let _new = nodes.start("new", LATER, sharing("New")).await;
    let gate = nodes.start("gate", LATER, sharing("Gate")).await;
    for (route, has_copy) in [("Gate.share", false), ("Gate.share", true), ("New.share", true)] {
        let ann = gate.connect().await.unwrap();
        if has_copy {
            shared(&ann, "Old").await;
        }
        ann.request::<()>(route, ()).await.unwrap();
        assert_eq!(shared(&ann, "Old").await, json!([PLAIN, false]));
        for (name, expected) in [("other", EXACT), ("profile", PLAIN)] {
            ann.request::<()>("Old.copy", name).await.unwrap();
            assert_eq!(shared(&ann, "Gate").await, json!([expected, true]));
            assert_eq!(shared(&ann, "New").await, json!([expected, true]));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_gate_gets_shared_values_in_its_format() {
    for (features, expected) in [(B0D6E39, json!([PLAIN, false])), (LATER, json!([EXACT, true]))] {
        let nodes = Nodes::new();
        let _new = nodes.start("new", LATER, sharing("New")).await;
        let gate = nodes.start("gate", features, sharing("Gate")).await;
        let ann = gate.connect().await.unwrap();
        ann.request::<()>("New.share", ()).await.unwrap();
        assert_eq!(shared(&ann, "Gate").await, expected);
        ann.request::<()>("Gate.copy", "other").await.unwrap();
        assert_eq!(shared(&ann, "New").await, json!([EXACT, true]));
    }
}

#[tokio::test]
async fn a_session_moves_with_values_in_the_format_of_each_node() {
    for (features, at_gate) in [(B0D6E39, PLAIN), (LATER, EXACT)] {
        let nodes = Nodes::new();
        let start = async |name: &str, features: &[&str]| {
            let app = sharing(name).configure(|gate| gate.resume = Some(Resume::default()));
            let (node, addr) = serve(app.cluster(nodes.config(name))).await;
            nodes.limit(name, features).await;
            (node, addr)
        };
        // Each node reads the records of those before it when it starts.
        let (_old, next, first) =
            (start("Old", B0D6E39).await, start("Next", features).await, start("First", LATER).await);
        let (mut page, answer) = load_page(first.1, &Value::Null).await;
        page.request(1, "First.share", b"null").await;
        page.request(2, "Old.show", b"null").await;
        let (mut page, _) = load_page(next.1, &answer["sys"]["resume"]["token"]).await;
        for (id, route, expected) in [(3, "Next.show", at_gate), (4, "Old.show", PLAIN)] {
            let shown: Value = serde_json::from_slice(&page.request(id, route, b"null").await.1).unwrap();
            assert_eq!(shown[0], expected, "{route}: {shown}");
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Club {
    owner: Profile,
    guest: Profile,
    record: f32,
}

#[service(room, moves, saved = "1s")]
impl Club {
    #[request(enter)]
    async fn show(&mut self, Msg(_key): Msg<String>) -> Result<[String; 2]> {
        Ok([self.owner.shown(), self.guest.shown()])
    }

    /// Gives a part of the room a value that needs format 2.
    #[request]
    async fn fill(&mut self, room: Room, Msg(part): Msg<String>) -> Result<()> {
        match &*part {
            "value" => self.owner = Profile::admin(),
            "info" => room.set_info(&Profile::admin())?,
            "call" => room.later(Duration::from_secs(20), "Club.invite", &Profile::admin())?,
            _ => self.record = f32::INFINITY,
        }
        Ok(())
    }

    #[request]
    async fn invite(&mut self, Msg(guest): Msg<Profile>) -> Result<()> {
        self.guest = guest;
        Ok(())
    }
}

const PARTS: [&str; 3] = ["value", "info", "call"];

fn clubs(ledger: &Ledger) -> App {
    App::for_tests().rooms::<Club>().room_store(ledger.clone())
}

async fn show(client: &LocalClient) -> [String; 2] {
    client.request("Club.show", "pond").await.unwrap()
}

/// Fills parts of the room, and waits for its save.
async fn fill(client: &LocalClient, parts: &[&str]) {
    show(client).await;
    for part in parts {
        client.request::<()>("Club.fill", *part).await.unwrap();
    }
    sleep(Duration::from_secs(3)).await;
}

async fn listed(app: &App) -> String {
    let rooms = app.local().await.unwrap().rooms();
    rooms.list::<Profile>("Club").page(None, 1).await.unwrap()[0].info.shown()
}

/// The saved room's three parts as `b0d6e39` reads them, or `None` if it rejects the room.
fn loaded_by_b0d6e39(ledger: &Ledger) -> Option<[String; 3]> {
    #[derive(Deserialize)]
    struct Packed {
        value: Club,
        entry: Value,
        scheduled: Value,
    }
    let room: Packed = serde_json::from_str(&ledger.text("pond").unwrap()).ok()?;
    let info: Profile = serde_json::from_str(room.entry["info"].as_str().unwrap()).unwrap();
    let body = Vec::<u8>::deserialize(&room.scheduled[0]["body"]).unwrap();
    Some([room.value.owner, info, serde_json::from_slice(&body).unwrap()].map(|part| part.shown()))
}

#[tokio::test(start_paused = true)]
async fn a_room_is_listed_saved_and_moved_in_the_format_of_the_other_host() {
    for (features, expected) in [(B0D6E39, PLAIN), (LATER, EXACT)] {
        let (nodes, ledger) = (Nodes::new(), Ledger::default());
        let first = nodes.start("first", LATER, clubs(&ledger)).await;
        let gate = nodes.start("gate", LATER, App::for_tests()).await;
        let ann = gate.connect().await.unwrap();
        show(&ann).await;
        let next = nodes.start("next", features, clubs(&ledger)).await;
        fill(&ann, &PARTS).await;
        assert_eq!([listed(&gate).await, listed(&next).await], [EXACT, expected]);
        assert_eq!(loaded_by_b0d6e39(&ledger), (features == B0D6E39).then(|| [PLAIN; 3].map(String::from)));
        assert!(first.local().await.unwrap().stop().await.is_clean);
        sleep(Duration::from_secs(20)).await;
        assert_eq!(show(&ann).await, [expected; 2]);
        assert_eq!(listed(&next).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_is_saved_for_a_rollback_opens_there_and_stays_exact_here() {
    let ledger = Ledger::default();
    let app = clubs(&ledger).configure(|gate| gate.saves_format_1 = true);
    fill(&app.connect().await.unwrap(), &PARTS).await;
    app.local().await.unwrap().stop().await;
    assert_eq!(loaded_by_b0d6e39(&ledger).unwrap(), [PLAIN; 3]);
    let app = clubs(&ledger);
    let ann = app.connect().await.unwrap();
    show(&ann).await;
    sleep(Duration::from_secs(21)).await;
    assert_eq!(show(&ann).await, [EXACT; 2]);
    assert_eq!(listed(&app).await, EXACT);
}

#[tokio::test(start_paused = true)]
async fn a_saved_room_that_b0d6e39_would_misread_has_format_2_as_a_whole() {
    for (part, saves_format_1) in [("value", false), ("info", false), ("call", false), ("record", true)] {
        let ledger = Ledger::default();
        let app = clubs(&ledger).configure(|gate| gate.saves_format_1 = saves_format_1);
        fill(&app.connect().await.unwrap(), &[part]).await;
        assert!(ledger.text("pond").unwrap().starts_with(r#"["$dunlin/2""#), "{part}");
    }
}
