//! Rate-limited log of clients that the server rejects or disconnects: one line per second and reason.
//!
//! Clients that leave or lose their connection aren't logged. `edge/socket/gate.rs` logs connection limits.

use std::io;
use std::net::{IpAddr, SocketAddr};

use dunlin_net::{ErrorLimit, LogLimit};
use tracing::field::display;

use super::call_log::{printable, who};
use super::{AppContext, Refusal};
use crate::session::{ClientLoss, CloseReason, Session};

#[derive(Debug, Default)]
pub(crate) struct ClientLog {
    broken_streams: LogLimit<1>,
    rejected_requests: LogLimit<1>,
    rejected_origins: LogLimit<1>,
    rejected_logins: LogLimit<1>,
    rejected_openings: LogLimit<1>,
    late_handshakes: LogLimit<1>,
    protocol_faults: LogLimit<1>,
    floods: LogLimit<1>,
    slow_clients: LogLimit<1>,
    unhandled_calls: LogLimit<1>,
    absent_clients: LogLimit<1>,
    rejected_claims: LogLimit<1>,
    kept_sessions: LogLimit<1>,
    stranded_clients: LogLimit<1>,
    failed_recoveries: LogLimit<1>,
    withheld_errors: LogLimit<1>,
    unconfirmed_logouts: LogLimit<1>,
    irrevocable_tokens: LogLimit<1>,
    repeatable_pushes: LogLimit<3600>,
    oversized_messages: ErrorLimit,
}

impl ClientLog {
    #[cold]
    pub(crate) fn broken_stream(&self, error: &io::Error, client: Option<SocketAddr>) {
        let Some(left_out) = self.broken_streams.admit() else { return };
        let hint = "check the client's scheme; for an HTTP proxy, set `clients.proxy_header`";
        tracing::warn!(
            %error,
            client = client.map(display),
            hint,
            left_out,
            "closed a connection after a TLS or PROXY protocol error"
        );
    }

    /// Logs a WebSocket upgrade or a malformed request that is rejected with an HTTP status.
    #[cold]
    pub(crate) fn rejected_request(
        &self,
        status: u16,
        reason: &str,
        path: Option<&str>,
        client: Option<SocketAddr>,
    ) {
        let Some(left_out) = self.rejected_requests.admit() else { return };
        let path = path.map(|path| display(printable(path.as_bytes())));
        tracing::info!(
            status,
            reason,
            path,
            client = client.map(display),
            left_out,
            "rejected an HTTP request"
        );
    }

    /// Logs a browser that is rejected for its origin. A common cause is a proxy that rewrites the `Host`
    /// header.
    #[cold]
    pub(crate) fn rejected_origin(&self, origin: Option<&str>, host: Option<&str>, setting: &str) {
        let Some(left_out) = self.rejected_origins.admit() else { return };
        let text = |header: Option<&str>| header.map(|text| display(printable(text.as_bytes())));
        let origin = text(origin);
        let host = text(host);
        tracing::warn!(
            origin,
            host,
            left_out,
            "rejected a request from an origin that is not allowed; see `{setting}`"
        );
    }

    /// Logs a push to several groups for a Go gate's client. No node sees all of its copies.
    #[cold]
    pub(crate) fn repeatable_push(&self) {
        let Some(left_out) = self.repeatable_pushes.admit() else { return };
        tracing::warn!(
            hint = "add a client to all of those groups on one node, or replace the Go gates",
            left_out,
            "a push to several groups may arrive twice, because a Go gate cannot drop duplicates"
        );
    }

    /// Logs the first call after the server has replaced the user of a client without `user/3`.
    #[cold]
    pub(crate) fn unconfirmed_logout(&self, session: &Session) {
        let Some(left_out) = self.unconfirmed_logouts.admit() else { return };
        tracing::warn!(
            session = session.id().get(),
            hint = "close such a client's session instead of binding it to another user",
            left_out,
            "a call runs as the session's next user, but its client cannot confirm that it knew of the logout"
        );
    }

    #[cold]
    pub(crate) fn irrevocable_token(&self, session: &Session) {
        let Some(left_out) = self.irrevocable_tokens.admit() else { return };
        tracing::warn!(
            session = session.id().get(),
            hint = "issue tokens with `iat`, and with an `exp` within 90 days",
            left_out,
            "a rechecked user presented a token that the recheck cannot revoke for good"
        );
    }

    #[cold]
    pub(crate) fn rejected_login(&self, rejection: &Refusal, client: Option<SocketAddr>) {
        let Some(left_out) = self.rejected_logins.admit() else { return };
        let code = rejection.code();
        let message = printable(rejection.message().as_bytes());
        let client = client.map(display);
        tracing::info!(code, %message, client, left_out, "rejected a client's handshake");
    }

    #[cold]
    pub(crate) fn rejected_opening(&self, address: IpAddr, setting: &str) {
        let Some(left_out) = self.rejected_openings.admit() else { return };
        tracing::warn!(%address, left_out, "an address may not open more rooms; see `{setting}`");
    }

    /// Logs a client that reconnects from another gate but can't resume its session.
    #[cold]
    pub(crate) fn rejected_claim(&self, reason: &str, gate: Option<&str>, session: u64) {
        let Some(left_out) = self.rejected_claims.admit() else { return };
        tracing::info!(
            reason,
            gate,
            session,
            left_out,
            "a client cannot resume its session from another gate"
        );
    }

