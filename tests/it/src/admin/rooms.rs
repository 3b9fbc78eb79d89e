//! What the admin port reports about rooms and channels.

use super::*;

#[derive(Default)]
struct Table;

#[dunlin::service(room, ephemeral)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, dunlin::Msg(_table): dunlin::Msg<String>) -> dunlin::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn the_page_shows_on_which_node_rooms_are_and_users_log_in() {
    let port = Port::new(loopback()).await;
    let app = App::for_tests().rooms::<Table>().logins(dunlin::Logins::newest_wins()).listen("127.0.0.1:0");
    let node = Arc::new(app.start().await.unwrap());
    port.admin.watch("hosting", &node);
    let client = client(&node).await;
    client.request::<_, Value>("Table.join", &"pond").await.unwrap();
    let of = [("node", "hosting"), ("service", "Table")];
    let state = port.until(|state| metric(state, "dunlin_room_members", &of) == Some(1.0)).await;
    assert_eq!(metric(&state, "dunlin_rooms", &of), Some(1.0));
    assert_eq!(metric(&state, "dunlin_directory_entries", &of[..1]), Some(0.0));
    let is_it = |node: &&Value| node["name"] == "hosting";
    assert_eq!(state["nodes"].as_array().unwrap().iter().find(is_it).unwrap()["decides_logins"], true);
    node.stop().await;
}

/// Its first tick blocks its thread until the test joins it.
#[derive(Default)]
struct Mill {
    has_ground: bool,
}

#[dunlin::service(room, ephemeral)]
impl Mill {
    #[request(enter)]
    async fn join(&mut self, dunlin::Msg(_mill): dunlin::Msg<String>) -> dunlin::Result<()> {
        Ok(())
    }

    #[every("500ms")]
    async fn grind(&mut self, dunlin::State(end): dunlin::State<Arc<Barrier>>) {
        if !std::mem::replace(&mut self.has_ground, true) {
            end.wait();
        }
    }
}

#[tokio::test]
#[ignore = "real time: runs alone"]
async fn metrics_show_blocked_threads_of_rooms_at_once_and_the_time_of_the_tick_at_its_end() {
    let (port, end) = (Port::new(loopback()).await, Arc::new(Barrier::new(2)));
    let app = App::for_tests().rooms::<Mill>().state(end.clone()).configure(|gate| gate.room_threads = 1);
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    let client = client(&node).await;
    client.request::<_, Value>("Mill.join", &"old").await.unwrap();
    let tick_seconds = |state: &Value| metric(state, "dunlin_room_tick_seconds_sum", &[("service", "Mill")]);
    let blocked_seconds = |state: &Value| metric(state, "dunlin_room_threads_blocked_seconds_total", &[]);
    let blocked = port.until(|state| blocked_seconds(state) >= Some(2.0)).await;
    end.wait();
    assert_eq!(tick_seconds(&blocked), None);
    port.until(|state| tick_seconds(state) >= Some(1.0)).await;
    node.stop().await;
}

/// Distinct from `Table`, because tests in one process share the room metrics.
#[derive(Default)]
struct Desk;

