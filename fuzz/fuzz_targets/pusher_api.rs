//! A request to Pusher's HTTP API: no panic, one well-formed response, and no body is read and no call is
//! made without a signature. The target signs the path of a request whose query is `SIGN`.
#![no_main]

use dunlin::internal::adapter::Action;
use dunlin_fuzz::{Connection, UNIX_SECONDS, hex, pusher, sign};
use libfuzzer_sys::fuzz_target;
use md5::{Digest as _, Md5};

const BODY: &[u8] = b"{}";

fn signed(bytes: &[u8]) -> Option<String> {
    let (start, rest) = str::from_utf8(bytes).ok()?.split_once("?SIGN")?;
    let (method, path) = start.split_once(' ')?;
    let query = format!("auth_key=key&auth_timestamp={UNIX_SECONDS}&body_md5={}", hex(&Md5::digest(BODY)));
    Some(format!("{start}?{query}&auth_signature={}{rest}", sign(&format!("{method}\n{path}\n{query}"))))
}

fuzz_target!(|bytes: &[u8]| {
    let signed = signed(bytes);
    let bytes = signed.as_ref().map_or(bytes, String::as_bytes);
    let Some((mut request, body)) = Connection::open(pusher().open_request().expect("valid settings"), bytes)
    else {
        return;
    };
    while let Some(action) = request.actions.pop() {
        match action {
            Action::ReadBody(len) => {
                assert!(signed.is_some() && len <= 1 << 20);
                let Some(body) = body.get(..len) else { return };
                request.run(|request, effects| request.handle_message(body, effects));
            }
            Action::Call { id, route, body } => {
                assert!(signed.is_some() && (!route.ends_with(b"events") || body == BODY));
                request.run(|request, effects| request.handle_response(id, Ok(b"{}"), effects));
            }
            _ => {}
        }
    }
    let out = request.out.strip_prefix(b"HTTP/1.1 100 Continue\r\n\r\n").unwrap_or(&request.out);
    let len =
        httparse::Response::new(&mut [httparse::EMPTY_HEADER; 3]).parse(out).expect("a valid head").unwrap();
    assert!(serde_json::from_slice::<serde_json::Value>(&out[len..]).expect("JSON").is_object());
});
