//! Client events and their timeline entries. Pure.

use std::fmt::Write as _;

use serde::Serialize;

/// Maximum length of a body that is kept for the page, in bytes.
const TEXT_LEN_MAX: usize = 4096;

/// The session that a client ends up with after a reconnect, ordered from best to worst.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Return {
    Resumed,
    Gap {
        lost: u64,
    },
    /// The reason comes from the gate, if the client tried to resume.
    New {
        reason: Option<&'static str>,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Event {
    /// The first session has begun.
    Connected,
    Returned {
        with: Return,
        away_ms: u64,
    },
    /// The server is stopping and has asked the client to reconnect.
    SentAway,
    Disconnected,
    /// The client was kicked or rejected, or has left. The text is a verb phrase, such as `left`.
    Closed(String),
    /// A node ended one of the client's sessions for this reason.
    SessionEnded(String),
    Sent {
        route: String,
        body: String,
        is_request: bool,
    },
    Response {
        route: String,
        body: String,
        is_error: bool,
        took_ms: u64,
    },
    Push {
        route: String,
        body: String,
    },
    /// A request failed. If `has_response` is set, there is also an [`Event::Response`].
    Failed {
        route: String,
        cause: String,
        has_response: bool,
    },
    /// The client resubscribed to a channel.
    Resubscribed {
        channel: String,
        is_recovered: bool,
    },
    /// One of the client's rooms was lost, or ended with its node.
    RoomLost,
}

/// A timeline entry.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Line {
    pub(crate) kind: &'static str,
    pub(crate) route: String,
    pub(crate) text: String,
    pub(crate) took_ms: Option<u64>,
}

impl Event {
    /// Returns the timeline entry, unless another event provides one for the same packet.
    pub(crate) fn into_line(self) -> Option<Line> {
        let line = |kind, route, text| Line { kind, route, text, took_ms: None };
        let state = |text: &str| line("connection", String::new(), text.to_owned());

        Some(match self {
            Self::Connected => state("connected"),
            Self::Returned { with: Return::Resumed, .. } => state("resumed its session"),
            Self::Returned { with: Return::Gap { lost }, .. } => {
                state(&format!("resumed its session with a gap; pushes lost: {lost}"))
            }
            Self::Returned { with: Return::New { reason: None }, .. } => state("began a new session"),
            Self::Returned { with: Return::New { reason: Some(reason) }, .. } => {
                state(&format!("began a new session ({reason})"))
            }
            Self::SentAway => state("was asked to reconnect, because its node is stopping"),
            Self::Disconnected => state("lost its connection"),
            Self::Closed(text) => state(&text),
            Self::SessionEnded(reason) => state(&format!("the gate ended a session: {reason}")),
            Self::Sent { route, body, is_request } => {
                line(if is_request { "request" } else { "notify" }, route, body)
            }
            Self::Response { route, body, is_error, took_ms } => Line {
                took_ms: Some(took_ms),
                ..line(if is_error { "error" } else { "response" }, route, body)
            },
            Self::Push { route, body } => line("push", route, body),
            Self::Failed { route, cause, has_response: false } => line("error", route, cause),
            Self::Failed { .. } | Self::Resubscribed { .. } | Self::RoomLost => return None,
        })
    }
}

/// Truncates a string.
pub(crate) fn cut(text: &str) -> String {
    if text.len() <= TEXT_LEN_MAX {
        return text.to_owned();
    }
    let start = (0..=TEXT_LEN_MAX).rev().find_map(|len| text.get(..len)).unwrap_or_default();
    format!("{start}… ({} bytes)", text.len())
}

/// Formats the start of a payload as text, falling back to hex.
pub(crate) fn shown(payload: &[u8]) -> String {
    let is_binary = |character: char| character.is_control() && !character.is_whitespace();
    if let Ok(text) = str::from_utf8(payload)
        && !text.contains(is_binary)
    {
        return cut(text);
    }
    payload.iter().take(TEXT_LEN_MAX / 16).fold(format!("{} bytes:", payload.len()), |mut text, byte| {
        // Writing to a string cannot fail.
        write!(text, " {byte:02x}").ok();
        text
    })
}