#[dunlin::service(room, ephemeral)]
impl Desk {
    #[request(enter)]
    async fn join(&mut self, dunlin::Msg(_desk): dunlin::Msg<String>) -> dunlin::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn rooms_of_other_nodes_are_found_by_a_part_of_their_key_although_they_are_not_listed() {
    let (port, other, registry) =
        (Port::new(loopback()).await, Port::new(loopback()).await, MemoryRegistry::new());
    let mut config =
        ClusterConfig::new("desks", "127.0.0.1:0").registry(registry.clone()).timing(patient_timing());
    config.labels.insert(dunlin_admin::LABEL.to_owned(), other.admin.url());
    let app = App::for_tests().rooms::<Desk>().cluster(config).listen("127.0.0.1:0");
    let desks = Arc::new(app.start().await.unwrap());
    other.admin.watch("desks", &desks);
    let asking = clustered("asking", "127.0.0.1:0", &registry, false).await;
    port.admin.watch("asking", &asking);
    let mut clients = Vec::new();
    for key in ["pond b", "lake", "pond a"] {
        let client = client(&desks).await;
        client.request::<_, Value>("Desk.join", &key).await.unwrap();
        clients.push(client);
    }
    let finding = async {
        loop {
            let rooms: Vec<Value> =
                serde_json::from_str(&port.get("/admin/api/rooms?key=nd%20").await.1).unwrap();
            let rooms: Vec<_> =
                rooms.iter().map(|room| json!([room["service"], room["key"], room["members"]])).collect();
            if rooms == [json!(["Desk", "pond a", 1]), json!(["Desk", "pond b", 1])] {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, finding).await.unwrap();
}

#[tokio::test]
async fn a_room_on_another_node_leads_to_its_members_and_a_silent_host_is_not_taken_for_an_ended_room() {
    let (port, other, registry) =
        (Port::new(loopback()).await, Port::new(loopback()).await, MemoryRegistry::new());
    let mut config =
        ClusterConfig::new("host", "127.0.0.1:0").registry(registry.clone()).timing(patient_timing());
    config.labels.insert(dunlin_admin::LABEL.to_owned(), other.admin.url());
    let app = App::for_tests().rooms::<Desk>().route(
        "Login.as",
        |session: Session, dunlin::Msg(uid): dunlin::Msg<String>| async move {
            session.bind(uid).await?;
            Ok(())
        },
    );
    let host = Arc::new(app.cluster(config).listen("127.0.0.1:0").start().await.unwrap());
    other.admin.watch("host", &host);
    let ann = client(&host).await;
    ann.request::<_, Value>("Login.as", &"ann&co").await.unwrap();
    ann.request::<_, Value>("Desk.join", &"a&b").await.unwrap();

    let rooms: Value =
        serde_json::from_str(&other.get("/admin/api/rooms/of-user?uid=ann%26co").await.1).unwrap();
    assert_eq!(rooms, json!([{ "service": "Desk", "key": "a&b", "is_connected": true }]));

    let asking = clustered("asking", "127.0.0.1:0", &registry, false).await;
    port.admin.watch("asking", &asking);
    let path = "/admin/api/rooms/members?service=Desk&key=a%26b";
    let finding = async {
        loop {
            let found: Value = serde_json::from_str(&port.get(path).await.1).unwrap_or_default();
            if found["host"]["members"][0]["uid"] == "ann&co" {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, finding).await.unwrap();

    other.admin.stop().await;
    assert_eq!(port.get(path).await.0, 503);
}

#[tokio::test]
async fn channels_are_found_with_their_node_and_an_exact_name_comes_before_larger_ones() {
    let (port, other, registry) =
        (Port::new(loopback()).await, Port::new(loopback()).await, MemoryRegistry::new());
    let mut config =
        ClusterConfig::new("feeds", "127.0.0.1:0").registry(registry.clone()).timing(patient_timing());
    config.labels.insert(dunlin_admin::LABEL.to_owned(), other.admin.url());
    let app = App::for_tests().channels("news", ChannelRules::anyone()).cluster(config).listen("127.0.0.1:0");
    let feeds = Arc::new(app.start().await.unwrap());
    other.admin.watch("feeds", &feeds);
    let asking = clustered("asking", "127.0.0.1:0", &registry, false).await;
    port.admin.watch("asking", &asking);
    let (one, two) = (client(&feeds).await, client(&feeds).await);
    for (client, key) in [(&one, "a&b"), (&one, "a&b 1"), (&one, "a&b 2"), (&two, "a&b 2"), (&two, "a")] {
        client.request::<_, Value>("$channel:news.subscribe", &json!({ "key": key })).await.unwrap();
    }
    let expected = json!([["news:a&b", "feeds", 1], ["news:a&b 2", "feeds", 2], ["news:a&b 1", "feeds", 1]]);
    let finding = async {
        loop {
            let found = port.get("/admin/api/channels?name=news:a%26b").await.1;
            let found: Vec<Value> = serde_json::from_str(&found).unwrap();
            let lines =
                found.iter().map(|line| json!([line["channel"], line["node"], line["subscriptions"]]));
            if lines.collect::<Value>() == expected {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, finding).await.unwrap();
}

#[tokio::test]
async fn failure_items_and_users_of_a_channel_on_another_node_are_shown_only_with_the_token() {
    let config = || loopback().token(Token::new(TOKEN).unwrap());
    let (mut port, mut other) = (Port::new(config().reads_channels(true)).await, Port::new(config()).await);
    let registry = MemoryRegistry::new();
    let mut config =
        ClusterConfig::new("feeds", "127.0.0.1:0").registry(registry.clone()).timing(patient_timing());
    config.labels.insert(dunlin_admin::LABEL.to_owned(), other.admin.url());
    let rules = ChannelRules::allow(async |session: Session, key: String, _| match &*key {
        "broken" => Err(dunlin::Error::internal("the table of members is missing")),
        _ => Ok(session.bind("ann").await.map(|_| dunlin_channels::Grant::new())?),
    });
    let app = App::for_tests().channels("news", rules.history(100, PATIENCE * 100).presence());
    let feeds = Arc::new(app.cluster(config).listen("127.0.0.1:0").start().await.unwrap());
    other.admin.watch("feeds", &feeds);
    let asking = clustered("asking", "127.0.0.1:0", &registry, false).await;
    port.admin.watch("asking", &asking);
    let ann = client(&feeds).await;
    ann.request::<_, Value>("$channel:news.subscribe", &json!({ "key": "a" })).await.unwrap();
    ann.request::<_, Value>("$channel:news.subscribe", &json!({ "key": "broken" })).await.unwrap_err();
    for number in 0..51 {
        let item = Item::new("e", Body::Json(serde_json::value::to_raw_value(&number).unwrap()));
        feeds.extract::<Channels>().unwrap().publish_item("news:a", item).await.unwrap();
    }
    let [items, users] = ["items", "users"].map(|part| format!("/admin/api/channels/{part}?name=news:a"));
    assert_eq!([port.get(&items).await.0, port.get(&users).await.0], [401; 2]);

    (port.token, other.token) = (Some(TOKEN), Some(TOKEN));
    assert_eq!([other.get(&items).await.0, other.get(&users).await.0], [403; 2]);
    let failure = |state: &Value| state["nodes"][1]["status"]["channel_failures"][0].clone();
    let failure = failure(&port.until(|state| failure(state)["channel"] == "news:broken").await);
    assert!(failure["cause"].as_str().unwrap().contains("the table of members is missing"), "{failure}");
    let read = async |path: &str| serde_json::from_str::<Value>(&port.get(path).await.1).unwrap();
    let newest = read(&items).await;
    let older = read(&format!("{items}&before={}", newest["next"].as_str().unwrap())).await;
    assert_eq!([&newest["items"][49]["body"], &older["items"][0]["body"]], [50, 0]);
    assert_eq!(read(&users).await["members"], json!({ "ann": {} }));
    assert_eq!(port.get("/admin/api/channels/items?name=olds:a").await.0, 404);
}
