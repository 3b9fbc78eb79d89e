//! Closures and plain functions as handlers.

use std::future::Future;
use std::sync::Arc;

use super::call::{Call, Reply};
use super::entry::{RouteInfo, RouteKind};
use super::extract::Extract;
use super::mount::PendingRoute;
use super::output::{NotifyOutput, RequestOutput, finish_notify};
use super::parts::Needs;
use super::start::split_route_fn;
use crate::error::{ApiError, Result};

/// Options for a route whose handler is a closure.
#[derive(Debug, Clone, Copy, Default)]
pub struct RouteOptions {
    is_concurrent: bool,
    is_idempotent: bool,
    is_internal: bool,
    has_json_fallback: bool,
    docs: &'static str,
    /// Declares the payload and response types.
    schema: Option<fn(&mut Needs)>,
    errors: Option<fn(&mut Needs)>,
}

impl RouteOptions {
    /// Lets a session's calls to this route run concurrently.
    ///
    /// Other calls start once the session's previous ones have finished, on any node. Only then does the gate
    /// choose their node or room, so they follow a login or a seat that those calls have brought about.
    ///
    /// Consecutive calls to one service on another node don't wait at the gate, because that node keeps their
    /// order. A change of service costs one round trip if calls are still running. The gate also waits after
    /// each call to a room that can move. It waits before a call to another route of the service if that has
    /// a `dispatch_by` or `dispatch_with` function, if the gate has layers of your own, or after a request to
    /// an `ephemeral` room.
    ///
    /// A node that hangs or dies delays a session for at most `request_timeout` per call. A Go gate orders
    /// only the calls that it sends to one node.
    #[must_use]
    pub fn concurrent(mut self) -> Self {
        self.is_concurrent = true;
        self
    }

    /// Declares that a call can safely run twice. If the node that received it is lost before responding, the
    /// call is retried on another node.
    #[must_use]
    pub fn idempotent(mut self) -> Self {
        self.is_idempotent = true;
        self
    }

    /// Restricts the route to cluster nodes. To clients, it doesn't exist on any gate.
    #[must_use]
    pub fn internal(mut self) -> Self {
        self.is_internal = true;
        self
    }

    /// Lets the route use JSON for its serde types if the application uses protobuf. Without this option,
    /// such a route fails at startup, unless it's internal.
    #[must_use]
    pub fn json_fallback(mut self) -> Self {
        self.has_json_fallback = true;
        self
    }

    pub(super) fn apply(self, info: &mut RouteInfo) {
        let Self { is_concurrent, is_idempotent, is_internal, docs, .. } = self;
        *info = RouteInfo { is_concurrent, is_idempotent, is_internal, docs, ..info.clone() };
    }

    /// Declares the payload and response types for the [API document](crate::App::api_document). Use `()` for
    /// none.
    #[cfg(feature = "schema")]
    #[must_use]
    pub fn schema<In: schemars::JsonSchema, Out: schemars::JsonSchema>(mut self) -> Self {
        self.schema = Some(|needs| {
            needs.types.payload::<In>();
            needs.types.response::<Out>();
        });
        self
    }

    /// Declares the route's errors for typed clients.
    #[must_use]
    pub fn errors<E: ApiError>(mut self) -> Self {
        self.errors = Some(E::declare);
        self
    }

    /// Sets the description that tools show for the route.
    #[must_use]
    pub fn docs(mut self, docs: &'static str) -> Self {
        self.docs = docs;
        self
    }
}

/// An async closure or function with up to eight extractors that handles requests.
#[diagnostic::on_unimplemented(
    message = "this cannot handle a request",
    label = "not a request handler",
    note = "a handler is `async` or returns a future, takes up to eight extractors, and returns `Result<T>`:\n`|session: Session, Msg(join): Msg<Join>| async move {{ Ok(Joined {{ .. }}) }}`",
    note = "each argument must be an extractor (`Extract`), only one may read the payload, and the future must be `Send`"
)]
pub trait HandlerFn<Args>: Send + Sync + Sized + 'static {
    #[doc(hidden)] // Hidden because only this crate implements and calls it.
    fn pending(self, name: String, options: RouteOptions) -> PendingRoute;
}

