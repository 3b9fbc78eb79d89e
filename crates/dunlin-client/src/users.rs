//! Keeps one user's calls out of the next user's session. See "User tags" in `docs/protocol/handshake.md`.
//!
//! Invariants:
//! - A command carries the epoch in which its call began, and is sent only in that epoch.
//! - Only the client's task starts an epoch, and only between two sessions.

use std::sync::atomic::{AtomicBool, Ordering};

use dunlin_lock::Mutex;
use tokio::sync::watch;

use crate::error::RequestError;

/// Counts a client's changes of user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UserEpoch(u64);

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

/// Tracks a client's user. Unless it's enabled, the epoch never changes.
#[derive(Debug)]
pub(crate) struct Users {
    is_enabled: AtomicBool,
    /// The latest user tag. It's empty for a guest, and while the user is unknown.
    tag: Mutex<String>,
    epoch: watch::Sender<UserEpoch>,
}

impl Users {
    pub(crate) fn new() -> Self {
        Self {
            is_enabled: AtomicBool::new(false),
            tag: Mutex::default(),
            epoch: watch::Sender::new(UserEpoch(0)),
        }
    }

    pub(crate) fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    pub(crate) fn epoch(&self) -> UserEpoch {
        *self.epoch.borrow()
    }

    /// The epoch for a new command. A guarded call keeps its own, because another thread can change the user
    /// right after the guard's check.
    pub(crate) fn caller_epoch(&self) -> UserEpoch {
        match GUARDED_CALL.try_with(|call| *call) {
            Ok(call) if call.users == self.address() => call.epoch,
            _ => self.epoch(),
        }
    }

    /// Runs a call, but cancels it and returns [`RequestError::UserChanged`] if the user changes. The caller
    /// pins the future, so that it isn't stored twice.
    pub(crate) async fn guard<F: Future + Unpin>(&self, call: F) -> Result<F::Output, RequestError> {
        if !self.is_enabled() {
            return Ok(call.await);
        }

        let epoch = self.caller_epoch();
        let guarded = GuardedCall { users: self.address(), epoch };
        tokio::select! {
            biased;
            () = self.changed_since(epoch) => Err(RequestError::UserChanged),
            output = GUARDED_CALL.scope(guarded, call) => {
                if self.epoch() == epoch { Ok(output) } else { Err(RequestError::UserChanged) }
            }
        }
    }

    /// Waits until this epoch has ended.
    pub(crate) async fn changed_since(&self, epoch: UserEpoch) {
        let mut epochs = self.epoch.subscribe();
        // Can't fail, because `self` holds the sender.
        epochs.wait_for(|current| *current != epoch).await.ok();
    }

    /// Handles a new session's tag. A guest who logs in keeps their calls.
    pub(crate) fn handle_new_session(&self, tag: &str) {
        let previous = self.tag.lock().clone();
        if self.is_enabled() && !previous.is_empty() && previous != tag {
            self.change();
        }
        self.set_tag(tag);
    }

    /// Records the current session's tag.
    pub(crate) fn set_tag(&self, tag: &str) {
        *self.tag.lock() = tag.to_owned();
    }

    /// Ends all calls that have begun, and forgets their user.
    pub(crate) fn change(&self) {
        self.tag.lock().clear();
        self.epoch.send_modify(|epoch| epoch.0 += 1);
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
        users.enable();
        let other_client = Users::new();
        other_client.change();

        let call = pin!(async {
            users.change();
            assert_eq!(users.caller_epoch(), UserEpoch(0));
            assert_eq!(other_client.caller_epoch(), UserEpoch(1));
        });
        assert!(matches!(users.guard(call).await, Err(RequestError::UserChanged)));
        assert_eq!(users.caller_epoch(), UserEpoch(1));
    }
}
