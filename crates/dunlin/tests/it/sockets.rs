//! The client port: TCP, WebSocket and pages on one address, TLS, limits, leaks.

use dunlin::{
    Admitted, App, Listen, OriginPolicy, Raw, Resume, Session, StartError, TlsFiles, UpgradeHeaders,
};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{Wire, echo, eventually, serve};

#[tokio::test]
async fn tcp_websocket_and_pages_share_one_address() {
    let (node, addr) = serve(echo().page("/", "text/html", "<h1>hello</h1>")).await;
    let mut tcp = Wire::tcp(addr).await;
    tcp.shake_hands("{}").await;
    assert_eq!(tcp.request(1, "Echo.ping", b"tcp").await.1, b"tcp");
    let mut ws = Wire::ws(addr).await;
    ws.shake_hands("{}").await;
    assert_eq!(ws.request(1, "Echo.ping", b"ws").await.1, b"ws");

    let mut page = TcpStream::connect(addr).await.unwrap();
    page.write_all(b"GET /?x=1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut response = String::new();
    page.read_to_string(&mut response).await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 200 OK\r\n") && response.ends_with("<h1>hello</h1>"),
        "{response}"
    );
    let mut missing = Wire::tcp(addr).await;
    missing.send(b"GET /none HTTP/1.1\r\nHost: x\r\n\r\n").await;
    assert_eq!(missing.read_http_status().await, 404);
    node.stop().await;
}

#[tokio::test]
#[ignore = "needs IPv6: runs alone"]
async fn ipv6_is_served() {
    let node = echo().listen("127.0.0.1:0").listen("[::1]:0").start().await.unwrap();
    for addr in node.addrs() {
        let mut wire = Wire::tcp(*addr).await;
        wire.shake_hands("{}").await;
        assert_eq!(wire.request(1, "Echo.ping", b"x").await.1, b"x");
    }
    node.stop().await;
}

