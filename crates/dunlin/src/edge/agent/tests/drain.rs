//! Connections and their requests during a graceful shutdown.

use std::sync::Mutex;

use super::*;

const PATIENCE_MS: u64 = 2_000;

/// A client that supports away packets.
const CAPABLE: &[u8] = br#"{"sys":{"caps":["away/1"]}}"#;

/// A connection whose handshake is complete, and the list of reasons for which sessions have ended.
fn open(handshake: &[u8]) -> (Harness, Arc<Mutex<Vec<CloseReason>>>) {
    let ended: Arc<Mutex<Vec<CloseReason>>> = Arc::default();
    let noted = ended.clone();
    let app = App::for_tests().on_closed(move |_, reason| noted.lock().unwrap().push(reason.clone()));
    let mut harness = Harness::of(app);
    let mut packet = Vec::new();
    dunlin_wire::encode_packet(PacketKind::Handshake, handshake, &mut packet).unwrap();
    harness.feed(&packet);
    harness.feed(&dunlin_wire::ACK_PACKET);
    harness.out.clear();
    (harness, ended)
}

fn stop(harness: &mut Harness) {
    harness
        .step(|agent, ctx| agent.begin_drain(DrainLimits { patience_ms: PATIENCE_MS, away_ms: 5_000 }, ctx));
}

fn accepts_input(harness: &Harness) -> bool {
    harness.agent.accepts_input(&harness.shard.app)
}

#[test]
fn requests_that_cross_the_away_packet_get_responses() {
    let (mut harness, ended) = open(CAPABLE);
    stop(&mut harness);
    assert_eq!(harness.received(), ["Kick"]);
    harness.feed(&request(1, "Echo.now", "crossed"));
    assert_eq!(harness.received(), ["crossed"]);
    assert!(!harness.agent.is_closing() && ended.lock().unwrap().is_empty());
    harness.step(|agent, ctx| agent.abort(&CloseReason::ByClient, ctx));
    assert_eq!(*ended.lock().unwrap(), [CloseReason::Shutdown]);
}

