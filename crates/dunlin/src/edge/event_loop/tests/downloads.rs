//! HTTP responses to slow readers: they end only when complete or stalled, and leave room for sessions.

use std::time::Duration;

use tokio::time::Instant;

use super::super::Turn;
use super::rig::{Rig, received, request};
use crate::adapter::{Action, Effects, ProtocolAdapter, Request};
use crate::error::Error;
use crate::session::CloseReason;

/// One request for each way in which the gate produces a response.
const REQUESTS: [&str; 8] = [
    FILE,
    "GET /file HTTP/1.1\r\nConnection: close\r\n\r\n",
    "GET /file HTTP/1.1\r\nRange: bytes=7-\r\n\r\n",
    "GET /healthz HTTP/1.1\r\n\r\n",
    "GET /missing HTTP/1.1\r\n\r\n",
    "PUT /file HTTP/1.1\r\n\r\n",
    "GET /adapter HTTP/1.1\r\n\r\n",
    "GET /adapter HTTP/1.0\r\n\r\n",
];
const FILE: &str = "GET /file HTTP/1.1\r\n\r\n";
const SMALL: &str = "GET /small HTTP/1.1\r\n\r\n";

/// Responds at once, and keeps an HTTP/1.1 connection alive.
struct Adapter;

impl ProtocolAdapter for Adapter {
    fn handle_request(&mut self, request: &Request<'_>, effects: &mut Effects<'_>) {
        effects.out.extend_from_slice(&[b'a'; 1000]);
        let next =
            if request.head.is_http_1_1 { Action::NextRequest } else { Action::Close(CloseReason::ByServer) };
        effects.actions.push(next);
    }

