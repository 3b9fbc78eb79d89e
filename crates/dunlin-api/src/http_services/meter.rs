//! HTTP service metrics.

use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

use crate::http_services::response::Outcome;

/// Call counts by outcome.
#[derive(Debug)]
pub(crate) struct Calls {
    pub(crate) ok: Counter,
    pub(crate) client_error: Counter,
    pub(crate) application_error: Counter,
    pub(crate) timeout: Counter,
    pub(crate) unavailable: Counter,
    pub(crate) overloaded: Counter,
}

/// One service's call metrics.
#[derive(Debug)]
pub(crate) struct Meter {
    pub(crate) calls: Calls,
    seconds: Histogram,
    running: Gauge,
    waiting: Gauge,
    circuit_open: Gauge,
}

impl Meter {
    pub(crate) fn new(service: &str) -> Self {
        let label = || service.to_owned();
        let calls =
            |outcome| counter!("dunlin_http_service_calls_total", "service" => label(), "outcome" => outcome);
        Self {
            calls: Calls {
                ok: calls("ok"),
                client_error: calls("client_error"),
                application_error: calls("application_error"),
                timeout: calls("timeout"),
                unavailable: calls("unavailable"),
                overloaded: calls("overloaded"),
            },
            seconds: histogram!("dunlin_http_service_seconds", "service" => label()),
            running: gauge!("dunlin_http_service_running", "service" => label()),
            waiting: gauge!("dunlin_http_service_waiting", "service" => label()),
            circuit_open: gauge!("dunlin_http_service_circuit_open", "service" => label()),
        }
    }

    /// Counts a call that was sent.
    pub(crate) fn end(&self, outcome: &Outcome, time: Duration) {
        self.seconds.record(time);
        let calls = match outcome {
            Outcome::Reply(_) => &self.calls.ok,
            Outcome::Denied(_) | Outcome::Rejected { .. } => &self.calls.client_error,
            Outcome::Faulty { .. } => &self.calls.application_error,
            Outcome::TimedOut { .. } => &self.calls.timeout,
            Outcome::Unreachable { .. } | Outcome::Unavailable { .. } | Outcome::Lost { .. } => {
                &self.calls.unavailable
            }
        };
        calls.increment(1);
    }

    /// Counts a request as in flight until the guard is dropped.
    pub(crate) fn run(&self) -> Running<'_> {
        self.running.increment(1.0);
        Running(&self.running)
    }

    pub(crate) fn change_waiting(&self, by: f64) {
        self.waiting.increment(by);
    }

    pub(crate) fn set_open(&self, is_open: bool) {
        self.circuit_open.set(if is_open { 1.0 } else { 0.0 });
    }
}

/// Guard for an in-flight request.
pub(crate) struct Running<'a>(&'a Gauge);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}
