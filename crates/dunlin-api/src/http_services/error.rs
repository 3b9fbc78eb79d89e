//! Errors in the settings of HTTP services, webhooks and Pusher apps.

use dunlin_files::FileError;

use crate::http_services::secret::SecretError;
use crate::http_services::url;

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
    /// A Pusher app has no secret.
    #[error("the Pusher app has no secret; set `secret_file` or `secret`")]
    NoPusherSecret,
    /// A Pusher app's list of secrets has an empty entry.
    #[error("pusher.secret has an empty entry")]
    EmptyPusherSecret,
    /// A Pusher app's secret cannot be read from its file.
    #[error(transparent)]
    PusherSecretFile(FileError),
    /// A limit of a Pusher app is out of range.
    #[error("{name} must be from 1 to {max}")]
    Limit {
        /// Name of the limit.
        name: &'static str,
        /// Its highest value.
        max: usize,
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