    fn handle_response(&mut self, _: u64, _: Result<&[u8], Error>, _: &mut Effects<'_>) {}

    fn handle_stop(&mut self, _: &mut Effects<'_>) {}

    fn handle_close(&mut self, _: &CloseReason, _: &mut Effects<'_>) -> Option<u16> {
        None
    }
}

fn gate() -> Rig {
    Rig::with(|app| {
        app.page("/file", "image/png", "0123456789".repeat(40_000))
            .page("/small", "text/plain", "small")
            .fallback_page("fallback")
            .adapter("/adapter", None, || Box::new(Adapter))
            .configure(|gate| gate.connections_max = Some(16))
    })
}

/// Sends a request on a new connection whose socket accepts `room` bytes.
fn send(rig: &mut Rig, request: &str, room: usize) -> usize {
    let line = rig.script.connect();
    rig.script.line(line, |line| line.room = room);
    rig.script.send(line, request.as_bytes());
    rig.settle();
    line
}

/// Returns a connection's output with each date masked, because the wall clock isn't paused.
fn output(rig: &Rig, line: usize) -> String {
    let output = String::from_utf8(rig.script.take_output(line)).unwrap();
    let masked = |line: &str| match line.strip_prefix("Date: ") {
        Some(date) => format!("Date: {}", date.replace(|c: char| c.is_ascii_alphanumeric(), "x")),
        None => line.to_owned(),
    };
    output.split_inclusive('\n').map(masked).collect()
}

fn fetch(rig: &mut Rig, request: &str) -> String {
    let line = send(rig, request, usize::MAX);
    output(rig, line)
}

fn is_dropped(rig: &Rig, line: usize) -> bool {
    rig.script.line(line, |line| line.is_dropped)
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_receives_every_response_whole_even_after_closing_its_side() {
    for request in REQUESTS {
        for is_half_closed in [false, true] {
            let whole = fetch(&mut gate(), request);
            let mut rig = gate();
            let line = send(&mut rig, request, 0);
            if is_half_closed {
                rig.script.finish(line);
            }

            // This outlasts the linger time, the handshake timeout and the keep-alive timeout.
            for _ in 0..12 {
                rig.pass(Duration::from_secs(9)).await;
                rig.script.give_room(line, whole.len().div_ceil(12));
                rig.settle();
            }
            assert!(output(&rig, line) == whole, "{request}");
            assert_eq!(is_dropped(&rig, line), is_half_closed, "{request}");

            rig.pass(Duration::from_secs(78)).await;
            assert!(is_dropped(&rig, line), "{request}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_response_ends_after_one_write_timeout_and_a_paced_download_after_six() {
    for request in REQUESTS {
        let is_paced = request.starts_with("GET /file");
        let mut rig = gate();
        let line = send(&mut rig, request, 10);

        rig.pass(Duration::from_secs(if is_paced { 59 } else { 9 })).await;
        assert!(!is_dropped(&rig, line), "{request}");
        rig.pass(Duration::from_secs(2)).await;
        assert!(is_dropped(&rig, line), "{request}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_gives_responses_half_of_its_time() {
    for request in REQUESTS {
        let whole = fetch(&mut gate(), request);
        let mut rig = gate();
        let in_time = send(&mut rig, request, 0);
        let late = send(&mut rig, request, 0);
        rig.event_loop.shard.inbox.stop(Instant::now() + Duration::from_secs(16));

        rig.pass_while(Duration::from_secs(5), |rig| rig.script.give_room(late, 1)).await;
        rig.script.give_room(in_time, usize::MAX);
        rig.pass_while(Duration::from_secs(4), |rig| rig.script.give_room(late, 1)).await;
        assert!(output(&rig, in_time) == whole, "{request}");
        assert_eq!(rig.turn(), Turn::Stopped, "{request}");
    }
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_are_served_in_order_and_buffer_one_response() {
    let requests = [FILE, "HEAD /file HTTP/1.1\r\n\r\n", "GET /adapter HTTP/1.1\r\n\r\n", FILE, SMALL];
    let responses = requests.map(|request| fetch(&mut gate(), request));
    assert!(responses[1].ends_with("\r\n\r\n") && responses[0].starts_with(&responses[1]));

    let mut rig = gate();
    let line = send(&mut rig, &requests.concat(), 0);
    assert_eq!(rig.unsent(line), responses[0].len());
    rig.script.give_room(line, usize::MAX);
    rig.settle();
    assert!(output(&rig, line) == responses.concat());
    assert!(rig.is_open(line));
}

#[tokio::test(start_paused = true)]
async fn a_request_body_is_never_served_as_the_next_request() {
    let request = format!("GET /missing HTTP/1.1\r\nContent-Length: {}\r\n\r\n{SMALL}", SMALL.len());
    assert!(fetch(&mut gate(), &request).ends_with("Connection: close\r\n\r\nno such page"));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_bypasses_caches_closes_its_connection() {
    for (directive, stays_open) in [("no-cache", false), ("max-age=0", true)] {
        let mut rig = gate();
        let request = format!("HEAD /file HTTP/1.1\r\nCache-Control: {directive}\r\n\r\n");
        let line = send(&mut rig, &request, usize::MAX);
        assert_eq!(rig.is_open(line), stays_open, "{directive}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_download_starts_but_slow_ones_keep_at_most_half_of_the_connections() {
    let mut rig = gate();
    let admitted = [FILE; 8].map(|request| send(&mut rig, request, 0));
    let excess = [FILE; 3].map(|request| send(&mut rig, request, 0));
    assert!(fetch(&mut rig, FILE).ends_with(&"0123456789".repeat(40_000)));
    assert!(fetch(&mut rig, "GET /healthz HTTP/1.1\r\nAccept: text/html\r\n\r\n").ends_with("running\n"));

    // One download ends, which makes room for one of the excess.
    rig.script.give_room(admitted[0], usize::MAX);
    let slow = [&admitted[1..], &excess[..]].concat();
    for dropped in [0, 0, 2, 2, 2] {
        for line in &slow {
            rig.script.give_room(*line, 1);
        }
        rig.settle();
        rig.pass(Duration::from_secs(5)).await;
        assert_eq!(excess.iter().filter(|line| is_dropped(&rig, **line)).count(), dropped);
    }
    assert!(admitted[1..].iter().all(|line| rig.is_open(*line)));
}

#[tokio::test(start_paused = true)]
async fn at_most_an_eighth_of_the_connections_are_kept_alive() {
    let mut rig = gate();
    let lines = [SMALL; 3].map(|request| send(&mut rig, request, usize::MAX));
    rig.script.send(lines[0], SMALL.as_bytes());
    rig.settle();
    assert_eq!(lines.map(|line| rig.is_open(line)), [true, true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_session_does_not_wait_for_downloads() {
    let mut rig = gate();
    let player = rig.open();
    let downloads = [FILE; 8].map(|request| send(&mut rig, request, 0));
    for line in downloads {
        rig.script.give_room(line, usize::MAX);
    }

    rig.script.send(player, &request(1, "Echo.now", b""));
    rig.turn();
    assert_eq!(received(&rig.script.take_output(player)).len(), 1);
    assert!(downloads.iter().all(|line| rig.unsent(*line) > 0));
}
