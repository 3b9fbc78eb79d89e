//! Memory: closed connections leave none behind, and a client that does not read uses no more than its limit.
//! In its own binary, because other tests would distort the figures.

#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test that meets what it rules out fails")]

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use dunlin::{App, Node, PushError, Raw, Resume, SendQueue, Session, WhenFull};
use dunlin_wire::ClientConfig;
use dunlin_wire::resume::ResumeRequest;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

/// One test at a time, because all of them measure the same process.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock()
}

/// This process's resident memory in bytes, excluding file-backed pages. The kernel maps code in blocks on
/// first use, and their number depends on the program's randomized address.
fn resident() -> i64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<i64>().unwrap() * 1024
}

fn mib(bytes: i64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

async fn serve(app: App) -> (Node, SocketAddr) {
    let app = app.configure(|gate| {
        gate.trust_clients();
        gate.shards = 2;
        gate.linger = Duration::from_millis(50);
    });
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    let addr = node.addrs()[0];
    (node, addr)
}

/// A client that has completed its handshake.
fn connect(addr: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.write_all(b"\x01\x00\x00\x02{}").unwrap();
    assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
    stream.write_all(&dunlin_wire::ACK_PACKET).unwrap();
    stream
}

/// Connects, completes the handshake, sends 16 KiB and disconnects.
fn come_and_go(addr: SocketAddr) {
    const PAYLOAD_LEN: usize = 16 * 1024;
    let mut stream = TcpStream::connect(addr).unwrap();
    stream.write_all(b"\x01\x00\x00\x02{}").unwrap();
    let mut buffer = vec![0; 32 * 1024];
    assert!(stream.read(&mut buffer).unwrap() > 0);
    let mut message = b"\x00\x01\x09Echo.ping".to_vec();
    message.resize(message.len() + PAYLOAD_LEN, b'x');
    let mut packets = dunlin_wire::ACK_PACKET.to_vec();
    dunlin_wire::encode_packet(dunlin_wire::PacketKind::Data, &message, &mut packets).unwrap();
    stream.write_all(&packets).unwrap();
    // The first heartbeat, then the response: its header, flag and ID, followed by the payload.
    let responses_len =
        dunlin_wire::HEARTBEAT_PACKET.len() + dunlin_wire::PACKET_HEADER_LEN + 2 + PAYLOAD_LEN;
    stream.read_exact(&mut buffer[..responses_len]).unwrap();
}

#[expect(
    clippy::await_holding_lock,
    reason = "the lock keeps the other tests of this binary waiting, which is its use"
)]
#[tokio::test]
#[ignore = "measures: runs alone"]
async fn ten_thousand_connections_that_come_and_go_leave_memory_as_it_was() {
    let _alone = alone();
    let (node, addr) =
        serve(App::for_tests().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })).await;
    let mut after = Vec::new();
    for _ in 0..10 {
        let round = tokio::task::spawn_blocking(move || (0..1000).for_each(|_| come_and_go(addr)));
        round.await.unwrap();
        while node.stats().connections() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        after.push(resident());
    }
    let grown = after.last().unwrap() - after[1];
    println!(
        "resident after each 1,000 connections: {:.1?} MiB",
        after.iter().copied().map(mib).collect::<Vec<_>>()
    );
    assert_eq!((node.stats().sessions_opened, node.stats().sessions()), (10_000, 0));
    assert!(grown < 2 << 20, "grew by {:.1} MiB over 8,000 connections", mib(grown));
    node.stop().await;
}

#[expect(
    clippy::await_holding_lock,
    reason = "the lock keeps the other tests of this binary waiting, which is its use"
)]
#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_client_that_never_reads_costs_no_more_than_its_bound() {
    let _alone = alone();
    let (sessions, mut opened) = mpsc::unbounded_channel::<Session>();
    let app =
        App::for_tests().on_opened(move |session| drop(sessions.send(session.clone()))).configure(|gate| {
            gate.send_queue = SendQueue { when_full: WhenFull::DropOldest, ..SendQueue::default() };
        });
    let (node, addr) = serve(app).await;
    let client = tokio::task::spawn_blocking(move || connect(addr)).await.unwrap();
    let session = opened.recv().await.unwrap();
    let before = resident();
    let mut taken = 0;
    for _ in 0..10_000 {
        match session.push_raw("onBlob", vec![1; 10_000]) {
            Ok(_) => taken += 1,
            Err(PushError::QueueFull { .. }) => {}
            Err(error) => panic!("{error}"),
        }
        tokio::task::yield_now().await;
    }
    let grown = resident() - before;
    println!("100 MB pushed to a client that reads nothing ({taken} taken): {:.1} MiB more", mib(grown));
    // Queue and unsent output, each about a mebibyte at most, and what the allocator keeps.
    assert!(grown < 8 << 20, "{:.1} MiB for one client", mib(grown));
    assert!(node.stats().pushes_dropped > 8000);
    drop(client);
    node.stop().await;
}

