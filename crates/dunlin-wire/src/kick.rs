//! The kick packet, which a server sends before it closes a connection.
//!
//! Encoded with a JSON body, because some clients fail on an empty one. All known forms are decoded.

use serde_json::{Map, Value, json};

use crate::limits::{KICK_REASON_LEN_MAX, PACKET_HEADER_LEN};
use crate::packet::{PacketError, PacketKind, packet_header};
use crate::text::{fold_cesu8, push_ascii_json_string};

/// The reason for a kick: up to [`KICK_REASON_LEN_MAX`] bytes, empty if the server sent none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Hash)]
pub struct KickReason {
    text: String,
    code: Option<Box<str>>,
}

impl KickReason {
    /// The [code](Self::code) for a connection whose session continues on a newer one.
    pub const MOVED: &str = "moved";
    /// The code for a session whose user has logged in elsewhere.
    pub const REPLACED: &str = "replaced";
    /// The code for a session whose login has expired.
    pub const EXPIRED: &str = "expired";
    /// The code for a client that must resume its session with its current credentials.
    pub const RECHECK: &str = "recheck";
    /// The code for a client whose session has ended, and that must log in again.
    pub const RELOGIN: &str = "relogin";

    /// Creates a reason with an optional machine-readable code. Long strings are truncated at a character
    /// boundary.
    #[must_use]
    pub fn new(code: Option<&str>, text: &str) -> Self {
        Self { text: cut(text).to_owned(), code: code.map(|code| cut(code).into()) }
    }

    /// The machine-readable code, such as [`Self::EXPIRED`]. `None` for a kick by the application.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }

    /// The reason as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Converts the reason into a string.
    #[must_use]
    pub fn into_string(self) -> String {
        self.text
    }

    /// Reads the fields of a kick's body.
    pub(crate) fn of_fields(fields: &Map<String, Value>) -> Self {
        let code = fields.get("code").and_then(Value::as_str);
        match fields.get("reason") {
            Some(Value::String(reason)) => Self::new(code, reason),
            Some(Value::Null) | None => Self::new(code, ""),
            Some(other) => Self::new(code, &other.to_string()),
        }
    }

    /// The body of the kick.
    pub(crate) fn to_json(&self) -> Value {
        match self.code() {
            Some(code) => json!({ "code": code, "reason": self.text }),
            None => json!({ "reason": self.text }),
        }
    }
}

impl std::ops::Deref for KickReason {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl AsRef<str> for KickReason {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

impl std::fmt::Display for KickReason {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.text)
    }
}

/// Why a client is sent away, and whether it takes its session along.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AwayKind {
    /// The server is stopping, and the session ends.
    Stop,
    /// The server is stopping, and the client resumes its session elsewhere.
    StopAndResume,
    /// The server has more than its share of clients, and the client resumes its session elsewhere.
    Balance,
}

