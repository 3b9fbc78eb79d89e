//! The HTTP/1.1 upgrade to WebSocket for both sides, with `httparse`.
//!
//! Server: `request.rs` parses and checks the request; [`encode_accept`] and [`encode_rejection`] respond.
//! Client: [`encode_request`] writes the request; `response.rs` parses and checks the response.

pub(super) mod request;
pub(super) mod response;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The suffix that RFC 6455 appends to the key before hashing it for `Sec-WebSocket-Accept`.
const ACCEPT_GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The value of `Sec-WebSocket-Accept` for a `Sec-WebSocket-Key`.
#[must_use]
pub(crate) fn accept_key(key: &str) -> String {
    let mut sha1 = sha1_smol::Sha1::new();
    sha1.update(key.as_bytes());
    sha1.update(ACCEPT_GUID);
    STANDARD.encode(sha1.digest().bytes())
}

/// A `Sec-WebSocket-Key` of 16 random bytes, which the caller has to generate for each connection.
#[must_use]
pub fn websocket_key(nonce: [u8; 16]) -> String {
    STANDARD.encode(nonce)
}

/// Appends the 101 response that accepts an upgrade with this key.
pub fn encode_accept(key: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(
        b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ",
    );
    out.extend_from_slice(accept_key(key).as_bytes());
    out.extend_from_slice(b"\r\n\r\n");
}

/// Appends a complete response that rejects a request, with `reason` as its plain-text body. The caller must
/// then close the connection.
///
/// A 405 response contains the allowed method, and a 426 response the protocol and its version.
pub fn encode_rejection(status: u16, reason: &str, out: &mut Vec<u8>) {
    let phrase = status_phrase(status);
    let extra = match status {
        405 => "Allow: GET\r\n",
        426 => "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n",
        _ => "",
    };
    // The Upgrade header of a 426 response has to be listed in Connection.
    let connection = if status == 426 { "Upgrade, close" } else { "close" };
    let head = format!(
        "HTTP/1.1 {status} {phrase}\r\nConnection: {connection}\r\n{extra}Content-Type: text/plain; charset=utf-8\r\n\
         Content-Length: {len}\r\n\r\n{reason}",
        len = reason.len(),
    );
    out.extend_from_slice(head.as_bytes());
}

const fn status_phrase(status: u16) -> &'static str {
    match status {
        400 => "Bad Request",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        426 => "Upgrade Required",
        429 => "Too Many Requests",
        431 => "Request Header Fields Too Large",
        500 => "Internal Server Error",
        503 => "Service Unavailable",
        505 => "HTTP Version Not Supported",
        _ => "Refused",
    }
}

/// A client's upgrade request.
#[derive(Debug, Clone, Copy)]
pub struct UpgradeRequest<'a> {
    /// `Host` header: name or address, with the port unless it is the default of the scheme.
    pub host: &'a str,
    /// Path and query, starting with `/`.
    pub path: &'a str,
    /// Value of [`websocket_key`].
    pub key: &'a str,
    /// `Origin` header, which only browsers have to send.
    pub origin: Option<&'a str>,
    /// Additional headers, such as `Authorization`.
    pub headers: &'a [(&'a str, &'a str)],
}

/// Why an upgrade request cannot be encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeRequestError {
    /// The path does not start with `/`, or contains a space, a control or a non-ASCII character.
    #[error("invalid path {path:?}")]
    Path {
        /// The path.
        path: String,
    },
    /// The header name is invalid, or reserved for the upgrade.
    #[error("invalid or reserved header name {name:?}")]
    HeaderName {
        /// The header name.
        name: String,
    },
    /// The value contains a control character.
    #[error("control character in the value of header {name:?}")]
    HeaderValue {
        /// The header name.
        name: String,
    },
}

/// Appends an upgrade request.
///
/// # Errors
///
/// [`UpgradeRequestError`] if a part of the request is invalid. `out` is then unchanged.
pub fn encode_request(request: &UpgradeRequest<'_>, out: &mut Vec<u8>) -> Result<(), UpgradeRequestError> {
    let UpgradeRequest { host, path, key, origin, headers } = *request;
    let is_path = path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_path {
        return Err(UpgradeRequestError::Path { path: path.to_owned() });
    }

    let ours = [("Host", host), ("Sec-WebSocket-Key", key)];
    let origin = origin.map(|origin| ("Origin", origin));
    for (name, value) in ours.iter().chain(origin.iter()).chain(headers) {
        if value.chars().any(char::is_control) {
            return Err(UpgradeRequestError::HeaderValue { name: (*name).to_owned() });
        }
    }
    for (name, _) in headers {
        if !is_free_header_name(name) {
            return Err(UpgradeRequestError::HeaderName { name: (*name).to_owned() });
        }
    }

    let mut head = format!(
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
         Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n"
    );
    for (name, value) in origin.iter().chain(headers) {
        head.extend([name, ": ", value, "\r\n"]);
    }
    head.push_str("\r\n");
    out.extend_from_slice(head.as_bytes());
    Ok(())
}

/// Whether a caller may add this header: the name must be valid, and must not affect the upgrade or announce
/// a body.
fn is_free_header_name(name: &str) -> bool {
    const OURS: [&str; 7] =
        ["host", "upgrade", "connection", "origin", "content-length", "transfer-encoding", "expect"];
    let is_token = !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte));
    let is_ours = OURS.iter().any(|ours| name.eq_ignore_ascii_case(ours));
    let is_websocket = name.to_ascii_lowercase().starts_with("sec-websocket-");
    is_token && !is_ours && !is_websocket
}

/// Whether a comma-separated list contains `token`, ignoring case.
fn has_token(list: &[u8], token: &[u8]) -> bool {
    list.split(|&byte| byte == b',').any(|item| item.trim_ascii().eq_ignore_ascii_case(token))
}
