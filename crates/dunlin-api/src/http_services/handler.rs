//! The routes of an HTTP service.

use std::sync::Arc;

use dunlin::service::{Call, CallFuture, CallKind, Handler, Reply, RouteOptions};
use dunlin::{Error, Result};

use crate::base64::Base64;
use crate::http_services::application::{Application, Request};
use crate::http_services::request::{Envelope, Kind, Payload, json_of};
use crate::http_services::{HttpService, SetupError};

/// Handles all of a service's methods by calling a web application.
#[derive(Debug, Clone)]
pub(crate) struct HttpHandler(Arc<Application>);

impl HttpHandler {
    pub(crate) fn new(service: &str, settings: HttpService) -> Result<Self, SetupError> {
        Ok(Self(Arc::new(Application::new(service, settings)?)))
    }
}

impl Handler for HttpHandler {
    fn call(&self, call: Call) -> CallFuture {
        let application = self.0.clone();
        Box::pin(async move { respond(&application, call).await })
    }

    fn options(&self, route: &str) -> RouteOptions {
        let settings = self.0.settings();
        let has = |methods: &[String]| methods.iter().any(|method| method == method_of(route));
        let options = RouteOptions::default();
        let options = if has(&settings.concurrent) { options.concurrent() } else { options };
        if has(&settings.idempotent) { options.idempotent() } else { options }
    }

    fn concurrent_methods(&self) -> Option<Vec<String>> {
        Some(self.0.settings().concurrent.clone())
    }
}

async fn respond(application: &Application, mut call: Call) -> Result<Reply> {
    let url = application.url().of_method(method_of(call.route()));
    let url = url.ok_or_else(|| Error::not_found("unknown route"))?;

    let is_idempotent = call.info().is_idempotent;
    let payload = call.take_body();
    let is_json = call.serializer().is_text();
    let payload = if is_json { Payload::Json(json_of(&payload)?) } else { Payload::Bytes(Base64(payload)) };

    let route = call.route();
    let session = call.session();
    let kind = if call.kind() == CallKind::Notify { Kind::Notify } else { Kind::Request };
    let body = Envelope::new(session, route, kind, &payload).encode()?;
    let request = Request { route, kind, url: &url, session, call: Some(&call), body, is_idempotent };

    Ok(match application.call(request).await? {
        // The field that the serializer doesn't use may be present but unset.
        Some(Payload::Json(json)) if is_json || json.get() != "null" => {
            Reply::text(Box::<str>::from(json).into_string())
        }
        Some(Payload::Bytes(Base64(bytes))) if !bytes.is_empty() => Reply::raw(bytes),
        _ if is_json => Reply::text("{}"),
        _ => Reply::empty(),
    })
}

/// The part of a route after the last dot.
fn method_of(route: &str) -> &str {
    route.rsplit_once('.').map_or("", |(_, method)| method)
}
