//! The closing handshake: status codes, the payload of Close frames, and the state of both sides.

use super::error::WsError;

/// The status codes that this project uses. RFC 6455, section 7.4.1, has more.
pub mod code {
    /// Normal closure.
    pub const NORMAL: u16 = 1000;
    /// The server is shutting down, or the browser is leaving the page.
    pub const GOING_AWAY: u16 = 1001;
    /// Protocol error.
    pub const PROTOCOL: u16 = 1002;
    /// No status code in the Close frame. Never sent.
    pub const NONE: u16 = 1005;
    /// The connection ended without a Close frame. Never sent.
    pub const ABNORMAL: u16 = 1006;
    /// Text that is not UTF-8.
    pub const INVALID_PAYLOAD: u16 = 1007;
    /// Policy violation: an application rule or a limit.
    pub const POLICY: u16 = 1008;
    /// Message too big.
    pub const TOO_BIG: u16 = 1009;
    /// Internal server error.
    pub const INTERNAL: u16 = 1011;
}

/// Whether a status code is allowed in a Close frame: 1000-1003, 1007-1014, and 3000-4999 for libraries and
/// applications.
#[must_use]
pub const fn is_sendable_code(code: u16) -> bool {
    matches!(code, 1000..=1003 | 1007..=1014 | 3000..=4999)
}

/// Payload of a Close frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloseFrame {
    /// A status code that satisfies [`is_sendable_code`].
    pub code: u16,
    /// Text from the peer, at most 123 bytes; may be empty.
    pub reason: String,
}

impl CloseFrame {
    /// Parses the payload of a Close frame. `None` if it is empty, since there is no status code then.
    pub(super) fn parse(payload: &[u8]) -> Result<Option<Self>, WsError> {
        let Some((code, reason)) = payload.split_first_chunk() else {
            return if payload.is_empty() { Ok(None) } else { Err(WsError::CloseLengthOne) };
        };
        let code = u16::from_be_bytes(*code);
        if !is_sendable_code(code) {
            return Err(WsError::CloseCodeInvalid { code });
        }
        let reason = std::str::from_utf8(reason).map_err(|_| WsError::CloseReasonNotUtf8)?;
        Ok(Some(Self { code, reason: reason.to_owned() }))
    }
}

/// State of the closing handshake.
///
/// Each side sends one Close frame and nothing after it. A side that receives one first echoes its status
/// code. After both frames the server closes the TCP connection, and the client waits for that with a
/// timeout.
///
/// ```
/// use dunlin_wire::ws::{CloseState, CloseStep, code};
///
/// let mut ours = CloseState::Open;
/// assert!(ours.send(), "the first Close is to be written");
/// assert!(!ours.send(), "and no second one");
/// assert_eq!(ours.receive(None), CloseStep::Finished);
///
/// let mut theirs = CloseState::Open;
/// assert_eq!(theirs.receive(None), CloseStep::Response { code: code::NONE });
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CloseState {
    /// No Close frame was sent or received.
    #[default]
    Open,
    /// A Close frame was sent. Nothing more may be sent, but data may still arrive.
    Sent,
    /// Both Close frames were exchanged.
    Finished,
}

/// What to do after receiving a Close frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseStep {
    /// Send a Close frame with this status code using [`encode_close`](super::encode_close), flush, and close
    /// the connection.
    Response {
        /// The peer's status code, or 1005 if it sent none.
        code: u16,
    },
    /// The peer has responded to this side's Close frame: close the connection.
    Finished,
}

impl CloseState {
    /// Begins the closing handshake. `true` if a Close frame has to be sent, `false` if one was already sent.
    #[must_use = "the result tells whether to send a Close frame"]
    pub const fn send(&mut self) -> bool {
        if matches!(self, Self::Open) {
            *self = Self::Sent;
            return true;
        }
        false
    }

    /// Records a Close frame from the peer.
    #[must_use = "the result tells whether to send a Close frame"]
    pub fn receive(&mut self, frame: Option<&CloseFrame>) -> CloseStep {
        let before = std::mem::replace(self, Self::Finished);
        match before {
            Self::Open => CloseStep::Response { code: frame.map_or(code::NONE, |frame| frame.code) },
            Self::Sent | Self::Finished => CloseStep::Finished,
        }
    }

    /// Whether data, Pings and Pongs may still be sent.
    #[must_use]
    pub const fn may_send(self) -> bool {
        matches!(self, Self::Open)
    }

    /// Whether both Close frames were exchanged.
    #[must_use]
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Finished)
    }
}
