//! `[webhooks.NAME]`. The fields' docs become those in `docs/configuration.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use dunlin_net::masked_url;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::{Time, list, unless_empty};
use crate::{HttpService, endpoint_section};

endpoint_section! {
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
        ..requests,
        /// Events to send, such as `session.closed`. Default: all.
        #[serde(default, deserialize_with = "list")]
        pub events: Vec<String>,
        ..tls,
        /// Timeout for each delivery attempt.
        #[serde(default = "timeout")]
        pub timeout: Time,
    }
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
        HttpService {
            secret_file: self.secret_file.clone(),
            timeout: self.timeout,
            ..self.service_at(&self.url)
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
