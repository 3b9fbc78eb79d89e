//! `[http_services.NAME]` and `[clients.login]`. The fields' docs become those in `docs/configuration.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use dunlin_net::masked_url;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::endpoint_section;
use crate::values::{Size, Time, list, unless_empty};

endpoint_section! {
    /// A service whose calls your web app handles. The fields are those of `[http_services.NAME]`.
    ///
    /// ```
    /// use dunlin_api::HttpService;
    ///
    /// let chat = HttpService {
    ///     idempotent: vec!["history".to_owned()],
    ///     ..HttpService::new("http://127.0.0.1:8000/chat").secret_file("dunlin.secret")
    /// };
    /// # drop(chat);
    /// ```
    #[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct HttpService {
        /// The service's URL. The method name replaces `{method}`, or is appended to the path if there is no
        /// placeholder: `Chat.join` becomes a `POST` to `url/join`.
        pub url: String,
        /// File of request-signing secrets, one per line. Reloaded when it changes.
        #[serde(default)]
        pub secret_file: PathBuf,
        ..requests,
        ..tls,
        /// Response timeout, including the wait for a connection. Must be shorter than
        /// `clients.request_timeout`.
        #[serde(default = "timeout")]
        pub timeout: Time,
        /// Maximum concurrent requests.
        #[serde(default = "requests_max")]
        pub requests_max: usize,
        /// Maximum queued calls. Additional calls fail with code 529.
        #[serde(default = "waiting_max")]
        pub waiting_max: usize,
        /// Maximum response size.
        #[serde(default = "response_max")]
        pub response_max: Size,
        /// How long to keep an idle connection open. Must be shorter than your web server's keep-alive
        /// timeout.
        #[serde(default = "idle_timeout")]
        pub idle_timeout: Time,
        /// Methods that one session may call concurrently.
        #[serde(default, deserialize_with = "list")]
        pub concurrent: Vec<String>,
        /// Methods that your web app can safely handle twice. The node retries them after a failure.
        #[serde(default, deserialize_with = "list")]
        pub idempotent: Vec<String>,
    }
}

impl HttpService {
    /// Creates the default settings for the web app at `url`. It also needs a secret, because the app trusts
    /// a request's `uid`.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            secret_file: PathBuf::new(),
            secret: None,
            unix_socket: None,
            fixed_headers: BTreeMap::new(),
            fixed_header_files: BTreeMap::new(),
            authority: None,
            tls: None,
            timeout: timeout(),
            requests_max: requests_max(),
            waiting_max: waiting_max(),
            response_max: response_max(),
            idle_timeout: idle_timeout(),
            concurrent: Vec::new(),
            idempotent: Vec::new(),
        }
    }

    /// Sets the file of request-signing secrets.
    #[must_use]
    pub fn secret_file(self, path: impl Into<PathBuf>) -> Self {
        Self { secret_file: path.into(), ..self }
    }
}

impl fmt::Debug for HttpService {
    // The URL and the fixed headers may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpService").field("url", &masked_url(&self.url)).finish_non_exhaustive()
    }
}

endpoint_section! {
    /// Logins that your web app accepts or rejects. The fields are those of `[clients.login]`.
    #[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    pub struct Login {
        /// Exact URL to call when a client logs in, renews its login, or has to prove it again.
        pub url: String,
        /// File of request-signing secrets, one per line. Reloaded when it changes.
        #[serde(default)]
        pub secret_file: PathBuf,
        ..requests,
        ..tls,
        /// Response timeout.
        #[serde(default = "timeout")]
        pub timeout: Time,
        /// Headers to forward from the client's WebSocket upgrade request, such as `cookie`. `cookie:NAME`
        /// forwards a single cookie.
        #[serde(default, deserialize_with = "list")]
        pub headers: Vec<String>,
    }
}

impl Login {
    /// Creates the default settings for the endpoint at `url`. It also needs a secret.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            secret_file: PathBuf::new(),
            secret: None,
            unix_socket: None,
            fixed_headers: BTreeMap::new(),
            fixed_header_files: BTreeMap::new(),
            authority: None,
            tls: None,
            timeout: timeout(),
            headers: Vec::new(),
        }
    }

    /// The settings of the requests.
    pub(crate) fn endpoint(&self) -> HttpService {
        HttpService {
            secret_file: self.secret_file.clone(),
            timeout: self.timeout,
            ..self.service_at(&self.url)
        }
    }
}

impl fmt::Debug for Login {
    // The URL and the fixed headers may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("url", &masked_url(&self.url)).finish_non_exhaustive()
    }
}

const fn timeout() -> Time {
    Time(Duration::from_secs(5))
}

const fn requests_max() -> usize {
    64
}

const fn waiting_max() -> usize {
    1_024
}

const fn response_max() -> Size {
    Size(1 << 20)
}

/// gunicorn closes idle connections after 2 s and Node.js after 5 s. A request that races with such a close
/// fails, and must not be retried.
const fn idle_timeout() -> Time {
    Time(Duration::from_millis(1_500))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_without_options_equals_a_new_one() {
        assert_eq!(toml::from_str("url = 'http://a'"), Ok(HttpService::new("http://a")));
        assert_eq!(toml::from_str("url = 'http://a'"), Ok(Login::new("http://a")));
    }
}
