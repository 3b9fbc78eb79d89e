//! What other nodes know about a session, and how it ends there.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, LocalEnd, Resume, Session, TestCluster};
use dunlin_wire::ClientConfig;
use dunlin_wire::resume::{ResumeRequest, ResumeResponse};
use serde::de::IgnoredAny;
use tokio::time::{Instant, sleep};

use super::{Line, room, with_gates};

#[tokio::test(start_paused = true)]
async fn what_a_backend_binds_and_shares_every_node_of_the_session_sees() {
    let (mut cluster, seen) = with_gates(&[]).await;
    let other = App::for_tests().route("Other.whoami", |session: Session| async move {
        Ok((session.uid().map(|uid| uid.to_string()), session.shared::<u32>("level")))
    });
    cluster.start("other", other).await.unwrap();
    let gate = App::for_tests().route("Gate.whoami", |session: Session| async move {
        session.share("level", &8_u32).map_err(|_| dunlin::Error::internal("no"))?;
        Ok(session.uid().map(|uid| uid.to_string()))
    });
    cluster.start("gate", gate).await.unwrap();
    let client = cluster.connect("gate").await.unwrap();
    type Seen = (Option<String>, Option<u32>);
    assert_eq!(client.request::<Seen>("Other.whoami", ()).await.unwrap(), (None, None));
    client.request::<IgnoredAny>("Room.login", "ann").await.unwrap();
    let expected = (Some("ann".to_owned()), Some(7));
    assert_eq!(client.request::<Seen>("Room.whoami", ()).await.unwrap(), expected);
    assert_eq!(
        client.request::<Seen>("Other.whoami", ()).await.unwrap(),
        expected,
        "it knew the session before"
    );
    assert_eq!(client.request::<Option<String>>("Gate.whoami", ()).await.unwrap(), expected.0);
    assert_eq!(client.request::<Seen>("Other.whoami", ()).await.unwrap().1, Some(8));
    assert_eq!(cluster.node("gate").sessions().of_uid("ann").len(), 1);
    assert_eq!(cluster.node("one").sessions().of_uid("ann").len(), 1);
    drop((client, seen));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(cluster.node("one").sessions().uid_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_backend_sees_that_a_client_is_away_and_that_it_is_back() {
    let kept = Arc::new(Mutex::new(None));
    let keep = kept.clone();
    let backend = App::for_tests().route("Keep.me", move |session: Session| {
        *keep.lock().unwrap() = Some(session);
        async { Ok(()) }
    });
    let mut cluster = TestCluster::new();
    cluster.start("backend", backend).await.unwrap();
    let gate = App::for_tests().configure(|gate| gate.resume = Some(Resume::default()));
    cluster.start("gate", gate).await.unwrap();
    let connect = async |request: &ResumeRequest| {
        let mut config = ClientConfig::default();
        request.put_into(&mut config.sys);
        cluster.node("gate").connect_with(config).await.unwrap()
    };
    let mut request = ResumeRequest::new(7, 1);
    let client = connect(&request).await;
    client.request::<IgnoredAny>("Keep.me", ()).await.unwrap();
    let session = kept.lock().unwrap().clone().unwrap();
    assert!(!session.is_detached());
    let mut sys = client.welcome().sys.clone().unwrap();
    request.token = Some(ResumeResponse::take_from(&mut sys).unwrap().token);
    request.connection = 2;
    drop(client);
    sleep(Duration::from_secs(1)).await;
    assert!(session.is_detached());
    let client = connect(&request).await;
    sleep(Duration::from_secs(1)).await;
    assert!(!session.is_detached() && !session.is_closed());
    drop(client);
}

#[tokio::test(start_paused = true)]
async fn a_backend_kicks_the_client_of_a_gate_with_its_reason_after_what_it_pushed() {
    let (cluster, seen) = with_gates(&["gate"]).await;
    let client = cluster.connect("gate").await.unwrap();
    client.request::<IgnoredAny>("Room.join", ()).await.unwrap();
    client.request::<IgnoredAny>("Room.push", "last words").await.unwrap();
    client.notify("Room.kick", "cheating").await.unwrap();
    assert_eq!(client.expect::<Line>().await.unwrap().text, "last words");
    assert_eq!(client.closed().await, LocalEnd::Kicked { reason: "cheating".into() });
    sleep(Duration::from_millis(100)).await;
    let ended = seen.ended.lock().unwrap().clone();
    assert_eq!(ended.iter().map(|(_, why)| &**why).collect::<Vec<_>>(), ["kicked: cheating"]);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_session_is_sent_once_to_the_nodes_that_know_it() {
    let (mut cluster, seen) = with_gates(&["gate"]).await;
    let other_seen = Arc::default();
    cluster.start("two", App::for_tests().route("Other.name", || async { Ok("two") })).await.unwrap();
    let _ = room("unused", &other_seen);
    let client = cluster.connect("gate").await.unwrap();
    client.request::<IgnoredAny>("Room.join", ()).await.unwrap();
    assert_eq!(cluster.node("one").stats().visitors, 1);
    assert_eq!(cluster.node("two").stats().visitors, 0);
    assert_eq!(cluster.node("gate").stats().travellers, 1);
    drop(client);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(seen.ended.lock().unwrap().len(), 1);
    assert_eq!(cluster.node("one").stats().visitors, 0);
    assert_eq!(cluster.node("gate").stats().travellers, 0);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(seen.ended.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn when_a_gate_dies_its_sessions_end_on_every_backend_once_and_soon() {
    let (mut cluster, seen) = with_gates(&["gate-1", "gate-2"]).await;
    let mut clients = Vec::new();
    for gate in ["gate-1", "gate-1", "gate-2"] {
        let client = cluster.connect(gate).await.unwrap();
        client.request::<IgnoredAny>("Room.join", ()).await.unwrap();
        clients.push(client);
    }
    let dead = Instant::now();
    cluster.kill("gate-1");
    while seen.ended.lock().unwrap().len() < 2 {
        sleep(Duration::from_millis(10)).await;
    }
    assert!(dead.elapsed() <= Duration::from_millis(1_200), "{:?}", dead.elapsed());
    sleep(Duration::from_secs(30)).await;
    let ended = seen.ended.lock().unwrap().clone();
    assert_eq!(ended.len(), 2, "{ended:?}");
    assert!(ended.iter().all(|(_, why)| why == "the gate of the client has left the cluster"), "{ended:?}");
    assert_eq!(cluster.node("one").stats().visitors, 1);
    assert_eq!(clients[2].request::<String>("Room.name", ()).await.unwrap(), "one");
}

#[tokio::test(start_paused = true)]
async fn a_link_that_comes_back_in_time_finds_the_sessions_that_still_are_and_ends_those_that_are_not() {
    let (cluster, seen) = with_gates(&["gate"]).await;
    let (stays, goes) = (cluster.connect("gate").await.unwrap(), cluster.connect("gate").await.unwrap());
    stays.request::<IgnoredAny>("Room.login", "ann").await.unwrap();
    stays.request::<IgnoredAny>("Room.join", ()).await.unwrap();
    goes.request::<IgnoredAny>("Room.join", ()).await.unwrap();
    // Cut traffic to the gate. It closes the link while the backend is still receiving.
    cluster.cut_one_way("one", "gate");
    sleep(Duration::from_millis(2_100)).await;
    drop(goes);
    sleep(Duration::from_millis(200)).await;
    cluster.heal();
    cluster.settle().await;
    sleep(Duration::from_millis(500)).await;
    assert_eq!(seen.ended.lock().unwrap().len(), 1, "{:?}", seen.ended.lock().unwrap());
    assert_eq!(stays.request::<(usize, usize)>("Room.shout", "hi").await.unwrap(), (1, 0));
    type Who = (Option<String>, Option<u32>);
    assert_eq!(stays.request::<Who>("Room.whoami", ()).await.unwrap().0.as_deref(), Some("ann"));
    assert_eq!(cluster.node("one").stats().visitors, 1);
}

#[tokio::test(start_paused = true)]
async fn a_backend_whose_record_was_missing_for_a_moment_keeps_its_sessions() {
    let (cluster, seen) = with_gates(&["gate"]).await;
    let client = cluster.connect("gate").await.unwrap();
    client.request::<IgnoredAny>("Room.join", ()).await.unwrap();
    cluster.expire("one").await.unwrap();
    // The backend notices it and registers again, and the links are restored. The client sends nothing
    // meanwhile.
    sleep(Duration::from_secs(10)).await;
    cluster.settle().await;
    assert_eq!(seen.ended.lock().unwrap().len(), 0, "the client is still there");
    drop(client);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(seen.ended.lock().unwrap().len(), 1);
    assert_eq!((cluster.node("one").stats().visitors, cluster.node("gate").stats().travellers), (0, 0));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn nothing_stays_behind_after_ten_thousand_sessions() {
    let (cluster, seen) = with_gates(&["gate"]).await;
    for _ in 0..100 {
        let clients = futures_util::future::join_all((0..100).map(|_| cluster.connect("gate"))).await;
        let joining = clients.iter().map(async |client| {
            client.as_ref().unwrap().request::<IgnoredAny>("Room.join", ()).await.unwrap();
        });
        futures_util::future::join_all(joining).await;
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(seen.ended.lock().unwrap().len(), 10_000);
    let (one, gate) = (cluster.node("one").stats(), cluster.node("gate").stats());
    assert_eq!((one.visitors, gate.travellers, gate.sessions()), (0, 0, 0));
    assert_eq!(cluster.node("one").groups().group("room").local().count(), 0);
}
