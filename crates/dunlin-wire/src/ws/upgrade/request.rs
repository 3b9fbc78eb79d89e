//! Server-side parsing and validation of an upgrade request.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

use super::super::limits::{HEAD_LEN_MAX, HEADER_COUNT_MAX};
use super::has_token;

/// Lenient about the last character, since the key is only hashed.
const KEY_BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// Length of 16 bytes in base64.
const KEY_LEN: usize = 24;

/// The parts of a request head that matter for an upgrade or a page, borrowed from the input.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestHead<'a> {
    /// `GET` for an upgrade.
    pub method: &'a str,
    /// Path and query as received.
    pub path: &'a str,
    /// Whether the version is HTTP/1.1 instead of 1.0.
    pub is_http_1_1: bool,
    /// The `Host` header.
    pub host: Option<&'a str>,
    /// The `Origin` header. Browsers always send it with an upgrade, other clients rarely.
    pub origin: Option<&'a str>,
    /// Whether `Upgrade` contains `websocket` and `Connection` contains `upgrade`.
    pub is_upgrade: bool,
    /// The `Sec-WebSocket-Key` header.
    pub websocket_key: Option<&'a str>,
    /// The `Sec-WebSocket-Version` header.
    pub websocket_version: Option<&'a str>,
    /// The `User-Agent` header, for logs.
    pub user_agent: Option<&'a str>,
    /// Whether a body follows (`Content-Length` other than 0, or `Transfer-Encoding`).
    pub has_body: bool,
}

/// Why an HTTP request or response is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HttpError {
    /// The input is not valid HTTP/1.
    #[error("malformed HTTP head")]
    Malformed(#[source] httparse::Error),
    /// The head is longer than [`HEAD_LEN_MAX`].
    #[error("HTTP head exceeds {HEAD_LEN_MAX} bytes")]
    HeadTooLong,
    /// The head has more headers than [`HEADER_COUNT_MAX`].
    #[error("HTTP head has more than {HEADER_COUNT_MAX} headers")]
    TooManyHeaders,
    /// A single-valued header is repeated, so two parsers could interpret the request differently.
    #[error("repeated HTTP header {name}")]
    HeaderRepeated {
        /// The header name.
        name: &'static str,
    },
    /// The value of an important header is not UTF-8.
    #[error("HTTP header {name} is not UTF-8")]
    HeaderNotText {
        /// The header name.
        name: &'static str,
    },
}

impl HttpError {
    /// The HTTP status to respond with: 431 if a limit was exceeded, otherwise 400.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::HeadTooLong | Self::TooManyHeaders => 431,
            _ => 400,
        }
    }

    pub(super) fn from_parser(error: httparse::Error) -> Self {
        match error {
            httparse::Error::TooManyHeaders => Self::TooManyHeaders,
            error => Self::Malformed(error),
        }
    }
}

/// Why a request is not a valid upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeError {
    /// The method is not GET.
    #[error("WebSocket upgrade requires the method GET")]
    MethodNotGet,
    /// The version is HTTP/1.0, which has no upgrades.
    #[error("WebSocket upgrade requires HTTP/1.1")]
    HttpTooOld,
    /// The request is not an upgrade to WebSocket.
    #[error("this address accepts only WebSocket connections")]
    NotAnUpgrade,
    /// The WebSocket version is not 13, the only one in use.
    #[error("unsupported WebSocket version: only 13 is supported")]
    VersionUnsupported,
    /// The key is missing, or is not 16 bytes in base64.
    #[error("missing or malformed Sec-WebSocket-Key header")]
    KeyInvalid,
    /// The `Host` header is missing, which HTTP/1.1 requires.
    #[error("missing Host header")]
    HostMissing,
    /// The request has a body, whose bytes would be decoded as frames.
    #[error("WebSocket upgrade must not have a body")]
    HasBody,
}

impl UpgradeError {
    /// The HTTP status to pass to [`encode_rejection`](super::encode_rejection).
    #[must_use]
    pub const fn status(self) -> u16 {
        match self {
            Self::MethodNotGet => 405,
            Self::NotAnUpgrade | Self::VersionUnsupported => 426,
            Self::HttpTooOld => 505,
            Self::KeyInvalid | Self::HostMissing | Self::HasBody => 400,
        }
    }
}

