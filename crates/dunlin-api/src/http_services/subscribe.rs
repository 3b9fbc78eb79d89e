//! Authorizes channel subscriptions through a web application.
//!
//! Invariant: only a well-formed JSON object grants permission.

use std::sync::Arc;

use dunlin::{Result, Session};
use dunlin_channels::{ChannelRules, Grant, SERVICE_PREFIX};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use crate::http_services::application::{Application, Request};
use crate::http_services::reply::Reply;
use crate::http_services::request::{Envelope, Kind, Payload, internal};
use crate::http_services::{HttpService, SetupError};

/// Asks a web application whether a client may subscribe to a channel of one namespace.
struct HttpPermission {
    application: Application,
    namespace: String,
    route: String,
}

impl HttpService {
    /// Returns rules for `namespace` that ask this application to allow or deny each subscription. Its URL is
    /// used unchanged.
    ///
    /// ```no_run
    /// use dunlin::App;
    /// use dunlin_api::HttpService;
    /// use dunlin_channels::WithChannels as _;
    ///
    /// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
    /// let application = HttpService::new("http://127.0.0.1:8000/subscribe").secret_file("dunlin.secret");
    /// let rules = application.channel_rules("chat")?.presence();
    /// App::new().channels("chat", rules).serve("127.0.0.1:3250").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`SetupError`] when the URL, the secret or a certificate cannot be used, or no tokio runtime is
    /// running.
    pub fn channel_rules(self, namespace: &str) -> Result<ChannelRules, SetupError> {
        let service = format!("{SERVICE_PREFIX}{namespace}");
        let permission = Arc::new(HttpPermission {
            application: Application::new(&service, self)?,
            namespace: namespace.to_owned(),
            route: format!("{service}.subscribe"),
        });
        Ok(ChannelRules::allow(move |session, key, data| permission.clone().ask(session, key, data)))
    }
}

impl HttpPermission {
    async fn ask(self: Arc<Self>, session: Session, key: String, data: Value) -> Result<Grant> {
        let route = &*self.route;
        let kind = Kind::Subscribe;
        let url = self.application.url();
        let session = &session;
        let wanted = json!({ "channel": format!("{}:{key}", self.namespace), "key": key, "data": data });
        let wanted = Payload::Json(to_raw_value(&wanted).map_err(internal)?);
        let body = Envelope::new(session, route, kind, &wanted).encode()?;
        let request = Request { route, kind, url, session, call: None, body, is_idempotent: false };
        let Reply { info, hidden, may_send, .. } = self.application.ask(&request).await?;

        let mut grant = if hidden { Grant::new().hidden() } else { Grant::new() };
        if let Some(info) = info {
            grant = grant.info(info);
        }
        if let Some(may_send) = may_send {
            grant = grant.may_send(may_send);
        }
        Ok(grant)
    }
}
