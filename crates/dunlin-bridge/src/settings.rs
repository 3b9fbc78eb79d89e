//! How a web application is called: address, secret, limits and times.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dunlin::Defaults;
use dunlin_files::FileError;

use crate::headers::FixedHeaders;
use crate::secret::{SecretError, SecretSource};
use crate::url::{self, Url};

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
    /// The URL is malformed, has another scheme than `http` and `https`, or has a password.
    #[error("cannot use the URL `{url}`: {}", url::fault(url))]
    Url {
        /// The URL, without its password and the values of its query.
        url: String,
    },
    /// A fixed header is malformed, reserved, or set twice.
    #[error("cannot use the fixed header `{name}`: {reason}")]
    #[non_exhaustive]
    Header {
        /// Name of the header.
        name: String,
        /// The fault, in words.
        reason: &'static str,
    },
    /// The file of a fixed header cannot be read.
    #[error("cannot read the fixed header `{name}`")]
    #[non_exhaustive]
    HeaderFile {
        /// Name of the header.
        name: String,
        /// The cause.
        source: FileError,
    },
    /// There is no secret.
    #[error("no secret to sign requests to the web application; set `secret_file` or `secret`")]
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
    #[error(
        "unknown event `{name}`; the events are {}",
        crate::webhooks::event_names().collect::<Vec<_>>().join(", ")
    )]
    Event {
        /// The name.
        name: String,
    },
    /// The webhooks of another protocol have no such event.
    #[error("unknown event `{name}`; the events are {}", .known.join(", "))]
    ProtocolEvent {
        /// The name.
        name: String,
        /// The names that the protocol has.
        known: &'static [&'static str],
    },
    /// No runtime is running on which connections could live.
    #[error("HTTP services must be set up within a tokio runtime")]
    NoRuntime,
}

/// The meaning of `"uid": null` in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum NullUid {
    /// It always logs the user out.
    Logout,
    /// It is an unset field, as a model of FastAPI or Jackson writes it. Only `"logout": true` logs the user out.
    Ignore,
    /// It logs the user out, unless the reply has `logout` or other unset fields.
    #[default]
    Auto,
}

/// The meaning of an empty `uid`, `kick` or receiver of an event in a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum EmptyValues {
    /// It is a value if it stands alone, and otherwise unset. `"uid": 0` is refused.
    #[default]
    Auto,
    /// It is always a value: the `uid` is refused, `kick` ends the session, the receiver is no client.
    /// `"uid": 0` and a reply of `null` or `[]` are refused.
    Literal,
    /// It is always unset, as Go writes it. `"uid": 0` is the user `"0"`.
    Unset,
}

/// A setting that may contain a secret, so that `Debug` does not show it.
#[derive(Clone)]
pub(crate) struct Private(pub(crate) String);

impl fmt::Debug for Private {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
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
    url: Private,
    pub(crate) unix_socket: Option<PathBuf>,
    pub(crate) fixed_headers: FixedHeaders,
    /// `None` until the program or [`Defaults`] decide, like `empty_values`.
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
    /// An application at `url`. Logins, subscriptions and webhooks call it as it is. For a service, the name of the method replaces `{method}`
    /// in it, as in `http://app/chat/{method}/`; without that, the name is appended to the path. A query is kept.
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

    /// Uses a release's recommended behavior for the options that you don't set: with 0.1.4,
    /// [`NullUid::Ignore`] and [`EmptyValues::Literal`]. [`dunlin::App::with_defaults`] does this for you.
    pub fn with_defaults(mut self, defaults: Defaults) -> Self {
        if defaults >= Defaults::V0_1_4 {
            self.null_uid.get_or_insert(NullUid::Ignore);
            self.empty_values.get_or_insert(EmptyValues::Literal);
        }
        self
    }

    /// The file with the secrets that sign requests, one a line. Required: the application trusts the `uid` of a request. The file is read again
    /// when it changes.
    pub fn secret_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.secret = Some(SecretSource::File(path.into()));
        self
    }

    /// The secrets as a value instead of a [file](Self::secret_file), separated by commas.
    pub fn secret(mut self, secrets: impl Into<String>) -> Self {
        self.secret = Some(SecretSource::Value(Private(secrets.into())));
        self
    }

    /// Connects to this Unix socket instead of the URL's host, which still is the value of the header `host`.
    pub fn unix_socket(mut self, path: impl Into<PathBuf>) -> Self {
        self.unix_socket = Some(path.into());
        self
    }

    /// Adds a header to each request, such as `host` or `x-forwarded-proto`.
    pub fn fixed_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.fixed_headers.values.push((name.into(), Private(value.into())));
        self
    }

    /// Adds a header to each request whose value is the line in a file, such as the token for a proxy. The file is read again when it changes.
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

    /// Whether `"body": null` in a reply is unset, so that the client gets `{}`. Default: it gets `null`.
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
    /// is then known by the application's own session. `cookie:NAME` selects one cookie.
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
        self.url()?;
        self.fixed_headers.read()?;
        self.secret_source()?.read()?;
        crate::transport::tls(self).map(drop)
    }

    /// The names in [`concurrent`](Self::concurrent) and [`idempotent`](Self::idempotent) that no call can have, such as a whole route.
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
