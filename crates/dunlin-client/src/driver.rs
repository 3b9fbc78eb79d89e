//! The client task, which runs one connection after another until the client is closed.
//!
//! Calls made between connections wait for the next one, keeping their deadlines, if the client was sent away
//! or is resuming its session. After any other disconnect, they fail until the client has reconnected.
//!
//! Invariant: however the task ends, the client's state is [`State::Closed`](crate::State::Closed)
//! afterwards.

use std::mem::{replace, take};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_wire::KickReason;
use dunlin_wire::api::outdated_by;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::client_shared::ClientShared;
use crate::command::{Command, CommandQueues};
use crate::connect::Connector;
use crate::connection::{Connection, End};
use crate::error::{ConnectError, RequestError};
use crate::gather::{Found, Gatherer};
use crate::limits::{LATE_HANDSHAKE_TIME, MOVE_DELAY_MAX, MOVE_TIME, STALE_TOKEN_DELAY, SWITCH_QUIET_TIME};
use crate::reconnect::Reconnect;
use crate::session::Session;
use crate::state::{CloseReason, State};

/// The client task.
#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) connector: Connector,
    pub(crate) reconnect: Option<Reconnect>,
    pub(crate) queues: CommandQueues,
    /// Sends requests on behalf of the search for a room's gate.
    pub(crate) own_commands: mpsc::WeakSender<Command>,
    pub(crate) shared: Arc<ClientShared>,
    /// When an attempt last timed out, unless that has already explained a kick.
    pub(crate) timed_out_at: Option<Instant>,
}

/// Describes a lost connection that needs replacing.
struct Loss {
    reason: CloseReason,
    /// The earliest time for the next connection, if the server has set one.
    reconnect_at: Option<Instant>,
    /// Until then the session is moving to another gate: failed attempts are expected, and do not count.
    moving_until: Option<Instant>,
    /// The link for the first attempt, if the client switches to the gate of a room.
    found: Option<Box<Found>>,
}

impl Driver {
    /// Publishes the state of a new connection to the client's handles.
    pub(crate) fn announce(shared: &ClientShared, connection: &Connection, number: u64) {
        shared.session_number.store(number, Ordering::Relaxed);
        let mut handshake = connection.handshake();
        // This comes first, so that the calls that the new state triggers belong to the new user.
        let is_new = connection.resumed().is_none();
        if shared.users.handle_handshake(handshake.sys.as_ref(), is_new) {
            shared.places.handle_user_change(|place| !is_new && connection.is_calling(place));
        }

        if connection.resumed().is_some() && handshake.user.is_none() {
            // The response only includes application data if the validator ran.
            Arc::make_mut(&mut handshake).user.clone_from(&shared.handshake().user);
        }

        shared.outdated.handle_handshake(handshake.sys.as_ref().and_then(outdated_by));
        shared.set_handshake(handshake);
        shared.set_resumed(connection.resumed());
        shared.set_kick_code(None);
        shared.set_round_trip(connection.handshake_round_trip());

        if connection.has_missed_nothing() {
            shared.places.handle_resumed();
        } else {
            shared.places.repeat_all();
        }
        let is_same_session = connection.resumed().is_some();
        shared.gathering.search.lock().handle_connected(Instant::now(), connection.gate(), is_same_session);

        // After an unreported switch the state is still `Connected`, and its watchers must not wake.
        shared.state.send_if_modified(|state| {
            !matches!(replace(state, State::Connected { connection: number }), State::Connected { .. })
        });
    }

    /// Runs the client from its first connection, which is already announced, to its end.
    pub(crate) async fn run(mut self, first: Connection) {
        let reason = self.run_connections(first).await;
        tracing::debug!(%reason, "client closed");
        self.shared.close(reason);
        // Queued commands are dropped with the queue; their callers read the reason from the state.
    }

    async fn run_connections(&mut self, first: Connection) -> CloseReason {
        let mut connection = first;
        let mut number = 1;
        let mut attempt = 0;
        loop {
            let began = Instant::now();
            let End { reason, reconnect_at, is_moving, unfinished, session: mut kept, found, next_login } = {
                let connector = &self.connector;
                let shared = &*self.shared;
                let commands = &self.own_commands;
                let finding = pin!(Gatherer { connector, shared, commands }.find());
                connection.run(&mut self.queues, shared, self.reconnect.is_some(), finding).await
            };

            let continues = self.is_retryable(&reason) || self.take_own_kick(&reason);
            let Some(policy) = self.reconnect else { return reason };
            if !continues {
                return reason;
            }
            if policy.is_success(began.elapsed()) {
                attempt = 0;
            }
            tracing::debug!(%reason, "connection lost");

            if let Some(connection) = unfinished {
                let user = self.shared.users.epoch();
                tokio::spawn(connection.finish(Arc::clone(&self.shared), number, user));
            }

            let moving_until =
                if is_moving && kept.is_some() { Some(Instant::now() + MOVE_TIME) } else { None };
            self.connector.is_next_user = matches!(reason, CloseReason::UserChanged);
            let loss = Loss { reason, reconnect_at, moving_until, found };
            let next = if next_login.is_quiet && kept.is_some() {
                // Boxed to keep the task small while connected.
                Box::pin(self.resume_quietly(policy, loss, &mut attempt, &mut kept)).await
            } else {
                self.reconnect(policy, loss, &mut attempt, &mut kept).await
            };
            if let Some(session) = kept {
                session.abandon();
            }

            connection = match next {
                Ok(connection) => connection,
                Err(reason) => return reason,
            };

            number += u64::from(connection.resumed().is_none());
            Self::announce(&self.shared, &connection, number);
            connection.continue_login(next_login, &self.shared);
            if !connection.has_missed_nothing() {
                connection.enter_first(&mut self.queues.commands, &self.shared).await;
            }
        }
    }

