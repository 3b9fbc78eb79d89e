//! Links between nodes.

mod grpc;
mod idle;
mod replay;

use std::time::Duration;

use dunlin_cluster_proto::frame::{Call, FrameMessage, Outcome, Push};
use dunlin_ids::NodeId;
use dunlin_links::{ClusterConfig, Lost, Network as _, SendError};
use dunlin_registry::Consistency;
use dunlin_registry::nodes::{NodeRecord, missing_links};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

use crate::rig::{Node, Rig, until};

fn call(route: &str, n: u64) -> Call {
    Call { session: 1, route: route.to_owned(), body: n.to_be_bytes().to_vec().into(), ..Call::default() }
}

#[tokio::test(start_paused = true)]
async fn calls_arrive_in_order_and_each_has_its_own_response() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    let peer = gate.peer(&backend).await;
    assert_eq!(gate.cluster.peers_with("Echo").len(), 1);
    let responses: Vec<_> = (0..1_000).map(|n| peer.call(call("Echo.say", n)).unwrap()).collect();
    for (n, response) in (0_u64..).zip(responses) {
        let Outcome::Reply(reply) = response.await.unwrap() else { panic!() };
        assert_eq!(reply.body, &n.to_be_bytes()[..]);
    }
    let frames = backend.notes.frames.lock().unwrap();
    let bodies = frames.iter().filter_map(|message| match message {
        FrameMessage::Call(call) => Some(call.body.clone()),
        _ => None,
    });
    assert!(bodies.eq((0..1_000_u64).map(|n| n.to_be_bytes().to_vec())));
    assert_eq!(peer.candidate().in_flight, 0);
}

#[tokio::test(start_paused = true)]
async fn calls_fail_after_comeback_when_their_node_crashes() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &["Other"]).await);
    let peer = gate.peer(&backend).await;
    backend.peer(&gate).await;
    let waiting = peer.call(call("Echo.never", 1)).unwrap();
    until(|| (!backend.notes.frames.lock().unwrap().is_empty()).then_some(())).await;
    let dead = Instant::now();
    backend.cluster.abort();
    assert_eq!(waiting.await, Err(Lost));
    assert_eq!(dead.elapsed(), Duration::from_secs(1));
    assert_eq!(peer.call(call("Echo.say", 1)).unwrap_err(), SendError::Unreachable);
    // The reverse link is forgotten exactly once, after the node fails to reconnect in time.
    let forgotten = until(|| gate.notes.forgotten.lock().unwrap().first().copied()).await;
    assert_eq!(backend.cluster.node_id(), forgotten.0);
    assert!(forgotten.1 - dead < Duration::from_millis(1_100), "{:?}", forgotten.1 - dead);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(gate.notes.forgotten.lock().unwrap().len(), 1);
    assert!(gate.cluster.peers_with("Echo").is_empty(), "its lease has ended");
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_avoided_within_three_seconds_and_used_again_when_it_is_back() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    let peer = gate.peer(&backend).await;
    let waiting = peer.call(call("Echo.never", 1)).unwrap();
    let cut_at = Instant::now();
    rig.network.cut_one_way("backend", "gate");
    assert_eq!(waiting.await, Err(Lost));
    assert!(cut_at.elapsed() <= Duration::from_secs(3), "{:?}", cut_at.elapsed());
    assert!(!peer.takes_new());
    rig.network.heal();
    timeout(Duration::from_secs(5), peer.wait_up()).await.unwrap();
    assert!(peer.call(call("Echo.say", 1)).unwrap().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn only_a_lost_link_makes_a_node_forget_the_gate_and_get_the_sessions_that_are_alive() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    let peer = gate.peer(&backend).await;
    *gate.notes.alive.lock().unwrap() = (1..=40_000).collect();
    backend.notes.frames.lock().unwrap().clear();
    rig.network.cut_one_way("backend", "gate");
    until(|| (!peer.is_up()).then_some(())).await;
    rig.network.heal();
    timeout(Duration::from_secs(5), peer.wait_up()).await.unwrap();
    peer.call(call("Echo.say", 1)).unwrap().await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(backend.notes.forgotten.lock().unwrap().is_empty());
    assert!(matches!(backend.notes.frames.lock().unwrap()[..], [FrameMessage::Call(_)]));
    rig.network.cut("backend", "gate");
    until(|| peer.is_lost().then_some(())).await;
    rig.network.heal();
    timeout(Duration::from_secs(5), peer.wait_up()).await.unwrap();
    peer.call(call("Echo.say", 2)).unwrap().await.unwrap();
    assert_eq!(backend.notes.forgotten.lock().unwrap().len(), 1);
    let frames = backend.notes.frames.lock().unwrap();
    let alive: Vec<_> = frames
        .iter()
        .filter_map(|message| match message {
            FrameMessage::Alive(alive) => Some((alive.sessions.len(), alive.is_last)),
            _ => None,
        })
        .collect();
    assert_eq!(alive.iter().map(|(count, _)| count).sum::<usize>(), 40_000);
    assert!(alive.last().unwrap().1 && alive[..alive.len() - 1].iter().all(|(_, is_last)| !is_last));
    assert!(matches!(frames.last(), Some(FrameMessage::Call(_))), "calls follow the list");
}

