//! Webhooks in another protocol's format, reusing our queue, retries and metrics.

use std::sync::Arc;

use dunlin::{App, service};
use tokio::task::JoinSet;

use super::delivery::{Delivery, Undelivered};
use crate::http_services::request::EventFormat;
use crate::http_services::{HttpService, SetupError};

/// One application's event queue.
#[derive(Debug, Clone)]
pub(crate) struct EventQueue(Arc<Delivery>);

impl EventQueue {
    /// Creates a queue whose events are sent while the application runs. `name` labels logs and metrics.
    ///
    /// # Errors
    ///
    /// [`SetupError`] when the URL or a certificate cannot be used, or no tokio runtime is running.
    pub(crate) fn add_to(
        app: App,
        name: &str,
        endpoint: &HttpService,
        format: Arc<dyn EventFormat>,
    ) -> Result<(App, Self), SetupError> {
        let delivery = Arc::new(Delivery::new(name, endpoint, Vec::new(), Some(format))?);
        let mut task = JoinSet::new();
        task.spawn(delivery.clone().run());
        let service = QueueService { delivery: delivery.clone(), _task: task };
        Ok((app.service_as(&format!("${name}_webhooks"), service), Self(delivery)))
    }

    /// Reads the files and checks the URL, as [`add_to`](Self::add_to) does.
    ///
    /// # Errors
    ///
    /// Returns the [`SetupError`] that would prevent sending events.
    pub(crate) fn check(endpoint: &HttpService) -> Result<(), SetupError> {
        endpoint.parse_url()?;
        crate::http_services::transport::tls(endpoint).map(drop)
    }

    /// Adds an event, which is a JSON object.
    pub(crate) fn push(&self, event: &str) {
        self.0.push(event.into());
    }
}

/// Owns a queue's task, reports its metrics, and flushes it at shutdown.
struct QueueService {
    delivery: Arc<Delivery>,
    /// Ends with the node.
    _task: JoinSet<()>,
}

#[service]
impl QueueService {
    #[every("500ms")]
    async fn measure(&self) {
        self.delivery.measure();
    }

    #[shutdown]
    async fn finish(&self, undelivered: Undelivered) -> dunlin::Result<()> {
        self.delivery.finish(&undelivered).await;
        Ok(())
    }
}
