//! Classifies a web application's response for the client and the log.
//!
//! A rejection without JSON is logged as a warning if it mentions a signature, CSRF or the host, if it is a
//! 404 or 405 to a login or subscription, or if the application hasn't accepted any call yet. A 405 counts as
//! an unknown route if it has no JSON, or only the message `Method Not Allowed`.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dunlin::Error;
use http::header::RETRY_AFTER;
use http::{Response, StatusCode};

use crate::http_services::diagnosis::{beginning, explain, is_unrouted, known_cause, one_line, slash_advice};
use crate::http_services::endpoint::Failure;
use crate::http_services::rejection::{self, with_detail};
use crate::http_services::reply::Reply;
use crate::http_services::request::Kind;
use crate::http_services::url::Url;

/// The result of one exchange. Reasons are for the log.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The application has handled the call.
    Reply(Box<Reply>),
    /// The application rejected the call with a JSON error.
    Denied(Error),
    /// The call was rejected by a response that may be from the framework or a proxy.
    Rejected {
        error: Error,
        reason: String,
        /// Whether the response suggests misconfiguration.
        is_misconfigured: bool,
    },
    /// Connecting failed. The call was not handled.
    Unreachable { reason: String },
    /// The application, or a server in front of it, responded that it is unavailable.
    Unavailable { reason: String, retry_after: Option<Duration> },
    /// The connection ended without a response. The call may have been handled.
    Lost { reason: String },
    /// The request timed out. The call may have been handled.
    TimedOut { reason: String },
    /// The application failed, or its response is unusable. No details reach the client.
    Faulty { reason: String },
}

impl Outcome {
    /// Classifies a complete response from `url`.
    pub(crate) fn of(url: &Url, kind: Kind, response: &Response<Bytes>) -> Self {
        let status = response.status();
        match status.as_u16() {
            200..=299 => match Reply::parse(response.body(), kind) {
                Ok(reply) => Self::Reply(Box::new(reply)),
                Err(error) => {
                    let error = one_line(&url.hidden_in(error.to_string().as_bytes()));
                    Self::Faulty { reason: format!("malformed reply: {error}; {}", beginning(url, response)) }
                }
            },
            400..=499 => Self::of_rejection(url, kind, response),
            502 | 503 => {
                Self::Unavailable { reason: format!("status {status}"), retry_after: retry_after(response) }
            }
            504 => Self::TimedOut { reason: format!("status {status}") },
            _ => Self::Faulty { reason: explain(url, response) },
        }
    }

    fn of_rejection(url: &Url, kind: Kind, response: &Response<Bytes>) -> Self {
        let status = response.status();
        let text = url.hidden_in(response.body());
        let text = text.trim();
        let timed = |error| with_retry_after(error, retry_after(response));

        // A client gives up after a rejected login or subscription, so a missing route must not go unnoticed.
        let is_final = matches!(kind, Kind::Login | Kind::Subscribe);
        let may_lack_route =
            is_final && matches!(status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED);

        match dunlin_wire::parse_json(text.as_bytes()) {
            // Some routers respond with JSON.
            Ok(body) if kind == Kind::Login && slash_advice(url, status).is_some() => Self::Rejected {
                error: timed(rejection::of_json(status, &body)),
                reason: explain(url, response),
                is_misconfigured: false,
            },
            Ok(body) => Self::Denied(timed(rejection::of_json(status, &body))),
            Err(_) => Self::Rejected {
                error: timed(match is_final && is_unrouted(response) {
                    true => unavailable(),
                    false => rejection::of_text(status, text),
                }),
                reason: explain(url, response),
                is_misconfigured: may_lack_route || known_cause(response).is_some(),
            },
        }
    }

    /// The minimum delay before retrying an idempotent call, or `None` if it shouldn't be retried.
    pub(crate) fn repeat_after(&self) -> Option<Duration> {
        match self {
            Self::Unreachable { .. } | Self::Lost { .. } => Some(Duration::ZERO),
            Self::Unavailable { retry_after, .. } => Some(retry_after.unwrap_or_default()),
            _ => None,
        }
    }

    /// Returns the reply if the call was handled, or else the client's error.
    pub(crate) fn into_result(self) -> Result<Reply, Error> {
        Err(match self {
            Self::Reply(reply) => return Ok(*reply),
            Self::Denied(error) | Self::Rejected { error, .. } => error,
            Self::Unreachable { .. } => unavailable(),
            Self::Unavailable { retry_after, .. } => with_retry_after(unavailable(), retry_after),
            Self::Lost { .. } => Error::timeout("the service did not respond; it may have handled the call"),
            Self::TimedOut { .. } => Error::timeout("the service did not respond in time"),
            Self::Faulty { .. } => Error::internal("internal error"),
        })
    }
}

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Unreachable(reason) => Self::Unreachable { reason },
            Failure::Lost(reason) => Self::Lost { reason },
            Failure::TimedOut(reason) => Self::TimedOut { reason },
            Failure::Unreadable(reason) => Self::Faulty { reason },
        }
    }
}