#[tokio::test(start_paused = true)]
async fn frames_without_a_call_arrive_in_order() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &["Other"]).await);
    let peer = backend.peer(&gate).await;
    for n in 0..100 {
        peer.send(Push { sessions: vec![n], ..Push::default() }).unwrap();
    }
    until(|| (gate.notes.frames.lock().unwrap().len() >= 101).then_some(())).await;
    let frames = gate.notes.frames.lock().unwrap();
    let pushed = frames.iter().filter_map(|message| match message {
        FrameMessage::Push(push) => Some(push.sessions[0]),
        _ => None,
    });
    assert!(pushed.eq(0..100));
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_takes_no_new_sessions_and_a_stopped_one_is_gone_at_once() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    let peer = gate.peer(&backend).await;
    until(|| peer.takes_new().then_some(())).await;
    backend.cluster.drain().await.unwrap();
    until(|| (!peer.takes_new()).then_some(())).await;
    assert!(peer.call(call("Echo.say", 1)).unwrap().await.is_ok(), "existing sessions continue");
    let begin = Instant::now();
    backend.stop().await;
    until(|| gate.cluster.peers_with("Echo").is_empty().then_some(())).await;
    assert!(begin.elapsed() < Duration::from_secs(3), "{:?}", begin.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_queue_for_a_node_that_does_not_read_is_bounded() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    let peer = gate.peer(&backend).await;
    rig.network.cut_one_way("gate", "backend");
    let body = vec![0; 1 << 20];
    let push = || Push { sessions: vec![1], body: body.clone().into(), ..Push::default() };
    let queued = (0..100).take_while(|_| peer.send(push()).is_ok()).count();
    assert!((10..=30).contains(&queued), "{queued}");
    assert_eq!(peer.send(push()), Err(SendError::Overloaded));
}