/// An async closure or function with up to eight extractors that handles notifications.
#[diagnostic::on_unimplemented(
    message = "this cannot handle a notify",
    label = "not a notify handler",
    note = "a handler is `async` or returns a future, takes up to eight extractors, and returns nothing or `Result<()>`",
    note = "each argument must be an extractor (`Extract`), only one may read the payload, and the future must be `Send`"
)]
pub trait NotifyFn<Args>: Send + Sync + Sized + 'static {
    #[doc(hidden)] // Hidden because only this crate implements and calls it.
    fn pending(self, name: String, options: RouteOptions) -> PendingRoute;
}

/// Asserts that at most one argument reads the payload.
///
/// # Panics
///
/// Panics if several do. In a const context, that is a compile error.
pub const fn one_reads_the_body(arguments: &[bool]) {
    let mut readers = 0;
    let mut at = 0;
    while at < arguments.len() {
        if arguments[at] {
            readers += 1;
        }
        at += 1;
    }
    assert!(readers <= 1, "only one argument of a handler can read the payload (`Msg`, `Proto` or `Raw`)");
}

fn request_needs<R: RequestOutput>(needs: &mut Needs) {
    R::needs(needs);
}

fn notify_needs<R: NotifyOutput>(_: &mut Needs) {}

fn finish_request(output: impl RequestOutput, call: &Call) -> Result<Reply> {
    output.finish(call)
}

/// Implements a handler trait for closures with the given arguments. A request's output is spelled
/// `Result<T>` so that the compiler can infer the error type of a closure that ends in `Ok(value)`.
macro_rules! impl_handler {
    ($handler:ident, $value:ident, $output:ty, $bound:ident, $kind:ident, $needs:ident, $finish:ident; $($arg:ident)*) => {
        impl<F, Fut, $value, $($arg,)*> $handler<($($arg,)*)> for F
        where
            F: Fn($($arg),*) -> Fut + Send + Sync + 'static,
            Fut: Future<Output = $output> + Send + 'static,
            $value: 'static,
            Fut::Output: $bound,
            $($arg: Extract + 'static,)*
        {
            fn pending(self, name: String, options: RouteOptions) -> PendingRoute {
                const { one_reads_the_body(&[$($arg::READS_BODY),*]) };
                let mut needs = Needs { has_json_fallback: options.has_json_fallback, ..Needs::default() };
                $($arg::needs(&mut needs);)*
                $needs::<Fut::Output>(&mut needs);
                options.schema.into_iter().chain(options.errors).for_each(|declare| declare(&mut needs));

                let function = Arc::new(self);
                let begin = move |call: &mut Call| {
                    let _ = &call;
                    $(#[expect(non_snake_case, reason = "has the name of its type")] let $arg = $arg::extract(call)?;)*
                    Ok(function($($arg),*))
                };
                let function = split_route_fn(begin, $finish);

                PendingRoute {
                    name,
                    kind: RouteKind::$kind,
                    is_concurrent: options.is_concurrent,
                    is_serial: false,
                    is_room: false,
                    is_idempotent: options.is_idempotent,
                    is_internal: options.is_internal,
                    names_room: false,
                    may_seat: false,
                    may_post: false,
                    may_move: false,
                    docs: options.docs,
                    needs,
                    function,
                    service: Arc::new(()),
                    serializer: None,
                }
            }
        }
    };
}

macro_rules! impl_handlers {
    ($($args:ident)*) => {
        impl_handler!(HandlerFn, T, Result<T>, RequestOutput, Request, request_needs, finish_request; $($args)*);
        impl_handler!(NotifyFn, T, T, NotifyOutput, Notify, notify_needs, finish_notify; $($args)*);
    };
}

impl_handlers!();
impl_handlers!(A1);
impl_handlers!(A1 A2);
impl_handlers!(A1 A2 A3);
impl_handlers!(A1 A2 A3 A4);
impl_handlers!(A1 A2 A3 A4 A5);
impl_handlers!(A1 A2 A3 A4 A5 A6);
impl_handlers!(A1 A2 A3 A4 A5 A6 A7);
impl_handlers!(A1 A2 A3 A4 A5 A6 A7 A8);
