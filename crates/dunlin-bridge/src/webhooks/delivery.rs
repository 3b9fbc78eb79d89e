//! Sends events to one application: one request at a time, again until it accepts them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use dunlin_net::{Backoff, LogLimit};
use http::{StatusCode, Uri};
use metrics::{counter, gauge};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::lost;
use super::queue::Queue;
use crate::endpoint::{Endpoint, Failure};
use crate::request::Attempt;
use crate::settings::{HttpService, SetupError};

/// Pauses before a request is repeated.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The pause while the node stops, which has little time.
const PAUSE_STOPPING: Duration = Duration::from_millis(250);

/// The way of events to one application.
#[derive(Debug)]
pub(super) struct Delivery {
    endpoint: Endpoint,
    uri: Uri,
    timeout: Duration,
    /// Names of the events that it wants; all if empty.
    wanted: Vec<String>,
    queue: Mutex<Queue>,
    /// Length of the queue.
    waiting: watch::Sender<usize>,
    is_stopping: watch::Sender<bool>,
    /// Whether the application has asked for no more events.
    is_gone: watch::Sender<bool>,
    log_limit: LogLimit,
}

impl Delivery {
    pub(super) fn new(name: &str, settings: &HttpService, wanted: Vec<String>) -> Result<Self, SetupError> {
        Ok(Self {
            endpoint: Endpoint::new(name, settings)?,
            uri: settings.base()?,
            timeout: settings.timeout,
            wanted,
            queue: Mutex::default(),
            waiting: watch::Sender::new(0),
            is_stopping: watch::Sender::new(false),
            is_gone: watch::Sender::new(false),
            log_limit: LogLimit::default(),
        })
    }

    pub(super) fn wants(&self, kind: &str) -> bool {
        self.wanted.is_empty() || self.wanted.iter().any(|wanted| wanted == kind)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an event to the queue.
    pub(super) fn push(&self, event: Arc<str>) {
        if *self.is_gone.borrow() {
            return;
        }
        let mut queue = self.queue();
        let is_kept = queue.push(self.endpoint.now_ms(), event);
        self.waiting.send_replace(queue.len());
        drop(queue);
        if !is_kept {
            self.count("lost", 1);
        }
    }

    /// Sends events until the application is gone.
    pub(super) async fn run(self: Arc<Self>) {
        let mut waiting = self.waiting.subscribe();
        // The sender lives as long as this.
        while waiting.wait_for(|len| *len > 0).await.is_ok() {
            let batch = self.queue().batch();
            if !self.deliver(&batch).await {
                self.is_gone.send_replace(true);
                self.queue().clear();
                self.waiting.send_replace(0);
                return;
            }
            self.count("sent", batch.len());
            let mut queue = self.queue();
            queue.remove(self.endpoint.now_ms(), batch.len(), lost);
            self.waiting.send_replace(queue.len());
        }
    }

    /// Sends a batch until it is accepted. Returns `false` if the application wants no events any more.
    async fn deliver(&self, batch: &[Arc<str>]) -> bool {
        let id = format!("events_{:016x}", fastrand::u64(..));
        let body = Bytes::from(format!("{{\"events\":[{}]}}", batch.join(",")));
        // Receivers know the events by their ids.
        let attempt = Attempt { uri: &self.uri, id: &id, body: &body, is_idempotent: true };
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut is_stopping = self.is_stopping.subscribe();
        loop {
            let reason = match timeout(self.timeout, self.endpoint.send(&attempt)).await {
                Ok(Ok(response)) if response.status().is_success() => return true,
                Ok(Ok(response)) if response.status() == StatusCode::GONE => {
                    tracing::warn!(
                        webhook = self.endpoint.name,
                        "no more events until the next start: status 410"
                    );
                    return false;
                }
                Ok(Ok(response)) => format!("status {}", response.status()),
                Ok(Err(
                    Failure::Unavailable(reason) | Failure::TimedOut(reason) | Failure::Unreadable(reason),
                )) => reason,
                Err(_) => "no response in time".to_owned(),
            };
            if self.log_limit.admit().is_some() {
                let (webhook, waiting) = (&*self.endpoint.name, *self.waiting.borrow());
                tracing::warn!(
                    webhook,
                    reason,
                    waiting,
                    "events wait: the web application does not accept them"
                );
            }
            if *is_stopping.borrow_and_update() {
                sleep(PAUSE_STOPPING).await;
            } else {
                tokio::select! {
                    () = sleep(backoff.pause(fastrand::f64())) => {}
                    _ = is_stopping.changed() => {}
                }
            }
        }
    }

    /// Waits until all events are sent, and no longer pauses between attempts.
    pub(super) async fn finish(&self) {
        /// Logs the events that are left when the stop no longer waits.
        struct Unsent<'a>(&'a Delivery);

        impl Drop for Unsent<'_> {
            fn drop(&mut self) {
                let (webhook, events) = (&*self.0.endpoint.name, *self.0.waiting.borrow());
                if events > 0 {
                    tracing::error!(
                        webhook,
                        events,
                        "dropped events that were not accepted before the stop ended"
                    );
                    self.0.count("lost", events);
                }
            }
        }

        let _unsent = Unsent(self);
        self.is_stopping.send_replace(true);
        self.waiting.subscribe().wait_for(|len| *len == 0).await.ok();
    }

    /// Updates the metrics of the queue.
    pub(super) fn measure(&self) {
        let oldest_ms = self.queue().oldest_ms();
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
}
