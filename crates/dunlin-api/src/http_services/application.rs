//! Calls a web application: connections, concurrency limits, circuit breakers, retries, metrics and logging.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin::service::Call;
use dunlin::{Error, Result, Session};
use dunlin_net::{Backoff, LogLimit};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout_at};

use crate::http_services::circuits::{Caller, Circuits, End, Ticket};
use crate::http_services::effects::Effects;
use crate::http_services::endpoint::Endpoint;
use crate::http_services::meter::{Calls, Meter};
use crate::http_services::reply::Reply;
use crate::http_services::request::{Attempt, Kind, Payload};
use crate::http_services::response::{Outcome, unavailable};
use crate::http_services::url::Url;
use crate::http_services::{HttpService, SetupError};

/// Delay before a call's first retry.
const REPEAT_PAUSE: Duration = Duration::from_millis(50);

/// Maximum length of a call ID, in bytes.
const CALL_ID_LEN_MAX: usize = 42;

/// One web application.
#[derive(Debug)]
pub(crate) struct Application {
    endpoint: Endpoint,
    settings: HttpService,
    places: Semaphore,
    waiting: AtomicUsize,
    circuits: Mutex<Circuits>,
    effects: Effects,
    meter: Meter,
    /// Indexed by route, so that one failing method rarely hides another.
    log_limits: [LogLimit<1>; 64],
    /// A separate limit, so that rejections, which clients can trigger, don't hide failures.
    rejection_log_limit: LogLimit,
    wait_log_limit: LogLimit<1>,
    /// Whether the application has ever replied, which shows that the URL and secret are correct.
    has_replied: AtomicBool,
    calls: AtomicU64,
}

/// A request to an application.
#[derive(Debug)]
pub(crate) struct Request<'a> {
    pub(crate) route: &'a str,
    pub(crate) kind: Kind,
    pub(crate) url: &'a Url,
    pub(crate) session: &'a Session,
    /// The client's call, or `None` for a login or permission check.
    pub(crate) call: Option<&'a Call>,
    pub(crate) body: Bytes,
    pub(crate) is_idempotent: bool,
}

impl Application {
    pub(crate) fn new(name: &str, settings: HttpService) -> Result<Self, SetupError> {
        Ok(Self::with_endpoint(Endpoint::new(name, &settings)?, settings))
    }

    pub(crate) fn with_endpoint(endpoint: Endpoint, settings: HttpService) -> Self {
        Self {
            meter: Meter::new(&endpoint.name),
            endpoint,
            places: Semaphore::new(settings.requests_max.clamp(1, Semaphore::MAX_PERMITS)),
            effects: Effects::default(),
            settings,
            waiting: AtomicUsize::new(0),
            circuits: Mutex::default(),
            log_limits: std::array::from_fn(|_| LogLimit::default()),
            rejection_log_limit: LogLimit::default(),
            wait_log_limit: LogLimit::default(),
            has_replied: AtomicBool::new(false),
            // Call IDs must stay unique across restarts.
            calls: AtomicU64::new(fastrand::u64(..1 << 48)),
        }
    }

    pub(crate) const fn settings(&self) -> &HttpService {
        &self.settings
    }

    pub(crate) const fn url(&self) -> &Url {
        &self.endpoint.url
    }

    /// Calls the application, applies its reply to the session, and returns the client's response, if any.
    ///
    /// # Errors
    ///
    /// Returns the error for the client if the application didn't handle the call or its reply can't be
    /// applied.
    pub(crate) async fn call(&self, request: Request<'_>) -> Result<Option<Payload>> {
        let reply = self.ask(&request).await?;
        self.effects.apply(request.route, request.session, reply).await
    }

    /// Fetches a call's reply without applying it. Logs the cause of any failure.
    pub(crate) async fn ask(&self, request: &Request<'_>) -> Result<Reply> {
        let begin = Instant::now();
        let deadline = begin + self.settings.timeout.0;
        let Some(passed) = Passed::begin(self, request) else {
            self.meter.calls.unavailable.increment(1);
            return Err(unavailable());
        };

        let place = match self.take_place(request, begin).await {
            Ok(place) => place,
            Err(error) => {
                let Calls { overloaded, timeout, .. } = &self.meter.calls;
                let calls = if error.code() == Error::OVERLOADED { overloaded } else { timeout };
                calls.increment(1);
                return Err(error);
            }
        };

        let running = self.meter.run();
        let outcome = self.exchange(request, deadline).await;
        drop((running, place));

        passed.end(match outcome {
            Outcome::Unreachable { .. } => End::Unreachable,
            Outcome::Unavailable { .. } | Outcome::Lost { .. } | Outcome::TimedOut { .. } => End::Failed,
            _ => End::Responded,
        });
        self.meter.end(&outcome, begin.elapsed());
        self.log(request, &outcome);
        outcome.into_result()
    }

