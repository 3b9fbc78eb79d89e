//! Tests of one connection as a state machine, without a shard or a network.

use std::task::{Context, Waker};

use dunlin_wire::ws::{self, Role, WsEvent, WsLimits};
use dunlin_wire::{MessageHead, PacketKind, Route};

use super::capacity::QUEUED_BYTES_SOFT_MAX;
use super::timers::HEARTBEAT_REPLIES_MAX;
use super::*;
use crate::app::App;
use crate::context::{Admitted, Refusal};
use crate::growth::growth;
use crate::service::{Raw, RouteOptions};
use crate::session::CloseReason;

const UPGRADE: &[u8] =
    b"GET / HTTP/1.1\r\nHost: game.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
    Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
mod drain;

const HANDSHAKE: &[u8] = b"\x01\x00\x00\x02{}";

/// An agent with its context.
struct Harness {
    shard: Arc<ShardHandle>,
    user: UserCode,
    detached: DetachedSessions,
    agent: Agent,
    out: Vec<u8>,
    now: Millis,
    is_blocked: bool,
    budget: u32,
}

impl Harness {
    /// `Echo.now` responds immediately; `Slow.turn` and `Slow.free` take a second.
    fn new() -> Self {
        Self::of(App::for_tests())
    }

    fn of(app: App) -> Self {
        let slow = |Raw(body): Raw| async move {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            Ok(Raw(body))
        };
        let shard = app
            .route("Echo.now", |Raw(body): Raw| async move { Ok(Raw(body)) })
            .route("Slow.turn", slow)
            .route_with("Slow.free", RouteOptions::default().concurrent(), slow)
            .into_shard();
        let timeout = shard.app.gate.request_timeout;
        let user = UserCode {
            calls: PendingSet::new(timeout),
            starters: shard.router.starters(),
            validators: PendingSet::new(timeout),
            claims: PendingSet::new(timeout),
            translations: Translations::default(),
        };
        let agent = Agent::new(Millis(0), &shard.app);
        Self {
            shard,
            user,
            detached: DetachedSessions::new(10, 0),
            agent,
            out: Vec::new(),
            now: Millis(0),
            is_blocked: false,
            budget: u32::MAX,
        }
    }

    /// An agent whose client has completed its handshake.
    fn open(app: App) -> Self {
        let mut harness = Self::of(app);
        harness.feed(HANDSHAKE);
        harness.feed(&dunlin_wire::ACK_PACKET);
        harness.out.clear();
        harness
    }

