//! Connection, request and notification errors.

mod protobuf;

use std::borrow::Cow;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::ws::{HttpError, ResponseError, UpgradeRequestError, WsError};
use dunlin_wire::{ClientError, EncodeError, ErrorBody, SendError};
use serde_json::Value;

use crate::limits::ERROR_TEXT_LEN_MAX;
use crate::rejection::is_temporary;
use crate::state::CloseReason;
use crate::url::UrlError;

/// An error from a caller-supplied callback.
pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a client failed to connect.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The address is invalid.
    #[error("invalid address")]
    Url(#[from] UrlError),
    /// The TCP connection failed: the name is unknown, the port is closed, or there is no network.
    #[error("cannot reach {host}:{port}")]
    Tcp {
        /// The server's host.
        host: String,
        /// The server's port.
        port: u16,
        /// The underlying OS error.
        #[source]
        source: io::Error,
    },
    /// The TLS settings are invalid.
    #[error("invalid TLS settings")]
    #[cfg(feature = "tls")]
    TlsConfig(#[source] rustls::Error),
    /// The address needs TLS, but the crate was built without the `tls` feature.
    #[error("built without TLS support")]
    TlsUnsupported,
    /// The host is not a valid name for a TLS certificate.
    #[error("host {host:?} is not a valid TLS server name")]
    TlsName {
        /// The server's host.
        host: String,
    },
    /// The TLS handshake failed, usually because the certificate is untrusted or issued for another name.
    #[error("TLS handshake with {host} failed")]
    Tls {
        /// The server's host.
        host: String,
        /// Cause, such as a rustls error.
        #[source]
        source: io::Error,
    },
    /// The upgrade request is invalid, for example because of a header.
    #[error("invalid WebSocket upgrade request")]
    UpgradeRequest(#[source] UpgradeRequestError),
    /// The response to the upgrade is not valid HTTP.
    #[error("malformed response to the WebSocket upgrade")]
    UpgradeHttp(#[source] HttpError),
    /// The server rejected the upgrade, or its response does not complete it.
    #[error("WebSocket upgrade failed")]
    Upgrade(#[source] ResponseError),
    /// The [`ClientBuilder::user_with`](crate::ClientBuilder::user_with) or
    /// [`ClientBuilder::header_with`](crate::ClientBuilder::header_with) callback failed.
    #[error("failed to obtain the credentials")]
    Credentials(#[source] BoxError),
    /// The handshake is too long for a packet.
    #[error("failed to encode the handshake")]
    Handshake(#[source] SendError),
    /// The server rejected the handshake.
    #[error("server rejected the handshake with code {code}{}", message_suffix(message))]
    Refused {
        /// The rejection code. Use [`ConnectError::is_retryable`] to check whether it is temporary.
        code: u16,
        /// The server's message.
        message: Option<String>,
    },
    /// The server kicked the client during the handshake.
    #[error("kicked by the server during the handshake: {reason}")]
    Kicked {
        /// The server's message.
        reason: String,
    },
    /// The server closed the WebSocket during the handshake.
    #[error("closed by the server during the handshake{}", close_suffix(*code, reason))]
    Closed {
        /// WebSocket close code, if the server sent one.
        code: Option<u16>,
        /// The server's message; may be empty.
        reason: String,
    },
    /// The connection ended during the handshake.
    #[error("connection ended during the handshake")]
    Lost(#[source] io::Error),
    /// The server violated the protocol.
    #[error("protocol violation by the server during the handshake")]
    Protocol(#[source] ProtocolFault),
    /// The connection attempt timed out.
    #[error("connection timed out after {timeout:?}")]
    TimedOut {
        /// The timeout, see [`ClientBuilder::connect_timeout`](crate::ClientBuilder::connect_timeout).
        timeout: Duration,
    },
}

/// Formats the server's close code and reason, if any, as an error message suffix.
pub(crate) fn close_suffix(code: Option<u16>, reason: &str) -> String {
    let code = code.map_or_else(String::new, |code| format!(" with code {code}"));
    if reason.is_empty() { code } else { format!("{code}: {reason}") }
}

fn message_suffix(message: &Option<String>) -> String {
    message.as_ref().map_or_else(String::new, |message| format!(": {message}"))
}

impl ConnectError {
    /// Whether a later attempt may succeed. dunlin's services guide lists the rejection codes.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::Tcp { .. }
            | Self::Lost(_)
            | Self::TimedOut { .. }
            | Self::Tls { .. }
            | Self::Credentials(_)
            | Self::Closed { .. }
            | Self::Protocol(_)
            | Self::UpgradeHttp(_) => true,
            Self::Refused { code, .. } => is_temporary(*code),
            // A page or redirect indicates a captive portal or a server under maintenance.
            Self::Upgrade(ResponseError::Rejected { status, .. }) => *status < 400 || is_temporary(*status),
            #[cfg(feature = "tls")]
            Self::TlsConfig(_) => false,
            Self::Url(_)
            | Self::TlsUnsupported
            | Self::TlsName { .. }
            | Self::UpgradeRequest(_)
            | Self::Upgrade(_)
            | Self::Handshake(_)
            | Self::Kicked { .. } => false,
        }
    }
}

/// A protocol violation by the server.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolFault {
    /// Invalid packet or message.
    #[error("invalid packet")]
    Packets(#[from] ClientError),
    /// Invalid WebSocket frame.
    #[error("invalid WebSocket frame")]
    WebSocket(#[from] WsError),
}

/// Why a request failed.
///
/// # Examples
///
/// ```
/// # async fn run(client: dunlin_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// match client.request::<_, u32>("Shop.buy", "sword").await {
///     Ok(coins) => println!("{coins} coins left"),
///     Err(error) if error.is_unsent() => println!("not sent, so it's safe to retry"),
///     Err(error) => match error.server() {
///         Some(response) => println!("the server responded with {}", response.code),
///         None => println!("the purchase may have happened: {error}"),
///     },
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The server responded with an error.
    #[error("server returned an error")]
    Server(#[source] ServerError),
    /// No response arrived within the timeout. The server may have processed the request.
    #[error("no response within {timeout:?}")]
    TimedOut {
        /// The request's timeout.
        timeout: Duration,
    },
    /// The connection ended before the response arrived. The server may have processed the request.
    #[error("connection lost before the response arrived")]
    Disconnected,
    /// The client is reconnecting. The request was not sent.
    #[error("not connected")]
    NotConnected,
    /// The client is closed. The request was not sent.
    #[error("client is closed")]
    Closed {
        /// Why the client closed.
        #[source]
        reason: CloseReason,
    },
    /// Too many requests are in flight. This one was not sent.
    #[error("too many requests in flight (limit {in_flight_max})")]
    TooManyInFlight {
        /// The limit, see [`ClientBuilder::in_flight_max`](crate::ClientBuilder::in_flight_max).
        in_flight_max: usize,
    },
    /// The request does not fit into a packet. It was not sent.
    #[error("request is too long")]
    TooLong(#[source] EncodeError),
    /// The request cannot be serialized to JSON. It was not sent.
    #[error("failed to serialize the request to JSON")]
    Serialize(#[source] serde_json::Error),
    /// The response does not have the expected type, or is not JSON.
    #[error("failed to deserialize the response to {route}")]
    Deserialize {
        /// The request's route.
        route: String,
        /// The deserialization error.
        #[source]
        source: serde_json::Error,
    },
    /// The client's [user has changed](crate#a-change-of-user). The server may have processed the request,
    /// but only as the previous user. A retry would run as the next one.
    #[doc(alias = "other_user")]
    #[error("user changed before the response arrived")]
    UserChanged,
}

impl RequestError {
    /// Whether the request definitely never reached the server, which makes it safe to retry.
    #[must_use]
    pub const fn is_unsent(&self) -> bool {
        match self {
            Self::NotConnected
            | Self::Closed { .. }
            | Self::TooManyInFlight { .. }
            | Self::TooLong(_)
            | Self::Serialize(_) => true,
            Self::Server(_)
            | Self::TimedOut { .. }
            | Self::Disconnected
            | Self::Deserialize { .. }
            | Self::UserChanged => false,
        }
    }

    /// Returns the server's error response, if any.
    #[must_use]
    pub const fn server(&self) -> Option<&ServerError> {
        match self {
            Self::Server(error) => Some(error),
            _ => None,
        }
    }

    pub(crate) fn from_send(error: SendError) -> Self {
        match error {
            SendError::TooManyInFlight { in_flight_max } => Self::TooManyInFlight { in_flight_max },
            SendError::Encode { source } => Self::TooLong(source),
            _ => Self::NotConnected,
        }
    }
}

/// Why a notification was not sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotifyError {
    /// The client is reconnecting.
    #[error("not connected")]
    NotConnected,
    /// The client is closed.
    #[error("client is closed")]
    Closed {
        /// Why the client closed.
        #[source]
        reason: CloseReason,
    },
    /// The send queue stayed full for the default request timeout because the server isn't reading.
    #[error("nothing was written to the connection for {timeout:?}")]
    TimedOut {
        /// The timeout, see [`ClientBuilder::request_timeout`](crate::ClientBuilder::request_timeout).
        timeout: Duration,
    },
    /// The notification does not fit into a packet.
    #[error("notification is too long")]
    TooLong(#[source] EncodeError),
    /// The notification cannot be serialized to JSON.
    #[error("failed to serialize the notification to JSON")]
    Serialize(#[source] serde_json::Error),
}

/// An error response from the server.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message} (code {})", self.shown_code())]
#[non_exhaustive]
pub struct ServerError {
    /// The numeric code, such as 404 for an unknown route. 0 if the code is missing or not numeric.
    pub code: u32,
    /// A non-numeric code such as `ROOM-001`, as used by pitaya applications.
    pub code_word: Option<String>,
    /// Human-readable text.
    pub message: String,
    /// Machine-readable details.
    pub details: Option<Value>,
    /// The raw response body.
    pub body: Bytes,
}

impl ServerError {
    /// The code as a string, whether or not it is numeric.
    #[must_use]
    pub fn shown_code(&self) -> Cow<'_, str> {
        match &self.code_word {
            Some(word) => Cow::Borrowed(word),
            None => Cow::Owned(self.code.to_string()),
        }
    }

    /// Whether no node has the capacity to open or load a room right now: code 529 with the reason
    /// `node_full`. See [`Client::retry_while_full`](crate::Client::retry_while_full).
    #[must_use]
    pub fn is_node_full(&self) -> bool {
        self.code == 529 && self.details.as_ref().is_some_and(|details| details["reason"] == "node_full")
    }

    /// Parses the error body of dunlin (`code`, `message`, `details`) or pitaya (`"PIT-404"`, `msg`,
    /// `metadata`), as JSON or protobuf. Any other body becomes the message.
    pub(crate) fn parse(body: ErrorBody) -> Self {
        let body = Bytes::from(body.payload);
        let fields = serde_json::from_slice(&body).ok().or_else(|| protobuf::read_error(&body));
        let Some(mut fields) = fields else {
            let text = String::from_utf8_lossy(&body);
            let message = text.chars().take(ERROR_TEXT_LEN_MAX).collect();
            return Self { code: 0, code_word: None, message, details: None, body };
        };

        let (code, code_word) = fields.remove("code").map_or((0, None), read_code);
        let mut take = |names: [&str; 2]| names.into_iter().find_map(|name| fields.remove(name));
        let message = match take(["message", "msg"]) {
            Some(Value::String(message)) => message,
            _ => String::new(),
        };
        let details = match take(["details", "metadata"]) {
            Some(Value::Null) => None,
            details => details,
        };
        Self { code, code_word, message, details, body }
    }
}

/// Parses a numeric or string code. Numbers may be written as `404`, `"404"` or `"PIT-404"`.
fn read_code(code: Value) -> (u32, Option<String>) {
    match code {
        Value::String(text) => match text.strip_prefix("PIT-").unwrap_or(&text).parse() {
            Ok(number) => (number, None),
            Err(_) => (0, Some(text)),
        },
        code => (code.as_u64().and_then(|code| u32::try_from(code).ok()).unwrap_or(0), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(body: &str) -> (u32, String, Option<Value>) {
        let error = ServerError::parse(ErrorBody { payload: body.as_bytes().to_vec() });
        assert_eq!(error.body, body);
        (error.code, error.message, error.details)
    }

    #[test]
    fn error_bodies_of_dunlin_and_pitaya_are_read() {
        let details = serde_json::json!({"field": "name"});
        let ours = r#"{"code":400,"details":{"field":"name"},"message":"no name"}"#;
        assert_eq!(parse(ours), (400, "no name".to_owned(), Some(details)));
        let pitaya = r#"{"code":"PIT-404","msg":"no route","metadata":null}"#;
        assert_eq!(parse(pitaya), (404, "no route".to_owned(), None));
    }

    #[test]
    fn protobuf_errors_are_read_unless_they_are_truncated() {
        let body = "\n\x03409\x12\x04full\x1a\x06\n\x01a\x12\x01b";
        assert_eq!(parse(body), (409, "full".to_owned(), Some(serde_json::json!({ "a": "b" }))));
        assert_eq!(parse("\n\x07PIT-404"), (404, String::new(), None));
        assert_eq!(parse("\n\x03409\x12\x04fu").0, 0);
    }

    #[test]
    fn code_that_is_a_word_is_kept() {
        let error = |body: &str| ServerError::parse(ErrorBody { payload: body.as_bytes().to_vec() });
        let full = error(r#"{"code":"ROOM-001","msg":"room is full"}"#);
        assert_eq!((full.code, full.code_word.as_deref()), (0, Some("ROOM-001")));
        assert_eq!(full.to_string(), "room is full (code ROOM-001)");
        let missing = error(r#"{"code":"PIT-404","msg":"no route"}"#);
        assert_eq!(
            (missing.code_word.as_deref(), missing.to_string().as_str()),
            (None, "no route (code 404)")
        );
    }

    #[test]
    fn close_message_contains_only_what_the_server_sent() {
        let message =
            |code, reason: &str| CloseReason::ByServer { code, reason: reason.to_owned() }.to_string();
        assert_eq!(message(None, ""), "closed by the server");
        assert_eq!(message(Some(1001), ""), "closed by the server with code 1001");
        assert_eq!(message(Some(1001), "restart"), "closed by the server with code 1001: restart");
    }

    #[test]
    fn error_body_of_any_other_form_becomes_the_message() {
        assert_eq!(parse("plain"), (0, "plain".to_owned(), None));
        assert_eq!(parse("[1]"), (0, "[1]".to_owned(), None));
        assert_eq!(parse(""), (0, String::new(), None));
        assert_eq!(parse(r#"{"code":-1,"message":3}"#), (0, String::new(), None));
        assert_eq!(parse(r#"{"code":"none"}"#), (0, String::new(), None));
        assert_eq!(parse(&"é".repeat(1000)).1.chars().count(), ERROR_TEXT_LEN_MAX);
    }
}
