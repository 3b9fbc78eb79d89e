//! One connection from its handshake to its end: the byte stream, the protocol and the pending requests.
//!
//! A draining server sends its clients away but still responds to in-flight requests. The client then stops
//! sending requests on that connection, and closes it once all responses have arrived. If a response is still
//! pending when the reconnect is due, the client reconnects anyway while [`Connection::finish`] waits for the
//! remaining responses.
//!
//! - `events.rs`: protocol and stream events
//! - `requests.rs`: commands from handles, and replies to pending requests
//! - `logins.rs`: logins that need another connection or session
//! - `checks.rs`: heartbeats that check the connection
//!
//! Invariant: each accepted request has exactly one outcome, at the latest when the connection ends.

mod checks;
mod events;
mod logins;
mod requests;

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_wire::resume::{ResumeOutcome, Returned, missed_kick};
use dunlin_wire::ws::code;
use dunlin_wire::{ClientEvent, ClientProtocol, HandshakeResponse, Millis};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use self::logins::NextLogin;
use crate::client_shared::ClientShared;
use crate::command::{Check, CommandQueues, FlushReply};
use crate::deadline::{is_late, passed};
use crate::error::{ConnectError, ProtocolFault};
use crate::gather::Found;
use crate::limits::{CATCH_UP, CHECKS_MAX, CLOSE_TIMEOUT};
use crate::link::{Interest, Link, LinkEvent, ServerClose, fault_code};
use crate::push::Push;
use crate::rejection::{is_stale_token, retry_after};
use crate::session::{PendingRequest, Session, fail, millis_since, remove_cancelled};
use crate::state::{CloseReason, State};
use crate::users::UserEpoch;

/// One connection, from its handshake to its end.
#[derive(Debug)]
pub(crate) struct Connection {
    link: Link,
    protocol: ClientProtocol,
    /// The origin of the protocol's clock.
    epoch: Instant,
    pending: HashMap<u64, PendingRequest>,
    handshake: Arc<HandshakeResponse>,
    handshake_round_trip: Duration,
    /// Set if the connection continues a session.
    resumed: Option<Returned>,
    /// Set while a client heartbeat is outstanding.
    heartbeat_sent_at: Option<Instant>,
    /// Checks that wait for the response to a heartbeat.
    checks: Vec<Check>,
    /// Set after a suspicious silence: the connection ends then, unless any byte arrives.
    probe_deadline: Option<Instant>,
    /// Time of the next heartbeat for `checks` or the probe.
    check_heartbeat_at: Instant,
    /// Caches the pace of the client's rooms. It is checked again before each probe.
    pace: Option<Duration>,
    /// When the last bytes arrived.
    received_at: Instant,
    /// Whether the client reconnects after this connection.
    has_successor: bool,
    /// The number of its session, once the client has moved on and this connection only
    /// [finishes](Self::finish).
    superseded_session: Option<u64>,
    /// Whether it has dropped an application's push since its last response, because of the next session.
    has_dropped_pushes: bool,
    /// [`Client::flush`](crate::Client::flush) calls waiting for the output buffer to drain.
    flushes: Vec<FlushReply>,
    /// The full queue that is blocking the next push. Reading pauses until it has room.
    full_queue: Option<mpsc::Sender<Push>>,
    /// Set when input from the server ends. Takes effect once the preceding events are handled.
    input_end: Option<CloseReason>,
    /// Set when the server has sent the client away.
    sent_away: Option<SentAway>,
    /// Set when the client must resume its session on another server. The connection keeps working until
    /// then.
    leaving: Option<SentAway>,
    next_login: NextLogin,
    /// Set once; the connection only closes after that.
    end: Option<CloseReason>,
}

/// Notice that the server is shutting down and the client must reconnect.
#[derive(Debug, Clone, Copy)]
struct SentAway {
    /// Upper bound of the random delay.
    within: Duration,
    /// End of the random delay.
    reconnect_at: Instant,
}

