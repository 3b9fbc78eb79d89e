//! Delivers events to one application, one request at a time, retrying until it accepts them or `retry.rs`
//! decides otherwise.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use dunlin::service::{AppParts, FromApp};
use dunlin_net::{Backoff, LogLimit};
use http::StatusCode;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::events::{is_report_of_loss, lost};
use super::queue::Queue;
use super::retry::{Cause, Failures, Step};
use crate::http_services::diagnosis::{explain, one_line};
use crate::http_services::endpoint::{Endpoint, Failure};
use crate::http_services::request::{Attempt, EventFormat};
use crate::http_services::response::retry_after;
use crate::http_services::{HttpService, SetupError};

/// Bounds for the retry backoff.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The retry delay during shutdown, when time is short.
const PAUSE_STOPPING: Duration = Duration::from_millis(250);
/// How often deferred events are checked while no others are queued.
const DEFERRED_CHECK: Duration = Duration::from_millis(250);
/// Maximum delay that an application can request with `retry-after`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// Why a request was not accepted.
struct FailedAttempt {
    /// `None` if the application wants no more events.
    cause: Option<Cause>,
    /// The cause for the log.
    reason: String,
    /// The minimum delay before the next attempt.
    pause: Duration,
}

/// The final outcome of sending a batch.
enum Outcome {
    Accepted,
    /// The application is healthy, but fails the batch's only event for this reason.
    Rejected(String),
    /// The batch was replaced or removed from the queue.
    Replaced,
}

/// Counts the events dropped at shutdown, for the node's final log line.
pub(super) struct Undelivered(Arc<AtomicUsize>);

impl FromApp for Undelivered {
    fn from_app(app: &AppParts) -> dunlin::Result<Self> {
        Ok(Self(app.undelivered_webhook_events()))
    }
}

/// The delivery pipeline for one application.
#[derive(Debug)]
pub(super) struct Delivery {
    endpoint: Endpoint,
    /// Set for another protocol's events.
    format: Option<Arc<dyn EventFormat>>,
    timeout: Duration,
    /// The event names from the setting `events`. Empty means all.
    wanted: Vec<String>,
    queue: Mutex<Queue>,
    /// Length of the queue.
    waiting: watch::Sender<usize>,
    is_stopping: watch::Sender<bool>,
    /// Whether the application has asked for no more events.
    is_gone: watch::Sender<bool>,
    /// Why delivery last failed, unless a batch has been accepted since.
    last_failure: Mutex<Option<String>>,
    log_limit: LogLimit,
}

impl Delivery {
    pub(super) fn new(
        name: &str,
        settings: &HttpService,
        wanted: Vec<String>,
        format: Option<Arc<dyn EventFormat>>,
    ) -> Result<Self, SetupError> {
        Ok(Self {
            endpoint: Endpoint::with_format(name, settings, format.clone())?,
            format,
            timeout: settings.timeout.0,
            wanted,
            queue: Mutex::default(),
            waiting: watch::Sender::new(0),
            is_stopping: watch::Sender::new(false),
            is_gone: watch::Sender::new(false),
            last_failure: Mutex::default(),
            log_limit: LogLimit::default(),
        })
    }

    pub(super) fn wants(&self, kind: &str) -> bool {
        self.wanted.is_empty() || self.wanted.iter().any(|wanted| wanted == kind)
    }

    /// Adds an event to the queue.
    pub(super) fn push(&self, event: Arc<str>) {
        if *self.is_gone.borrow() {
            return;
        }
        let mut queue = self.queue.lock();
        let is_kept = queue.push(self.endpoint.now_ms(), event);
        self.waiting.send_replace(queue.len());
        drop(queue);
        if !is_kept {
            self.count("lost", 1);
        }
    }

    /// Sends events until the application asks for no more. Each delivery has one such task.
    pub(super) async fn run(self: Arc<Self>) {
        let mut waiting = self.waiting.subscribe();
        // The sender lives as long as `self`.
        while !*self.is_gone.borrow() && waiting.wait_for(|len| *len > 0).await.is_ok() {
            let has_retried = self.retry_deferred().await;
            if !self.send_next().await && !has_retried {
                timeout(DEFERRED_CHECK, waiting.changed()).await.ok();
            }
        }
    }

    /// Other protocols' events are only ordered per subject, so one that fails need not block the rest.
    const fn defers_failures(&self) -> bool {
        self.format.is_some()
    }

