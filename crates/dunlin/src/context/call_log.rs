//! Rate-limited log of failed calls: unknown routes, bad payloads, long waits, errors, panics and timeouts.
//!
//! Clients can trigger any number of these, so each kind logs at most once per second ([`LogLimit`]), and
//! client-supplied text is truncated and escaped. A server's own faults are told apart by route and cause
//! ([`ErrorLimit`]). Callers: `edge/agent/dispatch.rs`, `cluster/calls/remote_calls.rs`.

use dunlin_files::chain;
use dunlin_net::{ErrorLimit, LogLimit};
use dunlin_wire::RouteBytes;
use tracing::field::display;

use crate::error::Error;
use crate::serializer::DeserializeError;
use crate::service::CallKind;
use crate::session::Session;

/// Bytes of client-supplied text per line: enough for route names and serializer errors.
const TEXT_LEN_MAX: usize = 120;

#[derive(Debug, Default)]
pub(crate) struct CallLog {
    unknown_routes: LogLimit<1>,
    bad_payloads: LogLimit<1>,
    unreadable_inputs: LogLimit<1>,
    failed_notifies: LogLimit<1>,
    failed_requests: ErrorLimit,
    failed_handlers: ErrorLimit,
    outages: LogLimit<10>,
    panics: ErrorLimit,
    timeouts: ErrorLimit,
    expired: LogLimit<1>,
    late: LogLimit<10>,
    wrong_order_fields: LogLimit<60>,
}

/// A call that had to wait in a queue.
pub(crate) struct Waited<'a> {
    pub(crate) route: &'a str,
    /// The room's key, if known.
    pub(crate) room: Option<String>,
    pub(crate) ms: u32,
    pub(crate) who: Who,
}

/// The caller's session ID and uid.
pub(crate) type Who = (u64, Option<String>);

impl CallLog {
    #[cold]
    pub(crate) fn unknown_route(&self, route: RouteBytes<'_>, who: impl FnOnce() -> Who) {
        let Some(left_out) = self.unknown_routes.admit() else { return };
        let route = route_text(route);
        let (session, user) = who();
        let user = user.map(display);
        let hint = "run `gen check` before each release";
        tracing::info!(%route, session, user, hint, left_out, "a client called a route that no node serves");
    }

    /// The response is a plain 404, because the call may be a client's.
    #[cfg(feature = "cluster")]
    #[cold]
    pub(crate) fn internal_route_of_go_node(&self, route: &str) {
        let Some(left_out) = self.unknown_routes.admit() else { return };
        let hint = "s.RPC looks like a client's call unless the client is on a dunlin gate";
        tracing::warn!(%route, hint, left_out, "rejected a nano node's call to an internal route");
    }

    #[cold]
    pub(crate) fn wrong_order_field(&self, route: &str, field: &str) {
        let Some(left_out) = self.wrong_order_fields.admit() else { return };
        tracing::warn!(%route, field, left_out, "`RoomOrder::by_field` does not name the payload's room key");
    }

    /// Logs a prediction input that doesn't match its type.
    #[cold]
    pub(crate) fn unreadable_input(&self, error: &DeserializeError, member: &Session) {
        let Some(left_out) = self.unreadable_inputs.admit() else { return };
        let session = member.id().get();
        let user = member.uid().map(display);
        let error = printable(error.to_string().as_bytes());
        let hint = "look for `NaN` in the client";
        tracing::info!(session, user, %error, hint, left_out, "skipped an input that cannot be deserialized");
    }

    /// For requests, logs only server faults and bad payloads: other errors are ordinary responses.
    #[cold]
    pub(crate) fn failed(&self, route: &str, kind: CallKind, error: &Error, who: impl FnOnce() -> Who) {
        let is_bad_payload = error.code() == Error::BAD_REQUEST;
        let admitted = match kind {
            _ if is_bad_payload => self.bad_payloads.admit(),
            CallKind::Notify => self.failed_notifies.admit(),
            // `failed_handler` logs errors that have a cause.
            CallKind::Request if error.is_fault() && error.cause().is_none() => {
                self.failed_requests.admit(route, error.message())
            }
            CallKind::Request => return,
        };
        let Some(left_out) = admitted else { return };

        let (session, user) = who();
        let user = user.map(display);
        let code = error.code();
        let message = printable(error.message().as_bytes());
        match kind {
            _ if is_bad_payload => {
                let hint = "run `gen check` before each release";
                tracing::info!(
                    %route,
                    session,
                    user,
                    %message,
                    hint,
                    left_out,
                    "invalid payload for the route"
                );
            }
            CallKind::Notify => {
                tracing::info!(%route, session, user, code, %message, left_out, "a notification failed");
            }
            CallKind::Request => {
                tracing::info!(%route, session, user, code, %message, left_out, "a request failed");
            }
        }
    }

