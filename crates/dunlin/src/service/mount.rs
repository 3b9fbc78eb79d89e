//! Registers a service's routes and hooks with an application. `#[service]` normally generates these calls.

use std::any::Any;
use std::sync::Arc;

use super::entry::{RouteInfo, RouteKind};
use super::lifecycle::Component;
use super::parts::Needs;
use super::serial::{self, SerialMount};
use super::shared::SharedMount;
use super::start::RouteFn;
use super::wait::MailboxWait;
use super::{AnyValue, BoxFuture, Call, RoomService, ServiceSet};
use crate::error::{Error, Result};
use crate::serializer::SerializerKind;

/// A type whose methods handle calls. To implement it, put `#[service]` on an `impl` block.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a service",
    label = "not a service",
    note = "write `#[dunlin::service]` above one `impl {Self} {{ .. }}` block with its `#[request]` methods",
    note = "a type with `#[service(room)]` is given to the application as `App::rooms::<{Self}>()`"
)]
pub trait Service: Sized + Send + 'static {
    /// The service's name: the part of its routes before the last dot.
    const NAME: &'static str;

    /// Registers the service's routes and hooks with the application.
    fn mount(self, mount: Mount<'_>);
}

/// The handle through which a service registers itself with an application.
#[derive(Debug)]
pub struct Mount<'a> {
    set: &'a mut ServiceSet,
    name: Arc<str>,
}

/// The definition of one service route.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct RouteSpec {
    /// The method's name: the part of the route after the last dot.
    pub method: &'static str,
    /// The kind of call that the route is meant for.
    pub kind: RouteKind,
    /// Whether a session's calls can run concurrently.
    pub is_concurrent: bool,
    /// Whether a call can safely run twice.
    pub is_idempotent: bool,
    /// Whether only cluster nodes can call the route.
    pub is_internal: bool,
    /// Whether a call names or opens its room.
    pub names_room: bool,
    /// Whether a call that names its room never enters it.
    pub never_enters: bool,
    /// Whether the service's rooms can move to other nodes.
    pub may_move: bool,
    /// Whether a notification goes to the session's room, which may post it to another process.
    pub(crate) may_post: bool,
    /// The handler's doc comment.
    pub docs: &'static str,
    /// Declares the requirements of the handler's arguments and response.
    pub needs: fn(&mut Needs),
    /// Creates the function that handles the route's calls.
    pub function: fn() -> Arc<dyn RouteFn>,
}

impl RouteSpec {
    /// Creates a route with default options. `function` creates the function that handles its calls.
    #[must_use]
    pub fn new(
        method: &'static str,
        kind: RouteKind,
        needs: fn(&mut Needs),
        function: fn() -> Arc<dyn RouteFn>,
    ) -> Self {
        Self {
            method,
            kind,
            is_concurrent: false,
            is_idempotent: false,
            is_internal: false,
            names_room: false,
            never_enters: false,
            may_move: false,
            may_post: false,
            docs: "",
            needs,
            function,
        }
    }
}

/// A registered route that isn't built yet. Public only because it appears in a hidden signature.
#[expect(missing_debug_implementations, reason = "other crates cannot name it")]
pub struct PendingRoute {
    pub(super) name: String,
    pub(super) kind: RouteKind,
    pub(super) is_concurrent: bool,
    pub(super) is_serial: bool,
    pub(super) is_room: bool,
    pub(super) is_idempotent: bool,
    pub(super) is_internal: bool,
    pub(super) names_room: bool,
    pub(super) may_seat: bool,
    pub(super) may_post: bool,
    pub(super) may_move: bool,
    pub(super) docs: &'static str,
    pub(super) needs: Needs,
    pub(super) function: Arc<dyn RouteFn>,
    pub(super) service: Arc<dyn Any + Send + Sync>,
    pub(super) serializer: Option<SerializerKind>,
}

impl PendingRoute {
    pub(super) fn info(&self) -> RouteInfo {
        RouteInfo {
            name: self.name.as_str().into(),
            kind: self.kind,
            is_concurrent: self.is_concurrent,
            is_serial: self.is_serial,
            is_room: self.is_room,
            is_idempotent: self.is_idempotent,
            is_internal: self.is_internal,
            names_room: self.names_room,
            may_seat: self.may_seat,
            may_post: self.may_post,
            may_move: self.may_move,
            payload_type: self.needs.payload.map(|value| value.name),
            reply_type: self.needs.reply.map(|value| value.name),
            docs: self.docs,
        }
    }
}

