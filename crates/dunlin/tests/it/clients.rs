//! Third-party clients, with the packets that they actually send.

use dunlin::{App, Msg, Refusal, Session};
use serde_json::json;

use crate::support::{Wire, echo, eventually, serve};

#[tokio::test]
async fn a_packet_in_a_text_frame_gets_a_response_whatever_bytes_it_has() {
    let (node, addr) = serve(echo()).await;
    let mut wire = Wire::ws(addr).await;
    wire.sends_text = true;
    wire.shake_hands("{}").await;
    // The length of the packet, 0x80 or more, is not valid UTF-8.
    for len in [10, 150, 1000] {
        let payload = vec![0xc8; len];
        let (_, response) = wire.request(1, "Echo.ping", &payload).await;
        assert_eq!(response, payload);
    }
    node.stop().await;
}

#[tokio::test]
async fn an_upgrade_with_long_login_cookies_is_accepted() {
    let (node, addr) = serve(echo()).await;
    let cookies: Vec<String> = (1..=3).map(|part| format!("session.{part}={}", "x".repeat(3_900))).collect();
    let mut wire = Wire::tcp(addr).await;
    assert_eq!(wire.upgrade(&format!("Cookie: {}\r\n", cookies.join("; "))).await, 101);
    wire.shake_hands("{}").await;
    let endless = format!("Cookie: {}\r\n", "x".repeat(40_000));
    assert_eq!(Wire::tcp(addr).await.upgrade(&endless).await, 431);
    node.stop().await;
}

/// The handshake response's `sys` field.
async fn welcomed(addr: std::net::SocketAddr, sys: serde_json::Value) -> serde_json::Value {
    let handshake = json!({ "sys": sys }).to_string();
    Wire::tcp(addr).await.shake_hands(&handshake).await["sys"].take()
}

#[tokio::test]
async fn clients_of_pomelo_get_the_whole_dictionary_until_they_have_kept_it() {
    let (node, addr) = serve(echo().dictionary([("Echo.ping", 1), ("onNote", 2)])).await;
    let sys = welcomed(addr, json!({ "type": "c", "version": "0.3.5-release" })).await;
    let codes = json!({ "Echo.ping": 1, "onNote": 2 });
    assert_eq!((&sys["dict"], &sys["routeToCode"], &sys["useDict"]), (&codes, &codes, &true.into()));
    assert_eq!(sys["codeToRoute"], json!({ "1": "Echo.ping", "2": "onNote" }));
    let kept = welcomed(addr, json!({ "dictVersion": sys["dictVersion"] })).await;
    assert_eq!(kept["useDict"], true);
    for field in ["dict", "routeToCode", "codeToRoute", "dictVersion"] {
        assert!(kept[field].is_null(), "{field} is sent again");
    }
    let other = welcomed(addr, json!({ "dictVersion": "Zm9ybWVyIHNlcnZlcg==" })).await;
    assert_eq!((&other["dict"], &other["dictVersion"]), (&codes, &sys["dictVersion"]));
    let pitaya = welcomed(addr, json!({ "libVersion": "0.3.5" })).await;
    assert_eq!((&pitaya["dict"], &pitaya["useDict"]), (&json!({}), &json!(null)));
    node.stop().await;
}

#[tokio::test]
async fn protobuf_descriptors_that_a_client_has_kept_of_another_server_are_cleared() {
    let (node, addr) = serve(echo()).await;
    for (kept, cleared) in [
        (json!(7), json!({ "version": 0, "client": {}, "server": {} })),
        (json!("7"), json!({ "version": 0, "client": {}, "server": {} })),
        (json!(0), json!(null)),
        (json!(null), json!(null)),
    ] {
        assert_eq!(welcomed(addr, json!({ "protoVersion": kept })).await["protos"], cleared, "{kept}");
    }
    node.stop().await;
}

