//! A client that does not read uses a bounded amount of memory and does not delay others.

use std::time::Duration;

use dunlin::{App, CloseReason, PushError, Pushed, Raw, SendQueue, Session, WhenFull};
use tokio::sync::mpsc;

#[cfg(target_os = "linux")]
use crate::support::{eventually, serve};

/// An application that passes its sessions to the test.
fn observed(queue: SendQueue) -> (App, mpsc::UnboundedReceiver<Session>) {
    let (sessions, observed) = mpsc::unbounded_channel();
    let app = App::for_tests()
        .route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })
        .on_opened(move |session| drop(sessions.send(session.clone())))
        .configure(|gate| gate.send_queue = queue);
    (app, observed)
}

fn queue(when_full: WhenFull) -> SendQueue {
    SendQueue { bytes_max: 100_000, packets_max: 1000, when_full }
}

/// Pushes 1,000-byte bodies until one is not simply queued. The shard runs in between.
async fn push_until_full(session: &Session) -> (usize, Result<Pushed, PushError>) {
    for count in 0..10_000 {
        match session.push_raw("onBlob", vec![b'x'; 1000]) {
            Ok(Pushed::Queued) => tokio::task::yield_now().await,
            other => return (count, other),
        }
    }
    panic!("10,000 pushes of 1,000 bytes were queued for a client that does not read");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_is_disconnected_at_the_bound_and_others_go_on() {
    let (app, mut sessions) = observed(queue(WhenFull::Disconnect));
    let stalled = app.connect().await.unwrap();
    let session = sessions.recv().await.unwrap();
    let other = app.connect().await.unwrap();
    let (closed, mut is_closed) = mpsc::unbounded_channel();
    session.on_close(move |_, reason| drop(closed.send(reason.clone()))).unwrap();

    let (count, outcome) = push_until_full(&session).await;
    assert_eq!(outcome, Err(PushError::QueueFull { disconnecting: true }));
    // The bound, what the pipe and the client's own buffer of 1,024 pushes hold, and one write of the shard.
    assert!(count < 1024 + 64 + 100 + 300, "{count}");
    assert_eq!(is_closed.recv().await, Some(CloseReason::TooSlow));
    assert_eq!(session.push_raw("onBlob", "x"), Err(PushError::Closed));
    assert_eq!(other.request_raw("Echo.ping", "on").await.unwrap(), "on");
    assert_eq!(app.local().await.unwrap().stats().slow_clients, 1);
    drop(stalled);
}

#[tokio::test(start_paused = true)]
async fn drop_newest_reports_it_to_the_sender_and_keeps_the_client() {
    let (app, mut sessions) = observed(queue(WhenFull::DropNewest));
    let client = app.connect().await.unwrap();
    let session = sessions.recv().await.unwrap();
    let (_, outcome) = push_until_full(&session).await;
    assert_eq!(outcome, Err(PushError::QueueFull { disconnecting: false }));
    assert!(!session.is_closed());
    while client.try_push().is_some() {
        tokio::task::yield_now().await;
    }
    assert_eq!(client.request_raw("Echo.ping", "on").await.unwrap(), "on");
}

#[tokio::test(start_paused = true)]
async fn drop_oldest_makes_room_and_counts_what_it_dropped() {
    let (app, mut sessions) = observed(queue(WhenFull::DropOldest));
    let _client = app.connect().await.unwrap();
    let session = sessions.recv().await.unwrap();
    let (_, outcome) = push_until_full(&session).await;
    assert_eq!(outcome, Ok(Pushed::Displaced { dropped: 1 }));
    assert_eq!(app.local().await.unwrap().stats().pushes_dropped, 1);
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_accepts_no_output_is_closed_after_the_write_timeout() {
    let (app, mut sessions) = observed(SendQueue { bytes_max: 1 << 20, ..queue(WhenFull::Disconnect) });
    let client = app.connect().await.unwrap();
    let session = sessions.recv().await.unwrap();
    let (closed, mut is_closed) = mpsc::unbounded_channel();
    session.on_close(move |_, reason| drop(closed.send(reason.clone()))).unwrap();
    // More than the client buffers, less than the queue's bound.
    for _ in 0..900 {
        session.push_raw("onBlob", vec![b'x'; 1500]).unwrap();
        tokio::task::yield_now().await;
    }
    for _ in 0..400 {
        session.push_raw("onBlob", vec![b'x'; 1500]).unwrap();
    }
    let start = tokio::time::Instant::now();
    assert_eq!(is_closed.recv().await, Some(CloseReason::TooSlow));
    assert!(
        (Duration::from_secs(9)..Duration::from_secs(12)).contains(&start.elapsed()),
        "{:?}",
        start.elapsed()
    );
    drop(client);
}

/// A client on a socket that does its handshake and then reads nothing, and its session.
#[cfg(target_os = "linux")]
async fn silent_reader(
    addr: std::net::SocketAddr,
    sessions: &mut mpsc::UnboundedReceiver<Session>,
) -> (tokio::net::TcpStream, Session) {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let mut client = tokio::net::TcpStream::connect(addr).await.unwrap();
    client.write_all(b"\x01\x00\x00\x02{}").await.unwrap();
    assert!(client.read(&mut [0; 4096]).await.unwrap() > 0);
    client.write_all(&dunlin_wire::ACK_PACKET).await.unwrap();
    (client, sessions.recv().await.unwrap())
}

/// Whether the kernel still holds unsent data for connections that the gate closed at this address.
#[cfg(target_os = "linux")]
fn has_orphans(addr: std::net::SocketAddr) -> bool {
    const FIN_WAIT_1: &str = "04";
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let port = format!(":{:04X}", addr.port());
    table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).any(|fields| {
        fields.get(1).is_some_and(|local| local.ends_with(&port)) && fields.get(3) == Some(&FIN_WAIT_1)
    })
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_client_that_was_too_slow_leaves_nothing_in_the_kernel() {
    use tokio::io::AsyncReadExt as _;
    let (app, mut sessions) = observed(queue(WhenFull::DropNewest));
    let app = app.configure(|gate| gate.write_timeout = Duration::from_millis(300));
    let (node, addr) = serve(app).await;
    let (mut client, session) = silent_reader(addr, &mut sessions).await;
    while !matches!(session.push_raw("onBlob", vec![b'x'; 50_000]), Err(PushError::Closed)) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    eventually("the connection is closed", || node.stats().connections() == 0).await;
    assert!(!has_orphans(addr));
    let mut buffer = vec![0; 1 << 20];
    let end = loop {
        match client.read(&mut buffer).await {
            Ok(0) => panic!("the connection was closed as if all output had been received"),
            Ok(_) => {}
            Err(error) => break error.kind(),
        }
    };
    assert_eq!(end, std::io::ErrorKind::ConnectionReset);
    node.stop().await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn what_a_kicked_client_does_not_read_is_kept_no_longer_than_the_write_timeout() {
    let (app, mut sessions) = observed(SendQueue::default());
    let app = app.configure(|gate| gate.write_timeout = Duration::from_millis(300));
    let (node, addr) = serve(app).await;
    let (client, session) = silent_reader(addr, &mut sessions).await;
    // More than the client's socket buffer holds, but less than both sides' together.
    for _ in 0..50 {
        session.push_raw("onBlob", vec![b'x'; 10_000]).unwrap();
    }
    session.kick("enough").unwrap();
    eventually("the connection is closed", || node.stats().connections() == 0).await;
    eventually("the kernel forgets what is left", || !has_orphans(addr)).await;
    drop(client);
    node.stop().await;
}
