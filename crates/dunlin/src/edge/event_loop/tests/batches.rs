//! Responses for several connections are written together, unless they are long or late.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;

use super::super::batch::{BATCH_LEN, BATCH_MAX};
use super::rig::{Received, Rig, received, request};
use super::script::Script;
use crate::service::Raw;

/// Sends one request per client. Returns how many responses were written before each handler ran.
fn written_before(clients: usize, response_len: usize, handler_time: Duration) -> Vec<usize> {
    let (script, seen) = (Arc::new(OnceLock::<Script>::new()), Arc::new(Mutex::new(Vec::new())));
    let (network, counts) = (script.clone(), seen.clone());
    let mut rig = Rig::with(|app| {
        app.route("Look.back", move |Raw(_): Raw| {
            let has_response = |at: &usize| network.get().unwrap().line(*at, |line| !line.output.is_empty());
            counts.lock().unwrap().push((0..clients).filter(has_response).count());
            std::thread::sleep(handler_time);
            async move { Ok(Raw(Bytes::from(vec![b'a'; response_len]))) }
        })
    });
    script.get_or_init(|| rig.script.clone());
    let lines: Vec<usize> = (0..clients).map(|_| rig.open()).collect();
    for line in &lines {
        rig.script.send(*line, &request(*line as u64, "Look.back", b""));
    }
    rig.turn();
    for line in lines {
        let response = Received::Response(line as u64, vec![b'a'; response_len].into());
        assert_eq!(received(&rig.script.take_output(line)), [response]);
    }
    seen.lock().unwrap().clone()
}

#[tokio::test(start_paused = true)]
async fn short_responses_are_written_after_the_last_handler_of_their_batch() {
    let expected = [vec![0; BATCH_MAX], vec![BATCH_MAX; 2]].concat();
    assert_eq!(written_before(BATCH_MAX + 2, 10, Duration::ZERO), expected);
}

#[tokio::test(start_paused = true)]
async fn a_batch_holds_few_bytes() {
    assert_eq!(written_before(4, BATCH_LEN / 2, Duration::ZERO), [0, 0, 2, 2]);
    assert_eq!(written_before(3, 4 * BATCH_LEN, Duration::ZERO), [0, 1, 2]);
}

#[tokio::test]
async fn the_response_of_a_slow_handler_does_not_wait_for_the_next_handler() {
    assert_eq!(written_before(3, 10, Duration::from_millis(1)), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_with_two_events_keeps_the_order_of_its_calls() {
    let mut rig = Rig::new();
    let line = rig.open();
    // The first input is short enough for a batch, and has more packets than a turn handles.
    let calls =
        |ids: std::ops::Range<u64>| ids.flat_map(|id| request(id, "Echo.now", b"")).collect::<Vec<u8>>();
    let first = calls(0..1_010);
    assert!(first.len() < BATCH_LEN, "{}", first.len());
    rig.script.line(line, |line| line.read_max = first.len());
    rig.script.send(line, &first);
    rig.script.send(line, &calls(1_010..1_020));
    rig.settle();
    let expected: Vec<Received> = (0..1_020).map(|id| Received::Response(id, Bytes::new())).collect();
    assert_eq!(received(&rig.script.take_output(line)), expected);
}
