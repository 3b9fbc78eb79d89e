//! TLS edge cases: half a handshake, slow readers, ends inside the session, resumption.

mod openssl;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, GateConfig, Listen, Node, Raw, SendQueue, Session, TlsFiles, WhenFull};
use dunlin_wire::PacketDecoder;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, HandshakeKind, SupportedProtocolVersion};
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{PATIENCE, eventually};

type Stream = rustls::StreamOwned<rustls::ClientConnection, TcpStream>;

async fn serve(app: App) -> (Node, SocketAddr, CertificateDer<'static>) {
    serve_on(app, |listen| listen).await
}

async fn serve_on(
    app: App,
    change: impl FnOnce(Listen) -> Listen,
) -> (Node, SocketAddr, CertificateDer<'static>) {
    let dir = tempfile::tempdir().unwrap();
    let files = files_in(&dir);
    let trusted = write_certificate(&files);
    let app = app.configure(|gate| gate.linger = Duration::from_millis(200));
    let node = app.listen(change(Listen::tls("127.0.0.1:0", files))).start().await.unwrap();
    let addr = node.addrs()[0];
    (node, addr, trusted)
}

fn files_in(dir: &tempfile::TempDir) -> TlsFiles {
    TlsFiles::new(dir.path().join("cert.pem"), dir.path().join("key.pem"))
}

/// Writes a new certificate with its key.
fn write_certificate(files: &TlsFiles) -> CertificateDer<'static> {
    let signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(&files.certificate, signed.cert.pem()).unwrap();
    std::fs::write(&files.key, signed.signing_key.serialize_pem()).unwrap();
    signed.cert.der().clone()
}

/// A blocking client that has completed both handshakes.
fn connect(addr: SocketAddr, trusted: CertificateDer<'static>) -> Stream {
    connect_over(TcpStream::connect(addr).unwrap(), trusted)
}

/// The same over an open connection.
fn connect_over(socket: TcpStream, trusted: CertificateDer<'static>) -> Stream {
    connect_with(socket, client_config(trusted, &TLS13))
}

/// The configuration of one client, with its own tickets.
fn client_config(
    trusted: CertificateDer<'static>,
    version: &'static SupportedProtocolVersion,
) -> Arc<ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(trusted).unwrap();
    let provider = Arc::new(dunlin_files::crypto_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
}

fn connect_with(socket: TcpStream, config: Arc<ClientConfig>) -> Stream {
    socket.set_nodelay(true).unwrap();
    let session = rustls::ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    let mut stream = rustls::StreamOwned::new(session, socket);
    stream.sock.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(b"\x01\x00\x00\x02{}").unwrap();
    let mut header = [0; 4];
    stream.read_exact(&mut header).unwrap();
    stream.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([header[2], header[3]]))]).unwrap();
    stream.write_all(&dunlin_wire::ACK_PACKET).unwrap();
    stream.read_exact(&mut [0; 4]).unwrap();
    stream
}

fn message(body: &[u8]) -> Vec<u8> {
    let mut packet = Vec::new();
    dunlin_wire::encode_packet(dunlin_wire::PacketKind::Data, body, &mut packet).unwrap();
    packet
}

#[tokio::test]
async fn the_header_of_a_proxy_comes_before_the_tls_handshake() {
    let app = App::for_tests().route("Who.am_i", |session: Session| async move {
        Ok(session.remote_addr().map(|addr| addr.to_string()))
    });
    let (node, addr, trusted) = serve_on(app, |listen| listen.proxy_protocol(["127.0.0.1"])).await;
    let received = tokio::task::spawn_blocking(move || {
        let mut socket = TcpStream::connect(addr).unwrap();
        socket.write_all(&crate::proxies::header([203, 0, 113, 7], 40_000)).unwrap();
        let mut stream = connect_over(socket, trusted);
        stream.write_all(&message(b"\x00\x01\x08Who.am_i{}")).unwrap();
        let mut response = [0; 4 + 2 + "\"203.0.113.7:40000\"".len()];
        stream.read_exact(&mut response).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    });
    assert!(received.await.unwrap().ends_with("\"203.0.113.7:40000\""));
    node.stop().await;
}

