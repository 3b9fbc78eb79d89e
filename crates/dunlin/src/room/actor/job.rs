//! A call that has reached its room: its wait in the mailbox, its access check and its handler. Read next:
//! `entry.rs`, for a call that enters the room.
//!
//! Invariants: a session becomes a member after its entering handler succeeds and before anything else runs
//! in the room; a call that hasn't started when the room ends is returned to its caller unchanged.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::entry::Entry;
use super::idle::{BorrowedActor, Borrower};
use super::mounted::MountedService;
use crate::error::{Error, Result};
use crate::room::handle::places::HeldSeat;
use crate::room::handle::{DueCall, Instance, Room};
use crate::room::state::{Role, rejection};
use crate::service::{
    AnyValue, AppParts, BoxFuture, Call, CallOrigin, Code, Job, MailboxWait, Reply, attribute_run,
    run_limited,
};
use crate::session::{Session, SessionClosed};

/// A call's handler, bound to its arguments.
pub(in crate::room) type Work =
    Box<dyn for<'a> FnOnce(&'a mut AnyValue, &'a Room, &'a Call) -> BoxFuture<'a, Result<Reply>> + Send>;

/// Which sessions may call a handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::room) enum Access {
    /// Sessions that may enter. They become members with this call.
    Enter,
    /// Sessions that may watch. They become spectators with this call.
    Watch,
    Members,
    All,
}

impl Access {
    /// The role in which the call adds its session to the room, if it does.
    pub(in crate::room) const fn role(self) -> Option<Role> {
        match self {
            Self::Enter => Some(Role::Member),
            Self::Watch => Some(Role::Spectator),
            Self::Members | Self::All => None,
        }
    }
}

/// When a call may run on its caller's thread, if its room is idle.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::room) enum Borrowing {
    #[default]
    Never,
    /// Once its route has proven quick.
    IfQuick,
    Always,
}

/// When the room only holds a seat for an entering call, and then returns it.
#[derive(Debug, Clone, Copy)]
pub(in crate::room) enum SeatHold {
    Never,
    /// A user who returns to their seat enters at once, right after the hook of their previous session.
    UnlessReturning,
    Always,
}

pub(in crate::room) struct RoomCall {
    pub(in crate::room) call: Call,
    pub(in crate::room) access: Access,
    /// Whether the call requires an existing room.
    pub(in crate::room) needs_room: bool,
    /// Whether the call's route is a `create` route. With a ticket, it returns to the room that it created.
    pub(in crate::room) is_creator: bool,
    pub(in crate::room) seat_hold: SeatHold,
    /// `None` once the handler has started.
    work: Option<Work>,
    /// Whether the call has passed its access check, and so has reached its handler.
    was_admitted: bool,
    borrowing: Borrowing,
    /// Set if the room has scheduled the call.
    pub(in crate::room) due: Option<DueCall>,
}

/// A call that its room has received.
pub(in crate::room) enum Sent {
    /// It has run on the caller's thread, or was rejected.
    Done(Result<Reply>),
    /// The room's task will run or finish it.
    Waits(oneshot::Receiver<Response>),
}

pub(in crate::room) enum CallOutcome {
    Done(Result<Reply>),
    /// The room ended or moved before the call started.
    NotRun(Box<RoomCall>),
    /// The call hasn't started, and the room holds a seat for it.
    Held(Box<RoomCall>, HeldSeat),
}

impl CallOutcome {
    fn aborted() -> Self {
        Self::Done(Err(rejection::no_host("the node is stopping")))
    }
}

/// What the room's task sends to a caller that waits for it.
pub(in crate::room) enum Response {
    Outcome(CallOutcome),
    /// The call needs an existing room, but this one found nothing to load. The caller asks the store why, so
    /// that the room's other calls don't wait for that.
    Unloaded,
}

impl Response {
    pub(super) const fn done(result: Result<Reply>) -> Self {
        Self::Outcome(CallOutcome::Done(result))
    }
}

/// A call in a room's mailbox.
struct QueuedRoomCall {
    room_call: RoomCall,
    caller: oneshot::Sender<Response>,
    wait: Option<MailboxWait>,
}

impl RoomCall {
    pub(in crate::room) const fn new(call: Call, access: Access, borrowing: Borrowing, work: Work) -> Self {
        Self {
            call,
            access,
            needs_room: true,
            is_creator: false,
            seat_hold: SeatHold::Never,
            work: Some(work),
            was_admitted: false,
            borrowing,
            due: None,
        }
    }

    pub(super) fn is_quick(&self) -> bool {
        match self.borrowing {
            Borrowing::Never => false,
            Borrowing::IfQuick => self.call.entry().pace.is_quick(),
            Borrowing::Always => true,
        }
    }

    /// The role in which the call seats its session, if it does. The server's calls have no one to seat.
    pub(in crate::room) fn entering_role(&self) -> Option<Role> {
        if self.call.origin() == CallOrigin::Server { None } else { self.access.role() }
    }

