//! Validates the key URL and makes a single request to it. `fetched.rs` decides when.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::{Roots, TlsClientBuilder, decode_text};
use dunlin_http::{BoxError, Protocols, RequestBody, Transport};
use dunlin_net::masked_url;
use http::header::{ACCEPT, AGE, CACHE_CONTROL};
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};

use crate::algorithm::Algorithm;
use crate::error::KeyError;
use crate::keys::{FILE_LEN_MAX, KeySet};
use crate::source::Location;

/// Logins wait for a fetch, so this is shorter than the default validator timeout.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn is_url(location: &Path) -> bool {
    let scheme = location.to_str().and_then(|text| text.trim_start().split_once("://"));
    scheme.is_some_and(|(scheme, _)| scheme.bytes().all(|byte| byte.is_ascii_alphabetic()))
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    #[error("the request failed")]
    Request(#[source] dunlin_http::Error),
    #[error("no complete response within {FETCH_TIMEOUT:?}")]
    TimedOut,
    #[error("the server returned status {0}")]
    Status(StatusCode),
    #[error("the server returned status {0}; redirects are not followed, so configure the final URL")]
    Redirect(StatusCode),
    #[error("the response is unreadable or exceeds {FILE_LEN_MAX} bytes")]
    Body(#[source] BoxError),
    #[error("the response contains no keys in JSON or PEM format")]
    NotKeys,
    #[error(transparent)]
    Keys(KeyError),
}

/// Fetched keys, and how long they may be cached if the response says so.
pub(crate) struct Fetch {
    pub(crate) keys: KeySet,
    pub(crate) fresh_for: Option<Duration>,
}

/// A validated URL and its HTTP client.
pub(crate) struct KeyUrl {
    uri: Uri,
    /// The URL without its secrets, for errors and logs.
    pub(crate) shown: String,
    algorithms: Vec<Algorithm>,
    transport: Transport,
}

impl KeyUrl {
    pub(crate) fn new(location: &Location, algorithms: &[Algorithm]) -> Result<Self, KeyError> {
        let uri = checked(location).map_err(|fault| KeyError::Url { fault })?;
        let shown = masked_url(&uri.to_string());

        let roots = location.authority.as_deref().map(Roots::with_public).transpose();
        let roots = roots.map_err(KeyError::Authority)?.unwrap_or_default();
        let builder = Transport::builder()
            .tls(Arc::new(TlsClientBuilder::trusting(&roots).build()))
            .protocols(Protocols::Http1)
            .disable_keep_alives(true)
            .dial_timeout(FETCH_TIMEOUT)
            .user_agent(HeaderValue::from_static(concat!("dunlin/", env!("CARGO_PKG_VERSION"))));
        Ok(Self { uri, shown, algorithms: algorithms.to_vec(), transport: builder.build() })
    }

    pub(crate) async fn fetch(&self) -> Result<Fetch, FetchError> {
        tokio::time::timeout(FETCH_TIMEOUT, self.exchange()).await.unwrap_or(Err(FetchError::TimedOut))
    }

    async fn exchange(&self) -> Result<Fetch, FetchError> {
        let mut request = Request::new(RequestBody::empty());
        *request.uri_mut() = self.uri.clone();
        request.headers_mut().insert(ACCEPT, HeaderValue::from_static("application/json, */*"));
        let (head, body) =
            self.transport.round_trip(request).await.map_err(FetchError::Request)?.into_parts();
        match head.status {
            StatusCode::OK => {}
            status if status.is_redirection() => return Err(FetchError::Redirect(status)),
            status => return Err(FetchError::Status(status)),
        }
        let body = Limited::new(body, FILE_LEN_MAX).collect().await.map_err(FetchError::Body)?;
        let text = decode_text(&body.to_bytes()).ok_or(FetchError::NotKeys)?;
        match KeySet::parse(Path::new("the response"), &text, &self.algorithms) {
            Ok(keys) => Ok(Fetch { keys, fresh_for: fresh_for(&head.headers) }),
            Err(KeyError::NoKey { .. }) => Err(FetchError::NotKeys),
            Err(error) => Err(FetchError::Keys(error)),
        }
    }
}

/// Parses the location's URL. The error describes what is wrong with it.
fn checked(location: &Location) -> Result<Uri, &'static str> {
    const MALFORMED: &str =
        "is malformed; expected a URL such as https://login.example/.well-known/jwks.json";
    let uri: Uri = location.path.to_string_lossy().trim().parse().map_err(|_| MALFORMED)?;
    let authority = match uri.authority() {
        Some(authority) if !authority.host().is_empty() => authority,
        _ => return Err(MALFORMED),
    };
    if authority.as_str().contains('@') {
        return Err("has a user or password, which are not supported");
    }
    let host = authority.host();
    if authority.port().is_none() && authority.as_str() != host {
        return Err(MALFORMED);
    }

    let is_loopback = host.eq_ignore_ascii_case("localhost")
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let is_plain = uri.scheme() == Some(&Scheme::HTTP);
    if uri.scheme() == Some(&Scheme::HTTPS) || (is_plain && (is_loopback || location.allows_plain_http)) {
        return Ok(uri);
    }
    Err(match is_plain {
        true => "must begin with https://; http:// requires a loopback host or `allow_plain_http`",
        false => "must begin with https://",
    })
}

/// The response's remaining freshness lifetime (RFC 9111, 4.2), if its headers specify one.
fn fresh_for(headers: &HeaderMap) -> Option<Duration> {
    let seconds = |text: &str| text.trim().trim_matches('"').parse().ok().map(Duration::from_secs);
    let values = headers.get_all(CACHE_CONTROL).iter().filter_map(|value| value.to_str().ok());
    let lifetimes = values.flat_map(|value| value.split(',')).filter_map(|directive| {
        match &*directive.trim().to_ascii_lowercase() {
            "no-cache" | "no-store" => Some(Duration::ZERO),
            directive => seconds(directive.strip_prefix("max-age=")?),
        }
    });
    let age = headers.get(AGE).and_then(|age| seconds(age.to_str().ok()?));
    Some(lifetimes.min()?.saturating_sub(age.unwrap_or_default()))
}
