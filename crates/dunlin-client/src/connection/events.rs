//! Protocol and stream events.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_wire::ClientEvent;
use dunlin_wire::login::{LoginState, USER_ROUTE};
use dunlin_wire::sync::PATCH_ROUTE;
use serde_json::Value;
use tokio::time::Instant;

use super::{Connection, SentAway, end_of_input};
use crate::client_shared::ClientShared;
use crate::error::{RequestError, ServerError};
use crate::limits::PROBE_TIME;
use crate::link::LinkEvent;
use crate::reconnect::away_delay;
use crate::session::PendingRequest;
use crate::state::CloseReason;
use crate::stay::{StayEnd, finished_details};

impl Connection {
    /// Handles protocol events until a push blocks on a full queue.
    pub(super) fn handle_events(&mut self, shared: &ClientShared) {
        loop {
            self.full_queue = match self.protocol.peek_event() {
                Some(ClientEvent::Push { route, .. })
                    if !shared.mirrors.takes(route)
                        && !shared.channels.takes(route)
                        && !self.is_muted(shared) =>
                {
                    shared.subscriptions.full_queue(route)
                }
                _ => None,
            };
            if self.full_queue.is_some() {
                return;
            }

            let Some(event) = self.protocol.poll_event() else { break };
            self.handle_event(event, shared);
        }

        if let Some(reason) = self.input_end.take() {
            self.end_with(reason);
        }
    }

    /// Handles the protocol's events without waiting for full queues.
    pub(super) fn handle_all_events(&mut self, shared: &ClientShared) {
        while let Some(event) = self.protocol.poll_event() {
            self.handle_event(event, shared);
        }
    }

    fn handle_event(&mut self, event: ClientEvent, shared: &ClientShared) {
        match event {
            ClientEvent::Response { id, result } => {
                self.report_dropped_pushes(shared);
                let result = match result {
                    Ok(payload) => Ok(Bytes::from(payload)),
                    Err(body) => Err(RequestError::Server(ServerError::parse(body))),
                };
                if let Err(RequestError::Server(error)) = &result {
                    if self.handle_login_error(id, error, shared) {
                        self.end_with(CloseReason::UserChanged);
                        return;
                    }
                    self.end_if_finished(id, error, shared);
                }
                self.reply(id, |_| result);
            }
            ClientEvent::TimedOut { id } => {
                if self.pending.get(&id).is_some_and(|request| self.received_at <= request.sent_at) {
                    self.begin_probe(PROBE_TIME);
                }
                self.reply(id, |&PendingRequest { timeout, .. }| Err(RequestError::TimedOut { timeout }));
            }
            ClientEvent::Push { route, .. } if self.is_muted(shared) => {
                // The next session restores what the framework's own pushes convey.
                self.has_dropped_pushes |= !route.starts_with('$');
            }
            ClientEvent::Push { route, payload } if shared.mirrors.takes(&route) => {
                shared.mirrors.handle_push(&payload);
            }
            ClientEvent::Push { route, payload } => self.handle_push(&route, payload, shared),
            ClientEvent::Kicked { reason } => {
                shared.set_kick_code(reason.code());
                self.end_with(CloseReason::Kicked { reason: reason.into_string() });
            }
            ClientEvent::SentAway { .. } if self.protocol.is_rechecked() => {
                self.end_quietly();
                // The user may have gained rights. These calls wait for the next connection.
                shared.channels.retry_denied();
            }
            ClientEvent::SentAway { within_ms } => {
                let within = Duration::from_millis(within_ms);
                let reconnect_at = Instant::now() + away_delay(within, fastrand::f64());
                shared.gathering.search.lock().handle_away();
                let is_leaving = self.protocol.has_session();
                let away = if is_leaving { &mut self.leaving } else { &mut self.sent_away };
                *away = Some(SentAway { within, reconnect_at });
            }
            ClientEvent::Dead { silent_ms } => {
                self.end_with(CloseReason::Silent { silent: Duration::from_millis(silent_ms) });
            }
            // The other events belong to the handshake, which is over.
            _ => {}
        }
    }

    fn handle_push(&mut self, route: &str, payload: Vec<u8>, shared: &ClientShared) {
        if route == "$room.opened" {
            shared.mirrors.handle_opened(&payload);
        } else if route == "$room.called" {
            shared.mirrors.handle_receipt(&payload);
        } else if route == USER_ROUTE && self.superseded_session.is_none() {
            let is_sending = self.sent_away.is_none() && self.end.is_none();
            // A session that was waiting for its login began as a guest's, who keeps its seats.
            let keeps_seats = shared.users.is_undecided();
            if shared.users.handle_push(&payload, is_sending) {
                shared.places.handle_user_change(|place| {
                    self.is_calling(place) || (keeps_seats && place.entry().is_some())
                });
            }
            self.confirm_logout(LoginState::parse(&payload).and_then(|state| state.confirm));
            self.release_held(shared);
        }

        shared.gathering.handle_push(route, &payload);
        shared.places.handle_push(route, &payload);
        if route.starts_with("$room.") {
            self.pace = shared.places.pace();
        }
        shared.channels.handle_push(route, &payload);

        // State handles report what these mean, so they would only crowd a subscription to all routes.
        let is_handled = matches!(route, "$room.opened" | "$room.called")
            && shared.mirrors.takes(PATCH_ROUTE)
            && !shared.subscriptions.has_route(route);
        if !is_handled && !shared.channels.takes(route) && route != USER_ROUTE {
            shared.subscriptions.publish(route, payload);
        }
    }

    fn is_muted(&self, shared: &ClientShared) -> bool {
        self.superseded_session.is_some_and(|number| shared.mutes(number))
    }

    /// A response follows its handler's pushes, so it must not suggest that all of them have arrived.
    fn report_dropped_pushes(&mut self, shared: &ClientShared) {
        if std::mem::take(&mut self.has_dropped_pushes) {
            let route = "$session.gap";
            let payload = br#"{"reason":"replaced"}"#;
            shared.places.handle_push(route, payload);
            shared.subscriptions.publish(route, payload.to_vec());
        }
    }

    /// Ends a stay whose join call found the room finished, once its mirror has the final state.
    fn end_if_finished(&self, id: u64, error: &ServerError, shared: &ClientShared) {
        let place = self.pending.get(&id).and_then(|request| request.place.as_ref());
        if let Some((place, details)) = place.zip(finished_details(error)) {
            shared.mirrors.handle_finished(place, details.get("room").and_then(Value::as_str));
            place.finish(StayEnd::Closed);
        }
    }

    /// Passes input to the protocol. The caller handles the events.
    pub(super) fn handle_link_event(&mut self, event: io::Result<LinkEvent>) {
        match event {
            Ok(LinkEvent::Written) => {}
            Ok(LinkEvent::Ended) => {
                self.input_end = Some(CloseReason::ByServer { code: None, reason: String::new() });
            }
            Ok(LinkEvent::Received) => {
                self.received_at = Instant::now();
                self.probe_deadline = None;
                let now = self.now();
                self.input_end = end_of_input(self.link.feed(&mut self.protocol, now));
            }
            Err(source) => self.end_with(CloseReason::Lost(Arc::new(source))),
        }
    }
}