#[tokio::test(start_paused = true)]
async fn a_link_measures_its_round_trip_time_until_it_ends() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    let peer = gate.peer(&backend).await;
    let round_trip = until(|| peer.round_trip()).await;
    assert!(round_trip < Duration::from_millis(100), "{round_trip:?}");
    backend.cluster.abort();
    until(|| peer.round_trip().is_none().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_keeps_its_link_while_the_record_of_its_last_process_expires() {
    let rig = Rig::new();
    let config = rig.config("backend");
    let (first, gate) = (rig.start(&config, &["Echo"]).await, rig.node("gate", &[]).await);
    gate.peer(&first).await;
    first.cluster.abort();
    tokio::time::sleep(Duration::from_millis(100)).await;
    // With the same name it would replace that record.
    let second = rig.start(&ClusterConfig { name: "renamed".to_owned(), ..config }, &["Echo"]).await;
    let peer = gate.peer(&second).await;
    assert!(
        gate.cluster.peer(first.cluster.node_id()).is_some(),
        "the first record is still in the registry"
    );
    let waiting = peer.call(call("Echo.never", 1)).unwrap();
    let lost = timeout(Duration::from_secs(10), waiting).await;
    assert!(lost.is_err(), "the call still waits: {lost:?}");
    assert_eq!(peer.links(), 1);
    assert!(gate.cluster.peer(first.cluster.node_id()).is_none(), "the first record has expired");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_sends_nothing_or_half_a_request_is_disconnected() {
    let rig = Rig::new();
    let node = rig.node("node", &["Echo"]).await;
    let addr = node.cluster.record().urls[0].trim_start_matches("http://").to_owned();
    let http = [&b""[..], b"P", b"PRI * HTTP/2.0\r\n\r\nSM\r\n", b"GET / HTTP/1.1\r\nHost: x\r\n"];
    for bytes in http.into_iter().chain([&b"\0"[..], b"\0\xff\xff\xff", b"\0\0\0\x02\xff\xff"]) {
        let mut client = rig.network.dial("client", &addr).await.unwrap();
        client.write_all(bytes).await.unwrap();
        let started_at = Instant::now();
        let mut received = Vec::new();
        timeout(Duration::from_secs(60), client.read_to_end(&mut received)).await.expect("it is closed").ok();
        assert!(started_at.elapsed() < Duration::from_secs(7), "{bytes:?}: {:?}", started_at.elapsed());
    }
    // After the first request a connection may be idle.
    let gate = rig.node("gate", &[]).await;
    let peer = gate.peer(&node).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(peer.call(call("Echo.say", 1)).unwrap().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_after_a_crash_replaces_its_old_record() {
    let rig = Rig::new();
    let config = rig.config("backend");
    let (gate, crashed) = (rig.node("gate", &[]).await, rig.start(&config, &["Echo"]).await);
    gate.peer(&crashed).await;
    crashed.cluster.abort();
    let crashed_at = Instant::now();
    // Its port is free when its tasks have ended.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let backend = rig.start(&config, &["Echo"]).await;
    until(|| gate.cluster.peer(backend.cluster.node_id())).await;
    let ids = |node: &Node| node.cluster.nodes().iter().map(NodeRecord::node_id).collect::<Vec<_>>();
    let mut expected = [gate.cluster.node_id(), backend.cluster.node_id()];
    expected.sort_unstable();
    assert_eq!((ids(&gate), ids(&backend)), (expected.to_vec(), expected.to_vec()));
    assert!(
        crashed_at.elapsed() < Duration::from_secs(4),
        "its lease has not ended: {:?}",
        crashed_at.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn missing_links_are_reported_with_their_cause_until_they_are_restored() {
    let rig = Rig::new();
    let (backend, gate) = (rig.node("backend", &["Echo"]).await, rig.node("gate", &[]).await);
    let other = rig.node("other", &[]).await;
    let peer = gate.peer(&backend).await;
    let reported = async || missing_links(&rig.registry, Consistency::Linearizable).await.unwrap();
    assert_eq!(reported().await, []);

    rig.network.cut("backend", "gate");
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert_eq!(reported().await, [], "a crashed node would still be in the registry");
    tokio::time::sleep(Duration::from_secs(12)).await;
    let [(from, link)] = &reported().await[..] else { panic!("{:?}", reported().await) };
    assert_eq!((*from, NodeId(link.to)), (gate.cluster.node_id(), backend.cluster.node_id()));
    assert_eq!(link.cause, "the node did not respond in time");
    assert_eq!(peer.outage().unwrap().cause, link.cause);

    rig.network.heal();
    timeout(Duration::from_secs(5), peer.wait_up()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!((reported().await, peer.outage()), (vec![], None));

    // A crashed node leaves the registry before it would be reported.
    backend.cluster.abort();
    for _ in 0..30 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(reported().await, []);
    }
    drop(other);
}