    /// Whether the client connects again. An expired login is not final for a client that can get another
    /// token.
    fn is_retryable(&self, reason: &CloseReason) -> bool {
        let is_expired = matches!(reason, CloseReason::Kicked { .. })
            && self.shared.kick_code().as_deref() == Some(KickReason::EXPIRED);
        let has_cookie = !self.connector.headers.is_empty() && self.shared.users.renews_by_reconnect();
        reason.is_retryable() || (is_expired && (self.has_source() || has_cookie))
    }

    /// Whether an attempt that this client has given up may have replaced or taken its session. The client then
    /// logs in again, which the server rejects if the user has really logged in elsewhere.
    fn take_own_kick(&mut self, reason: &CloseReason) -> bool {
        let code = self.shared.kick_code();
        let is_displaced = matches!(reason, CloseReason::Kicked { .. })
            && matches!(code.as_deref(), Some(KickReason::REPLACED | KickReason::MOVED));
        is_displaced && self.timed_out_at.take().is_some_and(|at| at.elapsed() < LATE_HANDSHAKE_TIME)
    }

    /// Whether the next connection's credentials may differ.
    fn has_source(&self) -> bool {
        let Connector { user, headers, .. } = &self.connector;
        user.is_obtained() || headers.iter().any(|(_, value)| value.is_obtained())
    }

    /// Returns whether the last attempt failed only because it needs a newer token, and if so, asks for one.
    fn handle_stale_token(&self, kept: &mut Option<Session>) -> bool {
        let Some(session) = kept else { return false };
        let is_stale = take(&mut session.has_stale_token) && self.has_source();
        if is_stale {
            session.retry_after = session.retry_after.max(STALE_TOKEN_DELAY);
            self.shared.stale_token_hook.call();
        }
        is_stale
    }

    /// Presents the credentials on a new connection. The application notices only a failure or a delay.
    async fn resume_quietly(
        &mut self,
        policy: Reconnect,
        mut loss: Loss,
        attempt: &mut u32,
        kept: &mut Option<Session>,
    ) -> Result<Connection, CloseReason> {
        self.shared.has_kept_session.store(true, Ordering::Relaxed);
        self.connector.user = self.shared.user();
        let lost = State::Reconnecting { reason: loss.reason.clone(), attempt: 1, delay: Duration::ZERO };
        let hint = self.shared.gathering.search.lock().take_hint();
        let hint = if self.connector.gathers { hint } else { None };

        // Even a new token looks stale within the second of the recheck, so one such rejection is expected.
        for delay in [None, Some(STALE_TOKEN_DELAY)] {
            let connecting = self.connector.connect(kept, hint.clone(), None);
            let switching = switch_quietly(connecting, lost.clone(), &self.shared);
            let delayed = Box::pin(async move {
                if let Some(delay) = delay {
                    sleep(delay).await;
                }
                switching.await
            });
            let error = match reject_commands_during(delayed, None, &self.shared).await {
                None => return Err(CloseReason::ByUs),
                Some(Ok(connection)) => return Ok(connection),
                Some(Err(error)) => error,
            };

            if self.handle_stale_token(kept) {
                continue;
            }
            if matches!(error, ConnectError::TimedOut { .. }) {
                self.timed_out_at = Some(Instant::now());
            }
            if !error.is_retryable() {
                loss.reason = self.handle_rejection(error, *attempt, kept)?;
            }
            break;
        }
        self.reconnect(policy, loss, attempt, kept).await
    }

