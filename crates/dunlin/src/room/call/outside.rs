//! The steps of a call that run on the room's node without blocking the room: `admit` before the handler, and
//! a [`Deferred`] response after it.

use std::fmt;
use std::ops::ControlFlow;

use tokio::sync::oneshot;

use super::{Located, RoomTarget, check_caller, mounted_of};
use crate::error::{Error, Result};
use crate::room::handle::{Room, due_call};
use crate::room::state::life::Event;
use crate::service::{
    BoxFuture, Call, Clearance, Extract, IntoReply, Needs, Reply, RequestOutput, handler_error,
};

/// A function for a handler's `admit` option: it is async, takes up to six extractors, and returns a
/// `Result`.
#[diagnostic::on_unimplemented(
    message = "this cannot admit a call",
    label = "not a function for `admit`",
    note = "it is an `async fn` without `self`, takes up to six extractors, and returns `Result<T>`; the handler takes the `T` as its last argument"
)]
pub trait AdmitFn<Args>: Send + Sync {
    /// The value that the handler receives as its last argument.
    type Value;

    #[doc(hidden)] // Hidden because only this crate implements and calls it.
    fn run(&self, call: &mut Call) -> impl Future<Output = Result<Self::Value>> + Send;

    #[doc(hidden)] // Hidden because only this crate implements and calls it.
    fn needs(&self, needs: &mut Needs);
}

macro_rules! impl_admit_fn {
    ($($arg:ident)*) => {
        impl<F, Fut, T, $($arg: Extract,)*> AdmitFn<($($arg,)*)> for F
        where
            F: Fn($($arg),*) -> Fut + Send + Sync,
            Fut: Future<Output = Result<T>> + Send,
        {
            type Value = T;

            async fn run(&self, call: &mut Call) -> Result<T> {
                self($($arg::extract(call)?),*).await
            }

            fn needs(&self, needs: &mut Needs) {
                $($arg::needs(needs);)*
            }
        }
    };
}

impl_admit_fn!(A1);
impl_admit_fn!(A1 A2);
impl_admit_fn!(A1 A2 A3);
impl_admit_fn!(A1 A2 A3 A4);
impl_admit_fn!(A1 A2 A3 A4 A5);
impl_admit_fn!(A1 A2 A3 A4 A5 A6);

/// Copies a call for a step that runs outside of the room.
#[must_use]
pub fn copy_call(call: &Call) -> Call {
    call.again()
}

/// Runs `function`, unless another node hosts the call's room. In that case it breaks with that node's
/// address. A review breaks after `function`. `copy` still has the payload, unlike `call`.
///
/// # Errors
///
/// The error of `function`, or same as [`in_room`](super::in_room).
///
/// # Cancel safety
///
/// If a room was opened for the call and receives no call, it ends after a few seconds.
pub async fn admit<Args, F: AdmitFn<Args>>(
    mut copy: Call,
    call: &mut Call,
    target: &RoomTarget,
    function: F,
) -> Result<ControlFlow<Reply, F::Value>> {
    if copy.is_review {
        function.run(&mut copy).await.map_err(|error| handler_error(&copy, error))?;
        return Ok(ControlFlow::Break(Reply::empty()));
    }

    let room = match locate(call, target).await? {
        Some(Located::At(node)) => return Ok(ControlFlow::Break(Reply::address(node))),
        Some(Located::Here(room)) => Some(room),
        None => None,
    };
    call.clearance = clearance_of(&copy, target);
    function
        .run(&mut copy)
        .await
        .map(ControlFlow::Continue)
        .map_err(|error| reject(&copy, room.as_ref(), error))
}

/// Returns what a room needs to repeat `admit`, if the call enters it.
pub(super) fn clearance_of(call: &Call, target: &RoomTarget) -> Option<Box<Clearance>> {
    target.access(call.origin()).role().and_then(|_| Clearance::of(call))
}

/// Reports that a call wasn't admitted, so that a room that was opened for it ends.
pub(super) fn reject(call: &Call, room: Option<&Room>, error: Error) -> Error {
    if let Some(room) = room {
        room.notify(Event::Rejected);
    }
    handler_error(call, error)
}

/// Returns `None` for a new room, which has no host yet, and for a scheduled call, which is already there.
#[inline(never)]
pub(super) fn locate<'a>(
    call: &'a mut Call,
    target: &'a RoomTarget,
) -> BoxFuture<'a, Result<Option<Located>>> {
    Box::pin(async move {
        call.take_announcement(target.access(call.origin()).role().is_some());
        let previous_room = target.of_return(call);
        let target = previous_room.as_ref().unwrap_or(target);
        if *target == RoomTarget::New || due_call(call.session()).is_some() {
            return Ok(None);
        }
        check_caller(call, target)?;
        mounted_of(call.entry())?.find(target, call.session()).await.map(Some)
    })
}

/// The response of a room handler with the `deferred` option. Its future runs after the handler returns,
/// while the room handles other calls.
///
/// ```
/// use dunlin::{Deferred, Msg, Result, service};
///
/// # async fn read_moves(_: u64) -> Result<Vec<String>> { Ok(Vec::new()) }
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Table {
///     game: u64,
/// }
///
/// #[service(room)]
/// impl Table {
///     #[request(deferred)]
///     async fn replay(&mut self) -> Result<Deferred<Vec<String>>> {
///         Ok(Deferred::new(read_moves(self.game)))
///     }
/// }
/// ```
pub struct Deferred<T>(BoxFuture<'static, Result<T>>);

impl<T: Send + 'static> Deferred<T> {
    /// Responds with the output of `future`. The future is dropped if the caller stops waiting.
    pub fn new(future: impl Future<Output = Result<T>> + Send + 'static) -> Self {
        Self(Box::pin(future))
    }

    /// Responds immediately with `response`.
    pub fn ready(response: T) -> Self {
        Self::new(std::future::ready(Ok(response)))
    }
}

impl<T> fmt::Debug for Deferred<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deferred").finish_non_exhaustive()
    }
}

/// Returns the two halves of a deferred call. The first runs in the room and takes the handler's output. The
/// second runs outside of it, takes the room's reply, and completes the call.
#[expect(clippy::type_complexity, reason = "closures have no names, and only generated code calls this")]
pub fn deferral<T: IntoReply + Send + 'static>(
    call: Call,
) -> (
    impl FnOnce(Result<Deferred<T>>, &Call) -> Result<Reply> + Send,
    impl FnOnce(Reply) -> BoxFuture<'static, Result<Reply>> + Send,
) {
    let (sender, mut receiver) = oneshot::channel();
    let defer = move |output: Result<Deferred<T>, Error>, call: &Call| {
        // The caller may have canceled.
        sender.send(output.map_err(|error| handler_error(call, error))?).ok();
        Ok(Reply::empty())
    };

    let finish = move |reply| -> BoxFuture<'static, Result<Reply>> {
        Box::pin(async move {
            match receiver.try_recv() {
                Ok(Deferred(response)) => response.await.finish(&call),
                // The handler didn't run here, and the reply is the room's address.
                Err(_) => Ok(reply),
            }
        })
    };

    (defer, finish)
}