/// Outcome of a connection.
#[derive(Debug)]
pub(crate) struct End {
    pub(crate) reason: CloseReason,
    /// When to reconnect, overriding the [`Reconnect`](crate::Reconnect) policy. Set if the server sent the
    /// client away, a check failed or the user changed.
    pub(crate) reconnect_at: Option<Instant>,
    /// Whether the server has asked the client to continue its session on another one.
    pub(crate) is_moving: bool,
    /// The connection itself, if responses are still pending.
    pub(crate) unfinished: Option<Connection>,
    /// The session, if the next connection may continue it.
    pub(crate) session: Option<Session>,
    /// The link on which the session continues, if the connection has ended for a switch.
    pub(crate) found: Option<Box<Found>>,
    pub(crate) next_login: NextLogin,
}

impl Connection {
    /// Performs the protocol's handshake. The caller sets the deadline.
    ///
    /// `kept` must be prepared for this connection ([`Session::prepare`]). It is only taken once the server
    /// responds, so a failed attempt loses nothing.
    pub(crate) async fn establish(mut link: Link, kept: &mut Option<Session>) -> Result<Self, ConnectError> {
        let began = Instant::now();
        loop {
            let Some(session) = kept.as_mut() else {
                return Err(ConnectError::Lost(io::ErrorKind::NotConnected.into()));
            };
            link.transmit(&mut session.protocol);
            let event =
                link.next(Interest { input: true, flush: false }).await.map_err(ConnectError::Lost)?;

            let now = millis_since(session.epoch);
            remove_cancelled(&mut session.pending, &mut session.protocol);
            let fed = match event {
                LinkEvent::Written => continue,
                LinkEvent::Ended => return Err(ConnectError::Lost(io::ErrorKind::UnexpectedEof.into())),
                LinkEvent::Received => link.feed(&mut session.protocol, now),
            };

            // Prefer an event that preceded the error or Close frame, since it is more informative.
            let reply = loop {
                match session.protocol.poll_event() {
                    Some(ClientEvent::Connected { response }) => break Some((None, response)),
                    Some(ClientEvent::Resumed { returned, response }) => {
                        break Some((Some(returned), response));
                    }
                    Some(ClientEvent::SessionLost { .. }) => fail(&mut session.pending),
                    Some(event) => {
                        if let ClientEvent::Rejected { response, .. } = &event {
                            session.missed_kick = missed_kick(response);
                            session.retry_after = retry_after(response);
                            session.has_stale_token = is_stale_token(response.user.as_ref());
                        }
                        return Err(rejection(event));
                    }
                    None => break None,
                }
            };

            if let Some((resumed, handshake)) = reply
                && let Some(session) = kept.take()
            {
                let mut connection = Self::new(link, session, Arc::new(handshake), began);
                connection.resumed = resumed;
                connection.input_end = end_of_input(fed);
                return Ok(connection);
            }
            match fed {
                Ok(None) => {}
                Ok(Some(ServerClose { code, reason })) => return Err(ConnectError::Closed { code, reason }),
                Err(fault) => return Err(ConnectError::Protocol(fault)),
            }
        }
    }

    fn new(link: Link, session: Session, handshake: Arc<HandshakeResponse>, began: Instant) -> Self {
        let Session { protocol, epoch, pending, .. } = session;
        Self {
            link,
            protocol,
            epoch,
            pending,
            handshake,
            handshake_round_trip: began.elapsed(),
            resumed: None,
            heartbeat_sent_at: None,
            checks: Vec::new(),
            probe_deadline: None,
            check_heartbeat_at: began,
            pace: None,
            received_at: Instant::now(),
            has_successor: false,
            superseded_session: None,
            has_dropped_pushes: false,
            flushes: Vec::new(),
            full_queue: None,
            input_end: None,
            sent_away: None,
            leaving: None,
            next_login: NextLogin::default(),
            end: None,
        }
    }

    /// Marks the session's later handshakes as automatic reconnects.
    pub(crate) fn end_manual_login(&mut self) {
        self.protocol.set_manual(false);
    }

