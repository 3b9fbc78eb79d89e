//! A layer that records every call with `tracing`.

use std::task::{Context, Poll};

use tokio::time::Instant;
use tower_layer::Layer;
use tracing::field::Empty;
use tracing::{Instrument as _, Level, Span};

use super::call::{Call, CallFuture, CallKind, Reply};
use super::layer::CallService;
use crate::error::Error;

/// A layer that runs each call in a `tracing` span with its route and session, and logs its outcome and
/// duration at debug level. It does nothing while that level is disabled.
///
/// For OpenTelemetry, the span's kind is `server` and its name is the route, as
/// [`MeterLayer`](super::MeterLayer) labels it. Its status is an error only if the call failed with a code
/// from 500 to 599, or was dropped because it timed out or its client left.
#[derive(Debug, Clone, Copy, Default)]
pub struct TraceLayer;

impl Layer<CallService> for TraceLayer {
    type Service = Traced;

    fn layer(&self, inner: CallService) -> Traced {
        Traced(inner)
    }
}

/// The service that a [`TraceLayer`] produces.
#[derive(Debug, Clone)]
pub struct Traced(CallService);

impl tower_service::Service<Call> for Traced {
    type Response = Reply;
    type Error = Error;
    type Future = CallFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, call: Call) -> CallFuture {
        if !tracing::enabled!(Level::DEBUG) {
            return self.0.call(call);
        }

        let kind = match call.kind() {
            CallKind::Request => "request",
            CallKind::Notify => "notify",
        };
        let name = call.entry().label();
        let span = tracing::debug_span!(
            "call",
            route = call.route(),
            session = %call.session().id(),
            kind,
            otel.name = &*name,
            otel.kind = "server",
            otel.status_code = Empty,
            otel.status_description = Empty,
        );

        let status = Status { span: span.clone(), is_set: false };
        let future = self.0.call(call);
        Box::pin(logged(future, status).instrument(span))
    }
}

/// Returns a `traceparent` header value that continues the current trace on another server. It is empty
/// outside a trace, or without the `otel` feature.
#[must_use]
pub fn traceparent() -> String {
    #[cfg(feature = "otel")]
    if tracing::enabled!(Level::DEBUG) {
        return remote::inject();
    }
    String::new()
}

/// Returns a span that continues the trace sent with another node's call. The span is disabled if there is no
/// trace, or without the `otel` feature.
pub(crate) fn carried_span(trace: &str) -> Span {
    #[cfg(feature = "otel")]
    if !trace.is_empty() {
        return remote::extract(trace);
    }
    let _ = trace;
    Span::none()
}

/// Propagates traces between nodes with the process's OpenTelemetry propagator.
#[cfg(feature = "otel")]
mod remote {
    use std::collections::HashMap;

    use opentelemetry::global::get_text_map_propagator;
    use tracing::Span;
    use tracing_opentelemetry::OpenTelemetrySpanExt as _;

    const TRACEPARENT: &str = "traceparent";

    pub(super) fn inject() -> String {
        let mut headers = HashMap::new();
        let context = Span::current().context();
        get_text_map_propagator(|propagator| propagator.inject_context(&context, &mut headers));
        headers.remove(TRACEPARENT).unwrap_or_default()
    }

    pub(super) fn extract(trace: &str) -> Span {
        let headers = HashMap::from([(TRACEPARENT.to_owned(), trace.to_owned())]);
        let context = get_text_map_propagator(|propagator| propagator.extract(&headers));
        let span = tracing::debug_span!("link");
        // A malformed trace is ignored.
        span.set_parent(context).ok();
        span
    }
}

/// Guards a span's OpenTelemetry status. If it is dropped before `set`, it marks the call as dropped.
struct Status {
    span: Span,
    is_set: bool,
}

impl Status {
    fn set(mut self, outcome: &Result<Reply, Error>) {
        self.is_set = true;
        if let Err(error) = outcome
            && error.is_fault()
        {
            self.fail(error.message());
        }
    }

    fn fail(&self, why: &str) {
        self.span.record("otel.status_code", "ERROR").record("otel.status_description", why);
    }
}

impl Drop for Status {
    fn drop(&mut self) {
        if !self.is_set {
            self.fail("canceled: the call timed out, or its client left");
        }
    }
}

async fn logged(call: CallFuture, status: Status) -> Result<Reply, Error> {
    let began = Instant::now();
    let outcome = call.await;
    let elapsed_us = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
    match &outcome {
        Ok(reply) => tracing::debug!(elapsed_us, reply_len = reply.body().len(), "answered"),
        Err(error) => tracing::debug!(elapsed_us, code = error.code(), message = error.message(), "refused"),
    }
    status.set(&outcome);
    outcome
}
