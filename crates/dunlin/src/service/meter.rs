//! A layer that records the number and duration of calls with the process's `metrics` recorder.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Instant;

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use tower_layer::Layer;

use super::abort::Abort;
use super::call::{Call, CallFuture, Reply};
use super::layer::{CallService, Layered};
use super::start::{Start, Started};
use crate::context::Resumed;
use crate::error::Error;
use crate::session::Session;

/// The label for unknown routes. Clients can invent any number of names, so those can't be labels.
const OTHER: &str = "other";

/// A layer that records call metrics per route.
///
/// | metric | labels | measures |
/// |---|---|---|
/// | `dunlin_calls_total` | `node`, `route`, `outcome` | finished calls: `ok`, `error` (the call returned one), or `dropped` (it timed out, or its client left) |
/// | `dunlin_call_seconds` | `node`, `route` | call duration |
/// | `dunlin_calls_running` | `node`, `route` | calls in flight |
///
/// So that clients can't create labels, forwarded and catch-all routes are labeled `Service.*`, and unknown
/// routes `other`. Install the `metrics` recorder before the first call. The layer reads the clock twice per
/// call.
#[derive(Debug, Clone)]
pub struct MeterLayer {
    node: Arc<str>,
}

impl MeterLayer {
    /// Creates a layer that labels its metrics with this node name.
    #[must_use]
    pub fn new(node: impl Into<Arc<str>>) -> Self {
        Self { node: node.into() }
    }

    /// Returns a callback for [`App::on_resumed`](crate::App::on_resumed) that records how long clients were
    /// disconnected before resuming their sessions. The metric is `dunlin_resume_seconds`, labeled by `node`.
    /// It records 0 if the node hadn't noticed the disconnect.
    ///
    /// ```
    /// use dunlin::{App, service::MeterLayer};
    ///
    /// let meter = MeterLayer::new("gate-1");
    /// let app = App::new().on_resumed(meter.resumes()).layer(meter);
    /// # drop(app);
    /// ```
    pub fn resumes(&self) -> impl Fn(&Session, &Resumed) + Send + Sync + 'static {
        let seconds = OnceLock::new();
        let node = self.node.clone();
        move |_, resumed| {
            let seconds: &Histogram =
                seconds.get_or_init(|| histogram!("dunlin_resume_seconds", "node" => node.to_string()));
            seconds.record(resumed.away.unwrap_or_default());
        }
    }
}

impl Layer<CallService> for MeterLayer {
    type Service = Metered;

    fn layer(&self, inner: CallService) -> Metered {
        Metered { node: self.node.clone(), inner }
    }
}

/// The service that a [`MeterLayer`] produces.
#[derive(Debug, Clone)]
pub struct Metered {
    node: Arc<str>,
    inner: CallService,
}

impl Layered for Metered {
    fn call(&self, call: Call) -> CallFuture {
        let mut copy = self.clone();
        Box::pin(async move { tower_service::Service::call(&mut copy, call).await })
    }

    fn start(&self, call: Call, handler: &mut dyn Start) -> Started<Result<Reply, Error>> {
        let running = Running::begin(call.entry().meter(&self.node));
        match self.inner.start(call, handler) {
            Started::Done(outcome) => Started::Done(running.end(outcome)),
            Started::Panicked => Started::Panicked,
            Started::Pending(future) => Started::Pending(running.until(future)),
        }
    }
}

impl tower_service::Service<Call> for Metered {
    type Response = Reply;
    type Error = Error;
    type Future = CallFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, call: Call) -> CallFuture {
        let running = Running::begin(call.entry().meter(&self.node));
        running.until(self.inner.call(call))
    }
}

pub(crate) struct RouteMeter {
    ok: Counter,
    errors: Counter,
    dropped: Counter,
    seconds: Histogram,
    running: Gauge,
}

/// A route's metrics, registered on its first call.
#[derive(Default)]
pub(super) struct MeterCell(OnceLock<Arc<RouteMeter>>);

impl MeterCell {
    pub(super) fn get(&self, node: &str, route: impl FnOnce() -> String) -> &Arc<RouteMeter> {
        self.0.get_or_init(|| Arc::new(RouteMeter::new(node, &route())))
    }
}

pub(super) fn label(route: &str, is_local: bool, is_forwarded: bool) -> Cow<'_, str> {
    match route.rsplit_once('.') {
        _ if is_local => route.into(),
        Some((service, _)) if is_forwarded => format!("{service}.*").into(),
        _ => OTHER.into(),
    }
}

impl RouteMeter {
    fn new(node: &str, route: &str) -> Self {
        let labels = [("node", node.to_owned()), ("route", route.to_owned())];
        let ended = |outcome: &'static str| {
            let labels = [&labels[..], &[("outcome", outcome.to_owned())]].concat();
            counter!("dunlin_calls_total", &labels)
        };
        Self {
            ok: ended("ok"),
            errors: ended("error"),
            dropped: ended("dropped"),
            seconds: histogram!("dunlin_call_seconds", &labels),
            running: gauge!("dunlin_calls_running", &labels),
        }
    }
}

/// Guards a running call. If it is dropped before `end`, the call counts as `dropped`.
struct Running {
    meter: Arc<RouteMeter>,
    began: Instant,
    outcome: Option<bool>,
}

impl Running {
    fn begin(meter: &Arc<RouteMeter>) -> Self {
        meter.running.increment(1.0);
        Self { meter: meter.clone(), began: Instant::now(), outcome: None }
    }

    fn end(mut self, outcome: Result<Reply, Error>) -> Result<Reply, Error> {
        let was_dropped = outcome.as_ref().is_err_and(|error| Abort::of(error).is_some());
        if !was_dropped {
            self.outcome = Some(outcome.is_ok());
        }
        outcome
    }

    fn until(self, future: CallFuture) -> CallFuture {
        Box::pin(async move { self.end(future.await) })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let ended = match self.outcome {
            Some(true) => &self.meter.ok,
            Some(false) => &self.meter.errors,
            None => &self.meter.dropped,
        };
        ended.increment(1);
        self.meter.running.decrement(1.0);
        self.meter.seconds.record(self.began.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_invented_by_clients_are_not_labels() {
        assert_eq!(label("Chat.say", true, false), "Chat.say");
        assert_eq!(label("Chat.madeUp", false, true), "Chat.*");
        assert_eq!(label("nobody.knows.this", false, false), OTHER);
    }
}
