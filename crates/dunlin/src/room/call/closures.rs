//! Room routes that are defined at run time, with closures instead of `#[service(room)]`.

use std::marker::PhantomData;

use tokio::runtime::Handle;

use super::outside::{clearance_of, locate, reject};
use super::{Located, RoomTarget, deliver, room_key};
use crate::error::Result;
use crate::room::actor::job::{Borrowing, RoomCall, Work};
use crate::room::handle::Room;
use crate::service::{BoxFuture, Call, CallFuture, Reply, handler_error};

/// The options of [`RoomMount::route_with`](crate::service::RoomMount::route_with).
#[derive(Debug, Clone, Copy, Default)]
pub struct RoomRoute {
    pub(in crate::room) is_internal: bool,
    pub(in crate::room) names_room: bool,
    borrowing: Borrowing,
}

impl RoomRoute {
    /// Hides the route from clients.
    #[must_use]
    pub const fn internal(mut self) -> Self {
        self.is_internal = true;
        self
    }

    /// Declares that the route's target isn't [`RoomTarget::OfSession`].
    #[must_use]
    pub const fn names_room(mut self) -> Self {
        self.names_room = true;
        self
    }

    /// Lets the handler run on a shard or link thread while its room is idle, which saves two thread
    /// switches. By default, it always runs in the room's task.
    #[must_use]
    pub const fn quick(mut self) -> Self {
        self.borrowing = Borrowing::IfQuick;
        self
    }

    /// Like [`quick`](Self::quick), for a handler that only passes its work on. The route stays quick however
    /// long its calls wait, so the handler must never compute or block.
    #[must_use]
    pub const fn nonblocking(mut self) -> Self {
        self.borrowing = Borrowing::Always;
        self
    }
}

/// A call on its way to a room of the service `S`.
#[derive(Debug)]
pub struct RoomRequest<S> {
    call: Call,
    route: RoomRoute,
    service: PhantomData<fn(S)>,
}

impl<S: Send + 'static> RoomRequest<S> {
    pub(in crate::room) const fn new(call: Call, route: RoomRoute) -> Self {
        Self { call, route, service: PhantomData }
    }

    /// Returns the call, with its session and payload.
    #[must_use]
    pub const fn call(&self) -> &Call {
        &self.call
    }

    /// Runs `handler` in the room, after all previous calls. Return the result unchanged: if another node
    /// hosts the room, it redirects the call there.
    pub fn run<F>(self, target: RoomTarget, handler: F) -> CallFuture
    where
        F: for<'a> FnOnce(&'a mut S, &'a Room, &'a Call) -> BoxFuture<'a, Result<Reply>> + Send + 'static,
    {
        let work: Work = Box::new(|value, room, call| {
            let handling = handler(value.get_mut(), room, call);
            Box::pin(async move { handling.await.map_err(|error| handler_error(call, error)) })
        });
        run_erased(self.call, target, self.route, work)
    }

    /// Same as [`run`](Self::run), but first awaits `admit` on the room's node without blocking the room. The
    /// handler receives its value. If the call enters the room and the session's claims change later, the
    /// route runs again, and stops after `admit`.
    pub fn run_after<A, T, F>(mut self, target: RoomTarget, admit: A, handler: F) -> CallFuture
    where
        A: Future<Output = Result<T>> + Send + 'static,
        T: Send + 'static,
        F: for<'a> FnOnce(&'a mut S, &'a Room, &'a Call, T) -> BoxFuture<'a, Result<Reply>> + Send + 'static,
    {
        Box::pin(async move {
            if self.call.is_review {
                admit.await.map_err(|error| handler_error(&self.call, error))?;
                return Ok(Reply::empty());
            }

            check_key(&target)?;
            let room = match locate(&mut self.call, &target).await? {
                Some(Located::At(node)) => return Ok(Reply::address(node)),
                Some(Located::Here(room)) => Some(room),
                None => None,
            };
            self.call.clearance = clearance_of(&self.call, &target);
            let admitted = admit.await.map_err(|error| reject(&self.call, room.as_ref(), error))?;
            self.run(target, |value, room, call| handler(value, room, call, admitted)).await
        })
    }

    /// Responds with the output of `handler`, which runs outside any room.
    pub fn respond(self, handler: impl Future<Output = Result<Reply>> + Send + 'static) -> CallFuture {
        Box::pin(async move { handler.await.map_err(|error| handler_error(&self.call, error)) })
    }
}

impl Call {
    /// Returns the room threads' runtime, for CPU-heavy work outside a room that must not stall a shard.
    /// An in-process application has none.
    #[must_use]
    pub fn room_runtime(&self) -> Option<&Handle> {
        self.entry().parts().tasks.room_runtime()
    }
}

#[inline(never)]
fn run_erased(call: Call, target: RoomTarget, route: RoomRoute, work: Work) -> CallFuture {
    if let Err(error) = check_key(&target) {
        return Box::pin(std::future::ready(Err(error)));
    }
    let access = target.access(call.origin());
    // The caller may drop the future or await something else first, so nothing runs until it is polled.
    Box::pin(async move { deliver(RoomCall::new(call, access, route.borrowing, work), target).await })
}

fn check_key(target: &RoomTarget) -> Result<()> {
    match target {
        RoomTarget::Enter(key) | RoomTarget::Join(key) | RoomTarget::To(key) | RoomTarget::Watch(key) => {
            room_key(key).map(drop)
        }
        RoomTarget::OfSession | RoomTarget::New | RoomTarget::Open => Ok(()),
    }
}