    fn needs_held_seat(&self, room: &Room) -> bool {
        match self.seat_hold {
            SeatHold::Never => false,
            SeatHold::UnlessReturning => !room.is_returning(self.call.session()),
            SeatHold::Always => true,
        }
    }

    /// Runs a quick call on this thread if the room is idle, and otherwise queues it.
    pub(in crate::room) fn send(self, room: &Room) -> Sent {
        match BorrowedActor::begin(room, Borrower::Call(&self)) {
            Some(actor) => actor.run(self),
            None => self.enqueue(room),
        }
    }

    #[inline(never)]
    fn enqueue(self, room: &Room) -> Sent {
        let (caller, response) = oneshot::channel();
        let wait = Some(MailboxWait::begin(&self.call));

        if let Err(error) = room.mailbox().send(Box::new(QueuedRoomCall { room_call: self, caller, wait })) {
            room.table().log_overload(room);
            return Sent::Done(Err(error));
        }
        Sent::Waits(response)
    }

    /// Runs the handler, if the session may call it.
    pub(super) async fn handle(&mut self, instance: &mut Instance, parts: &AppParts) -> Result<Reply> {
        let Instance { value, room } = instance;
        let work = self.work.take().expect("a call is handled once");
        let began = Instant::now();

        let result = if let Err(error) = self.check_access(room) {
            Err(error)
        } else {
            self.was_admitted = true;
            let call = &self.call;
            let mut handler = pin!(async { room.within_lease(work(value, room, call)).await });
            // A group that the room keeps must know whose call is using it.
            let handler = poll_fn(|context| {
                attribute_run(call.session().id());
                handler.as_mut().poll(context)
            });
            run_limited("room handler", Some((Code::Call, call.route())), parts, handler)
                .await
                .unwrap_or_else(Err)
        };

        self.finish(room, &result, began);
        result
    }

    /// Reports the end of the call to its room, its route and its schedule.
    fn finish(&self, room: &Room, result: &Result<Reply>, began: Instant) {
        // Clients repeat their entering call after a crash, so that one is never lost. A receipt refers to
        // a client's own request.
        if result.is_ok() && self.access.role().is_none() && self.call.origin() != CallOrigin::Handler {
            room.send_receipt(&self.call);
        }

        let time = room.finish_call(result.is_ok(), began);
        self.call.entry().pace.record(time);

        if let Some(due) = &self.due
            && result.is_ok()
        {
            due.succeed();
        }
    }

    /// Checks everything but the room's capacity.
    #[inline]
    fn check_caller(&self, room: &Room) -> Result<()> {
        let session = self.call.session();
        // The client has entered since it made this call, which would run out of order and undo that entry.
        if room.newer_copy(session).is_some() {
            return Err(SessionClosed.into());
        }

        match self.entering_role() {
            Some(_) if room.is_wrong_for(&self.call, self.is_creator) => Err(rejection::no_room()),
            Some(_) if room.rejects_outdated(session) => Err(rejection::logged_out()),
            // After a logout, the seat would be the next user's.
            None if self.access == Access::Members
                && (!room.contains(session) || room.rejects_outdated(session)) =>
            {
                Err(rejection::not_in_room())
            }
            _ => Ok(()),
        }
    }

    fn check_access(&self, room: &Room) -> Result<()> {
        self.check_caller(room)?;
        self.entering_role().map_or(Ok(()), |role| room.admit(self.call.session(), role))
    }
}

impl Sent {
    pub(in crate::room) async fn outcome(self, room: &Room) -> CallOutcome {
        match self {
            Self::Done(result) => {
                // Otherwise a task that calls in a loop would never yield.
                consume_budget().await;
                CallOutcome::Done(result)
            }
            Self::Waits(response) => match response.await {
                // The room's task was aborted, so a second lookup would find the same closed mailbox.
                Ok(Response::Outcome(CallOutcome::NotRun(_))) if !room.is_ending() => CallOutcome::aborted(),
                Ok(Response::Outcome(outcome)) => outcome,
                Ok(Response::Unloaded) => CallOutcome::Done(Err(reject_unloaded(room).await)),
                Err(_) => CallOutcome::aborted(),
            },
        }
    }
}

impl QueuedRoomCall {
    /// Runs a call that seats no one.
    async fn run_plain(mut self: Box<Self>, instance: &mut Instance, parts: &AppParts) {
        let result = self.room_call.handle(instance, parts).await;
        // The caller may have canceled, so a failed send is not an error.
        drop(self.caller.send(Response::done(result)));
    }

    /// Holds a seat for an entering call and returns the call, or rejects it as the entry itself would.
    fn hold_seat(self, role: Role, room: &Room) {
        let Self { room_call, caller, .. } = self;
        let held = room_call.check_caller(room).and_then(|()| room.hold_seat(room_call.call.session(), role));

        let outcome = match held {
            Ok(seat) => CallOutcome::Held(Box::new(room_call), seat),
            Err(error) => {
                room.finish_call(false, Instant::now());
                CallOutcome::Done(Err(error))
            }
        };
        // The caller may have canceled, which frees the seat.
        drop(caller.send(Response::Outcome(outcome)));
    }

