//! HTTP request handling.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dunlin::{Error, Result};
use dunlin_files::common_name;
use dunlin_port::{ClientCertificate, bearer_token};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, ORIGIN, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use tokio::time::{Instant, timeout};

use crate::server::command::{Command, Task};
use crate::server::keys::{CurrentKeys, Key};
use crate::server::meter::Meter;
use crate::server::openapi::{document, method_named};
use crate::server::run::{CommandResponse, Runner};

/// How long an idle connection stays open. It exceeds the typical pool and proxy timeouts of 60 and 90
/// seconds, so that they close first. It also avoids common job intervals, whose requests would race with the
/// close.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(95);
/// The header that advertises a timeout slightly below [`IDLE_TIMEOUT`].
const KEEP_ALIVE: (HeaderName, HeaderValue) =
    (HeaderName::from_static("keep-alive"), HeaderValue::from_static("timeout=90"));
/// Timeout for reading a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum request body length.
const BODY_LEN_MAX: usize = 1 << 20;
/// Maximum length of a command ID.
const ID_LEN_MAX: usize = 256;
/// The header that carries a command's ID.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Serves API requests.
pub(crate) struct Server {
    runner: Runner,
    keys: CurrentKeys,
    /// Counts requests without a valid key.
    meter: Meter,
}

impl Server {
    pub(crate) fn new(runner: Runner, keys: CurrentKeys) -> Arc<Self> {
        Arc::new(Self { runner, keys, meter: Meter::default() })
    }

    /// Keeps only authenticated connections alive, so that other clients cannot exhaust the port with idle
    /// ones.
    pub(crate) async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        let name = match head.uri.path().strip_prefix("/v1/") {
            Some(name) if !name.is_empty() && !name.contains('/') => {
                Some(percent_decode_str(name).decode_utf8_lossy())
            }
            _ => None,
        };

        let only = |methods| (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, methods)]).into_response();
        let (mut response, is_kept) = match (name.as_deref(), &head.method) {
            (None, _) => (
                response(CommandResponse::failed(&Error::not_found("unknown path; see /v1/openapi.json"))),
                false,
            ),
            (Some("openapi.json"), &Method::GET | &Method::HEAD) => {
                (axum::Json(document()).into_response(), false)
            }
            (Some("openapi.json"), _) => (only("GET,HEAD"), false),
            (Some(name), &Method::POST) => {
                self.command(name, &head.headers, head.extensions.get(), body).await
            }
            (Some(_), _) => (only("POST"), false),
        };

        let (name, value) =
            if is_kept { KEEP_ALIVE } else { (CONNECTION, HeaderValue::from_static("close")) };
        response.headers_mut().insert(name, value);
        response
    }

    /// Runs a request's command. Returns the response, and whether the connection may stay open.
    async fn command(
        &self,
        name: &str,
        headers: &HeaderMap,
        certificate: Option<&ClientCertificate>,
        body: Incoming,
    ) -> (Response, bool) {
        // Read the body even if the request is rejected: a client that is still sending would miss the
        // response.
        let body = read_body(body).await;
        let begin = Instant::now();
        let is_whole = body.is_ok();

        let key = authenticate(&self.keys, headers, certificate).await;
        let response = response(match &key {
            Ok(key) => match body.and_then(|body| check(key, name, headers, &body)) {
                Ok((id, task)) => self.runner.run(&key.name, id.as_deref(), task).await,
                Err(error) => CommandResponse::failed(&error),
            },
            Err(error) => CommandResponse::failed(error),
        });

        let (meter, key_name) = key.as_ref().map_or((&self.meter, ""), |key| (&key.meter, &key.name));
        meter.record(key_name, method_named(name).unwrap_or("unknown"), response.status(), begin.elapsed());
        (response, key.is_ok() && is_whole)
    }
}

async fn read_body(body: Incoming) -> Result<Bytes> {
    let error = |status: StatusCode, message: String| Error::new(status.as_u16().into(), message);
    match timeout(BODY_TIMEOUT, Limited::new(body, BODY_LEN_MAX).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(cause)) if cause.is::<LengthLimitError>() => Err(error(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the body is over the limit of {BODY_LEN_MAX} bytes"),
        )),
        Ok(Err(cause)) => Err(Error::bad_request(format!("cannot read the body: {cause}"))),
        Err(_) => Err(error(
            StatusCode::REQUEST_TIMEOUT,
            format!("the body did not arrive within {BODY_TIMEOUT:?}"),
        )),
    }
}

/// Finds the key that the request or its client certificate identifies.
async fn authenticate(
    keys: &CurrentKeys,
    headers: &HeaderMap,
    certificate: Option<&ClientCertificate>,
) -> Result<Arc<Key>> {
    if headers.contains_key(ORIGIN) {
        return Err(Error::forbidden(
            "browser requests are rejected, because a web page would expose its API key",
        ));
    }
    let unusable =
        || Error::unavailable("the node cannot load its API key file; check its log for the cause");
    let keys = keys.current().await.ok_or_else(unusable)?;
    let key = match bearer_token(headers) {
        Some(text) => keys.by_text(text),
        None => certificate.and_then(|shown| common_name(&shown.0)).and_then(|name| keys.by_name(name)),
    };
    key.ok_or_else(|| Error::unauthenticated("missing or unknown key"))
}

/// Parses a request and checks that its key permits all of it. Returns the idempotency ID, if any.
fn check(key: &Key, name: &str, headers: &HeaderMap, body: &[u8]) -> Result<(Option<String>, Task)> {
    let task = Task::parse(name, body)?;
    for command in task.commands() {
        key.check(command)?;
    }
    key.count(task.count())?;

    let header = headers.get(IDEMPOTENCY_KEY).filter(|id| !id.is_empty());
    let header = header.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    if task.commands().iter().filter_map(Command::id).chain(header.as_deref()).any(|id| id.len() > ID_LEN_MAX)
    {
        return Err(Error::bad_request(format!("an id is longer than {ID_LEN_MAX} bytes")));
    }
    Ok((header.or_else(|| task.id().map(str::to_owned)), task))
}

fn response(CommandResponse { status, body }: CommandResponse) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body: Box<str> = body.into();
    let mut response = Response::new(Body::from(body.into_string()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    } else if status == StatusCode::TOO_MANY_REQUESTS {
        headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}
