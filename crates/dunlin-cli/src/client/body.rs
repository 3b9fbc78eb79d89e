//! Reads and validates outgoing message bodies, and formats received ones.
//!
//! Received bodies are untrusted. Their control characters are escaped, so they cannot manipulate the
//! terminal.

use std::fmt::Write as _;
use std::io::Read;

use base16ct::lower::encode_string as hex;
use bytes::Bytes;
use serde_json::Value;

/// Maximum body length, imposed by the packet length field.
const BODY_LEN_MAX: u64 = (1 << 24) - 1;

/// Why a body cannot be sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("the body is not JSON (--raw sends it unchanged)")]
    NoJson(#[from] serde_json::Error),
    #[error("cannot read standard input")]
    Unreadable(#[from] std::io::Error),
    #[error("the body exceeds the packet limit of {BODY_LEN_MAX} bytes")]
    TooLong,
}

/// The body from the command line, or from standard input for `-`.
pub(crate) fn given(text: &str, is_raw: bool, input: impl Read) -> Result<Bytes, BodyError> {
    if text != "-" {
        return checked(text.as_bytes().to_vec(), is_raw);
    }
    let mut body = Vec::new();
    input.take(BODY_LEN_MAX + 1).read_to_end(&mut body)?;
    checked(body, is_raw)
}

/// Checks a body before it is sent.
pub(crate) fn checked(body: Vec<u8>, is_raw: bool) -> Result<Bytes, BodyError> {
    if u64::try_from(body.len()).is_ok_and(|len| len > BODY_LEN_MAX) {
        return Err(BodyError::TooLong);
    }
    if !is_raw {
        serde_json::from_slice::<serde::de::IgnoredAny>(&body)?;
    }
    Ok(body.into())
}

/// Formats a body as text.
pub(crate) fn as_text(body: &[u8]) -> String {
    match std::str::from_utf8(body) {
        Ok(text) => printable(text.trim_end()),
        Err(_) => format!("0x{}", hex(body)),
    }
}

/// Converts a body to a JSON value. Tries parsing it as JSON, then falls back to a string, then to hex.
pub(crate) fn as_value(body: &[u8]) -> Value {
    if body.is_empty() {
        return Value::Null;
    }
    match (serde_json::from_slice(body), std::str::from_utf8(body)) {
        (Ok(value), _) => value,
        (Err(_), Ok(text)) => text.into(),
        (Err(_), Err(_)) => format!("0x{}", hex(body)).into(),
    }
}

/// Escapes control characters as JSON strings do, so that JSON keeps its meaning. This includes Unicode's
/// bidirectional controls and line separators.
pub(crate) fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' | '\t' => printable.push(c),
            c if c.is_control() || is_layout_control(c) => {
                write!(printable, "\\u{:04x}", u32::from(c)).unwrap_or_default();
            }
            c => printable.push(c),
        }
    }
    printable
}

const fn is_layout_control(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_body_must_be_json_unless_it_is_raw() {
        assert_eq!(given("{\"a\": 1}", false, &[][..]).unwrap(), "{\"a\": 1}");
        assert_eq!(given("-", false, &b"[1]\n"[..]).unwrap(), "[1]\n");
        assert!(matches!(given("hello", false, &[][..]), Err(BodyError::NoJson(_))));
        assert!(matches!(given("-", false, &b"{} {}"[..]), Err(BodyError::NoJson(_))));
        assert_eq!(given("hello", true, &[][..]).unwrap(), "hello");
    }

    #[test]
    fn endless_input_is_rejected() {
        assert!(matches!(given("-", true, std::io::repeat(b'x')), Err(BodyError::TooLong)));
    }

    #[test]
    fn a_received_body_cannot_act_on_the_terminal() {
        let hostile = "{\"a\":\"\u{9b}2J\u{7f}\"}";
        let shown = as_text(hostile.as_bytes());
        assert!(!shown.chars().any(char::is_control), "{shown}");
        let (as_sent, as_shown): (Value, Value) =
            (serde_json::from_str(hostile).unwrap(), serde_json::from_str(&shown).unwrap());
        assert_eq!(as_sent, as_shown, "and is the same JSON");
        assert_eq!(as_text(b"\x1b[2J"), "\\u001b[2J");
        assert_eq!(printable("a\u{202e}b\u{2067}\u{200f}א"), "a\\u202eb\\u2067\\u200fא");
    }

    #[test]
    fn every_body_can_be_converted_to_json() {
        assert_eq!(as_value(b"{\"a\": 1}"), json!({ "a": 1 }));
        assert_eq!(as_value(b""), Value::Null);
        assert_eq!(as_value(b"hello"), json!("hello"));
        assert_eq!(as_value(&[0xff, 0x01]), json!("0xff01"));
    }
}