    /// Logs a session that can't move because it has node-local state. `name` is the value's or closure's
    /// type.
    #[cold]
    pub(crate) fn kept_session(&self, part: &str, name: &str, session: &Session) {
        let Some(left_out) = self.kept_sessions.admit() else { return };
        let (session, user) = who(session);
        let user = user.map(display);
        let hint = "see \"Clients during a restart\" in docs/clusters.md for alternatives";
        tracing::info!(
            part,
            name,
            session,
            user,
            hint,
            left_out,
            "a session cannot move to another gate: it has node-local state"
        );
    }

    #[cold]
    pub(crate) fn unhandled_calls(&self, calls: u16, session: &Session) {
        let Some(left_out) = self.unhandled_calls.admit() else { return };
        let (session, user) = who(session);
        let user = user.map(display);
        tracing::warn!(
            calls,
            session,
            user,
            left_out,
            "dropped a closed session's queued calls: previous calls took too long"
        );
    }

    /// Logs a detached session that ends because the node shuts down.
    #[cold]
    pub(crate) fn absent_client(&self, session: &Session) {
        let Some(left_out) = self.absent_clients.admit() else { return };
        let (session, user) = who(session);
        let user = user.map(display);
        let hint = "normal on the last gate; if it affects all clients, check `clients.resume_grace` and \
                    `cluster.name` on the new nodes";
        tracing::info!(
            session,
            user,
            hint,
            left_out,
            "the shutdown closed a session that was waiting for its client to reconnect"
        );
    }

    #[cold]
    pub(crate) fn stranded(&self, loss: &ClientLoss, session: &Session) {
        let Some(left_out) = self.stranded_clients.admit() else { return };
        let (session, user) = who(session);
        let seat = loss.seats.first();
        let hint = "let it reconnect, or recover in `on_client_loss`";
        tracing::warn!(
            service = seat.map(|seat| &seat.service),
            key = seat.map(|seat| display(printable(seat.room.as_bytes()))),
            session,
            user = user.map(display),
            hint,
            left_out,
            "disconnected a client that lost a seat or its groups and cannot rejoin by itself"
        );
    }

    /// Logs a push or response that exceeds the send queue's limit by itself.
    #[cold]
    fn oversized(&self, route: &str, bytes: usize, limit: u32) {
        let route = printable(route.as_bytes());
        let Some(left_out) = self.oversized_messages.admit(&route, "") else { return };
        let hint =
            "only one such message can wait per client; split it, or raise `clients.send_queue_bytes_max`";
        tracing::warn!(%route, bytes, limit, hint, left_out, "a message is too large for a client's send queue");
    }

    #[cold]
    pub(crate) fn withheld_error(&self, route: &str, code: u32, session: &Session) {
        let Some(left_out) = self.withheld_errors.admit() else { return };
        let route = printable(route.as_bytes());
        let (session, user) = who(session);
        tracing::warn!(
            %route,
            code,
            session,
            user = user.map(display),
            left_out,
            "sent no response to a failed request: its client could take the error for a success; see `App::error_bytes`"
        );
    }

    #[cold]
    pub(crate) fn failed_recovery(&self, cause: &str, session: &Session) {
        let Some(left_out) = self.failed_recoveries.admit() else { return };
        let (session, user) = who(session);
        tracing::warn!(cause, session, user = user.map(display), left_out, "the on_client_loss hook failed");
    }

    /// Logs a closed connection, if the client's code or network is at fault.
    pub(crate) fn ended(
        &self,
        reason: &CloseReason,
        session: Option<&Session>,
        client: impl FnOnce() -> Option<SocketAddr>,
    ) {
        let limit = match reason {
            CloseReason::Protocol { .. } => &self.protocol_faults,
            CloseReason::HandshakeTimeout => &self.late_handshakes,
            CloseReason::Flooding => &self.floods,
            CloseReason::TooSlow => &self.slow_clients,
            _ => return,
        };
        let Some(left_out) = limit.admit() else { return };

        let (session, user) = session.map(who).unzip();
        let user = user.flatten().map(display);
        let client = client().map(display);
        let reason = printable(reason.to_string().as_bytes());
        tracing::info!(%reason, session, user, client, left_out, "disconnected a client");
    }
}

impl AppContext {
    /// Call this for each message that is about to be queued. Two oversized ones in a row cause a gap or a
    /// disconnect, which would otherwise blame the client.
    #[inline]
    pub(crate) fn log_if_oversized(&self, route: &str, len: usize) {
        let limit = self.gate.send_queue.bytes_max;
        if len > limit as usize {
            self.client_log.oversized(route, len, limit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::lines_of;

    #[test]
    fn faults_of_clients_are_logged_once_per_second_and_other_ends_are_not() {
        let client = || Some(SocketAddr::from(([203, 0, 113, 7], 40_000)));
        let lines = lines_of(|| {
            let log = ClientLog::default();
            for reason in [
                CloseReason::Protocol { fault: "packet body of 70000 bytes is over the limit".to_owned() },
                CloseReason::HandshakeTimeout,
                CloseReason::Flooding,
                CloseReason::TooSlow,
                CloseReason::ByClient,
                CloseReason::Silent,
                CloseReason::Shutdown,
            ] {
                log.ended(&reason, None, client);
                log.ended(&reason, None, client);
            }
        });
        let wanted = ["body of 70000 bytes", "no handshake in time", "too many messages", "reads too slowly"];
        assert_eq!(lines.len(), wanted.len(), "{lines:?}");
        for (line, wanted) in lines.iter().zip(wanted) {
            assert!(line.contains(wanted) && line.contains("client=203.0.113.7:40000"), "{line}");
        }
    }
}
