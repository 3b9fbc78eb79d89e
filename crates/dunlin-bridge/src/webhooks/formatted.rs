//! Webhooks in the format of another protocol, with the queue, the retries and the metrics of ours.

use std::sync::Arc;

use dunlin::{App, service};
use tokio::task::JoinSet;

use super::delivery::{Delivery, Undelivered};
use crate::request::EventFormat;
use crate::settings::{HttpService, SetupError};

/// Events that wait for one application. Only for `dunlin-entrances`.
#[doc(hidden)] // Hidden because it changes together with `dunlin-entrances`.
#[derive(Debug, Clone)]
pub struct EventQueue(Arc<Delivery>);

impl EventQueue {
    /// A queue whose events the application sends while it runs. `name` is for logs and metrics.
    ///
    /// # Errors
    ///
    /// [`SetupError`] when the URL or a certificate cannot be used, or no tokio runtime is running.
    pub fn add_to(
        app: App,
        name: &str,
        endpoint: &HttpService,
        format: Arc<dyn EventFormat>,
    ) -> Result<(App, Self), SetupError> {
        let delivery = Arc::new(Delivery::new(name, endpoint, Vec::new(), Some(format))?);
        let mut task = JoinSet::new();
        task.spawn(delivery.clone().run());
        let sender = Sender { delivery: delivery.clone(), _task: task };
        Ok((app.service_as(&format!("${name}_webhooks"), sender), Self(delivery)))
    }

    /// Reads the files and checks the URL, as [`add_to`](Self::add_to) does.
    ///
    /// # Errors
    ///
    /// [`SetupError`] with which no events could be sent.
    pub fn check(endpoint: &HttpService) -> Result<(), SetupError> {
        endpoint.url()?;
        crate::transport::tls(endpoint).map(drop)
    }

    /// Adds an event, which is a JSON object.
    pub fn push(&self, event: &str) {
        self.0.push(event.into());
    }
}

struct Sender {
    delivery: Arc<Delivery>,
    /// Ends with the node.
    _task: JoinSet<()>,
}

#[service]
impl Sender {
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