#[expect(
    clippy::await_holding_lock,
    reason = "the lock keeps the other tests of this binary waiting, which is its use"
)]
#[tokio::test]
#[ignore = "measures: runs alone"]
async fn clients_that_read_nothing_share_what_is_broadcast() {
    const CLIENTS: u64 = 100;
    let _alone = alone();
    let (sessions, mut opened) = mpsc::unbounded_channel::<Session>();
    let app =
        App::for_tests().on_opened(move |session| drop(sessions.send(session.clone()))).configure(|gate| {
            gate.send_queue = SendQueue { when_full: WhenFull::DropNewest, ..SendQueue::default() };
        });
    let (node, addr) = serve(app).await;
    let connecting =
        tokio::task::spawn_blocking(move || (0..CLIENTS).map(|_| connect(addr)).collect::<Vec<_>>());
    let clients = connecting.await.unwrap();
    let (mut members, hall) = (Vec::new(), node.groups().group("hall"));
    while members.len() < clients.len() {
        let session = opened.recv().await.unwrap();
        hall.add(&session).unwrap();
        members.push(session);
    }
    // Pushes until no client accepts more, even after the kernel has had time to drain. Kernel buffers don't
    // count as process memory.
    let fill = async |push: &dyn Fn()| {
        let before = resident();
        let mut full_rounds = 0;
        while full_rounds < 3 {
            let rejected = node.stats().pushes_refused;
            push();
            tokio::time::sleep(Duration::from_millis(1)).await;
            let is_full = node.stats().pushes_refused - rejected == CLIENTS;
            full_rounds = if is_full { full_rounds + 1 } else { 0 };
        }
        mib(resident() - before)
    };
    let broadcast = fill(&|| drop(hall.broadcast_raw("onBlob", vec![1; 10_000]))).await;
    println!("{CLIENTS} clients read nothing of broadcasts: {broadcast:.1} MiB more");
    assert!(broadcast < 50.0, "{broadcast:.1} MiB for what all are sent");
    drop(clients);
    while node.stats().sessions() > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    node.stop().await;
}

/// Connects clients that can resume their sessions, and loses each of them.
async fn vanish(node: &Node, count: u64) {
    for client in 0..count {
        let mut config = ClientConfig::default();
        ResumeRequest::new(client, 1).put_into(&mut config.sys);
        drop(node.connect_with(config).await.unwrap());
    }
}

#[expect(
    clippy::await_holding_lock,
    reason = "the lock keeps the other tests of this binary waiting, which is its use"
)]
#[tokio::test(start_paused = true)]
#[ignore = "measures: runs alone"]
async fn sessions_that_wait_for_their_clients_are_small_and_end_in_time() {
    const SESSIONS: u64 = 20_000;
    let _alone = alone();
    let grace = Duration::from_secs(3600);
    let app = App::for_tests().configure(|gate| gate.resume = Some(Resume::default().grace(grace)));
    let node = app.local().await.unwrap();
    // Tables and the allocator retain the memory used by the first sessions.
    vanish(&node, 1_000).await;
    let before = resident();
    vanish(&node, SESSIONS).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(node.stats().sessions_detached, SESSIONS + 1_000);
    let each = (resident() - before) / SESSIONS as i64;
    println!("a detached session takes {each} bytes");
    // The same objects vary by 20 bytes, depending on the holes that a handshake leaves in the heap.
    assert!(each < 784, "{each} bytes for each detached session");
    tokio::time::sleep(grace).await;
    assert_eq!((node.stats().sessions(), node.stats().sessions_detached), (0, 0));
}
