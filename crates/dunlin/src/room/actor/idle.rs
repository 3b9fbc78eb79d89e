//! The fast path for idle rooms. While a room's task waits, its actor is in a slot. Any thread can borrow it
//! for a quick call or for [`Room::try_with`].
//!
//! Invariants: the task only dequeues a call while it owns the actor, so a borrower never overtakes a call; a
//! borrower that makes something due wakes the task; a borrowed call that has to wait continues in the task.

use std::any::TypeId;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep};

use super::Actor;
use super::job::{Response, RoomCall, Sent};
use crate::error::Result;
use crate::room::handle::slot::{Occupant, Returned};
use crate::room::handle::{OWN_ROOM, Room};
use crate::service::{AnyValue, BoxFuture, Reply};

/// What woke the room's task.
pub(super) enum Cause {
    Change,
    Alarm,
    Call,
}

/// The remainder of a call that a borrower started. It resolves to the actor.
type Rest = BoxFuture<'static, Box<Actor>>;

impl Actor {
    /// Leaves the actor in its slot until there is work, and then takes it back.
    pub(super) async fn idle(mut self: Box<Self>, alarm: &mut Option<Pin<Box<Sleep>>>) -> (Box<Self>, Cause) {
        let room = self.instance.room.clone();
        self.has_changed_elsewhere = false;
        room.slot().put(self);

        let mut cause = tokio::select! {
            biased;
            () = room.changed() => Cause::Change,
            Some(()) = OptionFuture::from(alarm.as_mut()) => Cause::Alarm,
            () = room.mailbox().filled() => Cause::Call,
        };

        // If the actor is lent, its borrower wakes the task when it returns it.
        let occupant = loop {
            if let Some(occupant) = room.slot().take() {
                break occupant;
            }
            cause = Cause::Change;
            room.changed().await;
        };

        match occupant.downcast::<Self>() {
            Ok(actor) => {
                // A borrower may have run since the wakeup, and may have ended the room.
                if room.changed().now_or_never().is_some() {
                    cause = Cause::Change;
                }
                (actor, cause)
            }
            Err(rest) => {
                let actor = rest.downcast::<Rest>().expect("a borrower has the actor").await;
                (actor, Cause::Change)
            }
        }
    }

    /// Records a borrower's change, and wakes the task if that reschedules a sync round.
    fn changed_elsewhere(&mut self) {
        // No round runs while the actor is idle, so the first report covers all later changes.
        if self.has_changed_elsewhere {
            return;
        }
        self.has_changed_elsewhere = true;

        let Some(syncer) = &mut self.syncer else { return };
        let before = syncer.due_time();
        syncer.handle_change();
        if syncer.due_time() != before {
            self.instance.room.wake();
        }
    }
}

/// Work that wants to borrow the actor and run on its own thread.
#[derive(Clone, Copy)]
pub(super) enum Borrower<'a> {
    Call(&'a RoomCall),
    /// [`Room::try_with`], for a value of this type.
    TryWith(TypeId),
}

/// The actor of an idle room, lent to this thread for one call.
pub(super) struct BorrowedActor<'a> {
    room: &'a Room,
    actor: Box<Actor>,
    runtime: Option<&'a Handle>,
}

