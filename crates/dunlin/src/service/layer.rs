//! Layers around calls, as in tower.

use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use tower_layer::Layer;

use super::call::{Call, CallFuture, Reply};
use super::entry::RouteEntry;
use super::meter::Metered;
use super::rate_limit::RateLimited;
use super::start::{Start, Started};
use crate::error::Error;

/// The next layer or the handler, as a layer sees it. Cloning is cheap.
///
/// ```
/// use std::task::{Context, Poll};
///
/// use dunlin::service::{Call, CallFuture, CallService, Reply};
/// use dunlin::Error;
/// use tower_service::Service;
///
/// /// Refuses sessions that have not logged in, except on the routes of the service `Login`.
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
///         if call.session().uid().is_none() && !call.route().starts_with("Login.") {
///             return Box::pin(async { Err(Error::unauthenticated("log in first")) });
///         }
///         self.0.call(call)
///     }
/// }
/// ```
#[derive(Clone)]
pub struct CallService(Option<Arc<dyn Layered>>);

/// A layer and everything inside it, with its type erased.
pub(super) trait Layered: Send + Sync {
    /// The future of a call. It does nothing before it is polled.
    fn call(&self, call: Call) -> CallFuture;

    /// Polls a call once. `handler` starts its handler.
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

/// The layers that every node has implement [`Layered`] themselves, and start calls without a copy and a
/// future of their own. Applications add them like any other layer, so only their type distinguishes them.
fn built_in(service: &dyn Any) -> Option<Arc<dyn Layered>> {
    if let Some(metered) = service.downcast_ref::<Metered>() {
        return Some(Arc::new(metered.clone()));
    }
    Some(Arc::new(service.downcast_ref::<RateLimited>()?.clone()))
}

impl CallService {
    /// No layers: calls go directly to the handler.
    pub(super) const fn handler() -> Self {
        Self(None)
    }

    /// Adds a layer outside of the existing ones.
    pub(super) fn wrapped<L>(self, layer: &L) -> Self
    where
        L: Layer<Self>,
        L::Service: tower_service::Service<Call, Response = Reply> + Clone + Send + Sync + 'static,
        <L::Service as tower_service::Service<Call>>::Error: Into<Error>,
        <L::Service as tower_service::Service<Call>>::Future: Send,
    {
        let service = layer.layer(self);
        Self(Some(built_in(&service).unwrap_or_else(|| Arc::new(Service(service)))))
    }

    /// Polls a call once. `handler` starts its handler.
    #[inline]
    pub(super) fn start(&self, call: Call, handler: &mut dyn Start) -> Started<Result<Reply, Error>> {
        match &self.0 {
            None => handler.start(call),
            Some(layered) => layered.start(call, handler),
        }
    }

    #[inline]
    pub(super) fn dispatch(&self, call: Call) -> CallFuture {
        match &self.0 {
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
        // A layer that has to wait does so within `call`, because each call has its own copy of it.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call) -> CallFuture {
        self.dispatch(call)
    }
}

impl fmt::Debug for CallService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallService").field("is_layered", &self.0.is_some()).finish()
    }
}