#[tokio::test]
async fn half_a_client_hello_then_silence_is_closed_by_the_deadline() {
    let app = App::for_tests().configure(|gate| gate.handshake_timeout = Duration::from_millis(300));
    let (node, addr, _) = serve(app).await;
    let mut stream = tokio::net::TcpStream::connect(addr).await.unwrap();
    stream.write_all(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03half of it").await.unwrap();
    // Perhaps an alert, then a close, with or without a reset.
    let closed = async { while stream.read(&mut [0; 64]).await.is_ok_and(|len| len > 0) {} };
    tokio::time::timeout(PATIENCE, closed).await.expect("it is closed");
    eventually("it is gone", || node.stats().connections() == 0).await;
    assert_eq!(node.stats().handshakes_timed_out, 1);
    node.stop().await;
}

#[tokio::test]
async fn a_large_burst_of_pushes_reaches_a_slow_reader_whole_and_in_order() {
    const PUSHES: u32 = 2000;
    let queue = SendQueue { bytes_max: 64 << 20, packets_max: 1 << 20, when_full: WhenFull::Disconnect };
    let app = App::for_tests()
        .route("Burst.now", |session: Session| async move {
            for number in 0..PUSHES {
                let mut body = vec![0; 4096];
                body[..4].copy_from_slice(&number.to_be_bytes());
                session.push_raw("onPart", body)?;
            }
            Ok(Raw("done".into()))
        })
        .configure(|gate| gate.send_queue = queue);
    let (node, addr, trusted) = serve(app).await;
    let read = tokio::task::spawn_blocking(move || {
        let mut stream = connect(addr, trusted);
        stream.write_all(&message(b"\x00\x01\x09Burst.now{}")).unwrap();
        let (mut decoder, mut next, mut buffer) = (PacketDecoder::new(), 0_u32, vec![0; 20_000]);
        loop {
            // Slow enough that the server's socket is full most of the time.
            std::thread::sleep(Duration::from_micros(300));
            let len = stream.read(&mut buffer).unwrap();
            assert!(len > 0, "closed after {next} pushes");
            let mut bytes = &buffer[..len];
            while let Some(packet) = decoder.decode(&mut bytes, 1 << 20).unwrap() {
                let message = dunlin_wire::decode_message(&packet.body).unwrap();
                if message.payload == b"done" {
                    return next;
                }
                assert_eq!(message.payload[..4], next.to_be_bytes());
                next += 1;
            }
        }
    });
    assert_eq!(read.await.unwrap(), PUSHES);
    node.stop().await;
}

#[tokio::test]
async fn an_end_within_tls_ends_the_session_although_the_socket_stays_open() {
    let app = App::for_tests().notify_route("Log.line", |Raw(_): Raw| async {});
    let (node, addr, trusted) = serve(app).await;
    let stream = tokio::task::spawn_blocking(move || {
        let mut stream = connect(addr, trusted);
        // The last message and the end of the TLS session in one write.
        stream.conn.writer().write_all(&message(b"\x02\x08Log.line{}")).unwrap();
        stream.conn.send_close_notify();
        while stream.conn.wants_write() {
            stream.conn.write_tls(&mut stream.sock).unwrap();
        }
        stream
    });
    let stream = stream.await.unwrap();
    eventually("the session is over", || node.stats().connections() == 0).await;
    assert_eq!(node.stats().messages_in, 1);
    drop(stream);
    node.stop().await;
}

#[tokio::test]
async fn half_a_record_before_the_end_of_the_socket_ends_the_session() {
    let (node, addr, trusted) = serve(App::for_tests()).await;
    let stream = tokio::task::spawn_blocking(move || {
        let mut stream = connect(addr, trusted);
        stream.sock.write_all(b"\x17\x03\x03\x00\x40half").unwrap();
        stream.sock.shutdown(std::net::Shutdown::Write).unwrap();
        stream
    });
    let stream = stream.await.unwrap();
    eventually("the session is over", || node.stats().connections() == 0).await;
    drop(stream);
    node.stop().await;
}

/// Connects each client once, and returns how many have resumed their TLS session.
async fn count_resumed(node: &Node, clients: &[Arc<ClientConfig>]) -> usize {
    let (addr, clients) = (node.addrs()[0], clients.to_vec());
    let kind = move |config| connect_with(TcpStream::connect(addr).unwrap(), config).conn.handshake_kind();
    let count =
        move || clients.into_iter().map(kind).filter(|kind| *kind == Some(HandshakeKind::Resumed)).count();
    tokio::task::spawn_blocking(count).await.unwrap()
}

#[tokio::test]
async fn more_clients_than_a_cache_holds_resume_even_after_a_new_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let trusted = write_certificate(&files_in(&dir));
    let app = App::for_tests().configure(GateConfig::trust_clients);
    let node = app.listen(Listen::tls("127.0.0.1:0", files_in(&dir))).start().await.unwrap();
    // rustls's cache has 256 entries, and a TLS 1.3 client would take two.
    let versions = [&TLS12, &TLS13].repeat(100);
    let clients: Vec<_> =
        versions.into_iter().map(|version| client_config(trusted.clone(), version)).collect();
    assert_eq!(count_resumed(&node, &clients).await, 0);
    assert_eq!(count_resumed(&node, &clients).await, 200);
    write_certificate(&files_in(&dir));
    node.reload_tls().unwrap();
    assert_eq!(count_resumed(&node, &clients).await, 200);
    node.stop().await;
}

#[tokio::test]
async fn reload_ends_resumption_where_clients_may_have_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let files = files_in(&dir).clients_authority(files_in(&dir).certificate);
    let trusted = write_certificate(&files);
    let node = App::for_tests().listen(Listen::tls("127.0.0.1:0", files)).start().await.unwrap();
    let clients = [&TLS12, &TLS13].map(|version| client_config(trusted.clone(), version));
    assert_eq!(count_resumed(&node, &clients).await, 0);
    assert_eq!(count_resumed(&node, &clients).await, 2);
    node.reload_tls().unwrap();
    assert_eq!(count_resumed(&node, &clients).await, 0);
    node.stop().await;
}
