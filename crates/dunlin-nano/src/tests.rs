//! Dunlin nodes and simulated Go nodes in one process, with a faulty network and paused time.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin_cluster_proto::frame::{Answer, Call, Close, FrameMessage, Outcome, Push};
use dunlin_ids::SessionId;
use dunlin_links::Lost;
use tokio::time::{Instant, sleep};

use crate::convert::ended;
use crate::messages::{MemberInfo, NotifyMessage, RequestMessage};

mod go;
mod joining;
mod rig;
mod seats;

use go::{Go, Received};
use rig::{Rig, until};

fn request(gate: &Go, session_id: i64, id: u64, route: &str) -> RequestMessage {
    let data = id.to_be_bytes().to_vec().into();
    RequestMessage { gate_addr: gate.addr(), session_id, id, route: route.to_owned(), data }
}

fn call(session: u64, route: &str) -> Call {
    Call { session, route: route.to_owned(), body: "hi".into(), ..Call::default() }
}

fn body(outcome: &Outcome) -> &[u8] {
    match outcome {
        Outcome::Reply(reply) => &reply.body,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_go_node_gets_all_other_members_and_all_nodes_can_call_it() {
    let rig = Rig::new();
    let (master, gate) = (rig.node("master", &["Room"]).await, rig.node("gate", &[]).await);
    let go = Go::start(&rig, "go", &["Chat"]).await;
    let members = go.register(&master).await.unwrap();
    let labels: Vec<&str> = members.iter().map(|member| &*member.label).collect();
    assert_eq!(labels, ["master"]);
    for node in [&master, &gate] {
        let peer = node.peer_with("Chat").await;
        assert!(peer.takes_new());
        let response = peer.call(call(5, "Chat.echo")).unwrap().await.unwrap();
        assert_eq!(body(&response), b"hi");
        let rejected = peer.call(call(5, "Chat.refuse")).unwrap().await.unwrap();
        assert!(matches!(rejected, Outcome::Refusal(rejection) if rejection.code == 404));
        assert!(go.has_received(
            |message| matches!(message, Received::Request(asked) if asked.gate_addr == node.addr())
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn calls_arrive_in_order_within_a_session_and_in_parallel_across_sessions() {
    let rig = Rig::new();
    let node = rig.node("node", &[]).await;
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&node).await.unwrap();
    let peer = node.peer_with("Chat").await;
    for n in 0..1_000_u64 {
        let route = if n % 100 == 7 { "Chat.slow" } else { "Chat.say" };
        let call = Call { body: n.to_be_bytes().to_vec().into(), ..call(n % 10 + 1, route) };
        peer.send(call).unwrap();
    }
    let notified =
        || go.received(|message| if let Received::Notify(notify) = message { Some(notify) } else { None });
    until(|| (notified().len() == 1_000).then_some(())).await;
    let notified = notified();
    for session in 1..=10 {
        let bodies: Vec<u64> = notified
            .iter()
            .filter(|notify| notify.session_id == session)
            .map(|notify| u64::from_be_bytes(notify.data[..].try_into().unwrap()))
            .collect();
        assert!(bodies.len() == 100 && bodies.is_sorted());
    }
    assert!(!notified.iter().map(|notify| notify.session_id).is_sorted_by_key(|session| (session - 1) % 10));
}

#[tokio::test(start_paused = true)]
async fn clients_of_a_go_gate_get_responses_in_order_and_pushes() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let go = Go::start(&rig, "go", &[]).await;
    go.register(&node).await.unwrap();
    for id in 1..=1_000 {
        go.handle_request(&node, request(&go, 5, id, "Room.echo")).await.unwrap();
    }
    let responded = || {
        go.received(|message| if let Received::Response(response) = message { Some(response) } else { None })
    };
    until(|| (responded().len() == 1_000).then_some(())).await;
    for (id, response) in (1_u64..).zip(responded()) {
        assert_eq!((response.session_id, response.id, &response.data[..]), (5, id, &id.to_be_bytes()[..]));
    }
    go.handle_request(&node, request(&go, 5, 1_001, "Room.refuse")).await.unwrap();
    let rejection = until(|| responded().into_iter().find(|response| response.id == 1_001)).await;
    assert_eq!(&rejection.data[..], br#"{"code":418,"message":"no"}"#);
    let link = node.notes.link().await;
    go.handle_request(&node, request(&go, 6, 1, "Room.echo")).await.unwrap();
    let [five, six] = node.notes.sessions()[..] else { panic!() };
    let (sessions, route) = (vec![five, 77, six], "onX".to_owned());
    link.send(Push { sessions, route, ..Push::default() }).unwrap();
    until(|| {
        go.has_received(|message| matches!(message, Received::Push(push) if push.session_id == 6))
            .then_some(())
    })
    .await;
    let mut pushed =
        go.received(|message| if let Received::Push(push) = message { Some(push.session_id) } else { None });
    pushed.sort_unstable();
    assert_eq!(pushed, [5, 6]);
    link.send(Close { session: six, ..Close::default() }).unwrap();
    until(|| go.has_received(|message| matches!(message, Received::Close(6))).then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn go_nodes_are_notified_once_of_each_member_that_joins_or_leaves() {
    let rig = Rig::new();
    let master = rig.node("master", &[]).await;
    let (one, two) = (Go::start(&rig, "one", &["One"]).await, Go::start(&rig, "two", &["Two"]).await);
    one.register(&master).await.unwrap();
    let members = two.register(&master).await.unwrap();
    assert_eq!(members.len(), 2);
    let backend = rig.node("backend", &["Room"]).await;
    let changes = |go: &Go| {
        go.received(|message| match message {
            Received::Added(addr) => Some(format!("+{addr}")),
            Received::Removed(addr) => Some(format!("-{addr}")),
            _ => None,
        })
    };
    until(|| (changes(&one).len() == 2 && changes(&two).len() == 1).then_some(())).await;
    backend.stop().await;
    two.unregister(&master).await.unwrap();
    until(|| (changes(&one).len() == 4).then_some(())).await;
    sleep(Duration::from_secs(10)).await;
    let mut seen = changes(&one);
    seen.sort();
    let (backend, other) = (backend.addr(), two.addr());
    let mut expected =
        vec![format!("+{other}"), format!("+{backend}"), format!("-{backend}"), format!("-{other}")];
    expected.sort();
    assert_eq!(seen, expected);
    assert_eq!(changes(&two), [format!("+{backend}"), format!("-{backend}")]);
}

#[tokio::test(start_paused = true)]
async fn a_registration_does_not_depend_on_other_go_nodes() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let (frozen, crashed) = (Go::start(&rig, "frozen", &[]).await, Go::start(&rig, "crashed", &[]).await);
    frozen.register(&node).await.unwrap();
    crashed.register(&node).await.unwrap();
    rig.network.cut("node", "frozen");
    crashed.kill();
    let begin = Instant::now();
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&node).await.unwrap();
    assert!(begin.elapsed() < Duration::from_millis(100), "{:?}", begin.elapsed());
    rig.network.heal();
    until(|| {
        frozen
            .has_received(|message| matches!(message, Received::Added(addr) if *addr == go.addr()))
            .then_some(())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_go_node_that_registers_with_another_master_stays_one_node() {
    let rig = Rig::new();
    let (one, two) = (rig.node("one", &[]).await, rig.node("two", &[]).await);
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&one).await.unwrap();
    one.peer_with("Chat").await;
    go.register(&two).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    for node in [&one, &two] {
        assert_eq!(node.cluster.peers_with("Chat").len(), 1);
        assert!(node.peer_with("Chat").await.takes_new());
    }
    // A heartbeat to another node changes nothing either.
    go.heartbeat(&one).await.unwrap();
    sleep(Duration::from_secs(200)).await;
    assert_eq!(two.cluster.peers_with("Chat").len(), 1);
    go.unregister(&one).await.unwrap();
    until(|| two.cluster.peers_with("Chat").is_empty().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn calls_of_different_nodes_and_of_a_restarted_node_have_different_ids() {
    let rig = Rig::new();
    let config = rig.config("one");
    let (one, two) = (rig.start(&config, &[]).await, rig.node("two", &[]).await);
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&two).await.unwrap();
    for node in [&one, &two] {
        let response = node.peer_with("Chat").await.call(call(0, "Chat.echo")).unwrap().await.unwrap();
        assert_eq!(body(&response), b"hi");
    }
    drop(one);
    sleep(Duration::from_secs(1)).await;
    let one = rig.start(&config, &[]).await;
    one.peer_with("Chat").await.call(call(0, "Chat.echo")).unwrap().await.unwrap();
    let asked =
        go.received(|message| if let Received::Request(asked) = message { Some(asked) } else { None });
    let sessions: BTreeSet<i64> = asked.iter().map(|asked| asked.session_id).collect();
    let ids: BTreeSet<u64> = asked.iter().map(|asked| asked.id).collect();
    assert_eq!((sessions.len(), ids.len()), (3, 3));
    assert!(sessions.iter().all(|session| *session > 0));
}

#[tokio::test(start_paused = true)]
async fn a_draining_master_is_removed_from_its_go_nodes() {
    let rig = Rig::new();
    let master = rig.node("master", &["Room"]).await;
    let go = Go::start(&rig, "go", &[]).await;
    assert_eq!(go.register(&master).await.unwrap().len(), 1);
    master.cluster.drain().await.unwrap();
    until(|| {
        go.has_received(|message| matches!(message, Received::Removed(addr) if *addr == master.addr()))
            .then_some(())
    })
    .await;
    assert!(go.register(&master).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_too_long_for_a_go_node_is_rejected_and_the_connection_stays() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&node).await.unwrap();
    let peer = node.peer_with("Chat").await;
    let long = vec![0; crate::limits::MESSAGE_LEN_MAX + 1];
    let rejected =
        peer.call(Call { body: long.clone().into(), ..call(5, "Chat.echo") }).unwrap().await.unwrap();
    assert!(matches!(rejected, Outcome::Refusal(rejection) if rejection.code == 503));
    go.handle_request(&node, request(&go, 5, 1, "Room.never")).await.unwrap();
    let link = node.notes.link().await;
    let session = node.notes.sessions()[0];
    link.send(Push { sessions: vec![session], body: long.into(), ..Push::default() }).unwrap();
    link.send(Push { sessions: vec![session], route: "short".to_owned(), ..Push::default() }).unwrap();
    until(|| {
        go.has_received(|message| matches!(message, Received::Push(push) if push.route == "short"))
            .then_some(())
    })
    .await;
    assert!(peer.is_up() && node.notes.forgotten.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_crashed_go_node_is_avoided_at_once_and_soon_removed_everywhere() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let (backend, other) = (Go::start(&rig, "backend", &["Chat"]).await, Go::start(&rig, "other", &[]).await);
    backend.register(&node).await.unwrap();
    other.register(&node).await.unwrap();
    let peer = node.peer_with("Chat").await;
    let waiting = peer.call(call(1, "Chat.never")).unwrap();
    until(|| backend.has_received(|message| matches!(message, Received::Request(_))).then_some(())).await;
    let dead = Instant::now();
    backend.kill();
    assert_eq!(waiting.await, Err(Lost));
    assert!(!peer.takes_new() && dead.elapsed() < Duration::from_millis(100));
    until(|| node.cluster.peers_with("Chat").is_empty().then_some(())).await;
    assert!(dead.elapsed() < Duration::from_secs(5), "{:?}", dead.elapsed());
    until(|| {
        other
            .has_received(|message| matches!(message, Received::Removed(addr) if *addr == backend.addr()))
            .then_some(())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_sessions_of_a_crashed_go_gate_end_once() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let gate = Go::start(&rig, "gate", &[]).await;
    gate.register(&node).await.unwrap();
    gate.handle_request(&node, request(&gate, 5, 1, "Room.echo")).await.unwrap();
    let link = node.notes.link().await;
    let dead = Instant::now();
    gate.kill();
    let forgotten = until(|| node.notes.forgotten.lock().unwrap().first().copied()).await;
    assert_eq!(forgotten.0, link.node_id().0);
    assert!(forgotten.1 - dead < Duration::from_secs(2), "{:?}", forgotten.1 - dead);
    sleep(Duration::from_secs(300)).await;
    assert_eq!(node.notes.forgotten.lock().unwrap().len(), 1);
    assert_eq!(node.notes.links.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_frozen_go_gate_does_not_delay_other_gates() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let (frozen, other) = (Go::start(&rig, "frozen", &[]).await, Go::start(&rig, "other", &[]).await);
    for gate in [&frozen, &other] {
        gate.register(&node).await.unwrap();
        gate.handle_request(&node, request(gate, 5, 1, "Room.echo")).await.unwrap();
        until(|| gate.has_received(|message| matches!(message, Received::Response(_))).then_some(())).await;
    }
    let frozen_at = Instant::now();
    rig.network.cut_one_way("node", "frozen");
    let links = node.notes.links.lock().unwrap().clone();
    let session = node.notes.sessions()[0];
    for _ in 0..5_000 {
        links[0].send(Push { sessions: vec![session], ..Push::default() }).unwrap();
    }
    other.handle_request(&node, request(&other, 5, 2, "Room.echo")).await.unwrap();
    until(|| {
        other
            .has_received(|message| matches!(message, Received::Response(response) if response.id == 2))
            .then_some(())
    })
    .await;
    assert!(frozen_at.elapsed() < Duration::from_millis(100), "{:?}", frozen_at.elapsed());
    // Its sessions end as if it had crashed, and it is accepted again when it returns.
    let forgotten = until(|| node.notes.forgotten.lock().unwrap().first().copied()).await;
    assert!(forgotten.1 - frozen_at < Duration::from_secs(5), "{:?}", forgotten.1 - frozen_at);
    rig.network.heal();
    frozen.handle_request(&node, request(&frozen, 5, 2, "Room.echo")).await.unwrap();
    until(|| {
        frozen
            .has_received(|message| matches!(message, Received::Response(response) if response.id == 2))
            .then_some(())
    })
    .await;
    assert_eq!(node.notes.forgotten.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_go_node_is_removed_after_four_silent_intervals() {
    let rig = Rig::new();
    let node = rig.node("node", &[]).await;
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&node).await.unwrap();
    node.peer_with("Chat").await;
    rig.network.cut("node", "go");
    sleep(Duration::from_secs(105)).await;
    assert_eq!(node.cluster.peers_with("Chat").len(), 1);
    sleep(Duration::from_secs(30)).await;
    assert!(node.cluster.peers_with("Chat").is_empty());
    // Its next heartbeat registers it again, and it is notified of all members again.
    rig.network.heal();
    go.heartbeat(&node).await.unwrap();
    node.peer_with("Chat").await;
    let addr = node.addr();
    let changes = until(|| {
        let changes = go.received(|message| match &message {
            Received::Added(other) | Received::Removed(other) if *other == addr => Some(message),
            _ => None,
        });
        (changes.len() == 2).then_some(changes)
    })
    .await;
    assert!(matches!(changes[..], [Received::Removed(_), Received::Added(_)]));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_master_takes_over_its_go_nodes() {
    let rig = Rig::new();
    let config = rig.config("master");
    let (gate, master) = (rig.node("gate", &[]).await, rig.start(&config, &["Room"]).await);
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&master).await.unwrap();
    let peer = gate.peer_with("Chat").await;
    master.cluster.abort();
    drop(master);
    sleep(Duration::from_secs(20)).await;
    let response = peer.call(call(5, "Chat.echo")).unwrap().await.unwrap();
    assert_eq!(body(&response), b"hi");
    let master = rig.start(&config, &["Room"]).await;
    assert_eq!(master.peer_with("Chat").await.node_id(), peer.node_id());
    // This still holds after the first process's lease would have expired.
    sleep(Duration::from_secs(200)).await;
    assert!(peer.takes_new());
    go.kill();
    until(|| gate.cluster.peers_with("Chat").is_empty().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_session_applies_to_the_gate_that_sends_it() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let (one, two) = (Go::start(&rig, "one", &[]).await, Go::start(&rig, "two", &[]).await);
    for gate in [&one, &two] {
        gate.handle_request(&node, request(gate, 5, 1, "Room.echo")).await.unwrap();
    }
    one.handle_request(&node, request(&one, 6, 1, "Room.echo")).await.unwrap();
    let ended = || {
        let frames = node.notes.frames.lock().unwrap();
        let ended = frames.iter().filter_map(|message| match message {
            FrameMessage::Ended(ended) => Some(ended.session),
            _ => None,
        });
        ended.collect::<Vec<_>>()
    };
    let [one_5, two_5, one_6] = node.notes.sessions()[..] else { panic!() };
    let other = Go::start(&rig, "other", &[]).await;
    sleep(Duration::from_secs(2)).await;
    other.session_closed(&node, 6).await;
    two.session_closed(&node, 6).await;
    one.session_closed(&node, 6).await;
    two.session_closed(&node, 5).await;
    two.session_closed(&node, 5).await;
    two.session_closed(&node, 7).await;
    assert_eq!(
        ended(),
        [one_6, two_5],
        "both gates have a session 5, and ends of other gates' sessions do not count"
    );
    let random_id = 1 << 60;
    one.handle_request(&node, request(&one, random_id, 1, "Room.echo")).await.unwrap();
    other.session_closed(&node, random_id).await;
    assert_eq!(ended().len(), 3, "only one gate can have such an ID");
    assert!(!ended().contains(&one_5));
    let late = NotifyMessage { gate_addr: two.addr(), session_id: 5, ..NotifyMessage::default() };
    assert!(two.handle_notify(&node, late).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn of_several_sessions_with_the_same_id_that_of_the_connections_gate_ends() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    // In containers without `WithNodeId` the random IDs of all gates are from the same range.
    let random_id = 1 << 60;
    let mut gates = Vec::new();
    for name in ["one", "two", "three", "four"] {
        let gate = Go::start(&rig, name, &[]).await;
        gate.handle_request(&node, request(&gate, random_id, 1, "Room.echo")).await.unwrap();
        gates.push(gate);
        sleep(Duration::from_secs(2)).await;
    }
    let sessions = node.notes.sessions();
    for (gate, session) in gates.iter().zip(sessions).rev() {
        gate.session_closed(&node, random_id).await;
        let frames = node.notes.frames.lock().unwrap();
        let last = frames.iter().rev().find_map(|message| match message {
            FrameMessage::Ended(ended) => Some(ended.session),
            _ => None,
        });
        assert_eq!(last, Some(session));
    }
}

#[tokio::test(start_paused = true)]
async fn go_nodes_can_push_to_sessions_that_have_called_one_of_them_until_they_end() {
    let rig = Rig::new();
    let node = rig.node("node", &[]).await;
    let (one, two) = (Go::start(&rig, "one", &["One"]).await, Go::start(&rig, "two", &["Two"]).await);
    one.register(&node).await.unwrap();
    two.register(&node).await.unwrap();
    let (peer, _) = (node.peer_with("One").await, node.peer_with("Two").await);
    assert!(one.push(&node, 5).await.is_err());
    peer.send(call(5, "One.say")).unwrap();
    until(|| one.has_received(|message| matches!(message, Received::Notify(_))).then_some(())).await;
    let taken = peer.call(Call { is_notify: true, ..call(5, "One.say") }).unwrap().await.unwrap();
    assert_eq!(
        body(&taken),
        b"",
        "the notification is acknowledged, so that its sender can count those on the way"
    );
    // The first node may have called the other one for the session.
    two.push(&node, 5).await.unwrap();
    two.close_session(&node, 5).await;
    let content: Vec<FrameMessage> = node.notes.peer_frames.lock().unwrap().clone();
    assert!(
        matches!(&content[..], [FrameMessage::Push(push), FrameMessage::Close(close)] if push.sessions == [5] && close.session == 5)
    );
    peer.send(ended(SessionId::of(5))).unwrap();
    for go in [&one, &two] {
        until(|| go.has_received(|message| matches!(message, Received::Closed(5))).then_some(())).await;
    }
    assert!(one.push(&node, 5).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_session_that_ended_during_an_outage_ends_at_the_go_node_afterwards() {
    let rig = Rig::new();
    let node = rig.node("node", &[]).await;
    let go = Go::start(&rig, "go", &["Chat"]).await;
    go.register(&node).await.unwrap();
    let peer = node.peer_with("Chat").await;
    for session in [5, 6] {
        peer.call(call(session, "Chat.echo")).unwrap().await.unwrap();
    }
    rig.network.cut("node", "go");
    until(|| (!peer.is_up()).then_some(())).await;
    assert!(peer.send(ended(SessionId::of(5))).is_err());
    *node.notes.alive.lock().unwrap() = vec![6];
    rig.network.heal();
    until(|| go.has_received(|message| matches!(message, Received::Closed(5))).then_some(())).await;
    assert!(!go.has_received(|message| matches!(message, Received::Closed(6))));
    assert!(peer.call(call(6, "Chat.echo")).unwrap().await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn invalid_registrations_and_calls_are_rejected() {
    let rig = Rig::new();
    let node = rig.node("node", &["Room"]).await;
    let go = Go::start(&rig, "go", &[]).await;
    let with_addr = |service_addr: String| MemberInfo { service_addr, ..MemberInfo::default() };
    assert!(go.register_as(&node, with_addr(String::new())).await.is_err());
    assert!(go.register_as(&node, with_addr(node.addr())).await.is_err());
    assert!(
        go.register_as(&node, MemberInfo { label: "x".repeat(100_000), ..with_addr("go:1".to_owned()) })
            .await
            .is_err()
    );
    assert!(go.handle_request(&node, RequestMessage::default()).await.is_err());
    go.unregister(&node).await.unwrap();
    go.handle_request(&node, request(&go, 1, 1, "Room.never")).await.unwrap();
    let link = node.notes.link().await;
    // No request has this ID.
    link.send(Answer { id: 77, outcome: None }).unwrap();
    sleep(Duration::from_secs(1)).await;
    assert!(!go.has_received(|message| matches!(message, Received::Response(_))));
}
