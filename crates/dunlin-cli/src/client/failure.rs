//! Failures of `client` and `bench`: as text, as JSON, and as exit codes.

use std::error::Error;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin_client::{
    Client, CloseReason, ConnectError, NotifyError, RequestError, State, StayEnd, Subscription,
    SubscriptionError, SyncError, Synced,
};
use dunlin_files::chain;
use serde_json::{Value, json};

use super::body::{BodyError, printable};

/// A failure with its message.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Failure {
    pub(super) kind: Kind,
    /// The server's error code: a number, or a string as in pitaya.
    code: Option<Value>,
    message: String,
    /// Details of the server's error.
    details: Option<Value>,
}

/// The kind of a failure, which determines the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Invalid input.
    Input,
    /// An error response from the server.
    Server,
    /// A timeout.
    Timeout,
    /// No connection.
    Connection,
}

impl Failure {
    fn new(kind: Kind, error: &(dyn Error + 'static), hint: &str) -> Self {
        Self { kind, code: None, message: chain(error) + hint, details: None }
    }

    pub(crate) fn input(message: impl Into<String>) -> Self {
        Self { kind: Kind::Input, code: None, message: message.into(), details: None }
    }

    pub(crate) fn body(error: &BodyError) -> Self {
        Self::new(Kind::Input, error, "")
    }

    pub(crate) fn connect(error: &ConnectError) -> Self {
        match error {
            ConnectError::Url(_) => Self::new(Kind::Input, error, "; use a URL such as ws://127.0.0.1:3250/"),
            ConnectError::Tcp { .. } => Self::new(Kind::Connection, error, "; is a server running there?"),
            ConnectError::Tls { source, .. } => Self::new(Kind::Connection, error, tls_hint(source)),
            // A TLS port responds to plain text with an alert, which is neither HTTP nor a packet.
            ConnectError::UpgradeHttp(_) | ConnectError::Protocol(_) => {
                Self::new(Kind::Connection, error, "; if the port uses TLS, connect with wss:// or tls://")
            }
            ConnectError::TimedOut { .. } => {
                Self::new(Kind::Timeout, error, "; check the URL's scheme and port, or increase --timeout")
            }
            error => Self::new(Kind::Connection, error, ""),
        }
    }

    pub(super) fn request(error: &RequestError) -> Self {
        match error {
            RequestError::Server(error) => Self {
                kind: Kind::Server,
                code: Some(error.code_word.clone().map_or_else(|| error.code.into(), Value::String)),
                message: error.message.clone(),
                details: error.details.clone(),
            },
            RequestError::TimedOut { .. } => Self::new(Kind::Timeout, error, ""),
            RequestError::TooLong(_) => Self::new(Kind::Input, error, ""),
            error => Self::new(Kind::Connection, error, ""),
        }
    }

    pub(super) fn notify(error: &NotifyError) -> Self {
        match error {
            NotifyError::TooLong(_) => Self::new(Kind::Input, error, ""),
            NotifyError::TimedOut { .. } => Self::new(Kind::Timeout, error, ""),
            error => Self::new(Kind::Connection, error, ""),
        }
    }

    pub(super) fn closed(reason: &CloseReason) -> Self {
        Self::new(Kind::Connection, reason, "")
    }

    pub(super) fn sync(error: &SyncError, client: &Client) -> Self {
        match (error, client.state()) {
            (SyncError::Request { route, source }, _) => Self::of_route(route, source),
            (_, State::Closed { reason }) => Self::closed(&reason),
            (error, _) => Self::new(Kind::Server, error, ""),
        }
    }

    /// The room has closed, and the last value that was shown may not be its result.
    pub(super) fn no_final_state() -> Self {
        Self::new(Kind::Server, &SyncError::Ended(StayEnd::Closed), "; its final state didn't arrive")
    }

    pub(super) fn subscription(error: &SubscriptionError, client: &Client) -> Self {
        match (error, client.state()) {
            (SubscriptionError::Name, _) => Self::new(Kind::Input, error, ""),
            (SubscriptionError::Request(source), _) => {
                let mut failure = Self::request(source);
                if source.server().is_some_and(|error| error.code == 404 && error.details.is_none()) {
                    failure.message += "; does the server have channels in this namespace?";
                }
                failure
            }
            (_, State::Closed { reason }) => Self::closed(&reason),
            (error, _) => Self::new(Kind::Server, error, ""),
        }
    }

    /// Timed out waiting for a channel's first response.
    pub(super) fn not_subscribed(channel: &Subscription, client: &Client, timeout: Duration) -> Self {
        let timed_out = || Self::request(&RequestError::TimedOut { timeout });
        channel.error().map_or_else(timed_out, |error| Self::subscription(&error, client))
    }

    /// Timed out waiting for a room's first value.
    pub(super) fn no_state(room: &Synced<Value>) -> Self {
        match room.error() {
            Some(SyncError::Request { route, source }) => Self::of_route(&route, &source),
            _ => Self::new(Kind::Timeout, &SyncError::NoValue, ""),
        }
    }

    /// A failure of the call that enters the room, or of the implicit `$sync` call.
    fn of_route(route: &str, error: &RequestError) -> Self {
        let mut failure = Self::request(error);
        let code = if route.ends_with(".$sync") { error.server().map(|error| error.code) } else { None };
        failure.message += match code {
            Some(404) => "; does the service have `#[synced]` parts?",
            Some(409) => "; the route must enter a room, and --room must be that room's key",
            _ => "",
        };
        failure
    }

    pub(super) fn too_few(count: u64, wanted: u64, what: &str) -> Self {
        let message = format!("timed out after receiving {count} of {wanted} {what}");
        Self { kind: Kind::Timeout, code: None, message, details: None }
    }

    pub(crate) const fn exit_code(&self) -> u8 {
        match self.kind {
            Kind::Input => 2,
            Kind::Server => 4,
            Kind::Timeout | Kind::Connection => 5,
        }
    }

    /// Formats the failure as one line, as text or JSON.
    pub(super) fn line(&self, is_json: bool) -> String {
        let Self { kind, code, message, details } = self;
        if is_json {
            let kind = match kind {
                Kind::Input => "input",
                Kind::Server => "server",
                Kind::Timeout => "timeout",
                Kind::Connection => "connection",
            };
            let error = json!({ "kind": kind, "code": code, "message": message, "details": details });
            return printable(&json!({ "error": error }).to_string());
        }

        let code = match code {
            Some(Value::String(word)) => format!("error {word}"),
            Some(number) => format!("error {number}"),
            None => "error".to_owned(),
        };
        let details = details.as_ref().map_or_else(String::new, |details| format!(" {details}"));
        printable(&format!("{code}: {message}{details}"))
    }

    /// Prints the failure, and returns its exit code.
    pub(crate) fn report(&self, is_json: bool, err: &mut impl Write) -> Result<ExitCode> {
        writeln!(err, "{}", self.line(is_json)).context("cannot write to standard error")?;
        Ok(ExitCode::from(self.exit_code()))
    }
}

/// Advice for a failed TLS handshake.
fn tls_hint(error: &std::io::Error) -> &'static str {
    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(_)) => "; to trust a private CA, use --tls-authority",
        // A plain port closes the connection, or responds with something other than TLS.
        None | Some(rustls::Error::InvalidMessage(_)) => {
            "; if the port does not use TLS, connect with ws:// or tcp://"
        }
        Some(_) => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_response_is_printed_with_code_and_details() {
        let details = Some(json!({ "field": "name" }));
        let message = "no name".to_owned();
        let failure = Failure { kind: Kind::Server, code: Some(json!(400)), message, details };
        assert_eq!(failure.line(false), "error 400: no name {\"field\":\"name\"}");
        let json: Value = serde_json::from_str(&failure.line(true)).unwrap();
        assert_eq!((&json["error"]["code"], &json["error"]["kind"]), (&json!(400), &json!("server")));
        assert_eq!(failure.exit_code(), 4);
    }

    #[test]
    fn an_error_response_cannot_act_on_the_terminal() {
        let (code, message) = (Some(json!("ROOM-001\u{1b}")), "\u{1b}[2J".to_owned());
        let failure = Failure { kind: Kind::Server, code, message, details: None };
        assert_eq!(failure.line(false), "error ROOM-001\\u001b: \\u001b[2J");
    }
}