#[tokio::test(start_paused = true)]
async fn the_away_packet_follows_the_responses_to_all_requests() {
    let (mut harness, _) = open(CAPABLE);
    harness.feed(&request(1, "Slow.turn", "running"));
    stop(&mut harness);
    harness.feed(&request(2, "Echo.now", "waiting"));
    assert_eq!(harness.received(), [""; 0]);
    harness.pass_a_second().await;
    assert_eq!(harness.received(), ["running", "waiting", "Kick"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_always_has_a_request_in_progress_is_drained_without_losing_one() {
    let (mut harness, _) = open(CAPABLE);
    harness.feed(&request(0, "Slow.free", "0"));
    stop(&mut harness);
    let mut received = Vec::new();
    for id in 1..10 {
        harness.now = harness.now.plus(500);
        tokio::time::advance(std::time::Duration::from_millis(500)).await;
        harness.feed(&request(id, "Slow.free", &id.to_string()));
        harness.take_completed();
        harness.step(Agent::handle_tick);
        received.extend(harness.received());
        if received.iter().any(|received| received == "Kick") {
            harness.pass_a_second().await;
            received.extend(harness.received());
            let responses = received.iter().filter(|received| *received != "Kick").count();
            assert_eq!(u64::try_from(responses).unwrap(), id + 1, "{received:?}");
            assert!(harness.now.0 < 2 * PATIENCE_MS, "after {} ms", harness.now.0);
            return;
        }
    }
    panic!("the client was not sent away: {received:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_response_comes_before_the_away_packet() {
    let (mut harness, _) = open(CAPABLE);
    harness.feed(&request(1, "Slow.turn", "slow"));
    stop(&mut harness);
    harness.now = harness.now.plus(2 * PATIENCE_MS);
    harness.step(Agent::handle_tick);
    assert_eq!(harness.received(), [""; 0]);
    harness.pass_a_second().await;
    assert_eq!(harness.received(), ["slow", "Kick"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_ignores_the_away_packet_is_read_for_the_linger_time() {
    let (mut harness, ended) = open(CAPABLE);
    stop(&mut harness);
    harness.feed(&request(1, "Slow.turn", "late"));
    harness.now = harness.now.plus(harness.shard.app.gate.linger_ms);
    harness.step(Agent::handle_tick);
    assert!(!accepts_input(&harness) && !harness.agent.is_closing());
    assert!(!harness.agent.has_work(true, &harness.shard.app), "unread input does not keep the shard busy");
    harness.pass_a_second().await;
    assert_eq!(harness.received(), ["Kick", "late"]);
    assert!(harness.agent.is_closing());
    assert_eq!(*ended.lock().unwrap(), [CloseReason::Shutdown]);
}

#[test]
fn the_close_frame_after_an_away_packet_has_the_code_of_the_shutdown() {
    let mut harness = Harness::new();
    let mut stream = UPGRADE.to_vec();
    let mut handshake = Vec::new();
    dunlin_wire::encode_packet(PacketKind::Handshake, CAPABLE, &mut handshake).unwrap();
    for packet in [&handshake[..], &dunlin_wire::ACK_PACKET] {
        ws::encode_binary(&mut stream, packet, Some([0; 4]));
    }
    harness.feed(&stream);
    harness.out.clear();
    stop(&mut harness);
    let mut close = Vec::new();
    ws::encode_close(&mut close, 4000, "away", Some([0; 4]));
    harness.feed(&close);
    let (mut kick, mut expected) = (Vec::new(), Vec::new());
    dunlin_wire::encode_away(dunlin_wire::AwayKind::Stop, harness.shard.app.gate.come_back_ms(), &mut kick)
        .unwrap();
    ws::encode_binary(&mut expected, &kick, None);
    ws::encode_close(&mut expected, 1001, "the server is stopping", None);
    assert_eq!(harness.out, expected);
}

#[tokio::test(start_paused = true)]
async fn a_client_without_away_packets_is_disconnected_right_after_a_response() {
    let (mut harness, ended) = open(b"{}");
    harness.feed(&request(0, "Echo.now", "before"));
    stop(&mut harness);
    assert!(!harness.agent.is_closing() && accepts_input(&harness), "a request may be on its way");
    harness.feed(&dunlin_wire::HEARTBEAT_PACKET);
    assert!(!harness.agent.is_closing());
    harness.out.clear();
    harness.feed(&request(1, "Slow.turn", "running"));
    harness.feed(&request(2, "Echo.now", "waiting"));
    assert!(!harness.agent.is_closing());
    harness.pass_a_second().await;
    assert_eq!(harness.received(), ["running", "waiting"]);
    assert!(harness.agent.is_closing());
    assert_eq!(*ended.lock().unwrap(), [CloseReason::Shutdown]);
}

#[test]
fn a_silent_client_without_away_packets_does_not_delay_the_stop() {
    let (mut harness, _) = open(b"{}");
    harness.step(Agent::handle_tick);
    stop(&mut harness);
    assert!(harness.agent.is_closing(), "it has asked nothing lately");
    let (mut harness, _) = open(b"{}");
    harness.feed(&request(1, "Echo.now", "x"));
    stop(&mut harness);
    assert!(!harness.agent.is_closing());
    harness.now = harness.now.plus(1_000);
    harness.step(Agent::handle_tick);
    assert!(harness.agent.is_closing());
}

#[tokio::test(start_paused = true)]
async fn a_busy_client_without_away_packets_is_read_only_until_the_deadline() {
    let (mut harness, _) = open(b"{}");
    harness.feed(&request(1, "Slow.free", "first"));
    stop(&mut harness);
    harness.now = harness.now.plus(PATIENCE_MS);
    harness.feed(&request(2, "Slow.free", "second"));
    harness.step(Agent::handle_tick);
    assert!(!accepts_input(&harness) && !harness.agent.is_closing());
    harness.pass_a_second().await;
    assert_eq!(harness.received().len(), 2);
    assert!(harness.agent.is_closing());
}

#[test]
fn a_client_that_completes_its_handshake_during_the_stop_gets_an_away_packet() {
    let mut harness = Harness::new();
    let mut packet = Vec::new();
    dunlin_wire::encode_packet(PacketKind::Handshake, CAPABLE, &mut packet).unwrap();
    harness.feed(&packet);
    harness.out.clear();
    stop(&mut harness);
    assert!(harness.out.is_empty() && !harness.agent.is_closing());
    harness.feed(&[&dunlin_wire::ACK_PACKET[..], &request(1, "Echo.now", "first")].concat());
    assert_eq!(harness.received(), ["Heartbeat", "first", "Kick"]);
}
