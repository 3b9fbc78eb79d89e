//! Invitations, probes and the veto, with a WebSocket client that the test drives step by step. Tests with
//! clients that search on their own are in `dunlin-channels`.

use std::sync::Arc;
use std::time::Duration;

use dunlin_links::{ClusterConfig, MemoryNetwork};
use dunlin_registry::MemoryRegistry;
use dunlin_wire::gather::{GateDecoder, INVITED_ROUTE, Invitation, MAY_MOVE_ROUTE, MayMove, gate_of_hint};
use dunlin_wire::resume::{ResumeOutcome, ResumeReason};
use dunlin_wire::sync::PATCH_ROUTE;
use dunlin_wire::{ClientConfig, ClientEvent, ClientProtocol, Millis, ws};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::{Player, gate};
use crate::app::{App, Node, TestCluster};
use crate::edge::MemoryPipe;
use crate::room::Room;
use crate::service;
use crate::service::Msg;
use crate::session::Session;
use crate::{Event, Result};

const SECOND: Duration = Duration::from_secs(1);
const MASK: Option<[u8; 4]> = Some([1, 2, 3, 4]);

#[derive(Default, Serialize, Deserialize)]
struct Pond {
    ticks: u32,
}

#[derive(Serialize, Event)]
#[event("onNumber")]
struct Number(u32);

#[service(room, gathers)]
impl Pond {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(watch)]
    async fn watch(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[notify]
    async fn splash(&mut self, room: Room, Msg(number): Msg<u32>) {
        room.broadcast(&Number(number)).unwrap();
    }

    #[request]
    async fn doze(&mut self) -> Result<()> {
        sleep(SECOND).await;
        Ok(())
    }

    #[every("50ms")]
    async fn tick(&mut self) {
        self.ticks += 1;
    }

    #[synced]
    fn ticks(&self) -> u32 {
        self.ticks
    }
}

/// A connection after its upgrade.
struct Socket(MemoryPipe);

impl Socket {
    async fn open(gate: &Node, query: &str) -> Self {
        let (mut pipe, mut response) = (gate.pipe(), Vec::new());
        let request = format!(
            "GET /{query} HTTP/1.1\r\nHost: game\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
        );
        pipe.write_all(request.as_bytes()).await.unwrap();
        while !response.ends_with(b"\r\n\r\n") {
            response.push(pipe.read_u8().await.unwrap());
        }
        assert!(response.starts_with(b"HTTP/1.1 101"));
        Self(pipe)
    }

    /// Returns the socket, and the ID that the gate has sent.
    async fn probe(gate: &Node, hint: &str) -> (Self, String) {
        let mut socket = Self::open(gate, &format!("?lang=en&dunlin_gate={hint}")).await;
        let packet = socket.read().await;
        (socket, GateDecoder::default().decode(&mut packet.as_slice()).unwrap().unwrap())
    }

    async fn read(&mut self) -> Vec<u8> {
        assert_eq!(self.0.read_u8().await.unwrap(), 0x82, "a whole binary message");
        let len = match self.0.read_u8().await.unwrap() {
            126 => self.0.read_u16().await.unwrap(),
            len => u16::from(len),
        };
        let mut payload = vec![0; usize::from(len)];
        self.0.read_exact(&mut payload).await.unwrap();
        payload
    }

    async fn write(&mut self, payload: &[u8]) {
        let mut frame = Vec::new();
        ws::encode_binary(&mut frame, payload, MASK);
        self.0.write_all(&frame).await.unwrap();
    }
}

/// A client whose clock stands still, so it has no timeouts.
struct Page {
    protocol: ClientProtocol,
    socket: Socket,
    /// Each push with its route and its time of arrival.
    pushes: Vec<(String, Vec<u8>, Instant)>,
}

impl Page {
    async fn with(gate: &Node, protocol: ClientProtocol) -> Self {
        let mut page = Self { protocol, socket: Socket::open(gate, "").await, pushes: Vec::new() };
        assert!(matches!(page.event().await, ClientEvent::Connected { .. }));
        page
    }

    async fn connect(gate: &Node) -> Self {
        let protocol = ClientProtocol::resumable(ClientConfig::default(), fastrand::u64(1..), Millis::ZERO);
        Self::with(gate, protocol.unwrap()).await
    }

    /// A new member of the pond, and its invitation.
    async fn invited(gate: &Node) -> (Self, Invitation) {
        let mut page = Self::connect(gate).await;
        let [invitation]: [Invitation; 1] = page.enter("Pond.join").await.try_into().unwrap();
        (page, invitation)
    }