    /// Logs a handler's error with its cause, which the client never sees.
    #[cold]
    pub(crate) fn failed_handler(&self, route: &str, error: &Error, session: &Session) {
        let Some(cause) = error.cause() else { return };
        // An outage fails every call alike. It has its own limit, so that it doesn't hide bugs.
        if error.code() == Error::UNAVAILABLE {
            let Some(left_out) = self.outages.admit() else { return };
            let (session, user) = who(session);
            let user = user.map(display);
            let cause = chain(cause);
            tracing::warn!(%route, session, user, %cause, left_out, "a handler's dependency is unavailable");
            return;
        }

        let cause = chain(cause);
        let Some(left_out) = self.failed_handlers.admit(route, &cause) else { return };
        let (session, user) = who(session);
        let user = user.map(display);
        let code = error.code();
        tracing::error!(%route, session, user, code, %cause, left_out, "a handler failed");
    }

    /// The process's panic hook has already reported the panic itself.
    #[cold]
    pub(crate) fn panicked(&self, route: &str, who: impl FnOnce() -> Who) {
        let Some(left_out) = self.panics.admit(route, "") else { return };
        let (session, user) = who();
        tracing::error!(%route, session, user = user.map(display), left_out, "a handler panicked");
    }

    #[cold]
    pub(crate) fn timed_out(&self, route: &str, who: impl FnOnce() -> Who) {
        let Some(left_out) = self.timeouts.admit(route, "") else { return };
        let (session, user) = who();
        let user = user.map(display);
        let hint = "respond within `clients.request_timeout`, and push the result later";
        tracing::warn!(%route, session, user, hint, left_out, "a handler timed out and was canceled");
    }

    /// Logs a call that was still queued at its deadline.
    #[cold]
    pub(crate) fn expired<'a>(&self, waited: impl FnOnce() -> Waited<'a>) {
        let Some(left_out) = self.expired.admit() else { return };
        let Waited { route, room, ms: waited_ms, who: (session, user) } = waited();
        let route = printable(route.as_bytes());
        let user = user.map(display);
        let room = room.map(|key| display(printable(key.as_bytes())));
        tracing::warn!(%route, room, waited_ms, session, user, left_out, "a call waited too long and did not run");
    }

    /// Logs a call that starts after a long wait.
    #[cold]
    pub(crate) fn late<'a>(&self, waited: impl FnOnce() -> Waited<'a>) {
        let Some(left_out) = self.late.admit() else { return };
        let Waited { route, room, ms: waited_ms, who: (session, user) } = waited();
        let route = printable(route.as_bytes());
        let user = user.map(display);
        let room = room.map(|key| display(printable(key.as_bytes())));
        tracing::warn!(%route, room, waited_ms, session, user, left_out, "a call was queued for a long time");
    }
}

pub(crate) fn who(session: &Session) -> Who {
    (session.id().get(), session.uid().map(|uid| printable(uid.as_bytes())))
}

fn route_text(route: RouteBytes<'_>) -> String {
    match route {
        RouteBytes::Name(name) => printable(name),
        RouteBytes::Code(code) => format!("dictionary code {code}"),
    }
}

/// Truncates client-supplied text and escapes its control characters.
pub(crate) fn printable(text: &[u8]) -> String {
    let shown = text.get(..TEXT_LEN_MAX).unwrap_or(text);
    let is_cut = shown.len() < text.len();
    let shown = String::from_utf8_lossy(shown);
    // Quotes and apostrophes aren't escaped: they are harmless, and common in error messages.
    let mut shown = shown.escape_debug().to_string().replace("\\\"", "\"").replace("\\'", "'");
    if is_cut {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_a_client_is_shortened_and_its_control_characters_are_escaped() {
        assert_eq!(printable("Room.取得".as_bytes()), "Room.取得");
        assert_eq!(printable(b"a\x1b[2J\n\"b\""), "a\\u{1b}[2J\\n\"b\"");
        assert_eq!(printable("\u{202e}x".as_bytes()), "\\u{202e}x");
        assert_eq!(printable(br#"the room's \' \""#), r#"the room's \\' \\""#);
        let long = printable(&[b'x'; 70_000]);
        assert!(long.len() < 2 * TEXT_LEN_MAX && long.ends_with("x…"), "{long}");
    }
}
