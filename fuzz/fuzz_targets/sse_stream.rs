//! A request for Server-Sent Events, and after it the event and the body of an item: no panic, the response
//! has one well-formed head, and no text adds a field or an event.
#![no_main]

use dunlin::SessionId;
use dunlin::internal::adapter::Action;
use dunlin_fuzz::Connection;
use libfuzzer_sys::fuzz_target;
use serde_json::json;

fuzz_target!(|bytes: &[u8]| {
    let Some((mut stream, rest)) = Connection::open(dunlin_api::Sse::new("/").open(0), bytes) else {
        return;
    };
    let rest = String::from_utf8_lossy(rest);
    let (event, body) = rest.split_once('|').unwrap_or(("message", &rest));
    let page = json!({ "position": "2-2", "items": [{ "position": "2-2", "event": event, "body": body }] });
    let (page, mut pages) = (page.to_string(), 0);
    while let Some(action) = stream.actions.pop() {
        match action {
            Action::Validate { .. } => {
                stream.run(|sse, effects| sse.handle_admission(Ok(SessionId::of(1)), effects))
            }
            Action::Call { id, .. } => {
                pages += 1;
                stream.run(|sse, effects| sse.handle_response(id, Ok(page.as_bytes()), effects));
            }
            _ => {}
        }
    }
    assert!(pages < 32, "each of 16 channels is read twice at most");
    let mut headers = [httparse::EMPTY_HEADER; 12];
    let mut response = httparse::Response::new(&mut headers);
    let len = response.parse(&stream.out).expect("a valid head").unwrap();
    assert_eq!(response.code == Some(200), pages > 0);
    // The chunks of a strict stream contain the same events.
    if pages > 0 && response.headers.iter().all(|header| header.name != "transfer-encoding") {
        let text = str::from_utf8(&stream.out[len..]).expect("text");
        let (_retry, text) = text.split_once('\n').expect("the field `retry`");
        assert!(text.is_empty() || text.ends_with("\n\n"), "whole events");
        let events: Vec<_> = text.split_terminator("\n\n").collect();
        assert!(events.len() <= 1 + pages && !text.contains('\r'));
        for event in events {
            let mut fields =
                event.split('\n').map(|line| line.split_once(": ").expect("a field").0).peekable();
            assert_eq!(fields.next(), Some("id"));
            fields.next_if_eq(&"event");
            assert!(fields.all(|name| name == "data"));
        }
    }
});
