//! Routes a call to its room, and opens the room if necessary.
//!
//! If another node hosts the room, the reply is that node's address. Read next: `locate.rs` finds the room,
//! and `actor/job.rs` runs the call.

pub(super) mod abandoned;
pub(super) mod arguments;
pub(super) mod charges;
pub(super) mod client_handles;
pub(super) mod closures;
pub(super) mod key_field;
pub(super) mod leaving;
mod locate;
pub(super) mod outside;
pub(super) mod posted;
mod reply;
pub(super) mod stored_seats;
pub(super) mod sync_routes;
pub(super) mod waking;

use std::sync::Arc;

use self::leaving::Departure;
use self::locate::Located;
use self::reply::RoomReply;
use super::actor::job::{Access, Borrowing, CallOutcome, RoomCall, SeatHold, Sent, Work};
use super::actor::mounted::MountedService;
use super::handle::tickets::{may_start_over, ticket_of};
use super::handle::{DueCall, Room, due_call};
use super::limits::KEY_LEN_MAX;
use super::state::rejection;
use crate::error::{Error, Result};
use crate::service::{BoxFuture, Call, CallOrigin, Reply, RouteEntry};
use crate::session::{EntryAttempt, EntryTurn};

/// Selects the room that a call goes to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RoomTarget {
    /// The session's current room.
    OfSession,
    /// The room with this key, opened if necessary. The session enters it.
    Enter(String),
    /// The room with this key, if it exists. The session enters it.
    Join(String),
    /// The room with this key, if it exists. The session does not enter it.
    To(String),
    /// The room with this key, if it exists. The session enters it as a spectator.
    Watch(String),
    /// A new room with a random key. The session enters it.
    New,
    /// The room that a calling service names, opened if necessary.
    Open,
}

/// Validates a room key from a payload.
///
/// # Errors
///
/// 400 if the key is empty or too long.
pub(crate) fn room_key(key: &(impl AsRef<str> + ?Sized)) -> Result<String> {
    let key = key.as_ref();
    if key.is_empty() || key.len() > KEY_LEN_MAX {
        Err(Error::bad_request(format!("a room key must be 1 to {KEY_LEN_MAX} bytes long")))
    } else {
        Ok(key.to_owned())
    }
}

/// Runs a call's handler in its room, after all previous calls, and waits for the result. A seated member's
/// call is sent right away, and may have run before this returns.
///
/// # Errors
///
/// The handler's [`Error`]. Also fails if the room doesn't exist, the session may not call it, or its mailbox
/// is full.
///
/// # Cancel safety
///
/// If the future is dropped before the call starts, `work` doesn't run. If it is dropped later, `work` runs
/// to completion, and a session that entered the room with this call leaves it again.
pub fn in_room<S, F>(call: Call, target: RoomTarget, work: F) -> RoomReply
where
    S: Send + 'static,
    F: for<'a> FnOnce(&'a mut S, &'a Room, &'a Call) -> BoxFuture<'a, Result<Reply>> + Send + 'static,
{
    call_room(call, target, Box::new(|value, room, call| work(value.get_mut(), room, call)))
}

/// The type-erased form of [`in_room`].
#[inline(never)]
pub(super) fn call_room(call: Call, target: RoomTarget, work: Work) -> RoomReply {
    let access = target.access(call.origin());
    deliver(RoomCall::new(call, access, Borrowing::IfQuick, work), target)
}

/// Checks a call, and sends it to its room as soon as that is known.
fn deliver(mut room_call: RoomCall, mut target: RoomTarget) -> RoomReply {
    // The room has come from a release in which this route had an `admit` function.
    if room_call.call.is_review {
        return RoomReply::done(Ok(Reply::empty()));
    }

    room_call.call.take_announcement(room_call.access.role().is_some());
    room_call.is_creator = matches!(target, RoomTarget::New);
    if let Some(previous_room) = target.of_return(&room_call.call) {
        target = previous_room;
    }

    room_call.needs_room = !matches!(target, RoomTarget::Enter(_) | RoomTarget::New | RoomTarget::Open);
    check_order_field(&room_call.call, &target);
    if let Err(error) = check_caller(&room_call.call, &target) {
        return RoomReply::done(Err(error));
    }

    if let Some(due) = due_call(room_call.call.session()) {
        return send_scheduled(room_call, target, due);
    }
    let Some(room) = known_room(&room_call.call, &target) else {
        return find_and_send(room_call, target);
    };

    match room_call.send(&room) {
        Sent::Done(result) => RoomReply::done(result),
        sent @ Sent::Waits(_) => RoomReply::waits(async move {
            match sent.outcome(&room).await {
                CallOutcome::Done(result) => result,
                CallOutcome::NotRun(again) | CallOutcome::Held(again, _) => {
                    find_and_send(*again, target).await
                }
            }
        }),
    }
}

/// Returns the call's room if its session already knows it, as a seated member does.
fn known_room(call: &Call, target: &RoomTarget) -> Option<Room> {
    if !matches!(target, RoomTarget::OfSession) {
        return None;
    }

    let mounted = mounted_of(call.entry()).ok()?;
    call.session().local_room(&mounted.table.name).filter(|room| !room.is_ending())
}

