//! Tower layers (middleware) around calls.

use std::any::{Any, TypeId};
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use tower_layer::Layer;

use super::abort::AbortBoundary;
use super::call::{Call, CallFuture, Reply};
use super::entry::RouteEntry;
use super::meter::Metered;
use super::origin::CallOrigin;
use super::rate_limit::RateLimited;
use super::start::{Start, Started};
use super::trace::Traced;
use crate::error::Error;

/// The inner service that a layer wraps: the next layer, or the handler. Cloning it is cheap.
///
/// Most layers are simpler with [`from_fn`](super::from_fn()). This one is written as a tower service:
///
/// ```
/// use std::task::{Context, Poll};
///
/// use dunlin::service::{Call, CallFuture, CallOrigin, CallService, Reply};
/// use dunlin::Error;
/// use tower_service::Service;
///
/// /// Rejects sessions that have not logged in, except on the routes of the `Login` service.
/// #[derive(Clone)]
/// struct LoggedIn(CallService);
///
/// impl Service<Call> for LoggedIn {
///     type Response = Reply;
///     type Error = Error;
///     type Future = CallFuture;
///
///     fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
///         self.0.poll_ready(context)
///     }
///
///     fn call(&mut self, call: Call) -> CallFuture {
///         let is_guest = call.origin() != CallOrigin::Server && call.session().uid().is_none();
///         if is_guest && !call.route().starts_with("Login.") {
///             return Box::pin(async { Err(Error::unauthenticated("log in first")) });
///         }
///         self.0.call(call)
///     }
/// }
/// ```
#[derive(Clone)]
pub struct CallService {
    outermost: Option<Arc<dyn Layered>>,
    /// Whether one of the layers isn't dunlin's.
    pub(super) has_application_layer: bool,
}

/// A type-erased layer, including everything that it wraps.
pub(super) trait Layered: Send + Sync {
    /// Returns the call's future, which does nothing until polled.
    fn call(&self, call: Call) -> CallFuture;

    /// Polls a call once, using `handler` to start its handler.
    fn start(&self, call: Call, handler: &mut dyn Start) -> Started<Result<Reply, Error>>;
}

struct Service<S>(S);

impl<S> Layered for Service<S>
where
    S: tower_service::Service<Call, Response = Reply> + Clone + Send + Sync + 'static,
    S::Error: Into<Error>,
    S::Future: Send,
{
    fn call(&self, call: Call) -> CallFuture {
        let mut service = self.0.clone();
        Box::pin(async move {
            poll_fn(|context| service.poll_ready(context)).await.map_err(Into::into)?;
            service.call(call).await.map_err(Into::into)
        })
    }

    fn start(&self, call: Call, _: &mut dyn Start) -> Started<Result<Reply, Error>> {
        Started::polled(self.call(call))
    }
}

/// One of the application's own layers, with a way around it for the server's calls.
struct ApplicationLayer {
    layer: Box<dyn Layered>,
    inner: CallService,
}

impl Layered for ApplicationLayer {
    fn call(&self, call: Call) -> CallFuture {
        if call.origin() == CallOrigin::Server { self.inner.dispatch(call) } else { self.layer.call(call) }
    }

    fn start(&self, call: Call, handler: &mut dyn Start) -> Started<Result<Reply, Error>> {
        if call.origin() == CallOrigin::Server {
            self.inner.start(call, handler)
        } else {
            self.layer.start(call, handler)
        }
    }
}

/// Identifies dunlin's layers, which applications add like any other. They never change or reject the
/// server's calls, so they see those too. The ones that every node uses implement [`Layered`] directly, so
/// that starting a call needs no clone or extra future.
fn built_in(service: &dyn Any) -> Option<Arc<dyn Layered>> {
    if let Some(traced) = service.downcast_ref::<Traced>() {
        return Some(Arc::new(Service(traced.clone())));
    }
    if let Some(metered) = service.downcast_ref::<Metered>() {
        return Some(Arc::new(metered.clone()));
    }
    Some(Arc::new(service.downcast_ref::<RateLimited>()?.clone()))
}

/// Whether [`built_in`] recognizes a service of this type.
fn is_built_in(service: TypeId) -> bool {
    [TypeId::of::<Traced>(), TypeId::of::<Metered>(), TypeId::of::<RateLimited>()].contains(&service)
}

impl CallService {
    /// An empty stack, which passes calls directly to the handler.
    pub(super) const fn handler() -> Self {
        Self { outermost: None, has_application_layer: false }
    }

    /// Adds `layer` as the outermost layer.
    pub(super) fn wrapped<L>(self, layer: &L) -> Self
    where
        L: Layer<Self>,
        L::Service: tower_service::Service<Call, Response = Reply> + Clone + Send + Sync + 'static,
        <L::Service as tower_service::Service<Call>>::Error: Into<Error>,
        <L::Service as tower_service::Service<Call>>::Future: Send,
    {
        // dunlin's layers handle being dropped, so they skip the boundary's allocation.
        let inner = if is_built_in(TypeId::of::<L::Service>()) {
            self.clone()
        } else {
            Self { outermost: Some(Arc::new(AbortBoundary(self.clone()))), ..self }
        };

        let service = layer.layer(inner);
        if let Some(layered) = built_in(&service) {
            return Self { outermost: Some(layered), ..self };
        }
        let layered = ApplicationLayer { layer: Box::new(Service(service)), inner: self };
        Self { outermost: Some(Arc::new(layered)), has_application_layer: true }
    }

    #[inline]
    pub(super) fn start(&self, call: Call, handler: &mut dyn Start) -> Started<Result<Reply, Error>> {
        match &self.outermost {
            None => handler.start(call),
            Some(layered) => layered.start(call, handler),
        }
    }

    #[inline]
    pub(super) fn dispatch(&self, call: Call) -> CallFuture {
        match &self.outermost {
            None => RouteEntry::handle(call),
            Some(layered) => layered.call(call),
        }
    }
}

impl tower_service::Service<Call> for CallService {
    type Response = Reply;
    type Error = Error;
    type Future = CallFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        // Each call clones the layer, so a layer that isn't ready waits inside the call's future.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call) -> CallFuture {
        self.dispatch(call)
    }
}

impl fmt::Debug for CallService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallService").field("is_layered", &self.outermost.is_some()).finish_non_exhaustive()
    }
}
