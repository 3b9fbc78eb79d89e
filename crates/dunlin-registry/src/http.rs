//! The registry over HTTP, with the four routes of etcd's `raftexample`.
//!
//! | request | effect | response |
//! |---|---|---|
//! | `PUT /key`, the value as body | puts the key | 204 once committed |
//! | `GET /key` | reads the key linearizably, or locally with `?stale` | 200 and the value, or 404 |
//! | `POST /id`, a URL as body | adds the member, which becomes a voter once caught up | 204 once committed |
//! | `DELETE /id` | removes the member permanently | 204 once committed |
//!
//! A key is the percent-decoded path without its leading slash. An ID is decimal, or hexadecimal with a `0x`
//! prefix. Error responses contain one line of text: 400 for an invalid key, ID or URL, 409 for a rejected
//! membership change, 413 for an oversized value, 503 for failures that may be transient, 504 if the outcome
//! is unknown, and 507 if the store is full.
//!
//! The routes are unauthenticated, so serve them on a loopback address or behind an authenticating proxy.

use std::convert::Infallible;

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_net::accept_connections;
use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::RegistryError;
use crate::limits::{HTTP_CONNECTIONS_MAX, HTTP_TIMEOUT, VALUE_LEN_MAX};
use crate::local::LocalRegistry;
use crate::registry::{Consistency, RegistryExt as _};
use crate::store::{Member, StoreError};
use dunlin_rafthost::driver::ChangeError;

type HttpResponse = Response<Full<Bytes>>;

/// Serves the routes until `shutdown` completes, then aborts in-flight requests.
///
/// # Cancel safety
///
/// Dropping the future closes the listener. Existing connections stay open until their idle timeout.
pub async fn serve(registry: LocalRegistry, mut listener: TcpListener, shutdown: impl Future<Output = ()>) {
    let connections = TaskTracker::new();
    let stop = CancellationToken::new();
    let serve =
        |(stream, _)| stop.clone().run_until_cancelled_owned(serve_connection(registry.clone(), stream));
    accept_connections(&mut listener, HTTP_CONNECTIONS_MAX, &connections, shutdown, serve).await;
    stop.cancel();
    connections.close();
    connections.wait().await;
}

async fn serve_connection(registry: LocalRegistry, stream: TcpStream) {
    // A failure only makes the connection slower.
    stream.set_nodelay(true).ok();
    let service = hyper::service::service_fn(move |request| {
        let registry = registry.clone();
        async move { Ok::<_, Infallible>(handle(&registry, request).await) }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HTTP_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "a connection ended");
    }
}

async fn handle(registry: &LocalRegistry, request: Request<Incoming>) -> HttpResponse {
    let (head, body) = request.into_parts();
    let name = head.uri.path().strip_prefix('/').unwrap_or_default().to_owned();
    match head.method {
        Method::PUT => put(registry, &name, body).await,
        Method::GET => get(registry, &name, head.uri.query()).await,
        Method::POST => add(registry, &name, body).await,
        Method::DELETE => remove(registry, &name).await,
        _ => {
            let mut response = respond(StatusCode::METHOD_NOT_ALLOWED, "Method not allowed");
            for method in ["PUT", "GET", "POST", "DELETE"] {
                response.headers_mut().append(ALLOW, HeaderValue::from_static(method));
            }
            response
        }
    }
}

async fn put(registry: &LocalRegistry, name: &str, body: Incoming) -> HttpResponse {
    let value = match read(body).await {
        Ok(value) => value,
        Err(rejection) => return rejection,
    };
    done(registry.put(key(name), value, 0).await)
}

async fn get(registry: &LocalRegistry, name: &str, query: Option<&str>) -> HttpResponse {
    let is_stale = query.is_some_and(|query| query.split('&').any(|part| part == "stale"));
    let consistency = if is_stale { Consistency::Stale } else { Consistency::Linearizable };
    match registry.get(key(name), consistency).await {
        Ok(Some(entry)) => Response::new(Full::new(entry.value)),
        Ok(None) => respond(StatusCode::NOT_FOUND, "there is no such key"),
        Err(error) => reject(&error),
    }
}

async fn add(registry: &LocalRegistry, name: &str, body: Incoming) -> HttpResponse {
    let Some(id) = id(name) else { return respond(StatusCode::BAD_REQUEST, "invalid member ID in the path") };
    let url = match read(body).await {
        Ok(url) => url,
        Err(rejection) => return rejection,
    };
    let url = std::str::from_utf8(&url).map(str::trim).unwrap_or_default();
    if !(url.starts_with("http://") || url.starts_with("https://")) {
        return respond(StatusCode::BAD_REQUEST, "the body is not a valid URL");
    }
    let member = Member { id, urls: vec![url.to_owned()], ..Member::default() };
    done(registry.add_member(&member).await)
}

async fn remove(registry: &LocalRegistry, name: &str) -> HttpResponse {
    match id(name) {
        Some(id) => done(registry.remove_member(id).await),
        None => respond(StatusCode::BAD_REQUEST, "invalid member ID in the path"),
    }
}

fn key(name: &str) -> Bytes {
    percent_decode_str(name).collect::<Vec<u8>>().into()
}

fn id(name: &str) -> Option<u64> {
    let id = match name.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => name.parse(),
    };
    match id {
        Ok(0) | Err(_) => None,
        Ok(id) => Some(id),
    }
}

async fn read(body: Incoming) -> Result<Bytes, HttpResponse> {
    let reading = Limited::new(body, VALUE_LEN_MAX).collect();
    match tokio::time::timeout(HTTP_TIMEOUT, reading).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            Err(respond(StatusCode::PAYLOAD_TOO_LARGE, &format!("the body is over {VALUE_LEN_MAX} bytes")))
        }
        Ok(Err(_)) => Err(respond(StatusCode::BAD_REQUEST, "cannot read the body")),
        Err(_) => Err(respond(StatusCode::REQUEST_TIMEOUT, "the body was not received in time")),
    }
}

fn done<T>(result: Result<T, RegistryError>) -> HttpResponse {
    match result {
        Ok(_) => {
            let mut response = Response::new(Full::default());
            *response.status_mut() = StatusCode::NO_CONTENT;
            response
        }
        Err(error) => reject(&error),
    }
}

fn reject(error: &RegistryError) -> HttpResponse {
    let status = match error {
        RegistryError::NoLeader | RegistryError::Overloaded | RegistryError::Stopped => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        RegistryError::TimedOut => StatusCode::GATEWAY_TIMEOUT,
        RegistryError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        RegistryError::Store(StoreError::Full { .. }) => StatusCode::INSUFFICIENT_STORAGE,
        RegistryError::Store(StoreError::KeyTooLong { .. } | StoreError::ValueTooLong { .. }) => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        RegistryError::Store(_) | RegistryError::Compacted(_) => StatusCode::BAD_REQUEST,
        // The change may succeed once the leader knows more or the current one has been applied.
        RegistryError::Change(
            ChangeError::Overloaded | ChangeError::OneAtATime | ChangeError::Quorum { .. },
        ) => StatusCode::SERVICE_UNAVAILABLE,
        RegistryError::Change(_) | RegistryError::Member(_) | RegistryError::Refused { .. } => {
            StatusCode::CONFLICT
        }
        RegistryError::NoAnswer => StatusCode::BAD_GATEWAY,
    };
    respond(status, &chain(error))
}

fn respond(status: StatusCode, text: &str) -> HttpResponse {
    let mut response = Response::new(Full::from(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
