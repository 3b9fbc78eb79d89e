//! Builds a layer from an async function.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use tower_layer::Layer;

use super::call::{Call, CallFuture, Reply};
use super::layer::CallService;
use crate::error::{Error, Result};

/// Creates a layer from an async function, for [`App::layer`](crate::App::layer).
///
/// ```
/// use dunlin::service::{Call, Next, Reply, from_fn};
/// use dunlin::{App, Error, Result};
///
/// async fn logged_in(call: Call, next: Next) -> Result<Reply> {
///     if call.session().uid().is_none() && !call.route().starts_with("Login.") {
///         return Err(Error::unauthenticated("log in first"));
///     }
///     next.run(call).await
/// }
///
/// let app = App::new().layer(from_fn(logged_in));
/// ```
pub fn from_fn<F, Fut>(function: F) -> FromFnLayer
where
    F: Fn(Call, Next) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<Reply>> + Send + 'static,
{
    FromFnLayer(Arc::new(move |call, next| Box::pin(function(call, next))))
}

/// The remaining layers and the handler, as a [`from_fn`] layer sees them.
#[derive(Debug, Clone)]
pub struct Next(CallService);

impl Next {
    /// Passes the call on. The future resolves to its response.
    ///
    /// A handler's panic resolves it with 500, and a timeout with 504. After a timeout, the layers have one
    /// more second to finish.
    ///
    /// The log and the metrics still report the failure. If a handler times out during its own
    /// `Session::call` on this node, that call's layers receive a 504 too, but are dropped if they wait
    /// again.
    #[must_use = "the call runs only if you await it"]
    pub fn run(self, call: Call) -> CallFuture {
        self.0.dispatch(call)
    }
}

/// The layer that [`from_fn`] returns.
#[derive(Clone)]
pub struct FromFnLayer(Arc<dyn Fn(Call, Next) -> CallFuture + Send + Sync>);

impl Layer<CallService> for FromFnLayer {
    type Service = FromFn;

    fn layer(&self, inner: CallService) -> FromFn {
        FromFn { layer: self.clone(), next: Next(inner) }
    }
}

impl fmt::Debug for FromFnLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FromFnLayer").finish_non_exhaustive()
    }
}

/// The service that a [`FromFnLayer`] produces.
#[derive(Debug, Clone)]
pub struct FromFn {
    layer: FromFnLayer,
    next: Next,
}

impl tower_service::Service<Call> for FromFn {
    type Response = Reply;
    type Error = Error;
    type Future = CallFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call) -> CallFuture {
        (self.layer.0)(call, self.next.clone())
    }
}
