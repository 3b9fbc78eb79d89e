//! Clients that read slowly or stop reading: their output is bounded and in order, and they are disconnected
//! in time.

use std::time::Duration;

use super::rig::{Received, Rig, received, request};
use crate::session::{CloseReason, PushError, SendQueue, WhenFull};

#[tokio::test(start_paused = true)]
async fn a_blocked_connection_is_not_read_until_its_output_is_written() {
    let mut rig = Rig::new();
    let line = rig.open();
    rig.script.line(line, |line| line.room = 3);
    rig.script.send(line, &request(1, "Echo.now", b"one"));
    rig.settle();
    let reads = rig.script.line(line, |line| line.reads);
    for id in 2..50 {
        rig.script.send(line, &request(id, "Echo.now", b"more"));
        rig.settle();
    }
    assert_eq!(rig.script.line(line, |line| line.reads), reads);
    rig.script.give_room(line, usize::MAX);
    rig.settle();
    assert_eq!(received(&rig.script.take_output(line)).len(), 49);
}

#[tokio::test(start_paused = true)]
async fn a_blocked_connection_starts_no_calls() {
    let mut rig = Rig::new();
    let line = rig.open();
    rig.script.line(line, |line| line.room = 0);
    // The first request completes while the socket is full and the others have been received.
    rig.script.send(line, &request(0, "Wait.turn", b""));
    let rest: Vec<u8> = (1..2000).flat_map(|id| request(id, "Echo.now", b"")).collect();
    rig.script.send(line, &rest);
    rig.settle();
    rig.desk.permits.add(1);
    rig.settle();
    let begun = rig.desk.begun();
    assert!(begun <= 128, "{begun} of 2,000 were started for a client that takes nothing");
    rig.script.give_room(line, usize::MAX);
    rig.settle();
    assert_eq!(received(&rig.script.take_output(line)).len(), 2000);
}

#[tokio::test(start_paused = true)]
async fn large_responses_to_a_pipelining_client_do_not_disconnect_it() {
    let queue = SendQueue { bytes_max: 100_000, packets_max: 1024, when_full: WhenFull::Disconnect };
    let mut rig = Rig::with(|app| app.configure(|gate| gate.send_queue = queue));
    let line = rig.open();
    rig.script.line(line, |line| line.room = 1000);
    let calls: Vec<u8> = (0..100).flat_map(|id| request(id, "Wait.turn", &[b'x'; 30_000])).collect();
    rig.script.send(line, &calls);
    rig.desk.permits.add(1000);
    for _ in 0..400 {
        rig.settle();
        rig.script.give_room(line, 10_000);
    }
    rig.settle();
    assert_eq!(received(&rig.script.take_output(line)).len(), 100);
}

#[tokio::test(start_paused = true)]
async fn all_pushes_of_a_handler_come_before_its_response() {
    let mut rig = Rig::new();
    let line = rig.open();
    rig.script.send(line, &request(1, "Push.len", b"900000"));
    rig.settle();
    let received = received(&rig.script.take_output(line));
    assert_eq!(received.len(), 901);
    assert!(matches!(received.last(), Some(Received::Response(1, _))), "the answer overtook pushes");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_too_slowly_is_disconnected_when_its_queue_is_full() {
    let queue = SendQueue { bytes_max: 50_000, packets_max: 1024, when_full: WhenFull::Disconnect };
    let mut rig = Rig::with(|app| app.configure(|gate| gate.send_queue = queue));
    let line = rig.open();
    rig.script.line(line, |line| line.room = 0);
    let session = rig.session(0);
    while session.push_raw("onNote", vec![0; 1000]).is_ok() {
        rig.settle();
    }
    assert_eq!(session.push_raw("onNote", "x"), Err(PushError::Closed));
    rig.pass_while(Duration::from_secs(1), |rig| rig.script.give_room(line, 1)).await;
    assert_eq!(*rig.desk.closed.lock().unwrap(), [CloseReason::TooSlow]);
    assert!(rig.script.line(line, |line| line.is_dropped));
}

#[tokio::test(start_paused = true)]
async fn a_kicked_client_that_reads_slowly_is_disconnected_after_the_write_timeout() {
    let mut rig = Rig::new();
    let line = rig.open();
    rig.script.line(line, |line| line.room = 0);
    let session = rig.session(0);
    for _ in 0..2 {
        // The second push waits in the queue, so the shard already knows that there is output.
        session.push_raw("onNote", vec![0; 100_000]).unwrap();
        rig.settle();
    }
    session.kick("enough").unwrap();
    rig.pass_while(Duration::from_secs(12), |rig| rig.script.give_room(line, 1)).await;
    assert_eq!(*rig.desk.closed.lock().unwrap(), [CloseReason::Kicked { reason: "enough".to_owned() }]);
    assert!(rig.script.line(line, |line| line.is_dropped));
}

#[tokio::test(start_paused = true)]
async fn a_slow_client_that_continues_to_read_gets_everything() {
    let mut rig = Rig::new();
    let line = rig.open();
    rig.script.line(line, |line| line.room = 0);
    rig.session(0).push_raw("onNote", vec![0; 200_000]).unwrap();
    // This takes 100 seconds: ten times the write timeout and more than two heartbeat intervals.
    rig.pass_while(Duration::from_secs(101), |rig| rig.script.give_room(line, 200)).await;
    rig.script.give_room(line, usize::MAX);
    rig.settle();
    assert!(rig.is_open(line));
    assert_eq!(received(&rig.script.take_output(line)).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_not_read_is_not_considered_silent() {
    let mut rig = Rig::with(|app| {
        app.configure(|gate| {
            gate.unanswered_max = 2;
            gate.request_timeout = Duration::from_secs(600);
        })
    });
    let line = rig.open();
    for id in 0..3 {
        rig.script.send(line, &request(id, "Wait.free", b""));
    }
    rig.pass_while(Duration::from_secs(300), |rig| rig.script.send(line, &dunlin_wire::HEARTBEAT_PACKET))
        .await;
    assert!(rig.is_open(line));
    rig.desk.permits.add(3);
    rig.settle();
    assert_eq!(received(&rig.script.take_output(line)).len(), 3);
}