    /// The server's response to the handshake.
    pub(crate) fn handshake(&self) -> Arc<HandshakeResponse> {
        Arc::clone(&self.handshake)
    }

    /// The server's response about the session, if the connection continues one.
    pub(crate) const fn resumed(&self) -> Option<Returned> {
        self.resumed
    }

    /// ID of the gate, if it is part of a cluster and has a session for the client.
    pub(crate) fn gate(&self) -> Option<&str> {
        self.protocol.session_gate()
    }

    /// Whether the connection continues a session that has missed nothing.
    pub(crate) fn has_missed_nothing(&self) -> bool {
        self.resumed.is_some_and(|returned| returned.outcome == ResumeOutcome::Resumed)
    }

    /// Time from the client's handshake to the server's response.
    pub(crate) const fn handshake_round_trip(&self) -> Duration {
        self.handshake_round_trip
    }

    /// Runs the connection until it closes. By then, every accepted request is either complete or left to
    /// [`Self::finish`].
    ///
    /// Once the server has sent the client away, commands stay queued if another connection will follow
    /// (`has_successor`), and are rejected otherwise. If `finding` locates a room's gate, the connection ends
    /// so the client can switch.
    pub(crate) async fn run(
        mut self,
        CommandQueues { commands, checks }: &mut CommandQueues,
        shared: &ClientShared,
        has_successor: bool,
        mut finding: Pin<&mut impl Future<Output = Box<Found>>>,
    ) -> End {
        self.has_successor = has_successor;
        self.pace = shared.places.pace();
        let mut found = None;

        let reason = loop {
            self.process(shared);
            if let Some(reason) = self.end.take() {
                break reason;
            }

            let interest = self.interest();
            let deadline = self.next_deadline();
            let check_deadline = self.next_check_deadline().into_iter().chain(self.quiet_at()).min();
            let takes_commands = self.link.has_room() && !(has_successor && self.sent_away.is_some());
            tokio::select! {
                event = self.link.next(interest) => self.handle_link_event(event),
                command = commands.recv(), if takes_commands => {
                    self.handle_commands(command, commands, shared);
                }
                () = shared.close_requested.notified() => {
                    // Write commands that were sent before the close first.
                    self.handle_commands(commands.try_recv().ok(), commands, shared);
                    self.end_with(CloseReason::ByUs);
                }
                Some(check) = checks.recv(), if self.checks.len() < CHECKS_MAX => self.handle_check(check),
                hit = finding.as_mut(), if self.can_switch() => {
                    found = Some(hit);
                    let cause = io::Error::other("the client switched to its room's node");
                    break CloseReason::Lost(Arc::new(cause));
                }
                () = has_room(self.full_queue.as_ref()) => {}
                () = passed(check_deadline) => {
                    self.catch_up(check_deadline, shared).await;
                    self.handle_timed_out_checks();
                    self.probe_if_quiet(shared);
                }
                () = passed(deadline) => {
                    self.catch_up(deadline, shared).await;
                    self.protocol.handle_timeout(self.now());
                }
                () = passed(self.leaving.map(|away| away.reconnect_at)), if has_successor => {
                    let Some(SentAway { within, .. }) = self.leaving else { continue };
                    self.end_with(CloseReason::SentAway { within });
                }
                () = passed(self.sent_away.map(|away| away.reconnect_at)), if has_successor => {
                    let Some(SentAway { within, reconnect_at }) = self.sent_away else { continue };
                    return self.leave_unfinished(within, reconnect_at);
                }
            }
        };
        self.conclude(reason, found, shared).await
    }

    /// Moves on from a draining server that still owes responses.
    fn leave_unfinished(mut self, within: Duration, reconnect_at: Instant) -> End {
        End {
            reason: CloseReason::SentAway { within },
            reconnect_at: Some(reconnect_at),
            is_moving: false,
            next_login: std::mem::take(&mut self.next_login),
            unfinished: Some(self),
            session: None,
            found: None,
        }
    }

