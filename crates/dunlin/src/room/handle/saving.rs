//! Saves that the application waits for.

use tokio::sync::watch;

use super::Room;
use crate::service::BoxFuture;

/// The callers that wait for a room's next save. They share one channel, so their number costs the room
/// nothing. If this is dropped, they get `false`.
#[derive(Default)]
pub(in crate::room) struct SaveWaiters(Option<watch::Sender<bool>>);

impl SaveWaiters {
    /// Reports whether the store has the value.
    pub(in crate::room) fn confirm(self, is_stored: bool) {
        if let Some(sender) = self.0 {
            sender.send_replace(is_stored);
        }
    }
}

impl Room {
    /// Whether the room is saved in a store: its service has `saved`, and the application has a store.
    #[must_use]
    pub fn is_saved(&self) -> bool {
        self.table().is_saved()
    }

    /// Saves the room right after the current call, tick or hook. The future returns `true` once the store
    /// has the value, so that no crash undoes it. If the same handler calls [`end`](Self::end), it returns
    /// `true` once the store has recorded that end.
    ///
    /// `false` means that the save is not confirmed: the store has failed, the room was superseded or has
    /// ended before, or it is not [saved](Self::is_saved) at all. The value is not rolled back then, and a
    /// room that continues retries the save.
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
    #[must_use]
    pub fn save(&self) -> BoxFuture<'static, bool> {
        let mut locked = self.lock();
        if !self.is_saved() || locked.has_ended() {
            return Box::pin(std::future::ready(false));
        }
        let mut result = locked.save_waiters.0.get_or_insert_with(|| watch::Sender::new(false)).subscribe();
        drop(locked);
        self.wake();
        Box::pin(async move { result.wait_for(|is_stored| *is_stored).await.is_ok() })
    }

    pub(in crate::room) fn is_save_awaited(&self) -> bool {
        self.lock().save_waiters.0.is_some()
    }

    pub(in crate::room) fn take_save_waiters(&self) -> SaveWaiters {
        std::mem::take(&mut self.lock().save_waiters)
    }
}