    fn step<T>(&mut self, work: impl FnOnce(&mut Agent, &mut AgentContext<'_>) -> T) -> T {
        let mut out = Output::default();
        let mut ctx = AgentContext {
            now: self.now,
            key: SlotKey { index: 0, generation: 0 },
            shard: &self.shard,
            user: &mut self.user,
            detached: &mut self.detached,
            out: &mut out,
            is_blocked: self.is_blocked,
            budget: &mut self.budget,
            wake_at: None,
            conn: None,
        };
        let result = work(&mut self.agent, &mut ctx);
        self.agent.flush_session(&mut ctx);
        out.rest(0).for_each(|part| self.out.extend_from_slice(&part));
        result
    }

    fn feed(&mut self, bytes: &[u8]) {
        self.step(|agent, ctx| agent.handle_bytes(&mut bytes.to_vec(), ctx));
    }

    /// Passes finished calls to the agent. Returns their number.
    fn take_completed(&mut self) -> usize {
        let mut cx = Context::from_waker(Waker::noop());
        let mut count = 0;
        while let Some(done) = self.user.calls.poll_completed(&mut cx) {
            self.step(|agent, ctx| agent.handle_completed(done, ctx));
            count += 1;
        }
        while let Some(done) = self.user.validators.poll_completed(&mut cx) {
            self.step(|agent, ctx| agent.handle_validated(done.outcome, done.label, ctx));
            count += 1;
        }
        count
    }

    async fn pass_a_second(&mut self) -> usize {
        tokio::time::advance(std::time::Duration::from_millis(1001)).await;
        self.now = self.now.plus(1001);
        self.take_completed()
    }

    /// The packets since the last call: the payloads of data packets, the kinds of others.
    fn received(&mut self) -> Vec<String> {
        let out = std::mem::take(&mut self.out);
        let mut bytes = &out[..];
        let mut received = Vec::new();
        let mut decoder = PacketDecoder::new();
        while let Some(packet) = decoder.decode(&mut bytes, 1 << 24).unwrap() {
            received.push(match packet.kind {
                PacketKind::Data => {
                    let message = dunlin_wire::decode_message(&packet.body).unwrap();
                    String::from_utf8(message.payload.to_vec()).unwrap()
                }
                kind => format!("{kind:?}"),
            });
        }
        received
    }
}

fn request(id: u64, route: &str, payload: &str) -> Vec<u8> {
    let head = MessageHead::Request { id, route: Route::Name(route.into()) };
    let mut out = Vec::new();
    dunlin_wire::encode_data_packet(&head, false, payload.as_bytes(), 1 << 20, &mut out).unwrap();
    out
}

#[test]
fn an_upgrade_and_what_follows_may_be_split_at_every_byte() {
    let mut stream = UPGRADE.to_vec();
    for packet in [HANDSHAKE, &dunlin_wire::ACK_PACKET, &request(1, "Echo.now", "hello")] {
        ws::encode_binary(&mut stream, packet, Some([7, 1, 8, 2]));
    }
    let mut whole = Harness::new();
    whole.feed(&stream);
    assert!(whole.agent.is_opened && whole.out.ends_with(b"hello"));
    for at in 0..stream.len() {
        let mut split = Harness::new();
        split.feed(&stream[..at]);
        split.feed(&stream[at..]);
        // The time in the handshake response may differ.
        assert_eq!(split.out.len(), whole.out.len(), "split at {at}");
        assert!(split.out.ends_with(b"hello") && split.agent.backlog.is_none(), "split at {at}");
    }
    let mut bytewise = Harness::new();
    for byte in &stream {
        bytewise.feed(&[*byte]);
    }
    assert_eq!(bytewise.out.len(), whole.out.len());
}

#[test]
fn the_first_byte_determines_the_transport() {
    for (first, state) in [
        (b'G', ConnState::HttpHead),
        (b'P', ConnState::HttpHead),
        (1, ConnState::Tcp),
        (0x16, ConnState::Closing),
    ] {
        let mut harness = Harness::new();
        harness.feed(&[first]);
        if first == 0x16 {
            // A TLS client on a plain address. It is recognised when the header of a packet is complete.
            harness.feed(&[3, 1, 0]);
        }
        assert_eq!(harness.agent.state, state, "{first:#x}");
    }
}

#[test]
fn after_a_page_that_closes_the_connection_pipelined_requests_are_ignored() {
    let mut harness = Harness::of(App::for_tests().page("/", "text/plain", "a page"));
    let request = "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    harness.feed(format!("{request}{request}\x01\x00\x00\x02{{}}").as_bytes());
    assert_eq!(harness.out.windows(6).filter(|window| *window == b"a page").count(), 1);
    assert!(harness.agent.is_closing() && harness.agent.session.is_none());
}

#[tokio::test(start_paused = true)]
async fn an_ordered_message_waits_for_the_one_before_it_and_a_concurrent_one_does_not() {
    let mut harness = Harness::open(App::for_tests());
    harness.feed(&request(1, "Slow.turn", "first"));
    harness.feed(&request(2, "Echo.now", "second"));
    harness.feed(&request(3, "Slow.free", "free"));
    harness.feed(&request(4, "No.such", "unknown"));
    assert_eq!(harness.received().len(), 1, "only the unknown route is answered");
    assert_eq!(harness.agent.outstanding, 3);
    harness.pass_a_second().await;
    let mut received = harness.received();
    assert!(
        received.iter().position(|received| received == "first")
            < received.iter().position(|received| received == "second")
    );
    received.sort();
    assert_eq!(received, ["first", "free", "second"]);
    assert_eq!((harness.agent.outstanding, harness.agent.backlog.is_none()), (0, true));
}

#[tokio::test(start_paused = true)]
async fn over_the_limit_of_outstanding_messages_input_is_kept_and_processed_later() {
    for is_websocket in [false, true] {
        let mut harness = Harness::of(App::for_tests().configure(|gate| gate.unanswered_max = 2));
        let mut stream = if is_websocket { UPGRADE.to_vec() } else { Vec::new() };
        let mut packets = vec![HANDSHAKE.to_vec(), dunlin_wire::ACK_PACKET.to_vec()];
        packets.extend((0..7).map(|id| request(id, "Slow.free", "x")));
        // Also two packets in one message, so that unprocessed input starts in the middle of a frame.
        packets.push([request(7, "Slow.free", "x"), request(8, "Slow.free", "x")].concat());
        for packet in packets {
            if is_websocket {
                ws::encode_binary(&mut stream, &packet, Some([1, 2, 3, 4]));
            } else {
                stream.extend_from_slice(&packet);
            }
        }
        harness.feed(&stream);
        for _ in 0..4 {
            assert!(
                harness.agent.has_unprocessed_input() && !harness.agent.accepts_input(&harness.shard.app)
            );
            assert!(!harness.agent.has_work(true, &harness.shard.app), "the agent has to wait");
            assert_eq!(harness.pass_a_second().await, 2);
            assert!(harness.agent.has_work(false, &harness.shard.app));
            harness.step(|agent, ctx| agent.process_backlog(ctx));
        }
        assert_eq!(harness.pass_a_second().await, 1);
        assert!(harness.agent.accepts_input(&harness.shard.app) && harness.agent.backlog.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn payloads_of_waiting_calls_are_limited_in_bytes() {
    let mut harness = Harness::open(App::for_tests());
    let body = "x".repeat(60_000);
    harness.feed(&request(0, "Slow.turn", ""));
    let mut sent = 0;
    while harness.agent.accepts_input(&harness.shard.app) {
        sent += 1;
        harness.feed(&request(sent, "Slow.turn", &body));
    }
    assert!(sent * 60_000 < 2 * QUEUED_BYTES_SOFT_MAX as u64, "{sent} bodies wait");
}

#[test]
#[ignore = "measures: runs alone"]
fn cost_of_a_handshake_hardly_grows_with_the_dictionary() {
    let grown = growth([10, 10_000], |routes| {
        let dictionary = (1..).take(routes).map(|code: u16| (format!("Room.route{code}"), code));
        let mut harness = Harness::of(App::for_tests().dictionary(dictionary));
        let begin = std::time::Instant::now();
        for _ in 0..20 {
            harness.agent = Agent::new(Millis(0), &harness.shard.app);
            harness.feed(HANDSHAKE);
            assert!(std::mem::take(&mut harness.out).len() > 10 * routes);
        }
        begin.elapsed()
    });
    // A copy of 200 KB instead of 200 bytes. Encoding the dictionary each time would cost about 600 times as
    // much.
    assert!(grown < 60.0, "{grown:.1} times as long");
}

#[test]
fn input_over_the_budget_is_processed_in_the_next_turn() {
    let mut harness = Harness::open(App::for_tests());
    harness.budget = 10;
    let calls: Vec<u8> = (0..25).flat_map(|id| request(id, "Echo.now", "x")).collect();
    harness.feed(&calls);
    let mut responses = vec![harness.received().len()];
    while harness.agent.has_work(false, &harness.shard.app) {
        harness.budget = 10;
        harness.step(|agent, ctx| agent.process_backlog(ctx));
        responses.push(harness.received().len());
    }
    assert_eq!(responses, [10, 10, 5]);
}

#[test]
fn no_call_starts_while_the_socket_is_full() {
    let mut harness = Harness::open(App::for_tests());
    harness.is_blocked = true;
    harness.feed(&request(1, "Echo.now", "x"));
    assert!(harness.out.is_empty() && harness.agent.has_unprocessed_input());
    harness.is_blocked = false;
    harness.step(|agent, ctx| agent.process_backlog(ctx));
    assert_eq!(harness.received(), ["x"]);
}

#[test]
fn pushes_come_before_the_response_of_their_handler_and_its_kick_after_it() {
    let mut harness = Harness::open(App::for_tests().route("Bye.now", |session: Session| async move {
        session.push_raw("onNote", "pushed")?;
        session.kick("enough")?;
        Ok(Raw("answered".into()))
    }));
    harness.feed(&request(1, "Bye.now", ""));
    assert_eq!(harness.received(), ["pushed", "answered", "Kick"]);
    assert!(harness.agent.is_closing());
}

#[test]
fn a_client_that_replies_to_every_heartbeat_gets_a_bounded_number_of_responses() {
    let mut harness = Harness::open(App::for_tests());
    for _ in 0..1000 {
        harness.feed(&dunlin_wire::HEARTBEAT_PACKET);
    }
    assert_eq!(harness.received().len(), usize::from(HEARTBEAT_REPLIES_MAX));
    harness.now = Millis(30_000);
    harness.step(Agent::handle_tick);
    harness.out.clear();
    harness.feed(&dunlin_wire::HEARTBEAT_PACKET);
    assert_eq!(harness.received(), ["Heartbeat"], "in the next interval it is answered again");
}

#[test]
fn a_client_of_dunlin_may_measure_its_round_trip_many_times_a_second() {
    let mut harness = Harness::new();
    harness.feed(b"\x01\x00\x00\x1b{\"sys\":{\"caps\":[\"away/1\"]}}");
    harness.feed(&dunlin_wire::ACK_PACKET);
    harness.out.clear();
    for number in 1..100 {
        harness.now = Millis(number * 20);
        harness.feed(&dunlin_wire::HEARTBEAT_PACKET);
        assert_eq!(harness.received(), ["Heartbeat"], "heartbeat {number}");
    }
}

#[test]
fn a_client_that_measures_its_round_trip_each_second_always_gets_a_response() {
    let mut harness = Harness::open(App::for_tests());
    for second in 1..30 {
        harness.now = Millis(second * 1000);
        harness.feed(&dunlin_wire::HEARTBEAT_PACKET);
        assert_eq!(harness.received(), ["Heartbeat"], "after {second} s");
    }
}

#[test]
fn a_kick_over_websocket_is_a_packet_then_a_policy_close() {
    let mut harness = Harness::new();
    let mut stream = UPGRADE.to_vec();
    for packet in [HANDSHAKE, &dunlin_wire::ACK_PACKET] {
        ws::encode_binary(&mut stream, packet, Some([0; 4]));
    }
    harness.feed(&stream);
    harness.out.clear();
    let session = harness.agent.session.clone().unwrap();
    session.kick("x".repeat(200)).unwrap();
    harness.step(|_, _| {});
    let mut out = std::mem::take(&mut harness.out);
    let (mut input, mut decoder, mut events) = (&mut out[..], WsDecoder::new(), Vec::new());
    while let Some(event) = decoder.decode(&mut input, Role::Client, &WsLimits::DEFAULT).unwrap() {
        events.push(match event {
            WsEvent::Data { bytes, .. } => i32::from(bytes[0]),
            WsEvent::Close(frame) => i32::from(frame.unwrap().code),
            other => panic!("{other:?}"),
        });
    }
    assert_eq!(events, [5, 1008]);
}

#[tokio::test(start_paused = true)]
async fn while_the_validator_is_pending_heartbeats_are_accepted_and_messages_are_not() {
    let with_slow_validator = || {
        App::for_tests().validate(|_, _| async {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            Ok::<_, Refusal>(Admitted::new())
        })
    };
    let mut patient = Harness::of(with_slow_validator());
    patient.feed(HANDSHAKE);
    patient.feed(&dunlin_wire::HEARTBEAT_PACKET);
    assert!(patient.out.is_empty());
    assert_eq!(patient.pass_a_second().await, 1);
    assert_eq!(patient.received(), ["Handshake"]);
    patient.feed(&dunlin_wire::ACK_PACKET);
    assert_eq!(patient.received(), ["Heartbeat"]);

    let mut hasty = Harness::of(with_slow_validator());
    hasty.feed(HANDSHAKE);
    hasty.feed(&request(1, "Echo.now", ""));
    assert!(hasty.agent.is_closing());
    assert_eq!(hasty.pass_a_second().await, 1, "the decision of the validator comes too late");
    assert!(hasty.out.is_empty());
}

#[test]
fn an_idle_agent_is_small_and_has_no_buffer() {
    let mut harness = Harness::open(App::for_tests());
    harness.feed(&request(1, "Echo.now", &"x".repeat(16_000)));
    assert!(harness.agent.backlog.is_none());
    assert!(size_of::<Agent>() <= 128, "{}", size_of::<Agent>());
}

#[tokio::test(start_paused = true)]
async fn a_route_is_found_in_the_cesu_8_of_old_clients_and_one_that_is_not_text_ends_the_connection() {
    let app = || App::for_tests().route("Echo.\u{1F600}", |Raw(body): Raw| async move { Ok(Raw(body)) });
    let message = |name: &[u8]| {
        let body = [&[0, 1, u8::try_from(name.len()).unwrap()], name, b"smile"].concat();
        let mut packet = Vec::new();
        dunlin_wire::encode_packet(PacketKind::Data, &body, &mut packet).unwrap();
        packet
    };
    let mut harness = Harness::open(app());
    harness.feed(&message("Echo.\u{1F600}".as_bytes()));
    harness.feed(&message(b"Echo.\xED\xA0\xBD\xED\xB8\x80"));
    assert_eq!(harness.received(), ["smile", "smile"]);
    harness.feed(&message(b"Echo.\xFF"));
    assert!(harness.agent.is_closing());
}

#[tokio::test(start_paused = true)]
async fn tls_on_a_plaintext_port_is_logged_as_such() {
    let mut harness = Harness::new();
    let lines = crate::context::lines_of(|| harness.feed(&[22, 3, 1, 2, 0]));
    assert!(lines.iter().any(|line| line.contains("TLS handshake on a plaintext port")), "{lines:?}");
    assert!(harness.agent.is_closing());
}