    /// Closes the connection, and keeps its session if the next one may resume it.
    async fn conclude(
        mut self,
        reason: CloseReason,
        found: Option<Box<Found>>,
        shared: &ClientShared,
    ) -> End {
        // Backpressure no longer applies: pushes that don't fit are dropped and counted.
        self.handle_all_events(shared);

        // A renewal's conflict may have waited behind those pushes.
        let has_conflict = matches!(self.end, Some(CloseReason::UserChanged));
        let reason = if has_conflict && reason.is_retryable() { CloseReason::UserChanged } else { reason };
        let has_user_changed = matches!(reason, CloseReason::UserChanged);
        if has_user_changed {
            self.change_user(shared);
        }

        // After a failed check, the caller needs a connection right away. After a move, the other server is
        // waiting for the client.
        let is_moving = self.leaving.is_some() || found.is_some();
        let is_urgent = self.next_check_deadline().is_some() || is_moving || has_user_changed;
        let urgent = if is_urgent { Some(Instant::now()) } else { None };
        let reconnect_at = self.sent_away.map(|away| away.reconnect_at).or(urgent);

        let is_kept =
            self.has_successor && reason.is_retryable() && self.sent_away.is_none() && !has_user_changed;
        let next_login = std::mem::take(&mut self.next_login);
        let session = if is_kept && self.protocol.has_session() {
            Some(self.detach(&reason).await)
        } else {
            self.close(&reason).await;
            None
        };
        End { reason, reconnect_at, is_moving, unfinished: None, session, found, next_login }
    }

    /// Ends the user's calls. The state changes first, so that their callers can wait for the next session.
    fn change_user(&mut self, shared: &ClientShared) {
        if self.has_successor {
            let reason = CloseReason::UserChanged;
            shared.has_kept_session.store(false, Ordering::Relaxed);
            shared.state.send_replace(State::Reconnecting { reason, attempt: 1, delay: Duration::ZERO });
        }
        self.end_calls_of_user(shared);
        shared.places.handle_user_change(|_| false);
    }

    /// Whether a switch would lose nothing now. Flushes, checks and waiting pushes belong to one connection.
    fn can_switch(&self) -> bool {
        self.protocol.has_session()
            && self.full_queue.is_none()
            && self.flushes.is_empty()
            && self.checks.is_empty()
    }

    /// Drains the outstanding responses after the server has sent the client away. Runs alongside the next
    /// connection, unless that has another user.
    pub(crate) async fn finish(mut self, shared: Arc<ClientShared>, session_number: u64, user: UserEpoch) {
        self.superseded_session = Some(session_number);
        let mut state = shared.state.subscribe();
        let reason = loop {
            self.process(&shared);
            if let Some(reason) = self.end.take() {
                break reason;
            }

            let interest = self.interest();
            let deadline = self.next_deadline();
            let closed = async {
                // Cannot fail: `shared` holds the sender.
                state.wait_for(|state| matches!(state, State::Closed { .. })).await.ok();
            };
            let abandoned = async {
                tokio::select! {
                    biased;
                    () = closed => {}
                    () = shared.users.changed_since(user) => {}
                }
            };
            tokio::select! {
                event = self.link.next(interest) => self.handle_link_event(event),
                () = has_room(self.full_queue.as_ref()) => {}
                () = passed(deadline) => {
                    self.catch_up(deadline, &shared).await;
                    self.protocol.handle_timeout(self.now());
                }
                () = abandoned => self.end_with(CloseReason::ByUs),
            }
        };

        self.handle_all_events(&shared);
        self.close(&reason).await;
    }

    /// Handles events, and prepares the next wait: moves packets to the output buffer, and ends a connection
    /// that is no longer needed.
    fn process(&mut self, shared: &ClientShared) {
        self.handle_events(shared);
        self.end_after_responses();
        self.reply_to_flushes();
        self.end_for_renewal();
        self.link.transmit(&mut self.protocol);
        self.follow_heartbeat(shared);
    }

    fn interest(&self) -> Interest {
        Interest { input: self.full_queue.is_none(), flush: !self.flushes.is_empty() }
    }

