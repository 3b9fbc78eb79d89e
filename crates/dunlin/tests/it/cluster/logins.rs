//! One login per user, across several gates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use dunlin::{
    Admitted, App, CallError, ClientConfig, ClusterConfig, ConnectError, Event, LocalClient, LocalEnd,
    Logins, Msg, Refusal, Session, TestCluster,
};
use dunlin_links::MemoryNetwork;
use dunlin_registry::MemoryRegistry;
use dunlin_registry::nodes::features;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::strict_rooms::Reached;
use crate::support::Journal;

/// Time for nodes to agree on the login owners and repair differences.
const SETTLED: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize, Event, Debug, PartialEq, Eq)]
#[event("onGift")]
struct Gift {
    coins: u32,
}

/// `Game.login` binds the session and returns its token.
fn game() -> App {
    App::for_tests()
        .route("Game.login", |session: Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            Ok(session.login_token().map(|token| token.to_string()))
        })
        .route("Game.whoami", |session: Session| async move { Ok(session.uid().map(|uid| uid.to_string())) })
}

fn unique(app: App) -> App {
    app.logins(Logins::newest_wins())
}

/// Nodes with these names, all of which own logins and run the `Game` service.
async fn games(names: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in names {
        cluster.start(name, unique(game())).await.unwrap();
    }
    sleep(SETTLED).await;
    cluster
}

async fn login(client: &LocalClient, uid: &str) -> Result<Option<String>, CallError> {
    client.request("Game.login", uid).await
}

