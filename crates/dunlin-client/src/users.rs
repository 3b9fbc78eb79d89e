//! Keeps one user's calls out of the next user's session. See "User tags" in `docs/protocol/handshake.md`.
//!
//! Invariants:
//! - A command carries the epoch in which its call began, and is sent only as that epoch's user.
//!   On a working connection, a queued command counts as sent, like the bytes in the socket's buffer.
//! - Only the client's task starts an epoch.

use dunlin_wire::ServerSys;
use dunlin_wire::login::{CAP_IDENTITY, CAP_USER, LoginState};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::command::{Command, Request};
use crate::error::RequestError;
use crate::limits::HELD_CALLS_MAX;
use crate::login::{Login, Verdict};

/// The capabilities with which handshakes and renewals ask the gate to report every login.
pub(crate) const USER_CAPS: [&str; 2] = [CAP_USER, CAP_IDENTITY];

/// Counts a client's changes of user.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct UserEpoch {
    /// The changes that discarded all unsent commands.
    changes: u32,
    /// The changes that also canceled the calls in flight, because they ended the session.
    cancellations: u32,
    /// The sessions that began without their user.
    holds: u32,
    /// The changes on a working connection, which only stop retries and held commands.
    rebinds: u32,
    /// The value of `holds` at the last rebind.
    holds_at_rebind: u32,
    /// Set for a command whose call has waited since before a rebind.
    is_outdated: bool,
}

/// The call that [`Users::guard`] is polling.
#[derive(Clone, Copy)]
struct GuardedCall {
    /// The address of its [`Users`], because a callback may use another client.
    users: usize,
    epoch: UserEpoch,
}

tokio::task_local! {
    static GUARDED_CALL: GuardedCall;
}

/// Tracks a client's user.
#[derive(Debug)]
pub(crate) struct Users {
    login: Mutex<Login>,
    /// The commands that wait until a handler has logged in the session.
    held: Mutex<Vec<Command>>,
    epoch: watch::Sender<UserEpoch>,
}

impl Users {
    pub(crate) fn new() -> Self {
        Self {
            login: Mutex::default(),
            held: Mutex::default(),
            epoch: watch::Sender::new(UserEpoch::default()),
        }
    }

    pub(crate) fn is_reported(&self) -> bool {
        self.login.lock().is_reported
    }

    pub(crate) fn is_by_handler(&self) -> bool {
        self.login.lock().is_by_handler()
    }

    pub(crate) fn is_undecided(&self) -> bool {
        self.login.lock().is_undecided
    }

    pub(crate) fn renews_by_reconnect(&self) -> bool {
        self.login.lock().renews_by_reconnect
    }

    pub(crate) fn epoch(&self) -> UserEpoch {
        *self.epoch.borrow()
    }

    /// The epoch for a new command. A guarded call keeps its own, because another thread can change the user
    /// right after the guard's check.
    pub(crate) fn caller_epoch(&self) -> UserEpoch {
        let now = self.epoch();
        match GUARDED_CALL.try_with(|call| *call) {
            Ok(call) if call.users == self.address() => {
                UserEpoch { is_outdated: call.epoch.rebinds != now.rebinds, ..call.epoch }
            }
            _ => now,
        }
    }

    /// Runs a call, but cancels it and returns [`RequestError::UserChanged`] if the user changes. The caller
    /// pins the future, so that it isn't stored twice.
    pub(crate) async fn guard<F: Future + Unpin>(&self, call: F) -> Result<F::Output, RequestError> {
        let epoch = self.caller_epoch();
        let guarded = GuardedCall { users: self.address(), epoch };
        tokio::select! {
            biased;
            () = self.changed_since(epoch) => Err(RequestError::UserChanged),
            output = GUARDED_CALL.scope(guarded, call) => {
                let is_current = self.epoch().cancellations == epoch.cancellations;
                if is_current { Ok(output) } else { Err(RequestError::UserChanged) }
            }
        }
    }

