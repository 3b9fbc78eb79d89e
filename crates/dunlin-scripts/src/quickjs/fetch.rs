//! The HTTP requests of `fetch`.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use dunlin_files::{Roots, TlsClientBuilder, chain};
use dunlin_http::limits::{WEB_APP_IDLE_TIMEOUT, WEB_APP_MAX_LIFETIME};
use dunlin_http::{BoxError, RequestBody, Transport};
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use http::header::{CONTENT_ENCODING, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request};
use http_body_util::{BodyExt as _, Limited};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::fault::{Rejection, ScriptError};
use crate::limits::{BODY_LEN_MAX, FETCH_TIME};

const AGENT: &str = concat!("dunlin/", env!("CARGO_PKG_VERSION"));
const QUERY_ESCAPES: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>');
const PATH_ESCAPES: &AsciiSet = &QUERY_ESCAPES.add(b'`').add(b'{').add(b'}');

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

        let mut builder = Request::builder().method(self.method.as_str()).uri(encode_url(&self.url));
        for (name, value) in self.headers {
            builder = builder.header(name, value.into_bytes());
        }

        let mut request = builder.body(body.into()).map_err(|error| format!("fetch failed: {error}"))?;
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        Ok(request)
    }
}

/// Escapes what browsers escape, and leaves existing escapes alone.
fn encode_url(url: &str) -> String {
    let url = url.trim_matches(|c| c <= ' ').replace(['\t', '\n', '\r'], "");
    let (path, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    utf8_percent_encode(path, PATH_ESCAPES).chain(utf8_percent_encode(query, QUERY_ESCAPES)).collect()
}

/// Returns a response's text. Some servers compress it even if the request doesn't ask for that.
fn decode_body(headers: &HeaderMap, body: &[u8]) -> Result<String, BoxError> {
    let encoding = headers.get(CONTENT_ENCODING).map(|value| value.as_bytes().to_ascii_lowercase());
    let reader: Box<dyn Read> = match encoding.as_deref() {
        // The response to a `HEAD` request names an encoding, but has no body.
        _ if body.is_empty() => return Ok(String::new()),
        Some(b"gzip" | b"x-gzip") => Box::new(MultiGzDecoder::new(body)),
        Some(b"deflate") => Box::new(ZlibDecoder::new(body)),
        _ => Box::new(body),
    };

    let mut plain = Vec::new();
    reader.take(BODY_LEN_MAX as u64 + 1).read_to_end(&mut plain)?;
    if plain.len() > BODY_LEN_MAX {
        return Err(format!("the decompressed body is longer than {BODY_LEN_MAX} bytes").into());
    }

    // In the Fetch standard, a body is UTF-8 whatever its byte order mark says.
    Ok(encoding_rs::UTF_8.decode_with_bom_removal(&plain).0.into_owned())
}

/// A script's connection pool. The default one is created on first use.
#[derive(Clone, Default)]
pub(crate) struct Http(Arc<OnceLock<Transport>>);

impl Http {
    /// Trusts the certificate authorities in a PEM file, and the public ones.
    pub(crate) fn trusting(path: &Path) -> Result<Self, ScriptError> {
        let place = "cannot use the `authority` for `fetch`";
        let roots = Roots::with_public(path).map_err(|error| ScriptError::at(place, chain(&error)))?;
        Ok(Self(Arc::new(OnceLock::from(Self::transport(&roots)))))
    }

    fn transport(roots: &Roots) -> Transport {
        Transport::builder()
            .tls(Arc::new(TlsClientBuilder::trusting(roots).build()))
            .idle_conn_timeout(WEB_APP_IDLE_TIMEOUT)
            .max_lifetime(WEB_APP_MAX_LIFETIME)
            .build()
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
        let transport = self.0.get_or_init(|| Self::transport(&Roots::default()));
        let (head, body) = transport.round_trip(request).await?.into_parts();
        let body = Limited::new(body, BODY_LEN_MAX).collect().await?.to_bytes();
        let headers = head.headers.keys().map(|name| {
            let values =
                head.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
            (name.as_str(), values.collect::<Vec<_>>().join(", "))
        });
        let headers: Value = headers.collect();
        let body = decode_body(&head.headers, &body)?;
        Ok(json!({ "status": head.status.as_u16(), "headers": headers, "body": body }))
    }
}
