//! Messages of a client of Pusher's protocol, one on each line: no panic, each response is a message of the
//! protocol, and only what the application has signed is permitted.
//!
//! For a line that begins with `P` or `U`, the application signs the rest as the data of `presence-signed`,
//! or of a user.
#![no_main]

use dunlin::SessionId;
use dunlin::internal::adapter::Action;
use dunlin_fuzz::{Connection, pusher, sign};
use dunlin_wire::ws::{Role, WsDecoder, WsEvent, WsLimits};
use libfuzzer_sys::fuzz_target;
use serde_json::{Value, json};

const UPGRADE: &[u8] = b"GET /app/key HTTP/1.1\r\nupgrade: websocket\r\nconnection: upgrade\r\n\
    sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";

/// Takes the messages for the client.
fn take(socket: &mut Connection) -> Vec<Value> {
    let (mut out, mut decoder, mut messages) =
        (std::mem::take(&mut socket.out), WsDecoder::new(), Vec::new());
    let mut input = &mut out[..];
    while let Some(event) = decoder.decode(&mut input, Role::Client, &WsLimits::DEFAULT).expect("frames") {
        let WsEvent::Data { bytes, is_end: true, .. } = event else { panic!("no whole message") };
        let message: Value = serde_json::from_slice(bytes).expect("JSON");
        assert_eq!(
            message["data"].is_string(),
            message["event"].as_str().expect("an event") != "pusher:error"
        );
        messages.push(message);
    }
    messages
}

fn signed(line: &[u8], id: &str) -> Option<Value> {
    let (kind, data) = str::from_utf8(line).ok()?.split_at_checked(1)?;
    let auth = |text: String| format!("key:{}", sign(&text));
    let (event, data) = match kind {
        "P" => {
            let auth = auth(format!("{id}:presence-signed:{data}"));
            ("pusher:subscribe", json!({ "channel": "presence-signed", "channel_data": data, "auth": auth }))
        }
        "U" => ("pusher:signin", json!({ "user_data": data, "auth": auth(format!("{id}::user::{data}")) })),
        _ => return None,
    };
    Some(json!({ "event": event, "data": data }))
}

fuzz_target!(|bytes: &[u8]| {
    let (mut socket, _) =
        Connection::open(pusher().open_socket(0).expect("valid settings"), UPGRADE).expect("an upgrade");
    (socket.out, socket.actions) = Default::default();
    socket.run(|socket, effects| socket.handle_admission(Ok(SessionId::of(1)), effects));
    let established: Value = serde_json::from_str(take(&mut socket)[0]["data"].as_str().unwrap()).unwrap();
    let mut has_user = false;
    for line in bytes.split(|byte| *byte == b'\n') {
        let signed =
            signed(line, established["socket_id"].as_str().unwrap()).map(|message| message.to_string());
        let message = signed.as_ref().map_or(line, String::as_bytes);
        socket.run(|socket, effects| socket.handle_message(message, effects));
        while let Some(action) = socket.actions.pop() {
            let Action::Call { id, route, body } = action else { panic!("{action:?} for a message") };
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            if route == "$pusher.sign_in" {
                has_user = true;
                assert!(signed.is_some());
            } else if route == "$pusher.client_event" {
                assert!(body.is_null() || body[0] == "pusher-presence:presence-signed");
            } else if let Some(key) = body["key"].as_str() {
                assert!(
                    key.len() <= 128 && !key.starts_with("private-") && (has_user || !key.starts_with('#'))
                );
                assert!(!key.starts_with("presence-") || key == "presence-signed");
            }
            let page = br#"{"position":"0-2","items":[]}"#;
            socket.run(|socket, effects| socket.handle_response(id, Ok(page), effects));
        }
        take(&mut socket);
    }
});
