//! A room while its task waits. The handle has the actor then, so that [`Room::try_with`] can take a turn on any thread.
//!
//! Invariants: the task takes a call out of the mailbox only while it has the actor, so no turn overtakes a call; a turn that can make something
//! due wakes the task.

use std::pin::Pin;
use std::time::Instant;

use futures_util::future::OptionFuture;
use tokio::time::Sleep;

use super::Actor;
use crate::room::handle::Room;
use crate::room::job::Instance;
use crate::service::Mailbox;

/// What has ended the wait of a room.
pub(super) enum Cause {
    Change,
    Alarm,
    Call,
}

impl<S: Send + 'static> Actor<S> {
    /// Waits for the next work of the room.
    pub(super) async fn idle(self: Box<Self>, alarm: &mut Option<Pin<Box<Sleep>>>) -> (Box<Self>, Cause) {
        let room = self.instance.room.clone();
        *room.idle_actor() = Some(self);
        let mailbox = room.mailbox::<Mailbox<Instance<S>>>().expect("the mailbox was made for this type");
        let cause = tokio::select! {
            biased;
            () = room.changed() => Cause::Change,
            Some(()) = OptionFuture::from(alarm.as_mut()) => Cause::Alarm,
            () = mailbox.filled() => Cause::Call,
        };
        let actor = room.idle_actor().take().and_then(|actor| actor.downcast().ok());
        (actor.expect("only the task takes the actor"), cause)
    }
}

impl Room {
    /// Runs `work` on the value of the room, at once and on this thread, if the room has nothing else to do. That costs a fraction of a call, so it
    /// suits short and frequent changes. It counts as a call for `saved`, `idle` and synchronized state, and passes no layers.
    ///
    /// `None`: `work` has not run, so call a route instead. That is so if the room is busy, strict, unused so far, moving or ending, or if `S` is
    /// not the type of its service.
    pub fn try_with<S: Send + 'static, T>(&self, work: impl FnOnce(&mut S) -> T) -> Option<T> {
        let mut idle = self.try_idle_actor()?;
        let actor = idle.as_mut()?.downcast_mut::<Actor<S>>()?;
        if !actor.has_begun || self.table().options.is_strict || !actor.jobs.is_empty() || !self.is_settled()
        {
            return None;
        }
        // Before `work`, which may panic. The task waits for the lock.
        actor.changed();
        if actor.saver.is_some() || actor.syncer.is_some() {
            self.wake();
        }
        let began = Instant::now();
        let output = work(&mut actor.instance.value);
        self.finish_call(true);
        self.table().finished_call(began);
        Some(output)
    }
}
