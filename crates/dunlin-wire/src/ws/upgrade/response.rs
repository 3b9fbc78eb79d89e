//! Client-side parsing and validation of an upgrade response.

use super::super::limits::{HEAD_LEN_MAX, HEADER_COUNT_MAX};
use super::request::HttpError;
use super::{accept_key, has_token};

/// The parts of a response head that matter for an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResponseHead<'a> {
    /// 101 if the server accepts the upgrade.
    pub status: u16,
    /// Reason phrase of the status.
    pub reason: &'a str,
    /// Whether `Upgrade` contains `websocket` and `Connection` contains `upgrade`.
    pub is_upgrade: bool,
    /// The `Sec-WebSocket-Accept` header.
    pub websocket_accept: Option<&'a [u8]>,
    /// Whether the server selected an extension or a subprotocol.
    pub has_choice: bool,
}

/// Why a response does not accept the upgrade.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResponseError {
    /// The status is not 101: a rejection, a redirect, or a page from a server without WebSocket support.
    #[error("server responded with {status} {reason:?}")]
    Rejected {
        /// The status.
        status: u16,
        /// Reason phrase of the status.
        reason: String,
    },
    /// The status is 101, but `Upgrade` or `Connection` is missing or names another protocol.
    #[error("server switched to a protocol other than WebSocket")]
    NotAnUpgrade,
    /// The status is 101, but `Sec-WebSocket-Accept` does not match the key, so the server has not processed
    /// the request.
    #[error("Sec-WebSocket-Accept does not match the key")]
    AcceptMismatch,
    /// The server selected an extension or a subprotocol that the client has not offered.
    #[error("server selected an extension or subprotocol that was not offered")]
    UnofferedChoice,
}

/// Parses a response head, and returns it with its length, or `None` if it is incomplete. WebSocket frames
/// follow it.
///
/// A caller need not buffer more than [`HEAD_LEN_MAX`] bytes, since a longer head is an error.
///
/// # Errors
///
/// [`HttpError`] if the head is invalid or exceeds a limit.
pub fn parse_response(bytes: &[u8]) -> Result<Option<(ResponseHead<'_>, usize)>, HttpError> {
    let mut headers = [httparse::EMPTY_HEADER; HEADER_COUNT_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let len = match response.parse(bytes).map_err(HttpError::from_parser)? {
        httparse::Status::Complete(len) if len <= HEAD_LEN_MAX => len,
        httparse::Status::Partial if bytes.len() < HEAD_LEN_MAX => return Ok(None),
        _ => return Err(HttpError::HeadTooLong),
    };

    let mut names_websocket = false;
    let mut names_upgrade = false;
    let mut head = ResponseHead {
        status: response.code.unwrap_or_default(),
        reason: response.reason.unwrap_or_default(),
        is_upgrade: false,
        websocket_accept: None,
        has_choice: false,
    };

    for header in &*response.headers {
        let is = |name: &str| header.name.eq_ignore_ascii_case(name);
        if is("upgrade") {
            names_websocket |= has_token(header.value, b"websocket");
        } else if is("connection") {
            names_upgrade |= has_token(header.value, b"upgrade");
        } else if is("sec-websocket-accept") {
            if head.websocket_accept.replace(header.value.trim_ascii()).is_some() {
                return Err(HttpError::HeaderRepeated { name: "Sec-WebSocket-Accept" });
            }
        } else if is("sec-websocket-extensions") || is("sec-websocket-protocol") {
            head.has_choice |= !header.value.trim_ascii().is_empty();
        }
    }

    head.is_upgrade = names_websocket && names_upgrade;
    Ok(Some((head, len)))
}

impl ResponseHead<'_> {
    /// Checks whether the server accepted the upgrade requested with `key`.
    ///
    /// # Errors
    ///
    /// [`ResponseError`] if the server did not accept it.
    pub fn check_response(&self, key: &str) -> Result<(), ResponseError> {
        if self.status != 101 {
            return Err(ResponseError::Rejected { status: self.status, reason: self.reason.to_owned() });
        }
        if !self.is_upgrade {
            return Err(ResponseError::NotAnUpgrade);
        }
        if self.websocket_accept != Some(accept_key(key).as_bytes()) {
            return Err(ResponseError::AcceptMismatch);
        }
        if self.has_choice {
            return Err(ResponseError::UnofferedChoice);
        }
        Ok(())
    }
}
