//! Authenticates clients through a web application.

use std::sync::Arc;

use dunlin::{Admission, Admitted, Error, HandshakeRequest, Refusal, Session};
use dunlin_http::BoxRoundTripper;
use serde_json::Value;
use serde_json::value::to_raw_value;

use crate::http_services::application::{Application, Request};
use crate::http_services::endpoint::Endpoint;
use crate::http_services::request::{Envelope, Kind, Payload, internal};
use crate::http_services::{HttpService, Login, SetupError};

/// The route of login requests, which also labels them in logs and metrics.
const ROUTE: &str = "$login";

/// The URL of a mounted web app's login. Only the log shows it.
const MOUNTED_URL: &str = "http://app/dunlin/login";

/// Asks a web application whether a client may connect.
#[derive(Debug, Clone)]
pub(crate) struct HttpLogin {
    application: Arc<Application>,
    forwards_headers: bool,
}

impl HttpLogin {
    pub(crate) fn new(settings: &Login) -> Result<Self, SetupError> {
        let application = Arc::new(Application::new(ROUTE, settings.endpoint())?);
        Ok(Self { application, forwards_headers: !settings.headers.is_empty() })
    }

    /// Asks an application that only this node can reach, through `transport`.
    pub(crate) fn private(transport: BoxRoundTripper) -> Result<Self, SetupError> {
        let settings = HttpService::new(MOUNTED_URL);
        let endpoint = Endpoint::private(ROUTE, &settings, transport)?;
        Ok(Self {
            application: Arc::new(Application::with_endpoint(endpoint, settings)),
            forwards_headers: true,
        })
    }

    pub(crate) async fn admit(self, session: Session, handshake: HandshakeRequest) -> Admission {
        let user = self.ask(&session, &handshake.user).await.map_err(|error| rejection(&error))?;
        Ok(if user.is_null() { Admitted::new() } else { Admitted::with_user(user) })
    }

    /// Returns the value that the client receives as `user`, or `null` if there isn't one.
    async fn ask(&self, session: &Session, user: &Value) -> Result<Value, Error> {
        let kind = Kind::Login;
        let user = Payload::Json(to_raw_value(user).map_err(internal)?);
        let mut envelope = Envelope::new(session, ROUTE, kind, &user);
        if self.forwards_headers {
            envelope = envelope.with_headers(&session.get().unwrap_or_default());
        }
        let url = self.application.url();
        let body = envelope.encode()?;
        let request = Request { route: ROUTE, kind, url, session, call: None, body, is_idempotent: false };
        match self.application.call(request).await? {
            Some(Payload::Json(json)) => dunlin_wire::parse_json(json.get().as_bytes()).map_err(internal),
            // Handshakes are JSON regardless of the services' serializer.
            Some(Payload::Bytes(_)) | None => Ok(Value::Null),
        }
    }
}

/// Rejects a client with the error's code and details.
fn rejection(error: &Error) -> Refusal {
    let rejection = Refusal::new(u16::try_from(error.code()).unwrap_or(500), error.message());
    match error.details() {
        Some(details) => rejection.with_user(details.clone()),
        None => rejection,
    }
}
