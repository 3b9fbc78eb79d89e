//! A call in a room's mailbox: its access check, its handler, and its effect on membership.
//!
//! Invariants: a session becomes a member after its entering handler succeeds and before anything else runs
//! in the room; a call that hasn't started when the room ends is returned to its caller unchanged.

use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::entry::Entry;
use super::idle::{BorrowedActor, Borrower, FirstPoll};
use crate::error::{Error, Result};
use crate::room::handle::{DueCall, Instance, Room};
use crate::room::state::{Role, refusal};
use crate::service::{
    AnyValue, AppParts, BoxFuture, Call, CallOrigin, Code, Job, MailboxWait, Reply, run_limited,
};
use crate::session::Session;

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

pub(in crate::room) struct RoomCall {
    pub(in crate::room) call: Call,
    pub(in crate::room) access: Access,
    /// Whether the call requires an existing room.
    needs_room: bool,
    work: Work,
    pub(in crate::room) borrowing: Borrowing,
    /// Set if the room has scheduled the call.
    pub(in crate::room) due: Option<DueCall>,
    /// Set while the call is in a mailbox.
    caller: Option<oneshot::Sender<Response>>,
    wait: Option<MailboxWait>,
}

pub(in crate::room) enum CallOutcome {
    Done(Result<Reply>),
    /// The room ended or moved before the call started.
    NotRun(Box<RoomCall>),
}

/// What the room's task sends to a call that waited in its mailbox.
enum Response {
    Outcome(CallOutcome),
    /// The call needs an existing room, but this one found nothing to load. The caller asks the store why, so
    /// that the room's other calls don't wait for that.
    Unloaded,
}

impl Response {
    const fn done(outcome: Result<Reply>) -> Self {
        Self::Outcome(CallOutcome::Done(outcome))
    }
}

impl RoomCall {
    pub(in crate::room) const fn new(call: Call, access: Access, needs_room: bool, work: Work) -> Self {
        Self {
            call,
            access,
            needs_room,
            work,
            borrowing: Borrowing::IfQuick,
            due: None,
            caller: None,
            wait: None,
        }
    }

    pub(super) fn is_quick(&self) -> bool {
        match self.borrowing {
            Borrowing::Never => false,
            Borrowing::IfQuick => self.call.entry().pace.is_quick(),
            Borrowing::Always => true,
        }
    }

    /// Runs a quick call inline if the room is idle, and otherwise queues it. Waits for the outcome.
    pub(in crate::room) async fn make(mut self, room: &Room) -> Result<CallOutcome> {
        let stopping = |_| refusal::no_host("the node is stopping");
        if let Some(actor) = BorrowedActor::begin(room, Borrower::Call(&self)) {
            return match actor.run(self) {
                FirstPoll::Done(outcome) => {
                    // Otherwise a task that calls in a loop would never yield.
                    consume_budget().await;
                    Ok(CallOutcome::Done(outcome))
                }
                FirstPoll::Waits(outcome) => outcome.await.map(CallOutcome::Done).map_err(stopping),
            };
        }

        let (caller, response) = oneshot::channel();
        self.caller = Some(caller);
        self.wait = Some(MailboxWait::begin(&self.call));
        if let Err(error) = room.mailbox().send(Box::new(self)) {
            room.table().log_overload(room);
            return Err(error);
        }

        match response.await.map_err(stopping)? {
            Response::Outcome(outcome) => Ok(outcome),
            Response::Unloaded => Err(reject_unloaded(room).await),
        }
    }

    /// Runs the handler, if the session may call it. Returns the call with its outcome.
    pub(super) async fn handle(self, instance: &mut Instance, parts: &AppParts) -> (Call, Result<Reply>) {
        let Self { call, access, work, .. } = self;
        let Instance { value, room } = instance;
        let began = Instant::now();

        let outcome = match check(room, &call, access) {
            Ok(()) => {
                let work = async { room.within_lease(work(value, room, &call)).await };
                run_limited("room handler", Some((Code::Call, call.route())), parts, work)
                    .await
                    .and_then(|outcome| outcome)
            }
            Err(refusal) => Err(refusal),
        };

        // Clients repeat their entering call after a crash, so that one is never lost. A receipt refers to
        // a client's own request.
        if outcome.is_ok() && access.role().is_none() && call.origin() != CallOrigin::Handler {
            room.send_receipt(&call);
        }
        call.entry().pace.record(room.finish_call(outcome.is_ok(), began));
        (call, outcome)
    }
}