    fn subject<'a>(&self, event: &'a str) -> &'a str {
        self.format.as_ref().map_or("", |format| format.subject(event))
    }

    /// Sends the next batch. Returns whether there was one.
    async fn send_next(&self) -> bool {
        let batch = {
            let mut queue = self.queue.lock();
            queue.defer_followers(self.endpoint.now_ms(), |event| self.subject(event));
            queue.batch()
        };
        if batch.is_empty() {
            return false;
        }

        match self.deliver(&batch).await {
            Outcome::Accepted => self.remove(batch.len()),
            Outcome::Rejected(reason) if self.defers_failures() => {
                self.log_waiting(&reason);
                self.queue.lock().defer(self.endpoint.now_ms(), 0, |event| self.subject(event));
            }
            Outcome::Rejected(reason) => {
                self.report_dropped(&batch.concat(), &reason);
                self.remove(1);
            }
            Outcome::Replaced => {}
        }
        true
    }

    /// Retries one deferred event. Returns whether one was due, as all are while the node stops.
    async fn retry_deferred(&self) -> bool {
        let is_stopping = *self.is_stopping.borrow();
        let due_ms = if is_stopping { u64::MAX } else { self.endpoint.now_ms() };
        let Some(event) = self.queue.lock().deferred.poll(due_ms) else { return false };

        let outcome = self.deliver(std::slice::from_ref(&event)).await;
        let now_ms = self.endpoint.now_ms();
        let subject = self.subject(&event);
        match outcome {
            Outcome::Accepted => self.queue.lock().deferred.remove(now_ms, subject),
            Outcome::Rejected(reason) => {
                let is_dropped = self.queue.lock().deferred.handle_failure(now_ms, subject, is_stopping);
                if !is_dropped {
                    if is_stopping {
                        sleep(PAUSE_STOPPING).await;
                    }
                    return true;
                }
                self.report_dropped(&event, &reason);
            }
            Outcome::Replaced => {}
        }

        self.settle_queue();
        true
    }

    /// Sends a batch until it is accepted, rejected or replaced.
    async fn deliver(&self, batch: &[Arc<str>]) -> Outcome {
        let (id, body) = self.encode_request(batch);
        let mut failures = Failures::default();
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        // Whether the application has just accepted a request without events.
        let mut is_working = false;

        while let Err(FailedAttempt { cause, reason, pause }) = self.send(&id, &body).await {
            *self.last_failure.lock() = Some(reason.clone());
            let Some(cause) = cause else {
                self.disable();
                return Outcome::Replaced;
            };

            let step = if self.defers_failures() {
                Step::without_patience(cause, batch.len())
            } else {
                failures.handle(self.endpoint.age(), cause, batch.len())
            };
            match step {
                Step::Shorten => {
                    self.queue.lock().shorten(batch);
                    return Outcome::Replaced;
                }
                Step::Split => {
                    self.queue.lock().split(batch.len());
                    return Outcome::Replaced;
                }
                Step::Suspect if is_working => return Outcome::Rejected(reason),
                Step::Suspect => {
                    // A request without events shows whether the event or the application is at fault.
                    let (id, body) = self.encode_request(&[]);
                    is_working = self.send(&id, &body).await.is_ok();
                }
                Step::Retry => is_working = false,
            }

            if !is_working {
                self.log_waiting(&reason);
                self.pause(backoff.pause(fastrand::f64()), pause).await;
            }
        }

        *self.last_failure.lock() = None;
        self.count("sent", batch.len());
        // An application can accept a report without its database.
        if !batch.iter().all(|event| is_report_of_loss(event)) {
            self.queue.lock().deferred.accepted_ms = Some(self.endpoint.now_ms());
        }
        Outcome::Accepted
    }

    async fn send(&self, id: &str, body: &Bytes) -> Result<(), FailedAttempt> {
        let url = &self.endpoint.url;
        // Receivers deduplicate events by ID.
        let attempt = Attempt { url, id, body, is_idempotent: true };
        let sent = self.endpoint.send_within(self.timeout, &attempt, None).await;

        let (cause, reason) = match sent {
            Ok(response) if response.status().is_success() => return Ok(()),
            Ok(response) => {
                let status = response.status();
                let pause = retry_after(&response);
                let cause =
                    if status == StatusCode::GONE { None } else { Some(Cause::of(status, pause.is_some())) };
                let pause = pause.unwrap_or_default().min(RETRY_AFTER_MAX);
                return Err(FailedAttempt { cause, reason: explain(url, &response), pause });
            }
            Err(Failure::Unreachable(reason)) => (Cause::Unavailable, reason),
            Err(Failure::Lost(reason) | Failure::TimedOut(reason) | Failure::Unreadable(reason)) => {
                (Cause::Failed, reason)
            }
        };
        Err(FailedAttempt { cause: Some(cause), reason, pause: Duration::ZERO })
    }

    /// Waits before the next attempt, for at least as long as the application requested. Shutdown cuts the
    /// wait short, since it may be the last chance to deliver.
    async fn pause(&self, backoff: Duration, asked: Duration) {
        let mut is_stopping = self.is_stopping.subscribe();
        let own = if *is_stopping.borrow_and_update() { PAUSE_STOPPING } else { backoff };
        tokio::select! {
            () = sleep(own.max(asked)) => {}
            _ = is_stopping.changed() => {}
        }
    }

    /// Queues the loss report that is due, if any, and publishes the queue's length.
    fn settle_queue(&self) {
        self.remove(0);
    }

    /// Removes the first `count` events, and then does the same as [`settle_queue`](Self::settle_queue).
    fn remove(&self, count: usize) {
        let mut queue = self.queue.lock();
        queue.remove(self.endpoint.now_ms(), count, lost);
        self.waiting.send_replace(queue.len());
    }

    /// Logs and counts an event that the application does not accept.
    fn report_dropped(&self, event: &str, reason: &str) {
        // A report about a rejected report would be rejected too.
        if !is_report_of_loss(event) {
            self.queue.lock().count_lost();
        }
        let webhook = &*self.endpoint.name;
        let url = &self.endpoint.url;
        let event = one_line(event);
        tracing::error!(
            webhook,
            %url,
            reason,
            event,
            "dropped a webhook event that the web application keeps rejecting"
        );
        self.count("lost", 1);
    }

    fn disable(&self) {
        tracing::warn!(
            webhook = self.endpoint.name,
            "webhook disabled until the node restarts: the web application returned status 410"
        );
        self.is_gone.send_replace(true);
        self.queue.lock().clear();
        self.waiting.send_replace(0);
    }

    fn log_waiting(&self, reason: &str) {
        if self.log_limit.admit().is_some() {
            let webhook = &*self.endpoint.name;
            let url = &self.endpoint.url;
            let waiting = *self.waiting.borrow();
            tracing::warn!(
                webhook,
                %url,
                reason,
                waiting,
                "webhook delivery failed; events are queued for retry"
            );
        }
    }

    /// Waits until all events are sent, and no longer pauses between attempts.
    pub(super) async fn finish(&self, undelivered: &Undelivered) {
        /// Logs the remaining events if shutdown stops waiting.
        struct Unsent<'a>(&'a Delivery, &'a AtomicUsize);

        impl Drop for Unsent<'_> {
            fn drop(&mut self) {
                let webhook = &*self.0.endpoint.name;
                let events = *self.0.waiting.borrow();
                if events > 0 {
                    let url = &self.0.endpoint.url;
                    let failure = self.0.last_failure.lock().take();
                    let reason = failure.as_deref().unwrap_or("no response before the shutdown timeout");
                    let hint = "if the receiver is slow, raise `node.stop_timeout`";

                    tracing::error!(
                        webhook,
                        %url,
                        reason,
                        events,
                        hint,
                        "dropped webhook events that could not be delivered before shutdown"
                    );
                    self.0.count("lost", events);
                    self.1.fetch_add(events, Ordering::Relaxed);
                }
            }
        }

        let _unsent = Unsent(self, &undelivered.0);
        self.is_stopping.send_replace(true);
        self.waiting.subscribe().wait_for(|len| *len == 0).await.ok();
    }

    /// Updates the queue metrics.
    pub(super) fn measure(&self) {
        let oldest_ms = self.queue.lock().oldest_ms();
        let age_ms = oldest_ms.map_or(0, |oldest| self.endpoint.now_ms().saturating_sub(oldest));
        let endpoint = || self.endpoint.name.clone();
        gauge!("dunlin_webhook_waiting", "endpoint" => endpoint()).set(*self.waiting.borrow() as f64);
        gauge!("dunlin_webhook_oldest_seconds", "endpoint" => endpoint()).set(age_ms as f64 / 1e3);
    }

    fn count(&self, outcome: &'static str, events: usize) {
        let endpoint = self.endpoint.name.clone();
        counter!("dunlin_webhook_events_total", "endpoint" => endpoint, "outcome" => outcome)
            .increment(u64::try_from(events).unwrap_or(u64::MAX));
    }

    /// The request ID and body for these events.
    fn encode_request(&self, batch: &[Arc<str>]) -> (String, Bytes) {
        let body = match &self.format {
            None => format!("{{\"events\":[{}]}}", batch.join(",")),
            Some(format) => {
                let events =
                    batch.iter().map(|event| Some(&**event).filter(|event| !is_report_of_loss(event)));
                format.body(&events.collect::<Vec<_>>())
            }
        };
        (format!("events_{:016x}", fastrand::u64(..)), body.into())
    }
}