    /// Reads pending input before blaming the server for a missed deadline. If the process was paused, this
    /// includes anything that arrives within [`CATCH_UP`].
    async fn catch_up(&mut self, deadline: Option<Instant>, shared: &ClientShared) {
        let was_paused = deadline.is_some_and(is_late);
        let end = Instant::now() + CATCH_UP;
        while self.end.is_none() && Instant::now() < end {
            let interest = self.interest();
            let more = async {
                if was_paused {
                    sleep_until(end).await;
                }
            };
            tokio::select! {
                biased;
                event = self.link.next(interest) => {
                    self.handle_link_event(event);
                    self.handle_events(shared);
                    self.reply_to_flushes();
                }
                () = more => break,
            }
        }

        self.follow_heartbeat(shared);
    }

    /// The protocol's next deadline.
    fn next_deadline(&self) -> Option<Instant> {
        self.protocol.poll_deadline().map(|at| self.epoch + Duration::from_millis(at.0))
    }

    fn now(&self) -> Millis {
        millis_since(self.epoch)
    }

    /// Ends the connection. Being sent away takes precedence as the reason, except over a kick or a
    /// client-initiated close.
    fn end_with(&mut self, reason: CloseReason) {
        let reason = match (reason, self.sent_away) {
            (reason @ (CloseReason::Kicked { .. } | CloseReason::ByUs | CloseReason::UserChanged), _)
            | (reason, None) => reason,
            (_, Some(SentAway { within, .. })) => CloseReason::SentAway { within },
        };
        self.end.get_or_insert(reason);
    }

    /// Ends the connection and keeps the session for the next one.
    async fn detach(mut self, reason: &CloseReason) -> Session {
        self.protocol.disconnect();
        if matches!(reason, CloseReason::ByServer { .. }) {
            // The close code signals that the client will be back. The stream may already be broken.
            tokio::time::timeout(CLOSE_TIMEOUT, self.link.close(code::GOING_AWAY, "")).await.ok();
        }
        Session::new(self.protocol, self.epoch, self.pending)
    }

    /// Fails the pending requests and closes the stream.
    async fn close(&mut self, reason: &CloseReason) {
        self.protocol.close();
        self.link.transmit(&mut self.protocol);
        fail(&mut self.pending);
        let (close_code, timeout) = match reason {
            CloseReason::Lost(_) => return,
            CloseReason::Protocol(fault) => (fault_code(fault), CLOSE_TIMEOUT),
            // No response is expected.
            CloseReason::Silent { .. } => (code::GOING_AWAY, Duration::ZERO),
            _ => (code::NORMAL, CLOSE_TIMEOUT),
        };
        // The stream may already be broken, or the server may not respond.
        tokio::time::timeout(timeout, self.link.close(close_code, "")).await.ok();
    }
}

/// Waits until a full queue has room, or its subscription was dropped. Without a queue it never returns.
async fn has_room(full_queue: Option<&mpsc::Sender<Push>>) {
    match full_queue {
        Some(queue) => drop(queue.reserve().await),
        None => std::future::pending().await,
    }
}

/// Extracts the close reason from the latest input, if any.
fn end_of_input(fed: Result<Option<ServerClose>, ProtocolFault>) -> Option<CloseReason> {
    match fed {
        Ok(None) => None,
        Ok(Some(ServerClose { code, reason })) => Some(CloseReason::ByServer { code, reason }),
        Err(fault) => Some(CloseReason::Protocol(Arc::new(fault))),
    }
}

/// The error for an event other than `Connected` during the handshake.
fn rejection(event: ClientEvent) -> ConnectError {
    match event {
        ClientEvent::Rejected { code, response } => ConnectError::Refused { code, message: response.message },
        ClientEvent::Kicked { reason } => ConnectError::Kicked { reason: reason.into_string() },
        // Not a timeout: the protocol's own deadline is later than the caller's.
        event => ConnectError::Lost(io::Error::other(format!("unexpected {event:?}"))),
    }
}