#[tokio::test]
async fn text_that_javascript_cut_within_a_character_is_read_as_go_reads_it() {
    let app = App::for_tests()
        .route("Chat.echo", |Msg(text): Msg<String>| async move { Ok(text) })
        .notify_route("Chat.say", |session: Session, Msg(text): Msg<String>| async move {
            session.push_raw("onLine", text)?;
            Ok::<_, dunlin::Error>(())
        })
        .validate(|_, handshake| async move {
            let name = handshake.user["name"].as_str();
            if name == Some("ann \u{fffd}") {
                Ok(dunlin::Admitted::new())
            } else {
                Err(Refusal::new(500, "no"))
            }
        });
    let (node, addr) = serve(app).await;
    let mut wire = Wire::tcp(addr).await;
    assert_eq!(wire.shake_hands(r#"{"user":{"name":"ann \ud83d"}}"#).await["code"], 200);
    let (_, response) = wire.request(1, "Chat.echo", br#""nice \ud83d""#).await;
    assert_eq!(String::from_utf8(response).unwrap(), "\"nice \u{fffd}\"");
    wire.send_message(b"\x02\x08Chat.say\"\\ude00 nice\"").await;
    let push = loop {
        let (kind, body) = wire.recv().await.expect("a push");
        if kind == dunlin_wire::PacketKind::Data {
            break body;
        }
    };
    assert!(push.ends_with("\u{fffd} nice".as_bytes()), "{push:?}");
    node.stop().await;
}

#[tokio::test]
async fn only_our_own_clients_receive_the_size_limit() {
    let (node, addr) = serve(echo().configure(|gate| gate.packet_body_in_max = 16_384)).await;
    for (hello, limit) in [(r#"{"sys":{"caps":["err/1"]}}"#, json!(16_384)), ("{}", json!(null))] {
        let welcome = Wire::tcp(addr).await.shake_hands(hello).await;
        assert_eq!(welcome["sys"]["send_limit"], limit, "{hello}");
    }
    node.stop().await;
}

#[tokio::test]
async fn one_setting_lets_clients_of_pitaya_upload_more_compressed_or_not() {
    let save = json!("saved ".repeat(150_000)).to_string();
    let packed = dunlin_wire::deflate_if_smaller(save.as_bytes()).unwrap();
    let app = App::for_tests()
        .route("Save.len", |Msg(save): Msg<String>| async move { Ok(save.len()) })
        .configure(|gate| gate.packet_body_in_max = 1 << 20);
    let (node, addr) = serve(app).await;
    let mut wire = Wire::tcp(addr).await;
    wire.shake_hands(r#"{"sys":{"libVersion":"0.3.5","platform":"mac"}}"#).await;
    assert_eq!(wire.request(1, "Save.len", save.as_bytes()).await.1, b"900000");
    wire.send_message(&[b"\x10\x02\x08Save.len", &packed[..]].concat()).await;
    assert_eq!(wire.response(2).await.1, b"900000");
    node.stop().await;
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn rejected_logins_and_late_handshakes_are_no_protocol_faults() {
    let app = echo()
        .validate(|_, _| async { Err::<dunlin::Admitted, _>(Refusal::new(401, "the token is expired")) })
        .configure(|gate| gate.handshake_timeout = std::time::Duration::from_millis(300));
    let (node, addr) = serve(app).await;
    let (mut rejected, mut late) = (Wire::ws(addr).await, Wire::ws(addr).await);
    rejected.send_packet(b"\x01\x00\x00\x02{}").await;
    rejected.expect_closed().await;
    late.expect_closed().await;
    assert_eq!((rejected.close_code, late.close_code), (Some(1008), Some(1008)));
    eventually("both are gone", || node.stats().connections() == 0).await;
    let stats = node.stats();
    assert_eq!((stats.handshakes_refused, stats.handshakes_timed_out, stats.protocol_faults), (1, 1, 0));
    node.stop().await;
}

#[tokio::test]
async fn an_application_says_what_its_pages_may_load() {
    let page = |app: App| async {
        let (node, addr) = serve(app.page("/", "text/html", "<script>hello()</script>")).await;
        let mut wire = Wire::tcp(addr).await;
        wire.send(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await;
        let response = wire.read_to_end().await;
        node.stop().await;
        String::from_utf8(response).unwrap()
    };
    let policy = |response: &str| {
        let line = response.lines().find_map(|line| line.strip_prefix("Content-Security-Policy: "));
        line.map(str::to_owned)
    };
    assert_eq!(policy(&page(App::for_tests()).await), None);
    let own = App::for_tests().content_security_policy("default-src 'self';\n    script-src 'unsafe-inline'");
    assert_eq!(policy(&page(own).await).unwrap(), "default-src 'self'; script-src 'unsafe-inline'");
    let free = page(App::for_tests().content_security_policy(None)).await;
    assert!(policy(&free).is_none() && free.ends_with("\r\n\r\n<script>hello()</script>"), "{free}");
}