    async fn flush(&mut self) {
        let mut packet = Vec::new();
        while self.protocol.poll_transmit(&mut packet) {
            self.socket.write(&std::mem::take(&mut packet)).await;
        }
    }

    /// The next event that is no push.
    async fn event(&mut self) -> ClientEvent {
        loop {
            self.flush().await;
            match self.protocol.poll_event() {
                Some(ClientEvent::Push { route, payload }) => {
                    self.pushes.push((route, payload, Instant::now()));
                }
                Some(event) => return event,
                None => {
                    let packet = self.socket.read().await;
                    self.protocol.handle_bytes(Millis::ZERO, &packet).unwrap();
                }
            }
        }
    }

    async fn listen(&mut self, time: Duration) {
        let event = timeout(time, self.event()).await;
        assert!(event.is_err(), "{event:?}");
    }

    async fn request(&mut self, route: &str, payload: &[u8]) -> Option<Vec<u8>> {
        let asked = self.protocol.request(Millis::ZERO, route, payload, 60_000).unwrap();
        match timeout(20 * SECOND, self.event()).await.unwrap() {
            ClientEvent::Response { id, result } if id == asked => result.ok(),
            other => panic!("{other:?}"),
        }
    }

    /// Enters the pond. Returns the invitations that follow at once.
    async fn enter(&mut self, route: &str) -> Vec<Invitation> {
        self.request(route, br#""pond""#).await.unwrap();
        assert!(self.pushes.is_empty(), "the response comes first");
        self.invitations(Duration::from_millis(10)).await
    }

    /// Takes the pushes of a route.
    fn take(&mut self, route: &str) -> Vec<(Vec<u8>, Instant)> {
        let pushes = self.pushes.extract_if(.., |push| push.0 == route);
        pushes.map(|(_, payload, at)| (payload, at)).collect()
    }

    async fn invitations(&mut self, within: Duration) -> Vec<Invitation> {
        self.listen(within).await;
        self.take(INVITED_ROUTE).iter().map(|(payload, _)| serde_json::from_slice(payload).unwrap()).collect()
    }

    async fn may_move(&mut self, invitation: &Invitation) -> bool {
        let response = self.request(MAY_MOVE_ROUTE, &serde_json::to_vec(invitation).unwrap()).await;
        serde_json::from_slice::<MayMove>(&response.unwrap()).unwrap().may_move
    }

    /// Probes a gate, drops the old socket, and sends the handshake of a return on the probe's.
    async fn try_switch(&mut self, gate: &Node) -> ClientEvent {
        self.socket = Socket::probe(gate, "").await.0;
        self.protocol.disconnect();
        self.protocol.reconnect(Millis::ZERO).unwrap();
        timeout(20 * SECOND, self.event()).await.unwrap()
    }

    async fn switch(&mut self, gate: &Node) {
        let event = self.try_switch(gate).await;
        let ClientEvent::Resumed { returned, .. } = &event else { panic!("{event:?}") };
        assert_eq!(returned.outcome, ResumeOutcome::Resumed);
        assert_eq!(self.protocol.session_gate(), Some(&*id_of(gate)));
    }
}

fn id_of(node: &Node) -> String {
    node.cluster_id().unwrap().to_string()
}

fn host() -> App {
    gate().rooms::<Pond>()
}

/// The gate `host` with rooms, and the gate `other` without.
async fn two_gates() -> (TestCluster, Arc<Node>, Arc<Node>) {
    let keep = |session: Session| async move {
        session.set(7_u8);
        Ok(())
    };
    let mut cluster = TestCluster::new();
    cluster.start("host", host()).await.unwrap();
    cluster.start("other", gate().route("Gate.keep", keep)).await.unwrap();
    sleep(3 * SECOND).await;
    let (host, other) = (cluster.node("host").clone(), cluster.node("other").clone());
    (cluster, host, other)
}

/// How a metric has changed since the last call, for each value of its label.
fn changes(recorder: &DebuggingRecorder, name: &str) -> Vec<String> {
    let mut changes = Vec::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        let value = match value {
            DebugValue::Counter(count) => count.to_string(),
            DebugValue::Gauge(value) => value.to_string(),
            DebugValue::Histogram(_) => continue,
        };
        if key.key().name() == name && value != "0" {
            changes.push(format!("{} {value}", key.key().labels().next().unwrap().value()));
        }
    }
    changes.sort();
    changes
}

