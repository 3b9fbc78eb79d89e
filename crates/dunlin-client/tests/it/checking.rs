//! Connection checks and process pauses, over pipes with paused time.

use std::time::Duration;

use dunlin_client::{Client, CloseReason, State};
use dunlin_wire::{MessageHead, PacketKind, encode_data_packet};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, advance};

use crate::faults::{read_packet, shaken, shaken_with};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn data_that_arrived_during_a_pause_is_read_before_timeouts() {
    let (client, mut theirs) = shaken(2).await;
    let asking = tokio::spawn({
        let client = client.clone();
        async move { client.request_raw_timeout("A.b", "", SECOND).await }
    });
    assert_eq!(read_packet(&mut theirs).await.0, PacketKind::Data as u8);
    advance(10 * SECOND).await;
    // The timers fire first, and the data in the socket is read after them.
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    let mut response = Vec::new();
    let head = MessageHead::Response { id: 1, is_error: false };
    encode_data_packet(&head, false, b"in time", 100, &mut response).unwrap();
    theirs.write_all(&response).await.unwrap();
    assert_eq!(asking.await.unwrap().unwrap(), "in time");
    assert!(matches!(client.state(), State::Connected { .. }), "{:?}", client.state());
}

#[tokio::test(start_paused = true)]
async fn connection_without_data_during_a_pause_ends_a_moment_later() {
    let (client, _theirs) = shaken(2).await;
    advance(10 * SECOND).await;
    let before = Instant::now();
    assert!(matches!(client.closed().await, CloseReason::Silent { .. }));
    assert!(before.elapsed() < SECOND, "{:?}", before.elapsed());
}

#[tokio::test(start_paused = true)]
async fn check_without_a_response_ends_the_connection_in_time() {
    let builder = Client::builder("tcp://pipe:1").without_reconnect();
    let (client, _theirs) = shaken_with(builder, 1000, &["err/1"]).await;
    let before = Instant::now();
    assert!(!client.check(3 * SECOND).await);
    let reason = client.closed().await;
    assert!(matches!(reason, CloseReason::Silent { silent } if silent == 3 * SECOND), "{reason:?}");
    assert_eq!(before.elapsed(), 3 * SECOND);
    assert!(!client.check(SECOND).await, "a closed client has no connection");
}
