//! The interface that all transports implement.

use std::fmt;
use std::future::Future;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use http::{Request, Response};

use crate::body::{RequestBody, ResponseBody};
use crate::error::Error;

/// Sends a request and returns its response, like Go's `RoundTripper`. Code that uses this trait can be
/// tested without a network.
///
/// Its method is async, so there is no `dyn RoundTripper`. Store a [`BoxRoundTripper`] instead:
///
/// ```
/// use dunlin_http::{BoxRoundTripper, Error, ErrorKind, RequestBody, ResponseBody, RoundTripper, Transport};
/// use http::{Request, Response};
///
/// struct Offline;
///
/// impl RoundTripper for Offline {
///     async fn round_trip(&self, _: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
///         Err(Error::new(ErrorKind::Dial).with_source("no route to host"))
///     }
/// }
///
/// let in_tests = BoxRoundTripper::new(Offline);
/// let in_production = BoxRoundTripper::new(Transport::default());
/// ```
pub trait RoundTripper: Send + Sync {
    /// Sends the request and returns the response as soon as its headers arrive.
    fn round_trip(
        &self,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Error>> + Send;

    /// Closes idle connections, if the implementation has any.
    fn close_idle(&self) {}
}

impl<T: RoundTripper> RoundTripper for Arc<T> {
    fn round_trip(
        &self,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Error>> + Send {
        (**self).round_trip(request)
    }

    fn close_idle(&self) {
        (**self).close_idle();
    }
}

/// A [`RoundTripper`] of any type. Its clones share one instance, and each request costs one more allocation.
#[derive(Clone)]
pub struct BoxRoundTripper(Arc<dyn DynRoundTripper>);

impl BoxRoundTripper {
    /// Erases the type of `inner`.
    pub fn new(inner: impl RoundTripper + 'static) -> Self {
        Self(Arc::new(inner))
    }
}

impl RoundTripper for BoxRoundTripper {
    fn round_trip(
        &self,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Error>> + Send {
        self.0.dyn_round_trip(request)
    }

    fn close_idle(&self) {
        self.0.dyn_close_idle();
    }
}

impl fmt::Debug for BoxRoundTripper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoxRoundTripper").finish_non_exhaustive()
    }
}

/// The form of [`RoundTripper`] that can be a trait object.
trait DynRoundTripper: Send + Sync {
    fn dyn_round_trip(
        &self,
        request: Request<RequestBody>,
    ) -> BoxFuture<'_, Result<Response<ResponseBody>, Error>>;

    fn dyn_close_idle(&self);
}

impl<T: RoundTripper> DynRoundTripper for T {
    fn dyn_round_trip(
        &self,
        request: Request<RequestBody>,
    ) -> BoxFuture<'_, Result<Response<ResponseBody>, Error>> {
        Box::pin(self.round_trip(request))
    }

    fn dyn_close_idle(&self) {
        self.close_idle();
    }
}