/// Appends a kick packet that sends a client away: `{"reason":"...","away_ms":5000}`. The client reconnects
/// after a random delay of at most `within_ms` milliseconds, to another server if it knows one. Only for
/// clients with this capability ([`CAP_AWAY`](crate::CAP_AWAY)).
///
/// If the client resumes its session, the body also has `"resume":true`, and the client keeps using the
/// connection until it leaves.
///
/// # Errors
///
/// Same as [`encode_kick`].
pub fn encode_away(kind: AwayKind, within_ms: u64, out: &mut Vec<u8>) -> Result<(), PacketError> {
    let reason = match kind {
        AwayKind::Stop | AwayKind::StopAndResume => "the server is stopping",
        AwayKind::Balance => "the cluster evens out its load",
    };
    let resume = if kind == AwayKind::Stop { "" } else { r#","resume":true"# };

    let body = format!(r#"{{"reason":"{reason}","away_ms":{within_ms}{resume}}}"#);
    out.extend_from_slice(&packet_header(PacketKind::Kick, body.len())?);
    out.extend_from_slice(body.as_bytes());
    Ok(())
}

/// Like [`AwayKind::StopAndResume`], with the code [`KickReason::RECHECK`] and without a delay.
///
/// # Errors
///
/// Same as [`encode_kick`].
pub fn encode_recheck(out: &mut Vec<u8>) -> Result<(), PacketError> {
    encode_reason(br#"{"away_ms":0,"code":"recheck","resume":true,"reason":"#, "prove the login again", out)
}

/// Like [`AwayKind::Stop`], with the code [`KickReason::RELOGIN`] and without a delay.
///
/// # Errors
///
/// Same as [`encode_kick`].
pub fn encode_relogin(out: &mut Vec<u8>) -> Result<(), PacketError> {
    encode_reason(br#"{"away_ms":0,"code":"relogin","reason":"#, "log in again", out)
}

/// The body of a kick packet that sends a client away.
#[derive(Debug, Clone, Copy, serde::Deserialize)]
pub(crate) struct Away {
    /// Upper bound of the delay before the reconnect.
    pub(crate) away_ms: u64,
    /// Whether the client resumes its session.
    #[serde(default)]
    pub(crate) resume: bool,
}

impl Away {
    /// `None` for a normal kick.
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        serde_json::from_slice(body).ok()
    }
}

/// Upper bound of the delay before a reconnect, from the body of a kick packet; `None` for a normal kick.
#[must_use]
pub fn parse_away(body: &[u8]) -> Option<u64> {
    Away::parse(body).map(|away| away.away_ms)
}

/// Appends a kick packet with the body `{"reason":"..."}` in ASCII, which all clients can read. A reason
/// longer than [`KICK_REASON_LEN_MAX`] bytes is truncated at a character boundary.
///
/// # Errors
///
/// [`PacketError`] if the packet would be too long, which the truncation rules out. `out` is then unchanged.
pub fn encode_kick(reason: &str, out: &mut Vec<u8>) -> Result<(), PacketError> {
    encode_reason(b"{\"reason\":", reason, out)
}

/// Appends a kick packet with a machine-readable code: `{"code":"...","reason":"..."}`. The code must not
/// need escaping in JSON.
///
/// # Errors
///
/// Same as [`encode_kick`].
pub fn encode_kick_code(code: &str, reason: &str, out: &mut Vec<u8>) -> Result<(), PacketError> {
    encode_reason(format!("{{\"code\":\"{code}\",\"reason\":").as_bytes(), reason, out)
}

fn encode_reason(start: &[u8], reason: &str, out: &mut Vec<u8>) -> Result<(), PacketError> {
    let mut body = Vec::with_capacity(start.len() + reason.len().min(KICK_REASON_LEN_MAX) + 3);
    body.extend_from_slice(start);
    push_ascii_json_string(cut(reason), &mut body);
    body.push(b'}');
    let header = packet_header(PacketKind::Kick, body.len())?;
    out.reserve(PACKET_HEADER_LEN + body.len());
    out.extend_from_slice(&header);
    out.extend_from_slice(&body);
    Ok(())
}

/// Decodes the body of a kick packet: JSON with a reason, any other text, or nothing. Never fails, because
/// the connection ends anyway.
#[must_use]
pub fn parse_kick(body: &[u8]) -> KickReason {
    let text = match fold_cesu8(body) {
        Ok(text) => text,
        Err(_) => String::from_utf8_lossy(body),
    };
    match serde_json::from_str::<Value>(&text) {
        Ok(Value::Object(fields)) => KickReason::of_fields(&fields),
        Ok(Value::String(reason)) => KickReason::new(None, &reason),
        Ok(Value::Null) => KickReason::default(),
        Ok(_) | Err(_) => KickReason::new(None, &text),
    }
}

fn cut(reason: &str) -> &str {
    let len = reason.len().min(KICK_REASON_LEN_MAX);
    let fits = (0..=len).rev().find_map(|end| reason.get(..end));
    fits.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_kick_body_is_read() {
        for (body, expected) in [
            (&b""[..], ""),
            (br#"{"reason":"kick"}"#, "kick"),
            (br#"{"reason":null}"#, ""),
            (br#"{"reason":7}"#, "7"),
            (br#"{}"#, ""),
            (br#""plain""#, "plain"),
            (b"null", ""),
            (b"not JSON", "not JSON"),
            (b"bad \xFF byte", "bad \u{FFFD} byte"),
            (b"{\"reason\":\"\xED\xA0\xBD\xED\xB8\x80\"}", "😀"),
        ] {
            assert_eq!(parse_kick(body).as_str(), expected);
        }
    }

    #[test]
    fn reason_is_written_in_ascii_and_reads_the_same() {
        let mut out = Vec::new();
        encode_kick("é \"😀\"\n", &mut out).expect("it fits");
        assert!(out.is_ascii());
        assert_eq!(&*parse_kick(&out[PACKET_HEADER_LEN..]), "é \"😀\"\n");
    }

    #[test]
    fn kick_with_a_code_reads_as_its_reason() {
        let mut out = Vec::new();
        encode_kick_code("moved", "taken over", &mut out).expect("it fits");
        let body = &out[PACKET_HEADER_LEN..];
        assert_eq!(body, br#"{"code":"moved","reason":"taken over"}"#);
        assert_eq!(parse_kick(body), KickReason::new(Some(KickReason::MOVED), "taken over"));
    }

    #[test]
    fn kick_that_sends_a_client_away_is_a_normal_kick_for_other_clients() {
        let mut out = Vec::new();
        encode_away(AwayKind::Stop, 5_000, &mut out).expect("it fits");
        let body = &out[PACKET_HEADER_LEN..];
        assert_eq!(parse_away(body), Some(5_000));
        assert_eq!(parse_kick(body).as_str(), "the server is stopping");
        assert!(!Away::parse(body).expect("a valid packet").resume);
        let mut out = Vec::new();
        encode_away(AwayKind::StopAndResume, 3_000, &mut out).expect("it fits");
        let away = Away::parse(&out[PACKET_HEADER_LEN..]).expect("a valid packet");
        assert_eq!((away.away_ms, away.resume), (3_000, true));
        for kick in
            [&b""[..], br#"{"reason":"kick"}"#, br#"{"away_ms":"soon"}"#, br#"{"away_ms":-1}"#, b"5000"]
        {
            assert_eq!(parse_away(kick), None);
        }
    }

    #[test]
    fn long_reason_is_cut_between_characters() {
        let reason = format!("a{}", "é".repeat(KICK_REASON_LEN_MAX));
        let mut out = Vec::new();
        encode_kick(&reason, &mut out).expect("it fits");
        let read = parse_kick(&out[PACKET_HEADER_LEN..]).into_string();
        assert_eq!(read.len(), KICK_REASON_LEN_MAX - 1);
        assert!(reason.starts_with(&read));
    }
}