/// Looks up or opens the room, and sends the call there.
#[inline(never)]
fn find_and_send(mut room_call: RoomCall, target: RoomTarget) -> RoomReply {
    RoomReply::waits(async move {
        let entry = room_call.call.entry().clone();
        let session = room_call.call.session().clone();
        let mounted = mounted_of(&entry)?;
        let attempt = EntryAttempt::begin(&room_call.call);
        let _turn = EntryTurn::of_client(&room_call.call).await?;
        let mut has_left = false;

        loop {
            let room = match mounted.find(&target, &session).await? {
                Located::Here(room) => room,
                Located::At(node) => return Ok(Reply::address(node)),
            };
            if room.is_lingering() {
                if room_call.needs_room || !room.yield_key_to(&room_call.call) {
                    return Err(room.reject_finished(
                        &room_call.call,
                        room_call.access == Access::Enter,
                        room_call.is_creator,
                    ));
                }
                room.wait_until_over().await;
                continue;
            }

            let departure = if has_left { None } else { Departure::before(&room_call, &room) };
            room_call.seat_hold = departure.as_ref().map_or(SeatHold::Never, Departure::seat_hold);
            let mut outcome = room_call.send(&room).outcome(&room).await;
            if let Some(departure) = departure
                && let CallOutcome::Held(held_call, seat) = outcome
            {
                // Boxed to keep the enclosing future small, since every entering call allocates it.
                outcome = Box::pin(leaving::switch(held_call, departure, &room, seat)).await?;
                has_left = true;
            }

            match outcome {
                CallOutcome::Done(result) => {
                    if let Some(attempt) = attempt {
                        attempt.finish(&result);
                    }
                    return result;
                }
                // The room ended or moved before the call started, so look it up again.
                CallOutcome::NotRun(again) | CallOutcome::Held(again, _) => room_call = *again,
            }
        }
    })
}

/// Sends a call that a room has scheduled, for itself or for another room.
#[inline(never)]
fn send_scheduled(mut room_call: RoomCall, target: RoomTarget, due: DueCall) -> RoomReply {
    RoomReply::waits(async move {
        due.queue();
        let room = due.room.clone();
        if !target.is_own(room.key()) {
            leave_schedule(due).await?;
            return find_and_send(room_call, target).await;
        }

        room_call.due = Some(due);
        match room_call.send(&room).outcome(&room).await {
            CallOutcome::Done(result) => result,
            // The call is still in the room's schedule, wherever the room is now.
            CallOutcome::NotRun(_) | CallOutcome::Held(..) => Err(rejection::no_room()),
        }
    })
}

/// Warns of a misspelled `RoomOrder` field. Startup can't detect that, because serde may rename fields.
fn check_order_field(call: &Call, target: &RoomTarget) {
    if let RoomTarget::Enter(key) | RoomTarget::Join(key) | RoomTarget::Watch(key) = target
        && let Some(order) = &call.entry().room_order
        && !call.route().starts_with('$')
        && call.origin() != CallOrigin::Server
        && let Some(field) = order.wrong_field(call.body(), key)
    {
        call.session().app().call_log.wrong_order_field(call.route(), field);
    }
}

pub(super) fn mounted_of(entry: &RouteEntry) -> Result<&Arc<MountedService>> {
    entry
        .service()
        .ok_or_else(|| Error::internal("internal error").with_cause("the route belongs to another service"))
}

impl RoomTarget {
    fn access(&self, origin: CallOrigin) -> Access {
        match self {
            Self::OfSession if origin == CallOrigin::Server => Access::All,
            Self::OfSession => Access::Members,
            Self::To(_) | Self::Open => Access::All,
            Self::Enter(_) | Self::Join(_) | Self::New => Access::Enter,
            Self::Watch(_) => Access::Watch,
        }
    }

    /// If the call returns to a room by its ticket, gives the target that can't open another one.
    fn of_return(&self, call: &Call) -> Option<Self> {
        let ticket = ticket_of(call)?;
        let is_bound = match self {
            Self::New => true,
            Self::Enter(key) => key == ticket.key && !may_start_over(call),
            _ => false,
        };
        if is_bound { Some(Self::Join(ticket.key.to_owned())) } else { None }
    }

    /// Whether a call scheduled by the room `own` targets that same room.
    fn is_own(&self, own: &str) -> bool {
        match self {
            Self::OfSession | Self::Open => true,
            Self::Enter(key) | Self::Join(key) | Self::To(key) | Self::Watch(key) => key == own,
            Self::New => false,
        }
    }
}

/// Takes a call that targets another room off the schedule. This runs in the scheduling room's task, so the
/// call can't be sent while that room is moving with it.
async fn leave_schedule(due: DueCall) -> Result<()> {
    let room = due.room.clone();
    let has_started = room.mailbox().ask(None, move |_| Box::pin(std::future::ready(due.start())))?.await?;
    if has_started { Ok(()) } else { Err(rejection::no_room()) }
}

/// Rejects a call to the room that makes it, because the room would wait for itself.
fn check_caller(call: &Call, target: &RoomTarget) -> Result<()> {
    let Some(caller) = &call.calling_room else { return Ok(()) };
    if caller.service != call.info().service() {
        return Ok(());
    }

    let is_own = match target {
        RoomTarget::OfSession => call.session().room_for(call.info()).as_ref() == Some(&caller.key),
        RoomTarget::Enter(key) | RoomTarget::Join(key) | RoomTarget::To(key) | RoomTarget::Watch(key) => {
            *key == caller.key
        }
        RoomTarget::New | RoomTarget::Open => false,
    };
    if is_own { Err(rejection::own_room(&caller.service)) } else { Ok(()) }
}
