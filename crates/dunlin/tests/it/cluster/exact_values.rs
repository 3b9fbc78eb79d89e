//! Values that plain JSON can't represent stay exact on other nodes, in moves and in stores.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{App, ClusterConfig, LocalClient, Msg, Node, Result, Room, Session, TestCluster, service};
use dunlin_registry::MemoryRegistry;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::resuming::load_page;
use crate::rooms::stored::Ledger;
use crate::support::serve;

const EXACT: &str = "admin Some(Null) Some(inf)";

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
async fn shared_values_are_exact_on_all_nodes_whichever_sets_them() {
    let mut cluster = TestCluster::new();
    for name in ["One", "Two", "Gate"] {
        cluster.start(name, sharing(name)).await.unwrap();
    }

    for (route, has_copy) in [("Gate.share", false), ("Gate.share", true), ("Two.share", true)] {
        let ann = cluster.connect("Gate").await.unwrap();
        if has_copy {
            shared(&ann, "One").await;
        }
        ann.request::<()>(route, ()).await.unwrap();
        ann.request::<()>("One.copy", "profile").await.unwrap();

        for service in ["One", "Two", "Gate"] {
            assert_eq!(shared(&ann, service).await, json!([EXACT, true]), "{service} after {route}");
        }
    }
}

#[tokio::test]
async fn a_session_moves_with_exact_values() {
    let registry = MemoryRegistry::new();
    let start = async |name: &str| {
        serve(sharing(name).cluster(ClusterConfig::new(name, "127.0.0.1:0").registry(registry.clone()))).await
    };
    // Each node reads the records of those before it when it starts.
    let (_backend, next, first) = (start("Backend").await, start("Next").await, start("First").await);

    let (mut page, response) = load_page(first.1, &Value::Null).await;
    page.request(1, "First.share", b"null").await;
    page.request(2, "Backend.show", b"null").await;

    let (mut page, _) = load_page(next.1, &response["sys"]["resume"]["token"]).await;
    for (id, route) in [(3, "Next.show"), (4, "Backend.show")] {
        let shown: Value = serde_json::from_slice(&page.request(id, route, b"null").await.1).unwrap();
        assert_eq!(shown, json!([EXACT, true]), "{route}");
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Club {
    owner: Profile,
    guest: Profile,
}

#[service(room, saved = "1s")]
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
            _ => room.later(Duration::from_secs(20), "Club.invite", &Profile::admin())?,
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

async fn listed(node: &Node) -> String {
    let rooms = node.rooms();
    rooms.list::<Profile>("Club").page(None, 1).await.unwrap()[0].info.shown()
}

#[tokio::test(start_paused = true)]
async fn a_room_is_listed_and_moved_exactly() {
    let (mut cluster, ledger) = (TestCluster::new(), Ledger::default());
    cluster.start("first", clubs(&ledger)).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    let ann = cluster.connect("gate").await.unwrap();
    show(&ann).await;
    cluster.start("next", clubs(&ledger)).await.unwrap();

    fill(&ann, &PARTS).await;
    for name in ["gate", "next"] {
        assert_eq!(listed(cluster.node(name)).await, EXACT, "{name}");
    }

    assert!(cluster.node("first").stop().await.is_clean);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(show(&ann).await, [EXACT; 2]);
    assert_eq!(listed(cluster.node("next")).await, EXACT);
}

#[tokio::test(start_paused = true)]
async fn a_saved_room_opens_exactly() {
    let ledger = Ledger::default();
    let app = clubs(&ledger);
    fill(&app.connect().await.unwrap(), &PARTS).await;
    app.local().await.unwrap().stop().await;

    let app = clubs(&ledger);
    let ann = app.connect().await.unwrap();
    show(&ann).await;
    sleep(Duration::from_secs(21)).await;
    assert_eq!(show(&ann).await, [EXACT; 2]);
    assert_eq!(listed(&app.local().await.unwrap()).await, EXACT);
}

#[tokio::test(start_paused = true)]
async fn a_saved_room_has_format_2_if_any_part_needs_it() {
    for part in PARTS {
        let ledger = Ledger::default();
        let app = clubs(&ledger);
        fill(&app.connect().await.unwrap(), &[part]).await;
        assert!(ledger.text("pond").unwrap().starts_with(r#"["$dunlin/2""#), "{part}");
    }
}