/// The route properties that come from its service rather than its [`RouteSpec`].
pub(crate) struct RouteOwner {
    pub(crate) service: Arc<dyn Any + Send + Sync>,
    pub(crate) serializer: Option<SerializerKind>,
    pub(crate) is_serial: bool,
    pub(crate) is_room: bool,
}

impl<'a> Mount<'a> {
    pub(super) fn new(set: &'a mut ServiceSet, name: Arc<str>) -> Self {
        Self { set, name }
    }

    /// Adds a service whose handlers take `&self` and run concurrently.
    #[must_use]
    pub fn shared<S: Service + Sync>(self, service: S) -> SharedMount<'a, S> {
        SharedMount::new(self, service)
    }

    /// Adds a service whose handlers take `&mut self` and run one at a time. Up to `mailbox` calls can wait.
    #[must_use]
    pub fn serial<S: Service>(self, service: S, mailbox: usize) -> SerialMount<'a, S> {
        SerialMount::new(self, service, mailbox)
    }

    pub(crate) fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub(crate) fn needs_rooms<S: RoomService + Default>(&mut self) {
        self.set.needs_rooms::<S>();
    }

    pub(crate) fn add_route(&mut self, spec: &RouteSpec, owner: RouteOwner) {
        self.add_route_as(spec.method, (spec.function)(), spec, owner);
    }

    /// Adds a route whose name and function aren't those of `spec`, which can hold only static ones.
    pub(crate) fn add_route_as(
        &mut self,
        method: &str,
        function: Arc<dyn RouteFn>,
        spec: &RouteSpec,
        owner: RouteOwner,
    ) {
        let mut needs = Needs::default();
        (spec.needs)(&mut needs);

        self.set.routes.push(PendingRoute {
            name: format!("{}.{method}", self.name),
            kind: spec.kind,
            is_concurrent: spec.is_concurrent,
            is_serial: owner.is_serial,
            is_room: owner.is_room,
            is_idempotent: spec.is_idempotent,
            is_internal: spec.is_internal,
            names_room: spec.names_room,
            may_seat: spec.names_room && !spec.never_enters,
            may_post: spec.may_post,
            may_move: spec.may_move,
            docs: spec.docs,
            needs,
            function,
            service: owner.service,
            serializer: owner.serializer,
        });
    }

    pub(crate) fn add_component(self, component: Box<dyn Component>, needs: Needs) {
        self.set.components.push(super::set::PendingComponent { component, needs });
    }
}

/// Returns the service instance that a call is for.
///
/// # Errors
///
/// Returns code 500 if another service mounted the route, which never happens in generated code.
#[inline]
pub fn service_of<S: Send + Sync + 'static>(call: &Call) -> Result<&S> {
    call.entry()
        .service()
        .ok_or_else(|| Error::internal("internal error").with_cause("the route belongs to another service"))
}

/// Queues `work` in the mailbox of the call's serial service, and waits for its result.
///
/// # Errors
///
/// Fails if the mailbox is full, the service has stopped, or `work` panicked or timed out.
///
/// # Cancel safety
///
/// If the future is dropped while `work` is queued, `work` doesn't run. Once started, it isn't canceled.
pub async fn ask<S, R, F>(call: &Call, work: F) -> Result<R>
where
    S: Send + 'static,
    R: Send + 'static,
    F: for<'a> FnOnce(&'a mut S) -> BoxFuture<'a, R> + Send + 'static,
{
    let work: SerialWork =
        Box::new(|service| Box::pin(async { AnyValue::new(work(service.get_mut()).await) }));
    Ok(send_work(call, work)?.await?.into_inner())
}

type SerialWork = Box<dyn for<'a> FnOnce(&'a mut AnyValue) -> BoxFuture<'a, AnyValue> + Send>;

#[inline(never)]
fn send_work(call: &Call, work: SerialWork) -> Result<impl Future<Output = Result<AnyValue>> + Send> {
    let entry = call.entry().clone();
    let session = call.session().id();
    let wait = MailboxWait::begin(call);
    service_of::<serial::Mailbox<AnyValue>>(call)?
        .ask(Some(wait), move |service| entry.watched_work(session, work(service)))
}