fn entries(cluster: &TestCluster, names: &[&str]) -> (u64, u64) {
    let stats = names.iter().map(|name| cluster.node(name).logins().unwrap());
    stats.fold((0, 0), |(entries, repairs), stats| (entries + stats.entries, repairs + stats.repairs))
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn users_who_log_in_on_many_gates_at_once_keep_the_session_with_the_greatest_token() {
    let names = ["one", "two", "three"];
    let cluster = games(&names).await;
    let logging_in = (0..600).map(async |at: usize| {
        sleep(Duration::from_millis(fastrand::u64(0..3_000))).await;
        let client = cluster.connect(names[fastrand::usize(..3)]).await.unwrap();
        let uid = format!("user-{}", at % 60);
        let token = login(&client, &uid).await;
        (uid, client, token)
    });
    let clients = join_all(logging_in).await;
    sleep(SETTLED).await;
    let mut tokens: BTreeMap<&str, String> = BTreeMap::new();
    for (uid, _, token) in &clients {
        // A login that was overtaken by a newer one is rejected.
        if let Ok(token) = token {
            let greatest = tokens.entry(uid).or_default();
            *greatest = greatest.clone().max(token.clone().unwrap());
        }
    }
    assert_eq!(tokens.len(), 60);
    for (uid, token) in &tokens {
        let sessions = names.iter().flat_map(|name| cluster.node(name).sessions().of_uid(uid));
        let sessions: Vec<String> =
            sessions.map(|session| session.login_token().unwrap().to_string()).collect();
        assert_eq!(sessions, std::slice::from_ref(token), "{uid}");
    }
    assert_eq!(entries(&cluster, &names), (60, 0));
    drop(clients);
    sleep(Duration::from_secs(30)).await;
    assert_eq!(entries(&cluster, &names), (0, 0));
}

/// A backend that owns the logins, and gates that only serve clients.
async fn backend_and_gates(journal: &Journal) -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.start("back", unique(game())).await.unwrap();
    for name in ["old", "new"] {
        let closed = journal.clone();
        let gate = unique(App::for_tests()).on_closed(move |session, reason| {
            closed.note(format!("{} {reason}", session.uid().unwrap_or_default()));
        });
        cluster.start(name, gate).await.unwrap();
    }
    sleep(SETTLED).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_backend_logs_a_user_in_whose_session_on_another_gate_ends() {
    let journal = Journal::default();
    let cluster = backend_and_gates(&journal).await;
    let (old, new) = (cluster.connect("old").await.unwrap(), cluster.connect("new").await.unwrap());
    let first = login(&old, "ann").await.unwrap().unwrap();
    assert_eq!(old.request::<String>("Game.whoami", ()).await.unwrap(), "ann");
    let second = login(&new, "ann").await.unwrap().unwrap();
    assert!(second > first, "{second} after {first}");
    assert_eq!(old.closed().await, LocalEnd::Kicked { reason: "logged in elsewhere".into() });
    assert_eq!(new.request::<String>("Game.whoami", ()).await.unwrap(), "ann");
    assert_eq!(journal.entries(), ["ann logged in elsewhere"]);
    let wrong = login(&new, "bob").await;
    assert!(matches!(wrong, Err(CallError::Server { code: 409, .. })), "{wrong:?}");
}

#[tokio::test(start_paused = true)]
async fn a_gate_that_is_dead_frozen_or_cut_off_delays_a_login_by_two_seconds_at_most() {
    for trouble in ["dead", "frozen", "deaf", "mute"] {
        let journal = Journal::default();
        let mut cluster = backend_and_gates(&journal).await;
        let (old, new) = (cluster.connect("old").await.unwrap(), cluster.connect("new").await.unwrap());
        login(&old, "ann").await.unwrap();
        match trouble {
            "dead" => cluster.kill("old"),
            "frozen" => ["back", "new"].into_iter().for_each(|other| cluster.cut("old", other)),
            "deaf" => ["back", "new"].into_iter().for_each(|other| cluster.cut_one_way(other, "old")),
            _ => ["back", "new"].into_iter().for_each(|other| cluster.cut_one_way("old", other)),
        }
        let begin = Instant::now();
        login(&new, "ann").await.unwrap().expect("a token");
        assert!(begin.elapsed() < Duration::from_millis(2_100), "{trouble}: {:?}", begin.elapsed());
        if trouble != "dead" {
            sleep(Duration::from_secs(10)).await;
            cluster.heal();
            assert_eq!(
                old.closed().await,
                LocalEnd::Kicked { reason: "logged in elsewhere".into() },
                "{trouble}"
            );
            sleep(Duration::from_secs(10)).await;
            assert_eq!(journal.entries(), ["ann logged in elsewhere"], "{trouble}");
        }
        assert_eq!(new.request::<String>("Game.whoami", ()).await.unwrap(), "ann", "{trouble}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_dies_loses_no_login_of_the_others() {
    let names = ["one", "two", "three"];
    let mut cluster = games(&names).await;
    let clients = join_all((0..50).map(async |at| {
        let client = cluster.connect(names[at % 2]).await.unwrap();
        login(&client, &format!("user-{at}")).await.unwrap();
        client
    }))
    .await;
    cluster.kill("three");
    sleep(Duration::from_secs(6)).await;
    assert_eq!(entries(&cluster, &names[..2]), (50, 0));
    let users = cluster.node("one").users();
    for (at, client) in clients.iter().enumerate() {
        let uid = format!("user-{at}");
        assert!(users.online(&uid).await.unwrap(), "{uid}");
        let newer = cluster.connect(names[(at + 1) % 2]).await.unwrap();
        login(&newer, &uid).await.unwrap().expect("a token");
        assert_eq!(client.closed().await, LocalEnd::Kicked { reason: "logged in elsewhere".into() });
    }
}

#[tokio::test(start_paused = true)]
async fn users_are_reached_on_any_gate_from_any_node() {
    let cluster = backend_and_gates(&Journal::default()).await;
    let (ann, bob) = (cluster.connect("old").await.unwrap(), cluster.connect("new").await.unwrap());
    login(&ann, "ann").await.unwrap();
    login(&bob, "bob").await.unwrap();
    for (coins, name) in (1..).zip(["back", "old", "new"]) {
        let users = cluster.node(name).users();
        for (uid, client) in [("ann", &ann), ("bob", &bob)] {
            assert_eq!(users.push(uid, &Gift { coins }).await.unwrap().queued, 1, "{uid} from {name}");
            assert_eq!(client.expect::<Gift>().await.unwrap(), Gift { coins });
            assert_eq!(users.find(uid).await.unwrap().len(), 1);
        }
        assert_eq!(users.push("carl", &Gift { coins }).await.unwrap().queued, 0);
        assert!(!users.online("carl").await.unwrap());
    }
    assert_eq!(cluster.node("new").users().kick("ann", "enough").await.unwrap(), 1);
    assert_eq!(ann.closed().await, LocalEnd::Kicked { reason: "enough".into() });
    sleep(Duration::from_secs(1)).await;
    assert!(!cluster.node("new").users().online("ann").await.unwrap());
}

/// A gate whose validator binds the user in the client's handshake.
fn checked(logins: Logins) -> App {
    App::for_tests().logins(logins).validate(|session, handshake| async move {
        let uid = handshake.user["uid"].as_str().unwrap_or_default();
        session.bind(uid).await.map_err(|error| Refusal::new(503, error.to_string()))?;
        Ok(Admitted::new())
    })
}

async fn connect(cluster: &TestCluster, gate: &str, uid: &str) -> Result<LocalClient, ConnectError> {
    let config = ClientConfig { user: json!({ "uid": uid }), ..ClientConfig::default() };
    cluster.node(gate).connect_with(config).await
}

#[tokio::test(start_paused = true)]
async fn without_a_node_that_decides_users_are_let_in_and_one_session_stays_later_unless_it_is_strict() {
    let mut cluster = TestCluster::new();
    // With strict logins it stays the owner until its lease expires.
    cluster.start("back", game().logins(Logins::newest_wins().strict())).await.unwrap();
    cluster.start("one", checked(Logins::newest_wins())).await.unwrap();
    cluster.start("two", checked(Logins::newest_wins())).await.unwrap();
    cluster.start("strict", checked(Logins::newest_wins().strict())).await.unwrap();
    sleep(SETTLED).await;
    cluster.kill("back");
    sleep(Duration::from_millis(1_010)).await;
    let begin = Instant::now();
    let older = connect(&cluster, "one", "ann").await.unwrap();
    assert!(begin.elapsed() < Duration::from_millis(700), "{:?}", begin.elapsed());
    let rejected = connect(&cluster, "strict", "bob").await;
    assert!(matches!(rejected, Err(ConnectError::Refused { code: 503, .. })), "{rejected:?}");
    let newer = connect(&cluster, "two", "ann").await.unwrap();
    assert_eq!(cluster.node("two").logins().unwrap().without_token, 1);
    assert_eq!(older.closed().await, LocalEnd::Kicked { reason: "logged in elsewhere".into() });
    sleep(Duration::from_secs(10)).await;
    let sessions = cluster.node("two").sessions().of_uid("ann");
    assert!(sessions[0].login_token().is_some() && !sessions[0].is_closed());
    connect(&cluster, "strict", "bob").await.unwrap();
    drop(newer);
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_of_voters_users_log_in_and_have_one_session_each() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let is_reached = Arc::new(AtomicBool::new(true));
    let mut gates = Vec::new();
    for name in ["one", "two", "three"] {
        let (registry, is_reached) = (registry.clone(), is_reached.clone());
        let registry = Reached { registry, is_reached, keeps_leases: true };
        let config =
            ClusterConfig::new(name, network.addr_of(name)).registry(registry).network(network.clone());
        let gate = unique(game()).cluster(config);
        gate.local().await.unwrap();
        gates.push(gate);
    }
    sleep(SETTLED).await;
    is_reached.store(false, Ordering::Relaxed);
    sleep(Duration::from_secs(30)).await;
    for at in 0..30 {
        let uid = format!("user-{at}");
        let (old, new) =
            (gates[at % 3].connect().await.unwrap(), gates[(at + 1) % 3].connect().await.unwrap());
        let tokens = [login(&old, &uid).await.unwrap(), login(&new, &uid).await.unwrap()];
        assert!(tokens[0].is_some() && tokens[0] < tokens[1], "{tokens:?}");
        assert_eq!(old.closed().await, LocalEnd::Kicked { reason: "logged in elsewhere".into() });
    }
}

#[tokio::test(start_paused = true)]
async fn a_backend_rejects_calls_of_an_older_login_when_it_knows_the_newer_one() {
    let mut cluster = TestCluster::new();
    cluster.start("owner", unique(game())).await.unwrap();
    // Without the setting, a node owns no logins, but knows those of the sessions that call it.
    cluster.start("shop", App::for_tests().route("Shop.buy", || async { Ok("bought") })).await.unwrap();
    cluster.start("old", unique(App::for_tests())).await.unwrap();
    cluster.start("new", unique(App::for_tests())).await.unwrap();
    sleep(SETTLED).await;
    let (old, new) = (cluster.connect("old").await.unwrap(), cluster.connect("new").await.unwrap());
    login(&old, "ann").await.unwrap();
    assert_eq!(old.request::<String>("Shop.buy", ()).await.unwrap(), "bought");
    cluster.cut("old", "owner");
    login(&new, "ann").await.unwrap();
    assert_eq!(new.request::<String>("Shop.buy", ()).await.unwrap(), "bought");
    let late = old.request::<String>("Shop.buy", ()).await;
    assert!(matches!(late, Err(CallError::Server { code: 409, .. })), "{late:?}");
}

#[tokio::test(start_paused = true)]
async fn gates_without_the_setting_take_no_part() {
    let mut cluster = TestCluster::new();
    cluster.start("back", unique(game())).await.unwrap();
    cluster.start("plain", App::for_tests()).await.unwrap();
    cluster.start("gate", unique(App::for_tests())).await.unwrap();
    sleep(SETTLED).await;
    let (one, two) = (cluster.connect("plain").await.unwrap(), cluster.connect("plain").await.unwrap());
    let (three, four) = (cluster.connect("gate").await.unwrap(), cluster.connect("gate").await.unwrap());
    for client in [&one, &two, &three, &four] {
        let token = login(client, "ann").await.unwrap();
        assert_eq!(client.request::<String>("Game.whoami", ()).await.unwrap(), "ann");
        assert_eq!(token.is_some(), std::ptr::eq(client, &three) || std::ptr::eq(client, &four));
    }
    three.closed().await;
    assert_eq!(cluster.node("plain").sessions().of_uid("ann").len(), 2);
    let plain = cluster.node("plain").record().unwrap();
    assert!(!plain.can(features::DIRECTORY) && !plain.can(features::OWNER));
}

#[tokio::test(start_paused = true)]
async fn tokens_of_a_user_grow_while_the_nodes_that_decide_change() {
    let mut cluster = games(&["stays"]).await;
    let mut tokens = Vec::new();
    for round in 0..25 {
        cluster.start("comes", unique(game())).await.unwrap();
        for gate in ["comes", "stays"] {
            let client = cluster.connect(gate).await.unwrap();
            tokens.push(login(&client, "ann").await.unwrap());
            sleep(Duration::from_millis(300)).await;
        }
        if round % 2 == 0 {
            cluster.kill("comes");
        } else {
            cluster.stop("comes").await;
        }
        sleep(Duration::from_secs(6)).await;
        let client = cluster.connect("stays").await.unwrap();
        tokens.push(login(&client, "ann").await.unwrap());
    }
    assert!(tokens.is_sorted_by(|one, next| one < next) && tokens[0].is_some(), "{tokens:?}");
    assert!(cluster.node("stays").logins().unwrap().view > 50);
}

#[tokio::test(start_paused = true)]
async fn a_later_login_at_a_node_that_is_cut_off_stays_when_the_node_is_back() {
    let mut cluster = TestCluster::new();
    // In an even split, the node without the registry keeps serving.
    for name in ["one", "two"] {
        cluster.start(name, unique(game())).await.unwrap();
    }
    sleep(SETTLED).await;
    cluster.cut_registry("one");
    cluster.cut("one", "two");
    sleep(Duration::from_secs(10)).await;
    let mut pairs = Vec::new();
    for uid in (0..30).map(|at| format!("user-{at}")) {
        let (old, new) = (cluster.connect("two").await.unwrap(), cluster.connect("one").await.unwrap());
        assert!(login(&old, &uid).await.unwrap().is_some());
        sleep(Duration::from_millis(100)).await;
        assert_eq!(login(&new, &uid).await.unwrap(), None, "its token would be the smaller one");
        pairs.push((uid, old, new));
    }
    cluster.heal();
    sleep(Duration::from_secs(30)).await;
    for (uid, old, _new) in &pairs {
        assert_eq!(old.closed().await, LocalEnd::Kicked { reason: "logged in elsewhere".into() });
        assert_eq!(cluster.node("one").sessions().of_uid(uid).len(), 1, "{uid}");
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_split_one_of_two_sessions_stays_and_the_other_one_has_ended_once() {
    let names = ["one", "two", "three"];
    let journal = Journal::default();
    let mut cluster = TestCluster::new();
    for name in names {
        let closed = journal.clone();
        let app = unique(game()).on_closed(move |session, reason| {
            closed.note(format!("{} {reason}", session.uid().unwrap_or_default()));
        });
        cluster.start(name, app).await.unwrap();
    }
    sleep(SETTLED).await;
    cluster.cut("one", "two");
    cluster.cut("one", "three");
    sleep(Duration::from_secs(3)).await;
    let mut clients = Vec::new();
    for at in 0..30 {
        for gate in ["one", "two"] {
            let client = cluster.connect(gate).await.unwrap();
            login(&client, &format!("user-{at}")).await.unwrap();
            clients.push(client);
        }
    }
    cluster.heal();
    sleep(Duration::from_secs(30)).await;
    for at in 0..30 {
        let uid = format!("user-{at}");
        let count: usize = names.iter().map(|name| cluster.node(name).sessions().of_uid(&uid).len()).sum();
        assert_eq!(count, 1, "{uid}");
        let ended =
            journal.entries().iter().filter(|entry| **entry == format!("{uid} logged in elsewhere")).count();
        assert_eq!(ended, 1, "{uid}");
    }
}
