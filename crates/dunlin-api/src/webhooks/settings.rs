//! `[webhooks.NAME]`. The fields' docs become those in `docs/configuration.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use dunlin_net::masked_url;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HttpService;
use crate::values::{Certificate, Secret, Time, list, unless_empty};

/// A web app that receives events. The fields are those of `[webhooks.NAME]`.
///
/// ```
/// use dunlin_api::Webhook;
///
/// let webhook = Webhook {
///     secret_file: "dunlin.secret".into(),
///     events: vec!["session.closed".to_owned()],
///     ..Webhook::new("http://127.0.0.1:8000/events")
/// };
/// # drop(webhook);
/// ```
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Webhook {
    /// Exact URL that receives the events.
    pub url: String,
    /// File of request-signing secrets, one per line. Reloaded when it changes.
    #[serde(default)]
    pub secret_file: PathBuf,
    /// Inline signing secrets, separated by commas. Overrides `secret_file`. One of the two is required.
    #[serde(default, deserialize_with = "unless_empty")]
    pub secret: Option<Secret>,
    /// Unix socket to connect to instead of the URL's host.
    #[serde(default)]
    pub unix_socket: Option<PathBuf>,
    /// Headers to add to every request, such as `host` or `x-forwarded-proto`. Put secrets in
    /// `fixed_header_files`.
    #[serde(default)]
    pub fixed_headers: BTreeMap<String, String>,
    /// Like `fixed_headers`, but each value is read from a file. Reloaded when the files change.
    #[serde(default)]
    pub fixed_header_files: BTreeMap<String, PathBuf>,
    /// Events to send, such as `session.closed`. Default: all.
    #[serde(default, deserialize_with = "list")]
    pub events: Vec<String>,
    /// CA certificate for verifying your web app. Not needed for a public CA.
    #[serde(default)]
    pub authority: Option<PathBuf>,
    /// Client certificate and key that the node presents to your web app, as PEM files.
    #[serde(default)]
    pub tls: Option<Certificate>,
    /// Timeout for each delivery attempt.
    #[serde(default = "timeout")]
    pub timeout: Time,
}

impl Webhook {
    /// Creates the default settings for the endpoint at `url`. It also needs a secret.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            secret_file: PathBuf::new(),
            secret: None,
            unix_socket: None,
            fixed_headers: BTreeMap::new(),
            fixed_header_files: BTreeMap::new(),
            events: Vec::new(),
            authority: None,
            tls: None,
            timeout: timeout(),
        }
    }

    /// Converts these settings to those of an HTTP service, because both send through an `Endpoint`.
    pub(crate) fn endpoint(&self) -> HttpService {
        let Self {
            url,
            secret_file,
            secret,
            unix_socket,
            fixed_headers,
            fixed_header_files,
            authority,
            tls,
            timeout,
            events: _,
        } = self.clone();
        HttpService {
            secret_file,
            secret,
            unix_socket,
            fixed_headers,
            fixed_header_files,
            authority,
            tls,
            timeout,
            ..HttpService::new(url)
        }
    }
}

impl fmt::Debug for Webhook {
    // The URL and the fixed headers may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Webhook").field("url", &masked_url(&self.url)).finish_non_exhaustive()
    }
}

const fn timeout() -> Time {
    Time(Duration::from_secs(10))
}
