//! How a web application is called: address, secret, limits and times.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::FileError;
use http::Uri;
use http::uri::Scheme;

use crate::secret::{SecretError, Secrets};

/// Time for the whole exchange.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// Requests to the application at the same time.
pub const REQUESTS_MAX_DEFAULT: usize = 64;
/// Calls that wait for a place.
pub const WAITING_MAX_DEFAULT: usize = 1_024;
/// Longest body of a response.
pub const RESPONSE_MAX_DEFAULT: usize = 1 << 20;
/// How long an unused connection stays open. gunicorn closes idle connections after 2 s and Node.js after 5 s; a request that meets such a close
/// fails, and must not be repeated.
pub const IDLE_TIMEOUT_DEFAULT: Duration = Duration::from_millis(1_500);

/// Why a web application cannot be called as configured.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The URL has no host, another scheme than `http` and `https`, or a query.
    #[error("`{url}` is not the http or https URL of a web application")]
    Url {
        /// The URL.
        url: String,
    },
    /// There is no file with the secret.
    #[error("a web application needs a file with the secret that signs its requests")]
    NoSecret,
    /// The secret cannot be read.
    #[error("cannot read the secret")]
    Secret(#[from] SecretError),
    /// A certificate or key cannot be used.
    #[error("cannot use the certificates")]
    Tls(#[from] FileError),
    /// The certificates do not fit each other.
    #[error("cannot set up TLS")]
    TlsSetup(#[source] rustls::Error),
    /// There is no such event.
    #[error("there is no event `{name}`; the events are {}, {}", crate::WEBHOOK_EVENTS.join(", "), crate::SESSION_MOVED)]
    Event {
        /// The name.
        name: String,
    },
    /// No runtime is running on which connections could live.
    #[error("HTTP services must be set up within a tokio runtime")]
    NoRuntime,
}

/// How one web application is called.
///
/// ```
/// use std::time::Duration;
///
/// use dunlin_bridge::HttpService;
///
/// let chat = HttpService::new("http://127.0.0.1:8000/chat")
///     .secret_file("dunlin.secret")
///     .timeout(Duration::from_secs(2))
///     .idempotent(["history"]);
/// # drop(chat);
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct HttpService {
    pub(crate) url: String,
    pub(crate) secret_file: Option<PathBuf>,
    pub(crate) authority: Option<PathBuf>,
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    pub(crate) timeout: Duration,
    pub(crate) requests_max: usize,
    pub(crate) waiting_max: usize,
    pub(crate) response_max: usize,
    pub(crate) idle_timeout: Duration,
    pub(crate) concurrent: Arc<[String]>,
    pub(crate) idempotent: Arc<[String]>,
    pub(crate) login_headers: Arc<[String]>,
}

impl HttpService {
    /// An application whose routes are below `url`: the method `join` is `POST {url}/join`.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            secret_file: None,
            authority: None,
            identity: None,
            timeout: TIMEOUT_DEFAULT,
            requests_max: REQUESTS_MAX_DEFAULT,
            waiting_max: WAITING_MAX_DEFAULT,
            response_max: RESPONSE_MAX_DEFAULT,
            idle_timeout: IDLE_TIMEOUT_DEFAULT,
            concurrent: Arc::default(),
            idempotent: Arc::default(),
            login_headers: Arc::default(),
        }
    }

    /// The file with the secrets that sign requests, one a line. Required: the application trusts the `uid` of a request. The file is read again
    /// when it changes.
    pub fn secret_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.secret_file = Some(path.into());
        self
    }

    /// Trusts this authority (PEM) instead of the public ones.
    pub fn authority(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(path.into());
        self
    }

    /// Shows this certificate and uses its key, for mutual TLS.
    pub fn identity(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// Time for the whole exchange, waiting for a connection included. Default: 5 s. Keep it shorter than `GateConfig::request_timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Requests at the same time from this node. Default: 64.
    pub fn requests_max(mut self, max: usize) -> Self {
        self.requests_max = max.max(1);
        self
    }

    /// Calls that wait for a place; further ones are answered 529. Default: 1,024.
    pub fn waiting_max(mut self, max: usize) -> Self {
        self.waiting_max = max;
        self
    }

    /// Longest body of a response in bytes. Default: 1 MiB.
    pub fn response_max(mut self, max: usize) -> Self {
        self.response_max = max;
        self
    }

    /// How long an unused connection stays open. Default: 1.5 s, less than the common servers.
    pub fn idle_timeout(mut self, timeout: Duration) -> Self {
        self.idle_timeout = timeout;
        self
    }

    /// Methods whose calls of one session may overlap.
    pub fn concurrent(mut self, methods: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.concurrent = methods.into_iter().map(Into::into).collect();
        self
    }

    /// Methods that the application may handle twice: their calls are repeated after a lost connection, 502 and 503.
    pub fn idempotent(mut self, methods: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.idempotent = methods.into_iter().map(Into::into).collect();
        self
    }

    /// Headers of a client's WebSocket upgrade that [`http_login`](crate::HttpServices::http_login) passes on, such as `cookie`: the client of a page
    /// is then known by the application's own session.
    pub fn login_headers(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.login_headers = names.into_iter().map(Into::into).collect();
        self
    }

    /// Reads the files and checks the URL, as a start does.
    ///
    /// # Errors
    ///
    /// [`SetupError`] with which the application could not be called.
    pub fn check(&self) -> Result<(), SetupError> {
        self.base()?;
        Secrets::read(self.secret_path()?)?;
        crate::transport::tls(self).map(drop)
    }

    /// The URL, with a slash at its end only if it has no path.
    pub(crate) fn base(&self) -> Result<Uri, SetupError> {
        let invalid = || SetupError::Url { url: self.url.clone() };
        let uri: Uri = self.url.trim().trim_end_matches('/').parse().map_err(|_| invalid())?;
        let is_http = [Some(&Scheme::HTTP), Some(&Scheme::HTTPS)].contains(&uri.scheme());
        let has_host = uri.host().is_some_and(|host| !host.is_empty());
        // A password in a URL ends up in logs.
        let has_login = uri.authority().is_some_and(|authority| authority.as_str().contains('@'));
        if !is_http || !has_host || has_login || uri.query().is_some() {
            return Err(invalid());
        }
        Ok(uri)
    }

    pub(crate) fn secret_path(&self) -> Result<&Path, SetupError> {
        self.secret_file.as_deref().ok_or(SetupError::NoSecret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_must_name_a_host_and_nothing_that_methods_cannot_follow() {
        assert_eq!(
            HttpService::new("http://127.0.0.1:8000/chat/").base().unwrap(),
            "http://127.0.0.1:8000/chat"
        );
        assert_eq!(HttpService::new(" https://app.example ").base().unwrap(), "https://app.example/");
        for url in [
            "",
            "127.0.0.1:8000",
            "/chat",
            "ftp://a/b",
            "http:///chat",
            "http://a/b?c=d",
            "http://ann:secret@a/",
        ] {
            assert!(HttpService::new(url).base().is_err(), "{url}");
        }
    }
}
