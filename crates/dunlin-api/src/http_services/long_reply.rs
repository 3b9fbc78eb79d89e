//! Cuts the `body` out of a long reply, so that it is scanned once. `serde_json` scans a `RawValue` twice:
//! to find its end, and to validate it again.

use serde::de::{DeserializeOwned, IgnoredAny};

/// The second scan of a shorter reply costs less than cutting it. The `body` must also begin within this
/// many bytes, so that a search without a result is short.
const HEAD_LEN: usize = 2 * 1024;

/// A reply in two parts.
#[derive(Debug)]
pub(super) struct LongReply<'a> {
    /// Valid JSON in UTF-8.
    pub(super) body: &'a [u8],
    /// The reply with `null` as its `body`. It is valid only if the whole reply is.
    pub(super) fields: Vec<u8>,
}

impl<'a> LongReply<'a> {
    /// Returns `None` if the reply is short, or has no valid `body` near its start.
    pub(super) fn split(reply: &'a [u8]) -> Option<Self> {
        let start = find_body(reply.get(..HEAD_LEN)?)?;
        let (before, value) = reply.split_at_checked(start)?;
        let (IgnoredAny, after) = take_value(value)?;

        let body = value.get(..value.len() - after.len())?;
        str::from_utf8(body).ok()?;
        Some(Self { body, fields: [before, b"null".as_slice(), after].concat() })
    }
}

/// Returns where the value of the top-level field `body` begins.
fn find_body(head: &[u8]) -> Option<usize> {
    let mut field = skip(head, b'{')?;
    loop {
        let (name, rest) = take_value::<String>(field)?;
        let value = skip(rest, b':')?;
        if name == "body" {
            return (!value.is_empty()).then_some(head.len() - value.len());
        }

        let (IgnoredAny, rest) = take_value(value)?;
        field = skip(rest, b',')?;
    }
}

/// Skips a delimiter and the whitespace around it.
fn skip(json: &[u8], delimiter: u8) -> Option<&[u8]> {
    json.trim_ascii_start().strip_prefix(&[delimiter]).map(<[u8]>::trim_ascii_start)
}

/// Reads the first value, and returns what follows it too.
fn take_value<T: DeserializeOwned>(json: &[u8]) -> Option<(T, &[u8])> {
    let mut values = serde_json::Deserializer::from_slice(json).into_iter::<T>();
    let value = values.next()?.ok()?;
    Some((value, json.get(values.byte_offset()..)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_top_level_body_is_cut_out() {
        let body = format!("[\"{}\"]", "é".repeat(HEAD_LEN));
        let fields = r#" { "set": {"body": 1}, "uid": 7, "body" : BODY , "kick": "body" }"#;
        let reply = fields.replace("BODY", &body);

        let split = LongReply::split(reply.as_bytes()).unwrap();
        assert_eq!(split.body, body.as_bytes());
        assert_eq!(split.fields, fields.replace("BODY", "null").into_bytes());
    }

    #[test]
    fn a_body_that_is_short_late_or_not_utf8_stays() {
        let text = "x".repeat(HEAD_LEN);
        for reply in [
            br#"{"body":1}"#.to_vec(),
            format!(r#"{{"kick":"{text}","body":1}}"#).into_bytes(),
            format!(r#"{{"body":{}1}}"#, " ".repeat(HEAD_LEN)).into_bytes(),
            [br#"{"body":""#.as_slice(), text.as_bytes(), b"\xff\"}".as_slice()].concat(),
        ] {
            assert!(LongReply::split(&reply).is_none(), "{}", reply.escape_ascii());
        }
    }
}