#[tokio::test(start_paused = true)]
async fn a_member_is_invited_at_each_entry_on_any_gate() {
    let (_cluster, host, other) = two_gates().await;
    for gate in [&other, &host] {
        let (mut page, invitation) = Page::invited(gate).await;
        assert_eq!(page.protocol.session_gate(), Some(&*id_of(gate)));
        assert_eq!((&*invitation.service, &*invitation.room, invitation.tries), ("Pond", "pond", 12));
        assert_eq!(invitation.gate, id_of(&host));
        assert_eq!(gate_of_hint(&invitation.hint), Some(&*invitation.gate));
        assert!(page.invitations(3 * SECOND).await.is_empty());
        assert_eq!(page.enter("Pond.join").await, [invitation]);
    }
}

#[tokio::test(start_paused = true)]
async fn spectators_and_clients_that_cannot_resume_over_websocket_get_no_invitation() {
    let (_cluster, host, other) = two_gates().await;
    let _member = Page::invited(&host).await;
    for gate in [&other, &host] {
        let plain = ClientProtocol::new(ClientConfig::default(), Millis::ZERO).unwrap();
        let pages = [(Page::connect(gate).await, "Pond.watch"), (Page::with(gate, plain).await, "Pond.join")];
        for (mut page, route) in pages {
            assert!(page.enter(route).await.is_empty() && page.invitations(3 * SECOND).await.is_empty());
        }
        let mut over_tcp = Player::connect(gate).await;
        over_tcp.request("Pond.join", r#""pond""#).await;
        assert!(timeout(3 * SECOND, over_tcp.event()).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_invites_only_when_it_is_ready_and_can_resume_sessions() {
    let (_cluster, host_node, other) = two_gates().await;
    host_node.ask_to_stop();
    let mut page = Page::connect(&other).await;
    assert!(page.enter("Pond.join").await.is_empty() && page.invitations(3 * SECOND).await.is_empty());
    host_node.shared().is_stop_asked.send_replace(false);
    assert_eq!(page.invitations(3 * SECOND).await.len(), 1);

    let mut cluster = TestCluster::new();
    cluster
        .start("host", App::for_tests().configure(|gate| gate.resume = None).rooms::<Pond>())
        .await
        .unwrap();
    cluster.start("other", gate()).await.unwrap();
    let alone = host().local().await.unwrap();
    for gate in [cluster.node("other"), &alone] {
        let mut page = Page::connect(gate).await;
        assert!(page.enter("Pond.join").await.is_empty() && page.invitations(3 * SECOND).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_follow_their_room_are_invited_to_its_next_node() {
    let (mut cluster, _, other) = two_gates().await;
    let (mut page, _) = Page::invited(&other).await;
    cluster.start("next", host()).await.unwrap();
    sleep(3 * SECOND).await;
    cluster.stop("host").await;
    let invitations = page.invitations(3 * SECOND).await;
    assert_eq!(invitations.last().unwrap().gate, id_of(cluster.node("next")));
}

#[tokio::test(start_paused = true)]
async fn leaving_a_stopping_gate_renews_the_invitation_and_leaving_a_running_one_does_not() {
    let (mut cluster, host, other) = two_gates().await;
    cluster.start("third", gate()).await.unwrap();
    let (mut page, _) = Page::invited(&host).await;
    page.switch(&other).await;
    assert!(page.invitations(3 * SECOND).await.is_empty(), "another room may have invited it");
    page.protocol.keep_when_sent_away();
    let stopping = tokio::spawn(async move { other.stop().await });
    assert!(matches!(page.event().await, ClientEvent::SentAway { .. }));
    page.listen(SECOND).await;
    page.switch(cluster.node("third")).await;
    assert_eq!(page.invitations(3 * SECOND).await.len(), 1);
    assert!(stopping.await.unwrap().is_clean);
}

#[tokio::test(start_paused = true)]
async fn a_probe_gets_the_id_of_its_gate_and_is_neither_a_session_nor_a_failure() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let (_cluster, host, other) = two_gates().await;
    let hint = format!("{}.0000beef", id_of(&host));
    for gate in [&host, &other, &other] {
        assert_eq!(Socket::probe(gate, &hint).await.1, id_of(gate));
    }
    sleep(30 * SECOND).await;
    assert_eq!(changes(&recorder, "dunlin_probes_total"), ["hit 1", "miss 2"]);
    for stats in [host.stats(), other.stats()] {
        let failures = stats.handshakes_refused + stats.handshakes_timed_out + stats.protocol_faults;
        assert_eq!((stats.connections(), stats.sessions_opened, failures), (0, 0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_stays_silent_times_out_and_one_that_sends_packet_7_is_in_error() {
    let (_cluster, host, _) = two_gates().await;
    let (_silent, mut talking) = (Socket::probe(&host, "").await, Socket::probe(&host, "").await.0);
    talking.write(b"\x07\0\0\x02{}").await;
    sleep(30 * SECOND).await;
    assert_eq!((host.stats().handshakes_timed_out, host.stats().protocol_faults), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_gate_invites_with_the_last_valid_hint_of_its_own_and_never_with_a_forged_one() {
    let (_cluster, host, other) = two_gates().await;
    let (own, foreign) = (id_of(&host), id_of(&other));
    let learned = format!("{own}.0000beef");
    Socket::probe(&host, &learned).await;
    Socket::probe(&other, &format!("{own}.00000001")).await;
    let forged = ["00000002.x", "0000000A", "+0000003", "4", "000000005", "%3Cscript%3E"];
    let forged = forged.map(|digits| format!("{own}.{digits}"));
    for hint in forged.iter().chain([&format!("{foreign}.00000006"), &own]) {
        assert_eq!(Socket::probe(&host, hint).await.1, own);
    }
    assert_eq!(Page::invited(&other).await.1.hint, learned);
}

#[tokio::test(start_paused = true)]
async fn the_gate_vetoes_unknown_gates_itself_and_other_dictionaries_without_waiting_for_calls() {
    let (_cluster, _, other) = two_gates().await;
    let (mut page, invitation) = Page::invited(&other).await;
    page.protocol.request(Millis::ZERO, "Pond.doze", b"{}", 60_000).unwrap();
    assert!(page.may_move(&invitation).await);
    for gate in [id_of(&other), "0000000000000007".to_owned(), "nonsense".to_owned()] {
        let mut forged = invitation.clone();
        forged.gate = gate;
        assert!(!page.may_move(&forged).await);
    }
    let mut changed = invitation;
    changed.dictionary.push('1');
    assert!(!page.may_move(&changed).await);
    assert_eq!(page.request(MAY_MOVE_ROUTE, b"[").await, None);
}

#[tokio::test(start_paused = true)]
async fn a_session_with_a_value_is_vetoed_and_a_client_that_skips_the_veto_loses_it() {
    let (_cluster, host, other) = two_gates().await;
    let (mut page, invitation) = Page::invited(&other).await;
    page.request("Gate.keep", b"{}").await.unwrap();
    assert!(!page.may_move(&invitation).await);
    let event = page.try_switch(&host).await;
    assert!(matches!(event, ClientEvent::SessionLost { reason: Some(ResumeReason::StateLost), .. }));
}

#[tokio::test(start_paused = true)]
async fn the_gate_vetoes_a_gate_that_it_cannot_reach_or_that_has_stopped() {
    let (mut cluster, _, other) = two_gates().await;
    let (mut page, invitation) = Page::invited(&other).await;
    cluster.cut("host", "other");
    page.listen(5 * SECOND).await;
    assert!(!page.may_move(&invitation).await);
    cluster.heal();
    page.listen(20 * SECOND).await;
    // The partition may have ended the membership.
    page.request("Pond.join", br#""pond""#).await.unwrap();
    assert!(page.may_move(&invitation).await);
    cluster.stop("host").await;
    page.listen(SECOND).await;
    assert!(!page.may_move(&invitation).await);
}

#[tokio::test(start_paused = true)]
async fn the_gate_vetoes_another_version_unless_it_is_stopping() {
    let (network, registry) = (MemoryNetwork::new(), MemoryRegistry::new());
    let config = |name: &str| {
        let config = ClusterConfig::new(name, network.addr_of(name));
        let mut config = config.registry(registry.clone()).network(network.clone());
        config.labels.insert("version".to_owned(), name.to_owned());
        config
    };
    let _canary = host().cluster(config("canary")).local().await.unwrap();
    let stable = gate().cluster(config("stable")).local().await.unwrap();
    sleep(3 * SECOND).await;
    let (mut page, invitation) = Page::invited(&stable).await;
    assert!(!page.may_move(&invitation).await);
    stable.ask_to_stop();
    assert!(page.may_move(&invitation).await);
}

#[tokio::test(start_paused = true)]
async fn a_switch_delays_no_patch_causes_no_snapshot_and_leaves_no_call_on_the_links() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let (_cluster, host, other) = two_gates().await;
    let (mut page, _) = Page::invited(&other).await;
    page.listen(2 * SECOND).await;
    assert_eq!(changes(&recorder, "dunlin_room_members_remote"), ["Pond 1"]);

    // The page acknowledges no patch, which the room tolerates for 1.5 s.
    page.request("Pond.$sync", b"{}").await.unwrap();
    page.listen(Duration::from_millis(320)).await;
    page.socket = Socket::probe(&host, "").await.0;
    sleep(Duration::from_millis(50)).await;
    page.switch(&host).await;
    page.listen(Duration::from_millis(600)).await;
    let patches = page.take(PATCH_ROUTE);
    let pause = patches.windows(2).map(|pair| pair[1].1 - pair[0].1).max().unwrap();
    assert!(patches.len() >= 16 && pause <= Duration::from_millis(110), "{} {pause:?}", patches.len());
    assert_eq!(changes(&recorder, "dunlin_room_sync_snapshots_total"), ["Pond 1"]);

    let member = host.open_rooms()[0].members()[0].clone();
    assert!(!member.is_remote() && member.detour().is_none() && !member.is_buffering());
    let forwarded = || [host.stats(), other.stats()].map(|stats| stats.forwarded_in + stats.forwarded_out);
    let before = forwarded();
    page.request("Pond.splash", b"1").await.unwrap();
    page.listen(2 * SECOND).await;
    assert_eq!((page.take("onNumber").len(), forwarded()), (1, before));
}

#[tokio::test(start_paused = true)]
async fn the_gauge_of_remote_members_falls_with_a_switch() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let (_cluster, host, other) = two_gates().await;
    let (mut page, _) = Page::invited(&other).await;
    let _others = (Page::invited(&other).await, Page::invited(&host).await);
    page.listen(2 * SECOND).await;
    assert_eq!(changes(&recorder, "dunlin_room_members_remote"), ["Pond 2"]);
    page.switch(&host).await;
    page.listen(2 * SECOND).await;
    assert_eq!(changes(&recorder, "dunlin_room_members_remote"), ["Pond -1"]);
}

#[tokio::test(start_paused = true)]
async fn no_switch_loses_repeats_or_reorders_a_call_or_a_push() {
    for seed in 0..10 {
        let (_cluster, host, other) = two_gates().await;
        let (mut page, _) = Page::invited(&other).await;
        let (mut rng, mut sent) = (fastrand::Rng::with_seed(seed), Vec::new());
        for gate in [&host, &other, &host] {
            for _ in 0..rng.u8(1..20) {
                let number = sent.len().to_string().into_bytes();
                page.protocol.notify("Pond.splash", &number).unwrap();
                sent.push(number);
                // Some calls are still unsent at the switch, and others have broadcasts on their way.
                match rng.u8(..4) {
                    0 => page.listen(Duration::from_millis(rng.u64(1..30))).await,
                    1 => page.flush().await,
                    _ => {}
                }
            }
            page.switch(gate).await;
            page.listen(Duration::from_millis(100)).await;
        }
        let received: Vec<_> = page.take("onNumber").into_iter().map(|(payload, _)| payload).collect();
        assert_eq!(received, sent, "seed {seed}");
        assert!(page.pushes.is_empty(), "seed {seed}: {:?}", page.pushes);
    }
}

#[tokio::test(start_paused = true)]
async fn the_gate_vetoes_the_invitation_of_a_room_that_the_session_has_left_for_another() {
    let (_cluster, host, other) = two_gates().await;
    let mut player = Page::connect(&host).await;
    player.request("Pond.join", br#""lake""#).await.unwrap();
    let (mut page, invitation) = Page::invited(&other).await;
    assert!(page.may_move(&invitation).await);
    page.request("Pond.watch", br#""lake""#).await.unwrap();
    assert!(!page.may_move(&invitation).await);
}

#[tokio::test(start_paused = true)]
async fn a_room_reaches_a_member_after_any_number_of_moves() {
    let (_cluster, host, other) = two_gates().await;
    let (mut page, _) = Page::invited(&other).await;
    for _ in 0..4 {
        for (gate, is_remote) in [(&host, false), (&other, true)] {
            page.switch(gate).await;
            page.listen(SECOND).await;
            assert_eq!(host.open_rooms()[0].members()[0].is_remote(), is_remote);
            page.request("Pond.splash", b"1").await.unwrap();
            page.listen(SECOND).await;
            assert_eq!(page.take("onNumber").len(), 1);
        }
    }
}
