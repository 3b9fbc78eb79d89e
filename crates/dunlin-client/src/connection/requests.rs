//! Commands from handles, and replies to pending requests.

use bytes::Bytes;
use dunlin_wire::SendError;
use dunlin_wire::login::REFRESH_ROUTE;
use dunlin_wire::member::{CAP_STAY, FOLLOW_NEXT_ROUTE, STAY_ROUTE};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::{Connection, SentAway};
use crate::client_shared::ClientShared;
use crate::command::{Command, FlushReply, Request};
use crate::error::{NotifyError, RequestError};
use crate::limits::STAY_FIRST_WAIT;
use crate::session::{PendingRequest, remove_cancelled};
use crate::state::CloseReason;
use crate::stay::{Place, encode_request};
use crate::sync::takes_member_calls;

impl Connection {
    /// Handles a command and those queued after it, so that they are sent in one write.
    pub(super) fn handle_commands(
        &mut self,
        first: Option<Command>,
        commands: &mut mpsc::Receiver<Command>,
        shared: &ClientShared,
    ) {
        let mut next = first;
        while let Some(command) = next {
            self.handle_command(command, shared);
            next = if self.link.has_room() { commands.try_recv().ok() } else { None };
        }
    }

    /// Handles the stays' join calls ahead of other queued commands, which may depend on those rooms.
    pub(crate) async fn enter_first(
        &mut self,
        commands: &mut mpsc::Receiver<Command>,
        shared: &ClientShared,
    ) {
        let mut stays = shared.places.count();
        // A join call can be stuck behind a full queue and the callers waiting on it.
        let deadline = Instant::now() + STAY_FIRST_WAIT;
        let others_max = commands.max_capacity().saturating_mul(2);
        let mut others = Vec::new();
        while stays > 0
            && others.len() < others_max
            && let Ok(Some(command)) = timeout_at(deadline, commands.recv()).await
        {
            let Some(command) = shared.users.admit(command) else { continue };
            if matches!(command, Command::Request(Request { place: Some(_), .. })) {
                stays -= 1;
                self.handle_command(command, shared);
            } else {
                others.push(command);
            }
        }

        for command in others {
            self.handle_command(command, shared);
        }
    }

    pub(super) fn handle_command(&mut self, command: Command, shared: &ClientShared) {
        let Some(command) = shared.users.admit(command) else { return };
        match command {
            Command::Request(request) if request.route == REFRESH_ROUTE => {
                self.handle_renewal(request, shared);
            }
            Command::Request(request) => self.handle_request(request),
            Command::Notify { route, payload, .. } => {
                // The handle has checked length and state, so this fails only if the server has just kicked
                // the client or sent it away.
                if let Err(error) = self.protocol.notify(&route, &payload) {
                    tracing::debug!(%route, %error, "failed to send a notification");
                }
            }
            Command::Flush { reply, .. } => self.handle_flush(reply),
        }
        self.link.transmit(&mut self.protocol);
    }

    pub(super) fn handle_request(&mut self, request: Request) {
        let Request { route, payload, timeout, deadline, reply, place, .. } = request;
        if reply.is_closed() {
            return;
        }
        if let Some(reason) = self.rejection() {
            return drop(reply.send(Err(RequestError::Closed { reason })));
        }

        let left = deadline.saturating_duration_since(Instant::now());
        let left_ms = u64::try_from(left.as_micros().div_ceil(1000)).unwrap_or(u64::MAX);
        let now = self.now();
        if let Some(place) = &place {
            self.announce(place, &route);
        }
        let mut sent = self.protocol.request(now, &route, &payload, left_ms);
        if matches!(sent, Err(SendError::TooManyInFlight { .. })) {
            remove_cancelled(&mut self.pending, &mut self.protocol);
            sent = self.protocol.request(now, &route, &payload, left_ms);
        }

        match sent {
            Ok(id) => {
                let sent_at = Instant::now();
                self.pending.insert(id, PendingRequest { reply, timeout, sent_at, place, route, payload });
            }
            // Fails if the caller has canceled the request.
            Err(error) => {
                reply.send(Err(RequestError::from_send(error))).ok();
            }
        }
    }

    /// Sends the notifications that precede a stay's call. If they fail, so does the call.
    fn announce(&mut self, place: &Place, route: &str) {
        let takes_tickets =
            self.handshake.sys.as_ref().is_some_and(|sys| sys.caps.iter().any(|cap| cap == CAP_STAY));
        if takes_tickets
            && !route.starts_with('$')
            && let Ok(payload) = encode_request(&place.announcement(route))
        {
            self.protocol.notify(STAY_ROUTE, &payload).ok();
        }
        if place.is_synced() && takes_member_calls(&self.handshake) {
            self.protocol.notify(FOLLOW_NEXT_ROUTE, b"{}").ok();
        }
    }

    fn handle_flush(&mut self, reply: FlushReply) {
        match self.rejection() {
            // Fails if the caller has canceled the flush.
            Some(reason) => drop(reply.send(Err(NotifyError::Closed { reason }))),
            None => self.flushes.push(reply),
        }
    }

    /// Returns `Some` if the connection accepts no new messages but still receives responses.
    fn rejection(&self) -> Option<CloseReason> {
        self.sent_away.map(|SentAway { within, .. }| CloseReason::SentAway { within })
    }

    pub(super) fn reply_to_flushes(&mut self) {
        if self.link.is_flushed() {
            for reply in self.flushes.drain(..) {
                // Fails if the caller has canceled the flush.
                reply.send(Ok(())).ok();
            }
        }
    }

    /// Sends the outcome of a pending request to its caller.
    pub(super) fn reply(
        &mut self,
        id: u64,
        outcome: impl FnOnce(&PendingRequest) -> Result<Bytes, RequestError>,
    ) {
        if let Some(pending) = self.pending.remove(&id) {
            let outcome = outcome(&pending);
            if let (Some(place), Ok(response)) = (&pending.place, &outcome) {
                place.handle_response(response);
            }
            // Fails if the caller has canceled the request.
            pending.reply.send(outcome).ok();
        }
    }

    /// Ends a sent-away client's connection once no responses are pending.
    pub(super) fn end_after_responses(&mut self) {
        if let Some(reason) = self.rejection() {
            remove_cancelled(&mut self.pending, &mut self.protocol);
            if self.pending.is_empty() {
                self.end_with(reason);
            }
        }
    }
}
