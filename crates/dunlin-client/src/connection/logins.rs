//! Logins that need another connection or session: rechecks, renewals of a cookie, and another user's login.

use std::sync::Arc;
use std::time::Duration;

use dunlin_wire::login::{ALREADY_BOUND, CONFIRM_ROUTE, LoginState, REFRESH_ROUTE, encode_confirmation};
use serde_json::Value;

use super::Connection;
use crate::client_shared::ClientShared;
use crate::command::{Command, Request};
use crate::credentials::Credential;
use crate::deadline::deadline_after;
use crate::error::{RequestError, ServerError};
use crate::rejection::is_stale_token;
use crate::session::PendingRequest;
use crate::state::CloseReason;
use crate::stay::Place;
use crate::stay::{StayEnd, reason_of};

/// What a connection leaves to the next one's login.
#[derive(Debug, Default)]
pub(crate) struct NextLogin {
    /// Whether the connection ended only to present the credentials again, which isn't reported.
    pub(crate) is_quiet: bool,
    /// Renewals that need the next connection's headers.
    renewals: Vec<Request>,
    /// The ID of the request whose handler tried to log in another user.
    conflict: Option<u64>,
    /// That request, for the next session.
    retry: Option<Box<Request>>,
}

impl Connection {
    /// Sends what the previous connection has left, before any other call.
    pub(crate) fn continue_login(&mut self, previous: NextLogin, shared: &ClientShared) {
        let state = self.handshake.sys.as_ref().and_then(LoginState::of);
        self.confirm_logout(state.and_then(|state| state.confirm));

        if let Some(request) = previous.retry {
            self.handle_request(*request);
        }
        for renewal in previous.renewals {
            if let Some(Command::Request(renewal)) = shared.users.admit(Command::Request(renewal)) {
                self.handle_request(renewal);
            }
        }
        self.release_held(shared);
    }

    /// Tells the gate that the next calls follow this logout, if it has asked.
    pub(super) fn confirm_logout(&mut self, logout: Option<u32>) {
        let Some(logout) = logout else { return };
        // This fails only on a connection that is ending, and the next handshake asks again.
        self.protocol.notify(CONFIRM_ROUTE, &encode_confirmation(logout)).ok();
        self.link.transmit(&mut self.protocol);
    }

    /// Sends or rejects the commands that have waited for a tag.
    pub(super) fn release_held(&mut self, shared: &ClientShared) {
        for command in shared.users.take_held() {
            self.handle_command(command, shared);
        }
    }

    /// Sends a renewal, or keeps it for the next connection if the gate reads the headers.
    pub(super) fn handle_renewal(&mut self, request: Request, shared: &ClientShared) {
        if self.protocol.has_session() && shared.users.renews_by_reconnect() {
            self.next_login.renewals.retain(|renewal| !renewal.reply.is_closed());
            self.next_login.renewals.push(request);
        } else {
            self.handle_request(request);
        }
    }

    pub(super) fn end_for_renewal(&mut self) {
        if !self.next_login.renewals.is_empty() && self.end.is_none() && self.can_switch() {
            self.end_quietly();
        }
    }

    pub(super) fn end_quietly(&mut self) {
        self.next_login.is_quiet = true;
        self.end_with(CloseReason::SentAway { within: Duration::ZERO });
    }

    /// Handles an error response. Returns whether the session ends, because the request has presented another
    /// user's login.
    pub(super) fn handle_login_error(&mut self, id: u64, error: &ServerError, shared: &ClientShared) -> bool {
        let Some(request) = self.pending.get(&id) else { return false };
        if request.route == REFRESH_ROUTE {
            return handle_renewal_error(request, error, shared);
        }

        let is_conflict = error.code == 409
            && reason_of(error) == Some(ALREADY_BOUND)
            && shared.users.is_by_handler()
            && self.has_successor
            && self.superseded_session.is_none();
        if is_conflict {
            self.next_login.conflict = Some(id);
        }
        is_conflict
    }

    /// Whether a stay's call is waiting for its response.
    pub(crate) fn is_calling(&self, place: &Arc<Place>) -> bool {
        self.pending.values().filter_map(|request| request.place.as_ref()).any(|own| Arc::ptr_eq(own, place))
    }

    /// Ends the user's calls, except for the one that logs in the next user.
    pub(super) fn end_calls_of_user(&mut self, shared: &ClientShared) {
        let Some(login) = self.next_login.conflict.and_then(|id| self.pending.remove(&id)) else {
            return shared.users.change();
        };

        shared.users.discard_unsent();
        for (_, request) in self.pending.drain() {
            request.reply.send(Err(RequestError::UserChanged)).ok();
        }

        let PendingRequest { reply, timeout, place, route, payload, .. } = login;
        if let Some(place) = &place
            && place.was_entered()
        {
            // This is the previous user's stay. The two logins would replace each other forever.
            place.finish(StayEnd::Replaced);
            return;
        }
        let deadline = deadline_after(timeout);
        let user = shared.users.epoch();
        self.next_login.retry =
            Some(Box::new(Request { route, payload, timeout, deadline, reply, place, user }));
    }
}

/// Returns whether a renewal has presented another user's login, which the next connection presents again.
fn handle_renewal_error(renewal: &PendingRequest, error: &ServerError, shared: &ClientShared) -> bool {
    if is_stale_token(error.details.as_ref()) {
        shared.stale_token_hook.call();
    }
    if error.code != 409 {
        return false;
    }
    if shared.user().is_obtained() {
        return true;
    }

    let is_ended = shared.users.is_reported();
    if is_ended {
        let body: Value = serde_json::from_slice(&renewal.payload).unwrap_or_default();
        shared.set_user(Credential::Fixed(body.get("user").cloned().unwrap_or_default()));
    }
    is_ended
}
