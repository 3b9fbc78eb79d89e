//! Saves that a handler waits for, because the store must no longer have the earlier value.

use tokio::sync::oneshot;

use super::Room;
use crate::service::BoxFuture;

/// Gets whether the store has the value.
pub(in crate::room) type SaveWaiter = oneshot::Sender<bool>;

impl Room {
    /// Saves the room after the current call, and returns whether that has worked. The future must be awaited
    /// outside of the room's turn, and with a time limit. Only for `dunlin-channels`.
    #[doc(hidden)]
    #[must_use]
    pub fn save(&self) -> BoxFuture<'static, bool> {
        let (waiter, result) = oneshot::channel();
        {
            let waiters = &mut self.lock().save_waiters;
            waiters.retain(|waiter| !waiter.is_closed());
            waiters.push(waiter);
        }
        self.wake();
        Box::pin(async move { result.await.unwrap_or(false) })
    }

    pub(in crate::room) fn is_save_awaited(&self) -> bool {
        !self.lock().save_waiters.is_empty()
    }

    pub(in crate::room) fn take_save_waiters(&self) -> Vec<SaveWaiter> {
        std::mem::take(&mut self.lock().save_waiters)
    }
}