    /// Waits for one of the `requests_max` permits. The last tenth of the timeout is reserved for the
    /// exchange; otherwise every call in a long queue would be sent just before its deadline and fail.
    async fn take_place(&self, request: &Request<'_>, begin: Instant) -> Result<SemaphorePermit<'_>> {
        if let Ok(place) = self.places.try_acquire() {
            return Ok(place);
        }

        let waiting = Waiting::begin(self)
            .ok_or_else(|| Error::overloaded("too many calls are queued for the service"))?;
        let timeout = self.settings.timeout.0;
        // A notification that is sent late still gets delivered.
        let left = if matches!(request.kind, Kind::Notify) { Duration::ZERO } else { timeout / 10 };
        let place = timeout_at(begin + timeout.saturating_sub(left), self.places.acquire()).await;
        drop(waiting);
        if let Some(call) = request.call {
            call.record_wait(begin.elapsed())?;
        }

        // The semaphore is never closed.
        if let Ok(Ok(place)) = place {
            return Ok(place);
        }

        if let Some(left_out) = self.wait_log_limit.admit() {
            let service = &*self.endpoint.name;
            let route = request.route;
            tracing::warn!(
                service,
                route,
                left_out,
                "a call timed out in the queue and was not sent to the web application"
            );
        }
        // The reason shows the client that the call has not run.
        let details = serde_json::json!({ "reason": "expired" });
        Err(Error::timeout("the service did not respond in time").with_details(details))
    }

    /// Sends the call, retrying after retryable failures if the method is idempotent.
    async fn exchange(&self, request: &Request<'_>, deadline: Instant) -> Outcome {
        let mut id = String::with_capacity(CALL_ID_LEN_MAX);
        // Writing to a string cannot fail.
        write!(id, "call_{}_{:x}", request.session.id().get(), self.calls.fetch_add(1, Ordering::Relaxed))
            .ok();

        let attempt =
            Attempt { url: request.url, id: &id, body: &request.body, is_idempotent: request.is_idempotent };
        let mut backoff = Backoff::new(REPEAT_PAUSE, self.settings.timeout.0);
        let kind = request.kind;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let outcome = match self.endpoint.send_within(left, &attempt, Some(kind)).await {
                Ok(response) => Outcome::of(request.url, kind, &response),
                Err(failure) => failure.into(),
            };
            let least = match outcome.repeat_after() {
                Some(least) if request.is_idempotent => least,
                _ => return outcome,
            };

            let pause = backoff.pause(fastrand::f64()).max(least);
            if pause >= deadline.saturating_duration_since(Instant::now()) {
                return outcome;
            }
            sleep(pause).await;
        }
    }

    /// Logs why a call failed. A rejection is only a warning if misconfiguration may have caused it.
    fn log(&self, &Request { route, url, .. }: &Request<'_>, outcome: &Outcome) {
        let service = &*self.endpoint.name;
        let is_due = || {
            let hash =
                route.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
            self.log_limits.get(hash % self.log_limits.len()).is_some_and(|limit| limit.admit().is_some())
        };

        match outcome {
            Outcome::Reply(_) => self.has_replied.store(true, Ordering::Relaxed),
            Outcome::Rejected { reason, is_misconfigured, .. }
                if (*is_misconfigured || !self.has_replied.load(Ordering::Relaxed))
                    && self.rejection_log_limit.admit().is_some() =>
            {
                let hint = "check the secret, the route, and the app's CSRF and host name checks";
                tracing::warn!(
                    service,
                    route,
                    %url,
                    reason,
                    hint, "the web application rejected a call; check the setup"
                );
            }
            Outcome::Denied(error) | Outcome::Rejected { error, .. } => {
                tracing::debug!(service, route, code = error.code(), "the web application rejected a call");
            }
            Outcome::Unreachable { reason } | Outcome::Unavailable { reason, .. } if is_due() => {
                tracing::warn!(service, route, %url, reason, "the web application is unavailable");
            }
            Outcome::Lost { reason } if is_due() => {
                tracing::warn!(service, route, %url, reason, "the web application closed the connection");
            }
            Outcome::TimedOut { reason } if is_due() => {
                tracing::warn!(service, route, %url, reason, "the web application did not respond in time");
            }
            Outcome::Faulty { reason } if is_due() => {
                tracing::error!(service, route, %url, reason, "the web application failed");
            }
            _ => {}
        }
    }
}

/// A call admitted by the circuit breakers. Reports its outcome to them on drop.
struct Passed<'a> {
    application: &'a Application,
    route: &'a str,
    ticket: Ticket,
    end: End,
}

impl<'a> Passed<'a> {
    fn begin(application: &'a Application, &Request { route, session, .. }: &Request<'a>) -> Option<Self> {
        let caller = Caller::new(session.id().get(), session.remote_addr().map(|addr| addr.ip()));
        let ticket = application.circuits.lock().admit(application.endpoint.age(), route, caller)?;
        Some(Self { application, route, ticket, end: End::Dropped })
    }

    fn end(mut self, end: End) {
        self.end = end;
    }
}

impl Drop for Passed<'_> {
    fn drop(&mut self) {
        let Self { application, route, ticket, end } = *self;
        let mut circuits = application.circuits.lock();
        let was_open = circuits.is_open(route);
        circuits.record(application.endpoint.age(), route, ticket, end);
        let is_open = circuits.is_open(route);
        application.meter.set_open(circuits.is_any_open());
        drop(circuits);

        let service = &*application.endpoint.name;
        match (was_open, is_open) {
            (false, true) if end == End::Unreachable => {
                tracing::warn!(
                    service,
                    "the web application keeps failing; the circuit breaker is rejecting calls"
                );
            }
            (false, true) => {
                tracing::warn!(
                    service,
                    route,
                    "a method keeps failing; the circuit breaker is rejecting its calls"
                );
            }
            (true, false) => tracing::info!(service, route, "the web application is responding again"),
            _ => {}
        }
    }
}

/// A call waiting for a permit.
struct Waiting<'a>(&'a Application);

impl<'a> Waiting<'a> {
    /// Returns `None` if too many calls are already waiting.
    fn begin(application: &'a Application) -> Option<Self> {
        let max = application.settings.waiting_max;
        if application.waiting.fetch_add(1, Ordering::Relaxed) >= max {
            application.waiting.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        application.meter.change_waiting(1.0);
        Some(Self(application))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
        self.0.meter.change_waiting(-1.0);
    }
}
