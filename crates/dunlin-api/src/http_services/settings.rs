//! Settings for calling a web application: address, secret, limits and timeouts.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dunlin_files::FileError;

use crate::http_services::headers::FixedHeaders;
use crate::http_services::secret::{SecretError, SecretSource};
use crate::http_services::url::{self, Url};

/// The default timeout for a whole exchange.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// The default limit on concurrent requests to the application.
pub const REQUESTS_MAX_DEFAULT: usize = 64;
/// The default limit on queued calls.
pub const WAITING_MAX_DEFAULT: usize = 1_024;
/// The default limit on response body size.
pub const RESPONSE_MAX_DEFAULT: usize = 1 << 20;
/// How long an idle connection stays open by default. gunicorn closes idle connections after 2 s and Node.js
/// after 5 s. A request that races with such a close fails, and must not be retried.
pub const IDLE_TIMEOUT_DEFAULT: Duration = dunlin_http::limits::WEB_APP_IDLE_TIMEOUT;

/// An error in a web application's configuration.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The URL is malformed, contains a password, or uses a scheme other than `http` or `https`.
    #[error("cannot use the URL `{url}`: {}", url::fault(url))]
    Url {
        /// The URL, with its password and query values redacted.
        url: String,
    },
    /// A fixed header is malformed, reserved, or set twice.
    #[error("cannot use the fixed header `{name}`: {reason}")]
    #[non_exhaustive]
    Header {
        /// Name of the header.
        name: String,
        /// A description of the problem.
        reason: &'static str,
    },
    /// A fixed header's file cannot be read.
    #[error("cannot read the fixed header `{name}`")]
    #[non_exhaustive]
    HeaderFile {
        /// Name of the header.
        name: String,
        /// The cause.
        source: FileError,
    },
    /// No secret is configured.
    #[error("no secret to sign requests to the web application; set `secret_file` or `secret`")]
    NoSecret,
    /// The secret cannot be read.
    #[error("cannot read the secret")]
    Secret(#[from] SecretError),
    /// A secret of another protocol is guessable.
    #[error(
        "the secret is shorter than {len_min} bytes, or a reference such as op://…, so clients could guess it; \
         `dunlin secret FILE` creates a strong one"
    )]
    WeakSecret {
        /// The minimum length.
        len_min: usize,
    },
    /// A certificate or key cannot be used.
    #[error("cannot use the certificates")]
    Tls(#[from] FileError),
    /// The certificates don't match.
    #[error("cannot set up TLS")]
    TlsSetup(#[source] rustls::Error),
    /// A webhook has no such event.
    #[error("unknown event `{name}`; the events are {}", .known.join(", "))]
    Event {
        /// The name.
        name: String,
        /// The names of all events.
        known: Vec<&'static str>,
    },
    /// No runtime is available to drive connections.
    #[error("HTTP services must be set up within a tokio runtime")]
    NoRuntime,
}

/// A setting that is hidden from `Debug` because it may contain a secret.
#[derive(Clone)]
pub(crate) struct Private(pub(crate) String);

impl fmt::Debug for Private {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// Settings for calling a web application.
///
/// ```
/// use std::time::Duration;
///
/// use dunlin_api::HttpService;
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
    url: Private,
    pub(crate) unix_socket: Option<PathBuf>,
    pub(crate) fixed_headers: FixedHeaders,
    secret: Option<SecretSource>,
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
    /// Creates settings for the application at `url`. Logins, subscriptions and webhooks use the URL
    /// unchanged. Services substitute the method name for `{method}`, as in `http://app/chat/{method}/`, or
    /// append it to the path if there is no placeholder. The query is preserved.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: Private(url.into()),
            unix_socket: None,
            fixed_headers: FixedHeaders::default(),
            secret: None,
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

    /// Sets the file of request signing secrets, one per line. Required, because the application trusts a
    /// request's `uid`. The file is reloaded when it changes.
    pub fn secret_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.secret = Some(SecretSource::File(path.into()));
        self
    }

    /// Sets the secrets as a comma-separated string instead of a [file](Self::secret_file).
    pub fn secret(mut self, secrets: impl Into<String>) -> Self {
        self.secret = Some(SecretSource::Value(Private(secrets.into())));
        self
    }

    /// Connects to this Unix socket instead of the URL's host, which is still sent in the `host` header.
    pub fn unix_socket(mut self, path: impl Into<PathBuf>) -> Self {
        self.unix_socket = Some(path.into());
        self
    }

    /// Adds a header to each request, such as `host` or `x-forwarded-proto`.
    pub fn fixed_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.fixed_headers.values.push((name.into(), Private(value.into())));
        self
    }

    /// Adds a header to each request, reading its value from a one-line file, such as a proxy token. The file
    /// is reloaded when it changes.
    pub fn fixed_header_file(mut self, name: impl Into<String>, path: impl Into<PathBuf>) -> Self {
        self.fixed_headers.files.push((name.into(), path.into()));
        self
    }

    /// Trusts this certificate authority (PEM) instead of the public CAs and the system's.
    #[doc(alias = "ca_file")]
    pub fn authority(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(path.into());
        self
    }

    /// Sets the client certificate and key for mutual TLS.
    pub fn identity(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// The timeout for a whole exchange, including waiting for a connection. Default: 5 s. Keep it shorter
    /// than `GateConfig::request_timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Maximum concurrent requests from this node. Default: 64.
    pub fn requests_max(mut self, max: usize) -> Self {
        self.requests_max = max.max(1);
        self
    }

    /// Maximum queued calls. Additional calls fail with 529. Default: 1,024.
    pub fn waiting_max(mut self, max: usize) -> Self {
        self.waiting_max = max;
        self
    }

    /// Maximum response body size, in bytes. Default: 1 MiB.
    pub fn response_max(mut self, max: usize) -> Self {
        self.response_max = max;
        self
    }

    /// How long an idle connection stays open. Default: 1.5 s, which is below the idle timeout of common
    /// servers.
    pub fn idle_timeout(mut self, timeout: Duration) -> Self {
        self.idle_timeout = timeout;
        self
    }

    /// Methods for which one session's calls may run concurrently.
    pub fn concurrent(mut self, methods: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.concurrent = methods.into_iter().map(Into::into).collect();
        self
    }

    /// Methods that the application can safely handle twice. Their calls are retried after a lost connection,
    /// a 502 or a 503.
    pub fn idempotent(mut self, methods: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.idempotent = methods.into_iter().map(Into::into).collect();
        self
    }

    /// The WebSocket upgrade headers that [`http_login`](crate::HttpServices::http_login) forwards. With
    /// `cookie`, for example, the application can identify a browser client by its own session. `cookie:NAME`
    /// selects a single cookie.
    pub fn login_headers(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.login_headers = names.into_iter().map(Into::into).collect();
        self
    }

    /// Reads the files and validates the URL, just as startup does.
    ///
    /// # Errors
    ///
    /// Returns the [`SetupError`] that would prevent calling the application.
    pub fn check(&self) -> Result<(), SetupError> {
        self.url()?;
        self.fixed_headers.read()?;
        self.secret_source()?.read()?;
        crate::http_services::transport::tls(self).map(drop)
    }

    /// The names in [`concurrent`](Self::concurrent) and [`idempotent`](Self::idempotent) that can never
    /// match a call, such as a full route.
    pub fn unmatched_methods(&self) -> impl Iterator<Item = &str> {
        let names = self.concurrent.iter().chain(&*self.idempotent).map(String::as_str);
        names.filter(|name| !url::is_method(name))
    }

    pub(crate) fn url(&self) -> Result<Url, SetupError> {
        Url::parse(&self.url.0)
    }

    pub(crate) fn secret_source(&self) -> Result<&SecretSource, SetupError> {
        self.secret.as_ref().ok_or(SetupError::NoSecret)
    }
}