    /// Waits until this epoch's calls are canceled.
    pub(crate) async fn changed_since(&self, epoch: UserEpoch) {
        let mut epochs = self.epoch.subscribe();
        // Can't fail, because `self` holds the sender.
        epochs.wait_for(|current| current.cancellations != epoch.cancellations).await.ok();
    }

    /// Returns whether the user has changed.
    pub(crate) fn handle_handshake(&self, sys: Option<&ServerSys>, is_new: bool) -> bool {
        let verdict = match sys.and_then(LoginState::of) {
            Some(state) => self.login.lock().handle_handshake(state, is_new),
            None => self.login.lock().handle_handshake_without_state(),
        };
        match verdict {
            Verdict::Keep => {}
            Verdict::Hold => self.epoch.send_modify(|epoch| epoch.holds = epoch.holds.saturating_add(1)),
            Verdict::Discard if is_new => self.cancel_calls(),
            Verdict::Discard => self.discard_unsent(),
        }
        matches!(verdict, Verdict::Discard)
    }

    /// Handles the push `$login.user`. `is_sending` is false if commands wait for the next connection.
    /// Returns whether the user has changed.
    pub(crate) fn handle_push(&self, payload: &[u8], is_sending: bool) -> bool {
        let Some(state) = LoginState::parse(payload) else { return false };
        // No command has asked for such a logout, so all of them are the previous user's.
        let is_imposed = state.confirm.is_some();
        let verdict = self.login.lock().handle_push(state);
        match verdict {
            Verdict::Discard if is_sending && !is_imposed => self.discard_waiting(),
            Verdict::Discard => self.discard_unsent(),
            _ => return false,
        }
        true
    }

    /// Returns a command if it can be sent now. Otherwise it's held or rejected.
    pub(crate) fn admit(&self, command: Command) -> Option<Command> {
        let began = command.user();
        let now = self.epoch();
        if began.changes != now.changes || began.is_outdated || began.holds < now.holds_at_rebind {
            command.reject(RequestError::UserChanged);
            return None;
        }

        // A stay may be the login that the others wait for.
        let is_stay = matches!(command, Command::Request(Request { place: Some(_), .. }));
        if began.holds == now.holds || is_stay || !self.login.lock().is_undecided {
            return Some(command);
        }

        let mut held = self.held.lock();
        if held.len() < HELD_CALLS_MAX {
            held.push(command);
        } else {
            command.reject(RequestError::NotConnected);
        }
        None
    }

    /// Takes the held commands, which have to be admitted again.
    pub(crate) fn take_held(&self) -> Vec<Command> {
        std::mem::take(&mut *self.held.lock())
    }

    /// Ends all calls that have begun, and forgets their user.
    pub(crate) fn change(&self) {
        *self.login.lock() = Login::default();
        self.cancel_calls();
    }

    /// Ends the calls that haven't been sent. The others, such as a logout, still receive their responses.
    pub(crate) fn discard_unsent(&self) {
        self.epoch.send_modify(|epoch| epoch.changes = epoch.changes.wrapping_add(1));
    }

    /// Ends the calls that are held or wait for a retry. A call right behind a login or logout is still sent,
    /// or its fate would depend on whether this task sees it before the push.
    fn discard_waiting(&self) {
        self.epoch.send_modify(|epoch| {
            epoch.rebinds = epoch.rebinds.wrapping_add(1);
            epoch.holds_at_rebind = epoch.holds;
        });
    }

    fn cancel_calls(&self) {
        self.epoch.send_modify(|epoch| {
            epoch.changes = epoch.changes.wrapping_add(1);
            epoch.cancellations = epoch.cancellations.wrapping_add(1);
        });
    }

    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn call_keeps_its_epoch_if_the_user_changes_while_it_is_polled() {
        let users = Users::new();
        let other_client = Users::new();
        other_client.change();

        let call = pin!(async {
            users.change();
            assert_eq!(users.caller_epoch().changes, 0);
            assert_eq!(other_client.caller_epoch().changes, 1);
        });
        assert!(matches!(users.guard(call).await, Err(RequestError::UserChanged)));
        assert_eq!(users.caller_epoch().changes, 1);
    }
}