    /// Retries until an attempt succeeds or fails permanently. If the server sent the client away, it
    /// determines when the first attempt starts. A connection check cuts any other delay short.
    async fn reconnect(
        &mut self,
        policy: Reconnect,
        loss: Loss,
        attempt: &mut u32,
        kept: &mut Option<Session>,
    ) -> Result<Connection, CloseReason> {
        let Loss { reason: mut lost, mut reconnect_at, moving_until, mut found } = loss;
        let is_sent_away = matches!(lost, CloseReason::SentAway { .. });
        let keeps_commands = is_sent_away || kept.is_some();
        self.shared.has_kept_session.store(kept.is_some(), Ordering::Relaxed);
        let mut last_error: Option<ConnectError> = None;
        let mut paces = 2_u32;

        loop {
            let is_moving = moving_until.is_some_and(|until| Instant::now() < until);
            let random = fastrand::f64();
            let pace = self.shared.places.pace();
            let delay = if is_moving {
                Some(MOVE_DELAY_MAX.mul_f64(random))
            } else {
                policy.paced(pace).delay(*attempt, random)
            };
            let Some(delay) = delay else {
                return Err(match last_error {
                    Some(error) => CloseReason::from_connect(error, *attempt),
                    None => lost,
                });
            };
            // Add jitter so that clients rejected together don't all return together.
            let delay =
                delay + kept.as_mut().map_or(Duration::ZERO, |session| take(&mut session.retry_after));
            let delay = reconnect_at.take().map_or(delay, |at| at.saturating_duration_since(Instant::now()));

            let found = found.take();
            let counts = found.is_none() && (!is_moving || last_error.is_none());
            *attempt = attempt.saturating_add(u32::from(counts));
            // An attempt can reach the dead gate again. Each timeout adds a pace, for slow networks.
            let time_max = pace.map(|pace| pace.saturating_mul(paces));

            self.connector.user = self.shared.user();
            let state = State::Reconnecting { reason: lost.clone(), attempt: (*attempt).max(1), delay };
            if found.is_none() {
                self.shared.state.send_replace(state.clone());
            }

            let connector = &self.connector;
            let shared = &*self.shared;
            let CommandQueues { commands, checks } = &mut self.queues;
            // Boxed to keep the task small while connected.
            let connecting = Box::pin(async {
                if let Some(found) = found {
                    return switch_quietly(connector.switch(*found, kept), state, shared).await;
                }
                tokio::select! {
                    () = sleep(delay) => {}
                    Some(_) = checks.recv(), if !is_sent_away => {}
                }
                let hint = shared.gathering.search.lock().take_hint();
                let hint = if connector.gathers && kept.is_some() { hint } else { None };
                connector.connect(kept, hint, time_max).await
            });

            let commands = if keeps_commands { None } else { Some(commands) };
            let outcome = reject_commands_during(connecting, commands, &self.shared).await;
            let is_stale = self.handle_stale_token(kept);
            match outcome {
                None => return Err(CloseReason::ByUs),
                Some(Ok(connection)) => return Ok(connection),
                Some(Err(error)) if is_stale || error.is_retryable() => {
                    tracing::debug!(%error, attempt = *attempt, "failed to reconnect");
                    if matches!(error, ConnectError::TimedOut { .. }) {
                        paces = paces.saturating_add(1);
                        self.timed_out_at = Some(Instant::now());
                    }
                    last_error = Some(error);
                }
                Some(Err(error)) => {
                    lost = self.handle_rejection(error, *attempt, kept)?;
                    last_error = None;
                }
            }
        }
    }

    /// Handles a permanent connect error. Returns `Ok` for a missed kick that the client should retry after.
    fn handle_rejection(
        &mut self,
        error: ConnectError,
        attempt: u32,
        kept: &mut Option<Session>,
    ) -> Result<CloseReason, CloseReason> {
        let Some(kick) = kept.as_mut().and_then(|session| session.missed_kick.take()) else {
            return Err(CloseReason::from_connect(error, attempt));
        };
        self.shared.set_kick_code(kick.code());
        // Fail this session's requests now, because no later connection can complete them.
        if let Some(session) = kept.take() {
            session.abandon();
        }
        let reason = CloseReason::Kicked { reason: kick.into_string() };
        if self.is_retryable(&reason) || self.take_own_kick(&reason) { Ok(reason) } else { Err(reason) }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Has an effect only if the runtime has dropped the task.
        self.shared.close(CloseReason::RuntimeGone);
    }
}

/// Waits for a switch. Publishes the state `lost` only if the switch is slow, or the session has missed
/// something. The caller reports a failure.
async fn switch_quietly(
    mut switching: impl Future<Output = Result<Connection, ConnectError>> + Unpin,
    lost: State,
    shared: &ClientShared,
) -> Result<Connection, ConnectError> {
    let Ok(outcome) = timeout(SWITCH_QUIET_TIME, &mut switching).await else {
        shared.state.send_replace(lost);
        return switching.await;
    };
    let connection = outcome?;
    if !connection.has_missed_nothing() {
        shared.state.send_replace(lost);
        // Watchers skip a state that is replaced before they run.
        tokio::task::yield_now().await;
    }
    Ok(connection)
}

/// Waits for `future`, rejecting queued commands in the meantime. Returns `None` if the client closes first.
async fn reject_commands_during<T>(
    mut future: Pin<Box<impl Future<Output = T>>>,
    mut commands: Option<&mut mpsc::Receiver<Command>>,
    shared: &ClientShared,
) -> Option<T> {
    let mut next = async || match &mut commands {
        Some(commands) => commands.recv().await,
        None => std::future::pending().await,
    };
    loop {
        tokio::select! {
            output = &mut future => return Some(output),
            () = shared.close_requested.notified() => return None,
            Some(command) = next() => command.reject(RequestError::NotConnected),
        }
    }
}
