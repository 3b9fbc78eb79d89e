//! [`Failure`]: why the gate ends a request itself, and how the client, the metrics and the log learn of it.

use std::error::Error;

use dunlin::bytes::Bytes;
use dunlin_files::chain;
use dunlin_http::ResponseBody;
use dunlin_net::LogLimit;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};
use metrics::{Counter, counter};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    BadRequest,
    SlowClient,
    TooLarge,
    Overloaded,
    Unavailable,
    Lost,
    Interrupted,
    Replaced,
    Stopping,
    Shutdown,
    Timeout,
}

impl Failure {
    const ALL: [Self; 11] = [
        Self::BadRequest,
        Self::SlowClient,
        Self::TooLarge,
        Self::Overloaded,
        Self::Unavailable,
        Self::Lost,
        Self::Interrupted,
        Self::Replaced,
        Self::Stopping,
        Self::Shutdown,
        Self::Timeout,
    ];

    /// Returns the status, the metric's label, and the text for the client and the log.
    const fn describe(self) -> (StatusCode, &'static str, &'static str) {
        match self {
            Self::BadRequest => {
                (StatusCode::BAD_REQUEST, "bad_request", "the request is malformed or incomplete")
            }
            Self::SlowClient => {
                (StatusCode::REQUEST_TIMEOUT, "slow_client", "the client has stopped sending or reading")
            }
            Self::TooLarge => {
                (StatusCode::PAYLOAD_TOO_LARGE, "too_large", "the request body exceeds scripts.app_body_max")
            }
            Self::Overloaded => (
                StatusCode::SERVICE_UNAVAILABLE,
                "overloaded",
                "too many requests to the web app are running",
            ),
            Self::Unavailable => (
                StatusCode::SERVICE_UNAVAILABLE,
                "unavailable",
                "the web app's process is not accepting requests",
            ),
            Self::Lost => {
                (StatusCode::BAD_GATEWAY, "lost", "the web app's process ended, or dropped the request")
            }
            Self::Interrupted => (
                StatusCode::SERVICE_UNAVAILABLE,
                "interrupted",
                "code that blocked the web app's process was interrupted, and the request did not continue",
            ),
            Self::Replaced => (
                StatusCode::SERVICE_UNAVAILABLE,
                "replaced",
                "the web app's process was replaced, and the request did not finish in time",
            ),
            Self::Stopping => (StatusCode::SERVICE_UNAVAILABLE, "stopping", "the node is stopping"),
            Self::Shutdown => (
                StatusCode::SERVICE_UNAVAILABLE,
                "shutdown",
                "the node is stopping, and the request did not finish in time",
            ),
            Self::Timeout => (
                StatusCode::GATEWAY_TIMEOUT,
                "timeout",
                "the web app did not respond within scripts.app_timeout",
            ),
        }
    }

    pub(super) const fn text(self) -> &'static str {
        self.describe().2
    }

    pub(super) fn response(self) -> Response<ResponseBody> {
        let (status, _, text) = self.describe();
        let mut response = Response::new(Bytes::from(format!("{text}\n")).into());
        *response.status_mut() = status;

        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

/// Counts responses, and counts and logs failures.
pub(super) struct Meter {
    responses: [Counter; 4],
    /// Each has its own limit, so that those which clients can cause hide no others.
    failures: [(Counter, LogLimit<1>); Failure::ALL.len()],
}

impl Meter {
    pub(super) fn new() -> Self {
        let responses = |status| counter!("dunlin_web_responses_total", "status" => status);
        let failures =
            |failure: Failure| counter!("dunlin_web_failures_total", "reason" => failure.describe().1);
        Self {
            responses: ["2xx", "3xx", "4xx", "5xx"].map(responses),
            failures: Failure::ALL.map(|failure| (failures(failure), LogLimit::default())),
        }
    }

    pub(super) fn count_response(&self, status: StatusCode) {
        let class = usize::from(status.as_u16() / 100).clamp(2, 5);
        self.responses[class - 2].increment(1);
    }

    /// `path` has no query, which often contains secrets.
    pub(super) fn report(&self, failure: Failure, path: &str, error: Option<&(dyn Error + 'static)>) {
        let (counter, log_limit) = &self.failures[failure as usize];
        counter.increment(1);
        let Some(left_out) = log_limit.admit() else { return };

        let (_, reason, cause) = failure.describe();
        let error = error.map(chain);
        if matches!(failure, Failure::BadRequest | Failure::SlowClient | Failure::Stopping) {
            tracing::debug!(reason, cause, path, error, left_out, "a request to the web app failed");
        } else {
            tracing::warn!(reason, cause, path, error, left_out, "a request to the web app failed");
        }
    }
}