/// The error for a call that the application didn't handle.
pub(crate) fn unavailable() -> Error {
    Error::unavailable("the service is unavailable; try again later")
}

fn with_retry_after(error: Error, retry_after: Option<Duration>) -> Error {
    match retry_after {
        Some(time) => with_detail(error, "retry_after_s", time.as_secs().into()),
        None => error,
    }
}

/// Parses the `retry-after` header, which holds seconds or a date.
pub(crate) fn retry_after(response: &Response<Bytes>) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?.trim();
    let seconds = value.parse::<f64>().ok().or_else(|| {
        let until = httpdate::parse_http_date(value).ok()?;
        Some(until.duration_since(SystemTime::now()).unwrap_or_default().as_secs_f64())
    });
    Duration::try_from_secs_f64(seconds?.ceil()).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::http_services::diagnosis::tests::{response, url};

    fn outcome(status: u16, headers: &[(&str, &str)], body: &str) -> Outcome {
        Outcome::of(&url(), Kind::Request, &response(status, headers, body))
    }

    fn error(status: u16, headers: &[(&str, &str)], body: &str) -> Error {
        outcome(status, headers, body).into_result().unwrap_err()
    }

    #[test]
    fn pages_unreadable_replies_and_the_query_stay_on_the_server() {
        let page = "<!doctype html><title>Traceback: DB_PASSWORD=hunter2</title>";
        for (status, body, code) in [
            (500, page, 500),
            (404, page, 404),
            (401, page, 401),
            (302, "", 500),
            (200, page, 500),
            (200, r#"{"members":[]}"#, 500),
            (404, "\u{feff}{\"message\":\"Route POST:/chat/say?code=hunter2 not found\"}", 404),
        ] {
            let error = error(status, &[], body);
            assert!(error.code() == code && !format!("{error:?}").contains("hunter2"), "{status}: {error:?}");
        }
    }

    #[test]
    fn malformed_reply_is_logged_with_its_field_its_type_and_its_first_bytes() {
        let html = [("content-type", "text/html")];
        for (headers, body, expected) in [
            (&html[..], "<b>Warning</b>:\n x\n{}", "(text/html) begins with: <b>Warning</b>: x {}"),
            (&[("content-encoding", "gzip")], "\x1fa", "compressed with gzip"),
            (&[], r#"{"push":[{"event":"a"},{"event":"b","group":true}]}"#, "field `push[1].group`"),
            (&[], r#"{"members":["ann"]}"#, "put the response for the client in `body`"),
        ] {
            let Outcome::Faulty { reason } = outcome(200, headers, body) else { panic!("{body}") };
            assert!(reason.contains(expected), "{reason}");
            assert_eq!(
                reason.contains("put the response"),
                expected.contains("put the response"),
                "{reason}"
            );
        }
    }

    #[test]
    fn half_an_emoji_is_replaced_in_every_field_of_a_reply_and_in_a_rejection() {
        let reply =
            r#"{"uid":"X","set":{"X":"X"},"join":["X"],"push":[{"event":"X","user":"X"}],"kick":"X"}"#;
        let read = |status, body: &str, half| format!("{:?}", outcome(status, &[], &body.replace('X', half)));
        for (status, body, kind) in [(200, reply, "Reply("), (403, r#"{"message":"X"}"#, "Denied(")] {
            let found = read(status, body, r"a\ud83d");
            assert!(found.starts_with(kind) && found == read(status, body, r"a\ufffd"), "{found}");
        }
    }

    #[test]
    fn client_learns_when_to_try_again() {
        for (status, body) in [(503, ""), (429, "slow down"), (429, r#"{"message":"slow down"}"#)] {
            let error = error(status, &[("retry-after", "7")], body);
            assert_eq!(
                (error.code(), error.details()),
                (status.into(), Some(&json!({ "retry_after_s": 7 })))
            );
        }
        for (value, seconds) in [("0.2", Some(1)), ("Tue, 15 Nov 1994 08:12:31 GMT", Some(0)), ("-1", None)] {
            assert_eq!(
                retry_after(&response(503, &[("retry-after", value)], "")),
                seconds.map(Duration::from_secs)
            );
        }
        assert_eq!([502, 504].map(|status| error(status, &[], "").code()), [503, 504]);
    }
}
