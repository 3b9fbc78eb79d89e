//! Encodes server-sent events.
//!
//! Invariant: bodies and names can't terminate a line, so they can't inject a field or event.

use std::io::Write as _;

use dunlin::ChannelPosition;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::adapter::pushes::{ERASED, Item};

/// The event that the application sends to end a stream.
pub(super) const END: &str = "$end";
/// The event that replaces an item which was too large.
const TOO_LARGE: &str = "$too_large";

/// An item in the format of `$channel.item`.
#[derive(Serialize)]
struct Envelope<'a> {
    channel: &'a str,
    position: ChannelPosition,
    event: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    passing: bool,
}

/// Whether an `$end` item states a `$count` that differs from the number of items before it.
///
/// A channel that loses items in a crash reuses their numbers, so only the publisher knows how many it sent.
pub(super) fn has_wrong_count(end: &Item) -> bool {
    let body: Value = dunlin_wire::parse_json(end.text().as_bytes()).unwrap_or_default();
    body.get("$count").is_some_and(|count| *count != end.position.number.saturating_sub(1))
}

/// Appends an event's remaining fields and terminator.
pub(super) fn write_event(name: &str, data: &str, out: &mut Vec<u8>) {
    // htmx and Turbo insert unnamed events.
    if name != "message" {
        write_lines("event: ", name.split(['\r', '\n']).take(1), out);
    }
    write_lines("data: ", data.split("\r\n").flat_map(|part| part.split(['\r', '\n'])), out);
    out.push(b'\n');
}

/// Appends a comment.
pub(super) fn write_comment(text: &str, out: &mut Vec<u8>) {
    write_lines(": ", text.split(['\r', '\n']), out);
}

/// Frames the bytes from `start` onward as an HTTP/1.1 chunk. An empty chunk ends the body.
pub(super) fn frame_chunk(start: usize, out: &mut Vec<u8>) {
    let data = out.split_off(start);
    // Writing to a vector cannot fail.
    write!(out, "{:x}\r\n", data.len()).ok();
    out.extend_from_slice(&data);
    out.extend_from_slice(b"\r\n");
}

fn write_lines<'a>(start: &str, lines: impl Iterator<Item = &'a str>, out: &mut Vec<u8>) {
    for part in lines.flat_map(|line| [start, line, "\n"]) {
        out.extend_from_slice(part.as_bytes());
    }
}

/// Encodes an item's event, without the ID. Empty if the stream skips the item.
pub(super) fn encode(channel: &str, item: &Item, is_passing: bool, has_envelope: bool) -> Vec<u8> {
    let mut out = Vec::new();
    let event = item.event.as_deref().unwrap_or_default();
    let is_shown = !event.starts_with('$') || (event == TOO_LARGE && item.from.is_none());

    if has_envelope && (is_shown || (event == ERASED && item.from.is_none())) {
        let body_base64 = item.body_base64.as_deref();
        let from = item.from.as_deref();
        let body = match item.body.as_deref() {
            None if body_base64.is_none() => Some(RawValue::NULL),
            body => body,
        };
        let envelope = Envelope {
            channel,
            position: item.position,
            event,
            body,
            body_base64,
            from,
            passing: is_passing,
        };
        write_event("message", &serde_json::to_string(&envelope).unwrap_or_default(), &mut out);
    } else if is_shown && item.from.is_none() {
        // Pages may insert this text as HTML, so it never comes from a user.
        write_event(event, &item.text(), &mut out);
    }
    out
}