/// Parses a request head, and returns it with its length, or `None` if it is incomplete. The bytes after it
/// belong to the next protocol.
///
/// A caller need not buffer more than [`HEAD_LEN_MAX`] bytes, since a longer head is an error.
///
/// # Errors
///
/// [`HttpError`] if the head is invalid or exceeds a limit.
pub fn parse_request(bytes: &[u8]) -> Result<Option<(RequestHead<'_>, usize)>, HttpError> {
    let mut headers = [httparse::EMPTY_HEADER; HEADER_COUNT_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let len = match request.parse(bytes).map_err(HttpError::from_parser)? {
        httparse::Status::Complete(len) if len <= HEAD_LEN_MAX => len,
        httparse::Status::Partial if bytes.len() < HEAD_LEN_MAX => return Ok(None),
        _ => return Err(HttpError::HeadTooLong),
    };

    let mut head = RequestHead {
        method: request.method.unwrap_or_default(),
        path: request.path.unwrap_or_default(),
        is_http_1_1: request.version == Some(1),
        host: None,
        origin: None,
        is_upgrade: false,
        websocket_key: None,
        websocket_version: None,
        user_agent: None,
        has_body: false,
    };

    let mut names_websocket = false;
    let mut names_upgrade = false;
    for header in &*request.headers {
        match KnownHeader::of(header.name) {
            Some(KnownHeader::Host) => set_once(&mut head.host, "Host", header.value)?,
            Some(KnownHeader::Origin) => set_once(&mut head.origin, "Origin", header.value)?,
            Some(KnownHeader::Key) => set_once(&mut head.websocket_key, "Sec-WebSocket-Key", header.value)?,
            Some(KnownHeader::Version) => {
                set_once(&mut head.websocket_version, "Sec-WebSocket-Version", header.value)?;
            }
            Some(KnownHeader::UserAgent) => head.user_agent = std::str::from_utf8(header.value).ok(),
            Some(KnownHeader::Upgrade) => names_websocket |= has_token(header.value, b"websocket"),
            Some(KnownHeader::Connection) => names_upgrade |= has_token(header.value, b"upgrade"),
            Some(KnownHeader::ContentLength) => head.has_body |= header.value.trim_ascii() != b"0",
            Some(KnownHeader::TransferEncoding) => head.has_body = true,
            None => {}
        }
    }

    head.is_upgrade = names_websocket && names_upgrade;
    Ok(Some((head, len)))
}

/// The values of the headers with these names, in a head that [`parse_request`] has accepted. The values of a
/// repeated header are joined.
#[must_use]
pub fn header_values(head: &[u8], names: &[String]) -> BTreeMap<String, String> {
    let mut headers = [httparse::EMPTY_HEADER; HEADER_COUNT_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let mut values: BTreeMap<String, String> = BTreeMap::new();
    if request.parse(head).is_err() {
        return values;
    }

    for header in &*request.headers {
        let Some(name) = names.iter().find(|name| name.eq_ignore_ascii_case(header.name)) else { continue };
        let value = String::from_utf8_lossy(header.value);
        match values.entry(name.to_ascii_lowercase()) {
            Entry::Vacant(entry) => drop(entry.insert(value.into_owned())),
            Entry::Occupied(mut entry) => {
                // Cookies (RFC 6265) use a different separator than other header values (RFC 9110).
                let separator = if entry.key() == "cookie" { "; " } else { ", " };
                entry.get_mut().extend([separator, &value]);
            }
        }
    }
    values
}

#[derive(Debug, Clone, Copy)]
enum KnownHeader {
    Host,
    Origin,
    Key,
    Version,
    UserAgent,
    Upgrade,
    Connection,
    ContentLength,
    TransferEncoding,
}

impl KnownHeader {
    fn of(name: &str) -> Option<Self> {
        const NAMES: [(&str, KnownHeader); 9] = [
            ("host", KnownHeader::Host),
            ("origin", KnownHeader::Origin),
            ("sec-websocket-key", KnownHeader::Key),
            ("sec-websocket-version", KnownHeader::Version),
            ("user-agent", KnownHeader::UserAgent),
            ("upgrade", KnownHeader::Upgrade),
            ("connection", KnownHeader::Connection),
            ("content-length", KnownHeader::ContentLength),
            ("transfer-encoding", KnownHeader::TransferEncoding),
        ];
        NAMES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|&(_, header)| header)
    }
}

fn set_once<'a>(slot: &mut Option<&'a str>, name: &'static str, value: &'a [u8]) -> Result<(), HttpError> {
    let value = std::str::from_utf8(value).map_err(|_| HttpError::HeaderNotText { name })?;
    match slot.replace(value.trim()) {
        None => Ok(()),
        Some(_) => Err(HttpError::HeaderRepeated { name }),
    }
}

impl RequestHead<'_> {
    /// The path without the query.
    #[must_use]
    pub fn path_only(&self) -> &str {
        self.path.split_once('?').map_or(self.path, |(path, _)| path)
    }

    /// Checks whether this is an upgrade to WebSocket version 13. The Origin is checked separately, by an
    /// [`OriginPolicy`](super::super::OriginPolicy).
    ///
    /// # Errors
    ///
    /// [`UpgradeError`], which provides the [`status`](UpgradeError::status) and text for the error response.
    pub fn check_upgrade(&self) -> Result<(), UpgradeError> {
        if self.method != "GET" {
            return Err(UpgradeError::MethodNotGet);
        }
        if !self.is_http_1_1 {
            return Err(UpgradeError::HttpTooOld);
        }

        if !self.is_upgrade {
            return Err(UpgradeError::NotAnUpgrade);
        }
        if self.host.is_none_or(str::is_empty) {
            return Err(UpgradeError::HostMissing);
        }

        if self.websocket_version != Some("13") {
            return Err(UpgradeError::VersionUnsupported);
        }
        if !self.websocket_key.is_some_and(is_key) {
            return Err(UpgradeError::KeyInvalid);
        }
        if self.has_body {
            return Err(UpgradeError::HasBody);
        }
        Ok(())
    }
}

fn is_key(key: &str) -> bool {
    key.len() == KEY_LEN && KEY_BASE64.decode(key).is_ok_and(|bytes| bytes.len() == 16)
}
