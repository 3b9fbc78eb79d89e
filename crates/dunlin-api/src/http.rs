//! Requests and responses of the API.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, FromRequest as _, Path, Request, State};
use axum::http::header::{CACHE_CONTROL, CONNECTION, CONTENT_TYPE, ORIGIN, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use dunlin::{Error, Result};
use dunlin_files::common_name;
use dunlin_port::{ClientCertificate, bearer_token};
use metrics::{counter, histogram};
use tokio::time::{Instant, timeout};

use crate::command::{Command, Task};
use crate::keys::{Key, KeysFile};
use crate::openapi::{document, method_named};
use crate::run::{Answer, Runner};

/// Time for which a connection stays open without a request. It is longer than the times of usual pools and proxies, 60 and 90 seconds, so that they close
/// first, and it is not a usual interval of jobs, whose requests would meet the close.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(95);
/// Header and value that announce a little less than [`IDLE_TIMEOUT`].
const KEEP_ALIVE: (&str, HeaderValue) = ("keep-alive", HeaderValue::from_static("timeout=90"));
/// Time limit for the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest body of a request.
const BODY_LEN_MAX: usize = 1 << 20;
/// Longest id of a command.
const ID_LEN_MAX: usize = 256;
/// Header with the id of a command.
const IDEMPOTENCY_KEY: &str = "idempotency-key";

struct Shared {
    runner: Runner,
    keys: KeysFile,
}

/// The routes of the API.
pub(crate) fn router(runner: Runner, keys: KeysFile) -> Router {
    let unknown = async || response(Answer::failed(&Error::not_found("unknown path; see /v1/openapi.json")));
    Router::new()
        .route("/v1/openapi.json", get(async || axum::Json(document())))
        .route("/v1/{method}", post(command))
        .fallback(unknown)
        .layer(DefaultBodyLimit::max(BODY_LEN_MAX))
        .layer(map_response(close_unless_kept))
        .with_state(Arc::new(Shared { runner, keys }))
}

/// Only the connection of a known key stays open, so that other clients cannot occupy the port with idle ones.
async fn close_unless_kept(mut response: Response) -> Response {
    if !response.headers().contains_key(KEEP_ALIVE.0) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn command(
    State(shared): State<Arc<Shared>>,
    Path(name): Path<String>,
    mut request: Request,
) -> Response {
    let (headers, certificate) = (std::mem::take(request.headers_mut()), request.extensions().get().cloned());
    // Also the body of a request that is refused: a client that still sends would not see the response.
    let body = read_body(request).await;
    let (begin, is_whole) = (Instant::now(), body.is_ok());
    let key = authenticate(&shared.keys, &headers, certificate.as_ref()).await;
    let answer = match &key {
        Ok(key) => match body.and_then(|body| check(key, &name, &headers, &body)) {
            Ok((id, task)) => shared.runner.run(&key.name, id.as_deref(), task).await,
            Err(error) => Answer::failed(&error),
        },
        Err(error) => Answer::failed(error),
    };
    let mut response = response(answer);
    if key.is_ok() && is_whole {
        response.headers_mut().insert(KEEP_ALIVE.0, KEEP_ALIVE.1);
    }
    let method = method_named(&name).unwrap_or("unknown");
    let key = key.map(|key| key.name.clone()).unwrap_or_default();
    let status = response.status().as_str().to_owned();
    counter!("dunlin_api_requests_total", "key" => key, "method" => method, "status" => status).increment(1);
    histogram!("dunlin_api_seconds", "method" => method).record(begin.elapsed());
    response
}

async fn read_body(request: Request) -> Result<Bytes> {
    let error = |status: StatusCode, message: String| Error::new(status.as_u16().into(), message);
    match timeout(BODY_TIMEOUT, Bytes::from_request(request, &())).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(rejection)) if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE => {
            Err(error(rejection.status(), format!("the body is over the limit of {BODY_LEN_MAX} bytes")))
        }
        Ok(Err(rejection)) => Err(error(rejection.status(), rejection.body_text())),
        Err(_) => Err(error(
            StatusCode::REQUEST_TIMEOUT,
            format!("the body did not arrive within {BODY_TIMEOUT:?}"),
        )),
    }
}

/// The key of a request, or that of its client certificate.
async fn authenticate(
    keys: &KeysFile,
    headers: &HeaderMap,
    certificate: Option<&ClientCertificate>,
) -> Result<Arc<Key>> {
    if headers.contains_key(ORIGIN) {
        return Err(Error::forbidden("requests of web pages are refused, because a page reveals its key"));
    }
    let unusable = || Error::unavailable("the node cannot use its file of keys; its log has the cause");
    let keys = keys.current().await.ok_or_else(unusable)?;
    let key = match bearer_token(headers) {
        Some(text) => keys.by_text(text),
        None => certificate.and_then(|shown| common_name(&shown.0)).and_then(|name| keys.by_name(name)),
    };
    key.ok_or_else(|| Error::unauthenticated("missing or unknown key"))
}

/// Reads a request, and checks whether its key allows all of it. Returns the id that makes a repetition harmless, if there is one.
fn check(key: &Key, name: &str, headers: &HeaderMap, body: &[u8]) -> Result<(Option<String>, Task)> {
    let task = Task::parse(name, body)?;
    task.commands().iter().try_for_each(|command| key.check(command))?;
    key.count(task.commands().len())?;
    let header = headers.get(IDEMPOTENCY_KEY).filter(|id| !id.is_empty());
    let header = header.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    if task.commands().iter().filter_map(Command::id).chain(header.as_deref()).any(|id| id.len() > ID_LEN_MAX)
    {
        return Err(Error::bad_request(format!("an id has more than {ID_LEN_MAX} bytes")));
    }
    Ok((header.or_else(|| task.id().map(str::to_owned)), task))
}

fn response(Answer { status, body }: Answer) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body: Box<str> = body.into();
    let mut response = (status, body.into_string()).into_response();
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
