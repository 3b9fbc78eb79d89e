//! A call in a room's mailbox: its access check, its handler, and its effect on membership.
//!
//! Invariants: a session becomes a member after its entering handler succeeds and before anything else runs
//! in the room; a call that hasn't started when the room ends is returned to its caller unchanged.

use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::idle::{BorrowedActor, Borrower, FirstPoll};
use crate::error::{Error, Result};
use crate::room::handle::membership::with_session_rooms;
use crate::room::handle::{DueCall, Instance, Room, SyncRequest};
use crate::room::state::{Left, Role, refusal};
use crate::room::store::storage::Storage;
use crate::service::{
    AnyValue, AppParts, BoxFuture, Call, CallKind, CallOrigin, Code, Job, MailboxWait, Reply, Strand,
    run_limited,
};
use crate::session::Session;

/// A call's handler, bound to its arguments.
pub(in crate::room) type Work =
    Box<dyn for<'a> FnOnce(&'a mut AnyValue, &'a Room, &'a Call) -> BoxFuture<'a, Result<Reply>> + Send>;

/// The room that a remote session's current call has entered. Kept until its gate receives the response.
pub(crate) struct EnteredRoom(pub(crate) Room);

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
    answer: Option<oneshot::Sender<CallOutcome>>,
    wait: Option<MailboxWait>,
}

pub(in crate::room) enum CallOutcome {
    Done(Result<Reply>),
    /// The room ended or moved before the call started.
    NotRun(Box<RoomCall>),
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
            answer: None,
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
        let (answer, outcome) = oneshot::channel();
        self.answer = Some(answer);
        self.wait = Some(MailboxWait::begin(&self.call));
        room.mailbox().send(Box::new(self)).inspect_err(|_| room.table().log_overload(room))?;
        outcome.await.map_err(stopping)
    }

    /// Runs the handler, if the session may call it. Returns the call with its outcome.
    pub(super) async fn handle(self, instance: &mut Instance, parts: &AppParts) -> (Call, Result<Reply>) {
        let (Self { call, access, needs_room, work, .. }, Instance { value, room }) = (self, instance);
        let began = Instant::now();
        let checked = match room.table().storage().filter(|_| needs_room && !room.is_used()) {
            // Boxed to keep the enclosing future small, since every call allocates it.
            Some(storage) => Err(Box::pin(reject_unloaded(storage, room)).await),
            None => check(room, &call, access),
        };
        let outcome = match checked {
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

    fn answer(mut self: Box<Self>, answer: impl FnOnce(Box<Self>) -> CallOutcome) {
        if let Some(caller) = self.answer.take() {
            // The caller may have canceled, so a failed send is not an error.
            drop(caller.send(answer(self)));
        }
    }
}

impl Job<Instance> for RoomCall {
    fn is_abandoned(&self) -> bool {
        self.answer.as_ref().is_none_or(oneshot::Sender::is_closed)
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
        let (access, due, answer) = (self.access, self.due.take(), self.answer.take());
        Box::pin(async move {
            if due.as_ref().is_some_and(|due| !due.start()) {
                return;
            }
            let role = access.role().filter(|_| self.call.origin() != CallOrigin::Server);
            // Note the user now: a logout during the handler won't find this room, so `check_user` applies
            // it.
            let user = role.and_then(|_| self.call.session().uid());
            let (call, outcome) = self.handle(instance, parts).await;
            if let Some(due) = due.filter(|_| outcome.is_ok()) {
                due.succeed();
            }
            let room = &instance.room;
            let session = call.session();
            let enters = role.is_some() && outcome.is_ok();
            // The client receives no response to a handler's call, so there is nothing for pushes to follow.
            let client_enters = enters && call.origin() != CallOrigin::Handler;
            // A remote gate receives a response to every call that it forwards, even to a notification.
            let is_of_other_gate = client_enters && (session.is_remote() || session.detour().is_some());
            let strand =
                (enters && room.table().order.is_some()).then(|| Strand::of_room(room.service(), room.key()));
            // Start buffering before `accept`, so that no push from the room can overtake the response.
            if is_of_other_gate || (client_enters && call.kind() == CallKind::Request) {
                strand.map_or_else(|| session.buffer_pushes(), |strand| session.buffer_room_pushes(strand));
            }
            if enters && !client_enters {
                announce_change(session, room);
            }
            let is_new = enters && role.is_some_and(|role| room.accept(session, role));
            if is_new {
                room.check_user(session, user.as_ref());
            }
            if is_of_other_gate && strand.is_none() && room.includes(session) {
                session.with_scratch(|| None, |entered| *entered = Some(EnteredRoom(room.clone())));
            }
            if enters
                && !client_enters
                && let Some(cluster) = session.app().room_cluster.get()
            {
                cluster.send_seated(session, room);
            }
            if enters {
                room.send_opened(session);
            }
            if enters && call.is_followed {
                // This fails if the service has no parts, which the client learns from `$sync`.
                room.request_snapshot(session, SyncRequest::Entered).ok();
            }
            // If the handler removed its own session, that removal takes effect only now, after the entry.
            if role.is_some() {
                room.finish_entry(session);
            }
            let answered = answer.map(|answer| answer.send(CallOutcome::Done(outcome)));
            // The caller is gone, so no response will release the buffer or tell the client that it entered.
            if enters && !matches!(answered, Some(Ok(()))) {
                if client_enters && strand.is_none() {
                    session.release_pushes();
                }
                if is_new {
                    room.leave(session, Left::Unanswered);
                }
            }
        })
    }

    fn refuse(self: Box<Self>, error: Option<&Error>) {
        self.answer(|room_call| match error {
            Some(error) => CallOutcome::Done(Err(error.copied())),
            None => CallOutcome::NotRun(room_call),
        });
    }
}

/// Tells the client which room it leaves as a handler seats it in `next`. If this node doesn't know that
/// room, the session's gate does so.
fn announce_change(session: &Session, next: &Room) {
    if next.table().options.has_many {
        return;
    }

    let notice =
        with_session_rooms(session, |rooms| rooms.room_of(next.service())?.change_notice(next.key()));
    if let Some(notice) = notice.flatten() {
        // A client that cannot be notified is disconnected.
        session.push(&notice).ok();
    }
}

/// Returns the error for a call that needs an existing room, and has reached one that found nothing to load.
///
/// Clients treat `no_room` as final, so ask the store again. Usually the room was removed after the call had
/// looked it up, or never existed. But if this node was slow to open it, another may have created it since.
async fn reject_unloaded(storage: &Storage, room: &Room) -> Error {
    match storage.contains(room.service(), room.key()).await {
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