impl<'a> BorrowedActor<'a> {
    /// Borrows the actor if the work may take the fast path. All conditions for that are in this function.
    ///
    /// | borrower | with the actor | with `None` |
    /// |---|---|---|
    /// | a call | runs on this thread; if it has to wait, the task finishes it | goes to the mailbox |
    /// | `try_with` | runs on this thread | does not run |
    pub(super) fn begin(room: &'a Room, borrower: Borrower<'_>) -> Option<Self> {
        let table = room.table();
        let tasks = &table.started().ok()?.parts.tasks;
        let may_borrow = match borrower {
            Borrower::TryWith(id) => table.value_type == id,
            Borrower::Call(room_call) => {
                // A new member or a schedule change needs the room's task anyway.
                room_call.entering_role().is_none()
                    && room_call.due.is_none()
                    && room_call.is_quick()
                    // Borrowed rooms that call each other would pile up on one stack.
                    && OWN_ROOM.try_with(|_| ()).is_err()
                    // On that thread, one unexpectedly slow call would delay all channels and health checks.
                    && !tasks.is_reserved_thread()
            }
        };

        // Only the task pauses a strict room that has lost its lease.
        if !may_borrow || table.options.is_strict {
            return None;
        }

        // A borrower must not overtake the first call, a queued call, a member's hook or the room's end.
        // Ticks, other hooks and moves need no check, because the actor isn't in its slot while they run.
        let is_idle =
            |actor: &Actor| actor.jobs.is_empty() && room.is_settled() && !room.is_presence_outdated();
        let actor = room.slot().borrow(|actor| is_idle(actor) && !actor.is_held())?;
        Some(Self { room, actor, runtime: tasks.room_runtime() })
    }

    /// Starts the call, and returns the actor to its room.
    pub(super) fn run(self, mut call: RoomCall) -> Sent {
        let Self { room, mut actor, runtime } = self;
        let mut running = Box::pin(async move {
            let result = call.handle(&mut actor.instance, &actor.parts).await;
            actor.changed_elsewhere();
            (actor, result)
        });

        // The handler's timers, sockets and tasks belong to the runtime on which it would continue.
        let _runtime = runtime.map(Handle::enter);
        let poll = || running.poll_unpin(&mut Context::from_waker(Waker::noop()));
        match OWN_ROOM.sync_scope(room.clone(), poll) {
            Poll::Ready((actor, result)) => {
                room.return_actor(actor, false);
                Sent::Done(result)
            }
            Poll::Pending => room.continue_in_task(running),
        }
    }
}

impl Room {
    /// Hands a borrower's pending call, which owns the actor, to the room's task.
    #[cold]
    fn continue_in_task(&self, running: BoxFuture<'static, (Box<Actor>, Result<Reply>)>) -> Sent {
        let (caller, response) = oneshot::channel();
        let rest: Rest = Box::pin(async move {
            let (actor, result) = running.await;
            // The caller may have canceled, so a failed send is not an error.
            drop(caller.send(Response::done(result)));
            actor
        });

        self.return_actor(Box::new(rest), true);
        Sent::Waits(response)
    }

    fn return_actor(&self, occupant: Occupant, needs_task: bool) {
        match self.slot().give_back(occupant, needs_task) {
            Returned::Nothing => {}
            Returned::WakeTask => self.wake(),
            Returned::Drop(occupant) => {
                crate::context::contain("dropping a room", || drop(occupant));
            }
        }
    }

    /// Runs `work` on the room's value immediately, on this thread, if the room is idle. This is cheaper than
    /// a call, so it suits short, frequent changes. It counts as a call for `saved`, `idle` and synchronized
    /// state, but bypasses layers.
    ///
    /// Returns `None` without running `work` if the room is busy, strict, not yet used, moving or ending, or
    /// if `S` isn't its service's type. In that case, call a route instead.
    pub fn try_with<S: Send + 'static, T>(&self, work: impl FnOnce(&mut S) -> T) -> Option<T> {
        let mut work = Some(work);
        let mut output = None;
        self.try_with_any(TypeId::of::<S>(), &mut |value| {
            if let Some(work) = work.take() {
                output = Some(work(value.get_mut()));
            }
        });
        output
    }

    fn try_with_any(&self, value_type: TypeId, work: &mut dyn FnMut(&mut AnyValue)) {
        let Some(BorrowedActor { mut actor, .. }) = BorrowedActor::begin(self, Borrower::TryWith(value_type))
        else {
            return;
        };

        let began = Instant::now();
        let outcome = catch_unwind(AssertUnwindSafe(|| work(&mut actor.instance.value)));
        self.finish_call(true, began);
        actor.changed_elsewhere();
        self.return_actor(actor, false);

        if let Err(panic) = outcome {
            resume_unwind(panic);
        }
    }
}