#[tokio::test]
async fn the_handshake_responds_with_an_integer_heartbeat_and_the_dictionary() {
    let (node, addr) = serve(echo().dictionary([("Echo.ping", 1_u16), ("onLine", 7)])).await;
    let mut wire = Wire::tcp(addr).await;
    let mut welcome = wire.shake_hands(r#"{"sys":{"type":"js-websocket","version":"0.0.1","rsa":{}}}"#).await;
    for (field, is_right) in [("servertime", Value::is_u64 as fn(&_) -> _), ("dictVersion", Value::is_string)]
    {
        assert!(is_right(&welcome["sys"][field].take()), "{field}");
    }
    let codes = json!({"Echo.ping": 1, "onLine": 7});
    let sys = json!({
        "heartbeat": 30, "servertime": null, "useDict": true, "dictVersion": null,
        "dict": codes, "routeToCode": codes, "codeToRoute": {"1": "Echo.ping", "7": "onLine"},
    });
    assert_eq!(welcome, json!({"code": 200, "sys": sys}));
    let mut pitaya = Wire::tcp(addr).await;
    let welcome =
        pitaya.shake_hands(r#"{"sys":{"platform":"mac","libVersion":"1","clientVersion":"2"}}"#).await;
    assert_eq!((&welcome["sys"]["dict"], &welcome["sys"]["serializer"]), (&json!({}), &json!("json")));
    node.stop().await;
}

#[tokio::test]
async fn errors_carry_the_flag_only_for_clients_that_know_it() {
    let (node, addr) = serve(echo()).await;
    let mut nano = Wire::tcp(addr).await;
    nano.shake_hands("{}").await;
    let (flag, body) = nano.request(1, "No.such", b"{}").await;
    assert_eq!((flag, serde_json::from_slice::<Value>(&body).unwrap()["code"].clone()), (0x04, json!(404)));
    let mut pitaya = Wire::tcp(addr).await;
    pitaya.shake_hands(r#"{"sys":{"libVersion":"1"}}"#).await;
    let (flag, body) = pitaya.request(1, "No.such", b"{}").await;
    assert_eq!(
        (flag, serde_json::from_slice::<Value>(&body).unwrap()["code"].clone()),
        (0x24, json!("PIT-404"))
    );
    node.stop().await;
}

#[tokio::test]
async fn text_of_old_javascript_clients_is_folded_in_and_escaped_out() {
    let app = App::for_tests().route("Echo.text", |dunlin::Msg(text): dunlin::Msg<String>| async move {
        assert_eq!(text, "a😀");
        Ok(text)
    });
    let (node, addr) = serve(app).await;
    let mut wire = Wire::ws(addr).await;
    wire.shake_hands("{}").await;
    let (_, body) = wire.request(1, "Echo.text", b"\"a\xed\xa0\xbd\xed\xb8\x80\"").await;
    assert_eq!(body.to_ascii_lowercase(), br#""a\ud83d\ude00""#);
    node.stop().await;
}

#[tokio::test]
async fn a_thousand_connections_that_come_and_go_leave_nothing_behind() {
    let (node, addr) = serve(echo()).await;
    for _ in 0..10 {
        let mut wires = Vec::new();
        for i in 0..100 {
            let mut wire = if i % 2 == 0 { Wire::tcp(addr).await } else { Wire::ws(addr).await };
            wire.shake_hands("{}").await;
            wires.push(wire);
        }
        for wire in &mut wires {
            wire.request(1, "Echo.ping", b"x").await;
        }
    }
    eventually("all are gone", || node.stats().connections() == 0 && node.stats().sessions() == 0).await;
    let stats = node.stats();
    assert_eq!((stats.connections_opened, stats.sessions_opened, stats.sessions_closed), (1000, 1000, 1000));
    node.stop().await;
}

#[tokio::test]
async fn a_connection_over_the_limit_is_turned_away_and_counted() {
    let app = echo().configure(|gate| gate.connections_max = Some(2));
    let (node, addr) = serve(app).await;
    let mut first = Wire::tcp(addr).await;
    first.shake_hands("{}").await;
    let mut second = Wire::tcp(addr).await;
    second.shake_hands("{}").await;
    Wire::tcp(addr).await.expect_closed().await;
    assert_eq!(node.stats().connections_shed, 1);
    drop(second);
    eventually("room again", || node.stats().connections() == 1).await;
    Wire::tcp(addr).await.shake_hands("{}").await;
    node.stop().await;
}

#[tokio::test]
async fn a_port_in_use_is_rejected_by_name_and_not_shared_by_accident() {
    let (node, addr) = serve(echo()).await;
    let error = echo().configure(|gate| gate.shards = 2).listen(addr).start().await.unwrap_err();
    assert!(error.to_string().contains(&addr.to_string()), "{error}");
    node.stop().await;
}

/// Certificate files for `localhost`, and the certificate for a client to trust.
fn certificate(dir: &std::path::Path) -> (TlsFiles, rustls_pki_types::CertificateDer<'static>) {
    let signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let files = TlsFiles::new(dir.join("cert.pem"), dir.join("key.pem"));
    std::fs::write(&files.certificate, signed.cert.pem()).unwrap();
    std::fs::write(&files.key, signed.signing_key.serialize_pem()).unwrap();
    (files, signed.cert.der().clone())
}

/// An echo over TLS with blocking reads, in a thread that may block.
fn tls_echo(addr: std::net::SocketAddr, trusted: rustls_pki_types::CertificateDer<'static>) -> Vec<u8> {
    use std::io::{Read, Write};
    let mut roots = rustls::RootCertStore::empty();
    roots.add(trusted).unwrap();
    let config =
        rustls::ClientConfig::builder_with_provider(std::sync::Arc::new(dunlin_files::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
    let session =
        rustls::ClientConnection::new(std::sync::Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut stream = rustls::StreamOwned::new(session, std::net::TcpStream::connect(addr).unwrap());
    stream.sock.set_read_timeout(Some(crate::support::PATIENCE)).unwrap();
    stream.write_all(b"\x01\x00\x00\x02{}").unwrap();
    let mut header = [0; 4];
    stream.read_exact(&mut header).unwrap();
    let mut body = vec![0; usize::from(header[2]) << 8 | usize::from(header[3])];
    stream.read_exact(&mut body).unwrap();
    // Large enough to take many TLS records and more than one read of the server.
    let payload = vec![b'x'; 60_000];
    let mut message = b"\x00\x01\x09Echo.ping".to_vec();
    message.extend_from_slice(&payload);
    let mut packets = dunlin_wire::ACK_PACKET.to_vec();
    dunlin_wire::encode_packet(dunlin_wire::PacketKind::Data, &message, &mut packets).unwrap();
    stream.write_all(&packets).unwrap();
    // The first heartbeat, which follows the acknowledgment, then the response.
    let mut response = vec![0; 4 + 4 + 2 + payload.len()];
    stream.read_exact(&mut response).unwrap();
    assert_eq!(response[..4], dunlin_wire::HEARTBEAT_PACKET);
    response.split_off(10)
}

#[tokio::test]
async fn tls_serves_large_messages_and_new_certificates_after_a_reload() {
    let dir = std::env::temp_dir().join(format!("dunlin-tls-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let (files, first) = certificate(&dir);
    let app = App::for_tests().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
    let node = app.listen(Listen::tls("127.0.0.1:0", files)).start().await.unwrap();
    let addr = node.addrs()[0];
    let echoed = tokio::task::spawn_blocking(move || tls_echo(addr, first)).await.unwrap();
    assert_eq!(echoed, vec![b'x'; 60_000]);
    let (_, second) = certificate(&dir);
    node.reload_tls().unwrap();
    let echoed = tokio::task::spawn_blocking(move || tls_echo(addr, second)).await.unwrap();
    assert_eq!(echoed.len(), 60_000);
    // Plain bytes on a TLS address end the connection.
    let mut plain = Wire::tcp(addr).await;
    plain.send(b"\x01\x00\x00\x02{}").await;
    eventually("it is closed", || node.stats().connections() <= 1).await;
    node.stop().await;
    std::fs::remove_dir_all(&dir).unwrap();
}

#[tokio::test]
async fn validator_gets_the_named_headers_of_the_upgrade_and_the_session_does_not_keep_them() {
    let app = App::for_tests()
        .configure(|gate| gate.upgrade_headers = vec!["cookie".to_owned()])
        .validate(|session, _| async move {
            let headers = session.get::<UpgradeHeaders>().unwrap_or_default();
            Ok(Admitted::with_user(json!(headers.iter().collect::<Vec<_>>())))
        })
        .route("Me.headers", |session: Session| async move { Ok(session.get::<UpgradeHeaders>().is_some()) });
    let (node, addr) = serve(app).await;
    let mut wire = Wire::tcp(addr).await;
    assert_eq!(wire.upgrade("Cookie: a=1\r\nX-Other: no\r\nCookie: b=2\r\n").await, 101);
    assert_eq!(wire.shake_hands("{}").await["user"], json!([["cookie", "a=1; b=2"]]));
    assert_eq!(wire.request(1, "Me.headers", b"").await.1, b"false");
    assert_eq!(Wire::tcp(addr).await.shake_hands("{}").await["user"], json!([]));
    for (len, status) in [(16 * 1024, 101), (16 * 1024 + 1, 431)] {
        let long = format!("Cookie: {}\r\n", "x".repeat(len));
        assert_eq!(Wire::tcp(addr).await.upgrade(&long).await, status);
    }
    node.stop().await;
}

#[tokio::test]
async fn an_application_that_takes_cookies_from_any_origin_does_not_start() {
    let start = async |header: &str| {
        let app = App::for_tests().configure(|gate| {
            gate.origin = OriginPolicy::Any;
            gate.upgrade_headers = vec![header.to_owned()];
        });
        app.start().await
    };
    for header in ["cookie", "Cookie:login"] {
        assert_eq!(start(header).await.err(), Some(StartError::CookiesFromAnyOrigin));
    }
    start("authorization").await.unwrap().stop().await;
}

#[tokio::test]
async fn only_the_named_cookies_are_kept_and_count_against_the_limit() {
    let app = App::for_tests()
        .configure(|gate| {
            gate.upgrade_headers = vec!["cookie:sid".to_owned(), "Cookie:csrf".to_owned()];
            gate.upgrade_headers_len_max = 16;
        })
        .validate(|session, _| async move {
            Ok(Admitted::with_user(json!([session
                .get::<UpgradeHeaders>()
                .unwrap_or_default()
                .get("cookie")])))
        });
    let (node, addr) = serve(app).await;
    let others = format!("Cookie: ads={}; SID=2; xsid=3", "x".repeat(20_000));
    for (more, kept) in [("; sid=a=b\r\nCookie: csrf=c", json!("sid=a=b; csrf=c")), ("", Value::Null)] {
        let mut wire = Wire::tcp(addr).await;
        assert_eq!(wire.upgrade(&format!("{others}{more}\r\n")).await, 101);
        assert_eq!(wire.shake_hands("{}").await["user"], json!([kept]));
    }
    assert_eq!(Wire::tcp(addr).await.upgrade("Cookie: sid=0123456789abc\r\n").await, 431);
    node.stop().await;
}

#[tokio::test]
async fn returns_and_renewals_are_validated_with_the_cookie_and_the_address_of_the_newest_connection() {
    let app = App::for_tests()
        .configure(|gate| {
            (gate.upgrade_headers, gate.resume) = (vec!["cookie".to_owned()], Some(Resume::default()));
        })
        .validate(|session, _| async move {
            let headers = session.take::<UpgradeHeaders>().unwrap_or_default();
            let cookie = headers.get("cookie").unwrap_or_default();
            session.bind(cookie.split('=').next().unwrap_or_default()).await?;
            Ok(Admitted::with_user(json!([cookie, session.remote_addr()])))
        });
    let (node, addr) = serve(app).await;
    let (mut token, mut wires) = (Value::Null, Vec::new());
    for (connection, cookie, outcome) in
        [(1, "ann=1", None), (2, "ann=2", Some("gap")), (3, "bob=1", Some("new"))]
    {
        let mut wire = Wire::tcp(addr).await;
        assert_eq!(wire.upgrade(&format!("Cookie: {cookie}\r\n")).await, 101);
        let resume = json!({ "token": token });
        let sys = json!({ "caps": ["resume/1"], "client": "0".repeat(16), "connection": connection, "resume": resume });
        let response = wire.shake_hands(&json!({ "sys": sys }).to_string()).await;
        assert_eq!(response["sys"]["resume"]["outcome"].as_str(), outcome);
        let seen = json!([cookie, wire.stream.local_addr().unwrap()]);
        assert_eq!(response["user"], seen);
        assert_eq!(wire.request(1, "$login.refresh", b"{}").await.1, seen.to_string().as_bytes());
        token = response["sys"]["resume"]["token"].clone();
        wires.push(wire);
    }
    drop(wires);
    node.stop().await;
}
