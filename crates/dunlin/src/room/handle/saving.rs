//! [`Room::save`]: lets the application request a save and wait until it is durable.

use tokio::sync::watch;

use super::Room;
use crate::service::BoxFuture;

/// The callers that are waiting for a room's next save. They share one channel, so the cost doesn't grow with
/// their number. Dropping this gives them `false`.
#[derive(Default)]
pub(in crate::room) struct SaveWaiters(pub(super) Option<watch::Sender<bool>>);

impl SaveWaiters {
    pub(in crate::room) fn confirm(self, is_stored: bool) {
        if let Some(sender) = self.0 {
            sender.send_replace(is_stored);
        }
    }
}

impl Room {
    /// Returns whether the room is saved: the application has a store, and the room is neither `ephemeral`
    /// nor `in_memory`.
    ///
    /// A new room is saved as soon as a `stay` or `sync` has entered it. A room that has only ticked, without
    /// a change to its value, seats or timers, isn't written, so a crash turns back its clock to the last
    /// change. Guests aren't restored: `#[left]` runs for them with `Left::Ended` before the last save, or
    /// with `Left::Closed` on loading after a crash.
    #[must_use]
    pub fn is_saved(&self) -> bool {
        self.table().is_saved()
    }

    /// Saves the room right after the current call, tick or hook. The future returns `true` once the value is
    /// durable, so that a crash can't undo it. If the same handler calls [`end`](Self::end), it returns
    /// `true` once the store has recorded that end.
    ///
    /// `false` means that the save isn't confirmed: the store failed, the room was superseded or had already
    /// ended, or it isn't [saved](Self::is_saved) at all. The value isn't rolled back, and a room that keeps
    /// running retries the save. The value may also have reached the store anyway.
    ///
    /// **Do not await the future in the handler**, because the save waits for the handler. Return it in a
    /// [`Deferred`](crate::Deferred) response:
    ///
    /// ```
    /// use dunlin::{Deferred, Error, Msg, Result, Room, service};
    ///
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Farm {
    ///     apples: u32,
    /// }
    ///
    /// #[service(room, saved = "10s")]
    /// impl Farm {
    ///     #[request(deferred)]
    ///     async fn harvest(&mut self, room: Room, Msg(apples): Msg<u32>) -> Result<Deferred<u32>> {
    ///         self.apples += apples;
    ///         let (total, saving) = (self.apples, room.save());
    ///         Ok(Deferred::new(async move {
    ///             if saving.await { Ok(total) } else { Err(Error::unavailable("not saved yet")) }
    ///         }))
    ///     }
    /// }
    /// ```
    ///
    /// # Cancel safety
    ///
    /// The room is saved even if the future is dropped.
    pub fn save(&self) -> BoxFuture<'static, bool> {
        let mut locked = self.lock();
        if !self.is_saved() || locked.life.has_ended() {
            return Box::pin(std::future::ready(false));
        }
        let mut result = locked.save_waiters.0.get_or_insert_with(|| watch::Sender::new(false)).subscribe();
        drop(locked);
        self.wake();
        Box::pin(async move { result.wait_for(|is_stored| *is_stored).await.is_ok() })
    }

    pub(in crate::room) fn is_save_optional(&self) -> bool {
        self.lock().life.is_save_optional()
    }

    pub(in crate::room) fn take_save_waiters(&self) -> SaveWaiters {
        std::mem::take(&mut self.lock().save_waiters)
    }
}
