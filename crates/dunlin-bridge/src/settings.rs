//! Settings for calling a web application: address, secret, limits and timeouts.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dunlin::Defaults;
use dunlin_files::FileError;

use crate::compat::Legacy;
use crate::headers::FixedHeaders;
use crate::secret::{SecretError, SecretSource};
use crate::url::{self, Url};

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
    /// A certificate or key cannot be used.
    #[error("cannot use the certificates")]
    Tls(#[from] FileError),
    /// The certificates don't match.
    #[error("cannot set up TLS")]
    TlsSetup(#[source] rustls::Error),
    /// There is no such event.
    #[error(
        "unknown event `{name}`; the events are {}",
        crate::webhooks::event_names().collect::<Vec<_>>().join(", ")
    )]
    Event {
        /// The name.
        name: String,
    },
    /// The other protocol's webhooks have no such event.
    #[error("unknown event `{name}`; the events are {}", .known.join(", "))]
    ProtocolEvent {
        /// The name.
        name: String,
        /// The protocol's event names.
        known: &'static [&'static str],
    },
    /// No runtime is available to drive connections.
    #[error("HTTP services must be set up within a tokio runtime")]
    NoRuntime,
}

/// The meaning of `"uid": null` in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum NullUid {
    /// Always logs the user out.
    Logout,
    /// Counts as unset, which is how FastAPI and Jackson models serialize an unset field. Only
    /// `"logout": true` logs the user out.
    Ignore,
    /// Logs the user out, unless the reply contains `logout` or other unset fields.
    #[default]
    Auto,
}

/// The meaning of an empty `uid`, `kick` or event recipient in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum EmptyValues {
    /// Taken literally if it stands alone, and otherwise treated as unset. `"uid": 0` is rejected.
    #[default]
    Auto,
    /// Always taken literally: the `uid` is rejected, `kick` ends the session, and the recipient matches no
    /// client. `"uid": 0` and replies of `null` or `[]` are rejected.
    Literal,
    /// Always treated as unset, like Go's zero values. `"uid": 0` is the user `"0"`.
    Unset,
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
    url: Private,
    pub(crate) unix_socket: Option<PathBuf>,
    pub(crate) fixed_headers: FixedHeaders,
    /// `None` until set by the program or [`Defaults`], like `empty_values`.
    pub(crate) null_uid: Option<NullUid>,
    pub(crate) empty_values: Option<EmptyValues>,
    pub(crate) ignore_null_body: bool,
    pub(crate) logout_keeps_groups: bool,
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
            null_uid: None,
            empty_values: None,
            ignore_null_body: false,
            logout_keeps_groups: false,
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

    /// Uses a release's recommended behavior for the options that you don't set:
    /// [`NullUid::Ignore`] and [`EmptyValues::Literal`]. [`dunlin::App::with_defaults`] does this for you.
    pub fn with_defaults(mut self, defaults: Defaults) -> Self {
        let legacy = Legacy::of(Some(defaults));
        if !legacy.null_uid_logs_out {
            self.null_uid.get_or_insert(NullUid::Ignore);
        }
        if !legacy.guesses_empty_values {
            self.empty_values.get_or_insert(EmptyValues::Literal);
        }
        self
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

    /// The meaning of `"uid": null` in a reply. Default: [`NullUid::Auto`].
    pub fn null_uid(mut self, meaning: NullUid) -> Self {
        self.null_uid = Some(meaning);
        self
    }

    /// The meaning of an empty `uid`, `kick` or receiver in a reply. Default: [`EmptyValues::Auto`].
    pub fn empty_values(mut self, meaning: EmptyValues) -> Self {
        self.empty_values = Some(meaning);
        self
    }

    /// Whether to treat `"body": null` in a reply as unset, so that the client receives `{}`. By default it
    /// receives `null`.
    pub fn ignore_null_body(mut self, is_ignored: bool) -> Self {
        self.ignore_null_body = is_ignored;
        self
    }

    /// Whether a session stays in its groups when a reply logs it out. The reply then has to name private
    /// groups in `leave`. Default: the session leaves all groups.
    pub fn logout_keeps_groups(mut self, are_kept: bool) -> Self {
        self.logout_keeps_groups = are_kept;
        self
    }

    /// Trusts this certificate authority (PEM) instead of the public roots.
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
        crate::transport::tls(self).map(drop)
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