impl Job<Instance> for RoomCall {
    fn is_abandoned(&self) -> bool {
        self.caller.as_ref().is_none_or(oneshot::Sender::is_closed)
    }

    fn take_wait(&mut self) -> Option<MailboxWait> {
        self.wait.take()
    }

    fn entering(&self) -> Option<&Session> {
        (self.access == Access::Enter && self.call.origin() != CallOrigin::Server)
            .then(|| self.call.session())
    }

    fn may_take_long(&self) -> bool {
        !self.is_quick()
    }

    fn run<'a>(mut self: Box<Self>, instance: &'a mut Instance, parts: &'a AppParts) -> BoxFuture<'a, ()>
    where
        Self: 'a,
    {
        let role = self.access.role().filter(|_| self.call.origin() != CallOrigin::Server);
        let due = self.due.take();
        let caller = self.caller.take();

        Box::pin(async move {
            if let Some(due) = &due
                && !due.start()
            {
                return;
            }
            if self.needs_room && instance.room.table().is_saved() && !instance.room.is_used() {
                instance.room.finish_call(false, Instant::now());
                respond(caller, Response::Unloaded);
                return;
            }

            // Note the user now: a logout during the handler won't find this room, so the entry applies it.
            let user = role.and_then(|_| self.call.session().uid());
            let (call, outcome) = self.handle(instance, parts).await;
            if let Some(due) = due
                && outcome.is_ok()
            {
                due.succeed();
            }

            let Some(role) = role else {
                respond(caller, Response::done(outcome));
                return;
            };

            let entry = match outcome {
                Ok(_) => Some(Entry::seat(&instance.room, &call, role, user.as_ref())),
                Err(_) => None,
            };
            // If the handler removed its own session, that removal takes effect only now, after the entry.
            instance.room.finish_entry(call.session());

            let is_received = respond(caller, Response::done(outcome));
            if !is_received && let Some(entry) = entry {
                entry.undo();
            }
        })
    }

    fn refuse(mut self: Box<Self>, error: Option<&Error>) {
        let caller = self.caller.take();
        let response = match error {
            Some(error) => Response::done(Err(error.copied())),
            None => Response::Outcome(CallOutcome::NotRun(self)),
        };
        respond(caller, response);
    }
}

/// Returns `false` if the caller has stopped waiting.
fn respond(caller: Option<oneshot::Sender<Response>>, response: Response) -> bool {
    let Some(caller) = caller else { return false };
    caller.send(response).is_ok()
}

/// Returns the error for a call that needs an existing room, and has reached one that found nothing to load.
///
/// Clients treat `no_room` as final, so ask the store again. Usually the room was removed after the call had
/// looked it up, or never existed. But if this node was slow to open it, another may have created it since.
async fn reject_unloaded(room: &Room) -> Error {
    let Some(storage) = room.table().storage() else { return refusal::no_room() };
    match storage.look_up(room.id().key).await {
        Ok(true) => refusal::moved(),
        Ok(false) => refusal::no_room(),
        Err(error) => refusal::not_loaded(error),
    }
}

fn check(room: &Room, call: &Call, access: Access) -> Result<()> {
    match access {
        Access::Enter if call.origin() != CallOrigin::Server => room.admit(call.session(), Role::Member),
        Access::Watch if call.origin() != CallOrigin::Server => room.admit(call.session(), Role::Spectator),
        Access::Members if !room.contains(call.session()) => Err(refusal::not_in_room()),
        Access::Enter | Access::Watch | Access::Members | Access::All => Ok(()),
    }
}
