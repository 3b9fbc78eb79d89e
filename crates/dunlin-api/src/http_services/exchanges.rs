//! Exposes exchanges with web applications to developer tools such as the playground.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin::Error;
use http::Response;

use crate::http_services::diagnosis::known_cause;
use crate::http_services::endpoint::Failure;
use crate::http_services::request::{Attempt, Kind};
use crate::http_services::response::Outcome;

tokio::task_local! {
    static OBSERVER: Observer;
}

/// One request to a web application, and its result. The bodies hold user data and may contain tokens.
#[derive(Debug)]
#[non_exhaustive]
pub struct Exchange {
    /// The URL, with secrets redacted.
    pub url: String,
    /// The request body.
    pub request: Bytes,
    /// Status and body of the response, if there was one.
    pub response: Option<(u16, String)>,
    /// Time until the response or the failure.
    pub took: Duration,
    /// The error that the client's call failed with.
    pub error: Option<Error>,
    /// Cause of a failure, with advice if the setup is at fault.
    pub diagnosis: Option<String>,
}

/// Runs `setup`. The services, logins, channels and webhooks that it creates call `observer` after each
/// request. The observer must not block.
pub async fn observe_exchanges<T>(
    observer: impl Fn(Exchange) + Send + Sync + 'static,
    setup: impl Future<Output = T>,
) -> T {
    OBSERVER.scope(Observer(Arc::new(observer)), setup).await
}

#[derive(Clone)]
pub(crate) struct Observer(Arc<dyn Fn(Exchange) + Send + Sync>);

impl Observer {
    /// The observer of the setup in progress.
    pub(crate) fn current() -> Option<Self> {
        OBSERVER.try_with(Self::clone).ok()
    }

    /// Reports a request. `call` is `None` for events.
    pub(crate) fn report(
        &self,
        attempt: &Attempt<'_>,
        call: Option<Kind>,
        sent: &Result<Response<Bytes>, Failure>,
        took: Duration,
    ) {
        let url = attempt.url;
        let response = sent.as_ref().ok();
        let outcome = match (sent, call) {
            (Err(failure), _) => Some(Outcome::from(failure.clone())),
            (Ok(response), None) if response.status().is_success() => None,
            (Ok(response), _) => Some(Outcome::of(url, call.unwrap_or(Kind::Notify), response)),
        };
        let advice = match response {
            Some(response) if response.status().is_client_error() => known_cause(response),
            _ => None,
        };
        let diagnosis = advice.or_else(|| reason(outcome.as_ref()?));
        // Notifications get no response.
        let error = match (outcome, call) {
            (Some(outcome), Some(kind)) if kind != Kind::Notify => outcome.into_result().err(),
            _ => None,
        };

        self.0(Exchange {
            url: url.to_string(),
            request: attempt.body.clone(),
            response: response.map(|response| (response.status().as_u16(), url.hidden_in(response.body()))),
            took,
            diagnosis,
            error,
        });
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Observer")
    }
}

/// The cause of a failure that the application didn't intend.
fn reason(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Reply(_) | Outcome::Denied(_) => None,
        Outcome::Rejected { reason, .. }
        | Outcome::Unreachable { reason }
        | Outcome::Unavailable { reason, .. }
        | Outcome::Lost { reason }
        | Outcome::TimedOut { reason }
        | Outcome::Faulty { reason } => Some(reason.clone()),
    }
}