    /// Runs an entering call, and seats its session if the handler succeeds.
    async fn run_entering(mut self: Box<Self>, role: Role, instance: &mut Instance, parts: &AppParts) {
        // Note the user now: a logout during the handler won't find this room, so the entry applies it.
        let user = self.room_call.call.session().uid();
        let may_leave_traces = self.may_leave_traces(role, &instance.room);
        let outline_before = if may_leave_traces { self.outline(instance) } else { None };
        let mut result = self.room_call.handle(instance, parts).await;

        let room = &instance.room;
        let call = &self.room_call.call;
        if may_leave_traces
            && self.room_call.was_admitted
            && let Err(error) = &result
        {
            // An ephemeral room can't be compared, but a rejection usually precedes any change. A push to
            // a closed session is no rejection: it fails wherever the handler happens to be.
            let has_changed = match outline_before {
                Some(before) => self.outline(instance) != Some(before),
                None => matches!(error.code(), Error::CLOSED | 500..600),
            };
            if has_changed {
                room.handle_failed_entry(call.session());
            }
        }

        let entry = if result.is_ok() { Some(Entry::seat(room, &self.room_call, role, user)) } else { None };
        if entry.is_some() && room.rejects_outdated(call.session()) {
            result = Err(rejection::logged_out());
        }
        // If the handler removed its own session, that removal takes effect only now, after the entry.
        room.finish_entry(call.session());

        let is_caller_gone = self.caller.send(Response::done(result)).is_err();
        if is_caller_gone && let Some(entry) = entry {
            entry.undo();
        }
    }

    /// Whether `#[left]` might have to clean up after this call's failure. A script's engine decides that
    /// itself.
    fn may_leave_traces(&self, role: Role, room: &Room) -> bool {
        let is_newcomer = role == Role::Member && !room.contains(self.room_call.call.session());
        let can_clean_up =
            self.mounted().is_some_and(|mounted| !mounted.left.is_empty() && !mounted.is_converted);
        is_newcomer && can_clean_up && !room.is_built_in()
    }

    fn outline(&self, instance: &Instance) -> Option<u64> {
        self.mounted()?.codec.as_ref()?.outline(&instance.value)
    }

    fn mounted(&self) -> Option<&Arc<MountedService>> {
        self.room_call.call.entry().service()
    }
}

impl Job<Instance> for QueuedRoomCall {
    fn is_abandoned(&self) -> bool {
        self.caller.is_closed()
    }

    fn take_wait(&mut self) -> Option<MailboxWait> {
        self.wait.take()
    }

    fn entering(&self) -> Option<&Session> {
        if self.room_call.entering_role() == Some(Role::Member) {
            Some(self.room_call.call.session())
        } else {
            None
        }
    }

    fn is_for_other_room(&self, instance: &Instance) -> bool {
        instance.room.is_wrong_for(&self.room_call.call, self.room_call.is_creator)
    }

    fn may_take_long(&self) -> bool {
        !self.room_call.is_quick()
    }

    fn run<'a>(self: Box<Self>, instance: &'a mut Instance, parts: &'a AppParts) -> BoxFuture<'a, ()>
    where
        Self: 'a,
    {
        // A scheduled call may have been canceled while it waited.
        if let Some(due) = &self.room_call.due
            && !due.start()
        {
            return Box::pin(std::future::ready(()));
        }

        // A loaded room counts as used, so an unused one has found nothing in the store.
        let room = &instance.room;
        if self.room_call.needs_room && room.table().is_saved() && !room.is_used() {
            room.finish_call(false, Instant::now());
            drop(self.caller.send(Response::Unloaded));
            return Box::pin(std::future::ready(()));
        }

        match self.room_call.entering_role() {
            Some(role) if self.room_call.needs_held_seat(room) => {
                self.hold_seat(role, room);
                Box::pin(std::future::ready(()))
            }
            Some(role) => Box::pin(self.run_entering(role, instance, parts)),
            None => Box::pin(self.run_plain(instance, parts)),
        }
    }

    fn reject(self: Box<Self>, error: Option<&Error>) {
        let outcome = match error {
            Some(error) => CallOutcome::Done(Err(error.copied())),
            None => CallOutcome::NotRun(Box::new(self.room_call)),
        };
        // The caller may have canceled, so a failed send is not an error.
        drop(self.caller.send(Response::Outcome(outcome)));
    }
}

/// Returns the error for a call that needs an existing room, and has reached one that found nothing to load.
///
/// Clients treat `no_room` as final, so ask the store again. Usually the room was removed after the call had
/// looked it up, or never existed. But if this node was slow to open it, another may have created it since.
async fn reject_unloaded(room: &Room) -> Error {
    let Some(storage) = room.table().storage() else { return rejection::no_room() };
    match storage.look_up(room.id().key).await {
        Ok(true) => rejection::moved(),
        Ok(false) => rejection::no_room(),
        Err(error) => rejection::not_loaded(error),
    }
}
