//! The HTTP requests of `fetch`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use dunlin_files::{chain, read_text};
use dunlin_http::{BoxError, Builder, RequestBody, Transport};
use http::Request;
use http_body_util::{BodyExt as _, Limited};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::fault::{Rejection, ScriptError};
use crate::limits::{AUTH_CALLS_MAX, BODY_LEN_MAX, FETCH_TIME};

#[derive(Deserialize)]
pub(crate) struct Fetch {
    url: String,
    method: String,
    headers: BTreeMap<String, String>,
}

impl Fetch {
    pub(crate) fn into_request(self, body: String) -> Result<Request<RequestBody>, BoxError> {
        if body.len() > BODY_LEN_MAX {
            return Err(format!("fetch failed: the body is longer than {BODY_LEN_MAX} bytes").into());
        }
        let request = Request::builder().method(self.method.as_str()).uri(self.url);
        let request =
            self.headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        Ok(request.body(body.into()).map_err(|error| format!("fetch failed: {error}"))?)
    }
}

/// A script's connection pool. The default one is created on first use.
#[derive(Clone, Default)]
pub(crate) struct Http(Arc<OnceLock<Transport>>);

impl Http {
    /// Also trusts the certificate authorities in a PEM file.
    pub(crate) fn trusting(path: &Path) -> Result<Self, ScriptError> {
        let place = "cannot use the `authority` for `fetch`";
        let pem = read_text(path).map_err(|error| ScriptError::at(place, chain(&error)))?;
        let builder = Self::builder().add_authorities(pem.as_bytes());
        let transport = builder.map_err(|error| ScriptError::at(place, error))?.build();
        Ok(Self(Arc::new(OnceLock::from(transport))))
    }

    fn builder() -> Builder {
        Transport::builder().max_idle_conns_per_host(AUTH_CALLS_MAX)
    }

    pub(crate) async fn fetch(self, request: Request<RequestBody>) -> Result<Value, Rejection> {
        let cause = match tokio::time::timeout(FETCH_TIME, Box::pin(self.exchange(request))).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => chain(&*error),
            Err(_) => format!("timed out after {} s", FETCH_TIME.as_secs()),
        };
        // The URL is left out, because it may contain a secret.
        Err(Rejection { code: 0, message: format!("fetch failed: {cause}"), reason: None })
    }

    async fn exchange(&self, request: Request<RequestBody>) -> Result<Value, BoxError> {
        let transport = self.0.get_or_init(|| Self::builder().build());
        let (head, body) = transport.round_trip(request).await?.into_parts();
        let body = Limited::new(body, BODY_LEN_MAX).collect().await?.to_bytes();
        let headers = head.headers.keys().map(|name| {
            let values =
                head.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
            (name.as_str(), values.collect::<Vec<_>>().join(", "))
        });
        let (headers, body) = (headers.collect::<Value>(), String::from_utf8_lossy(&body));
        Ok(json!({ "status": head.status.as_u16(), "headers": headers, "body": body }))
    }
}
