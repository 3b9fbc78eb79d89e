//! URL and database errors.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use dunlin::RoomStoreError;
use dunlin_files::{FileError, SecretFault};
use tokio_postgres::error::SqlState;

/// SQLSTATE classes that no retry can fix: an unsupported feature, a rejected login, a missing database or
/// schema, and a missing grant or object. Transient errors can't be listed, because hosted databases' proxies
/// choose their own codes, such as `XX000` for a full pool.
const FINAL_CLASSES: [&str; 5] = ["0A", "28", "3D", "3F", "42"];
/// SQLSTATE classes for rejected values: a data exception, a violated constraint, a limit, and `RAISE`.
const VALUE_CLASSES: [&str; 4] = ["22", "23", "54", "P0"];

/// An error from [`Postgres::new`](crate::Postgres::new). It includes no part of the URL except file paths.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    /// The URL has the wrong scheme or no host.
    #[error("expected a database URL of the form postgres://USER:PASSWORD@HOST:PORT/DATABASE")]
    Form,
    /// A part is malformed.
    #[error("invalid database URL; special characters in the password must be percent-encoded")]
    Part(#[source] Box<dyn Error + Send + Sync>),
    /// The input is empty, contains more than the URL, or uses the wrong separator.
    #[error("invalid database URL: {0}")]
    Syntax(&'static str),
    /// The input doesn't clearly state a URL.
    #[error("invalid database URL: {0}")]
    Secret(SecretFault),
    /// A parameter has an invalid value.
    #[error("invalid database URL: invalid value for `{0}`")]
    Value(&'static str),
    /// A TLS parameter is unknown or invalid.
    #[error("invalid database URL: {0}")]
    Tls(&'static str),
    /// The URL, or a libpq variable such as `PGGSSENCMODE`, requires something that this store doesn't
    /// support.
    #[error("the database URL or a libpq environment variable requires {0}, which is not supported")]
    Unsupported(&'static str),
    /// A URL, certificate or key file is unusable.
    #[error(transparent)]
    File(#[from] FileError),
    /// A thread could not be spawned.
    #[error("cannot start the database connection thread")]
    Thread(#[source] io::Error),
}

impl From<SecretFault> for UrlError {
    fn from(fault: SecretFault) -> Self {
        Self::Secret(fault)
    }
}

/// An error from a database call.
#[derive(Debug, Clone, thiserror::Error)]
#[error(transparent)]
pub struct PostgresError(pub(crate) Failure);

/// Cloned for each caller in a batch.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Failure {
    #[error("cannot connect to the database {server}")]
    Connect { server: Arc<str>, source: Arc<tokio_postgres::Error> },
    #[error("cannot connect to the database {server}")]
    Lookup { server: Arc<str>, source: Arc<io::Error> },
    #[error("the database {server} did not respond within {time:?}")]
    Timeout { server: Arc<str>, time: Duration },
    #[error("timed out after {time:?} behind a lock in the database {server}, held by {holder}")]
    Locked { server: Arc<str>, time: Duration, holder: Arc<str> },
    #[error("timed out after {time:?} waiting for a free connection to the database {server}")]
    Exhausted { server: Arc<str>, time: Duration },
    #[error("the database {server} is responding, but a statement did not finish within {time:?}")]
    Slow { server: Arc<str>, time: Duration },
    #[error("timed out writing the item to the database")]
    Late,
    #[error("database query failed")]
    Statement(#[source] Arc<tokio_postgres::Error>),
    #[error(
        "the database schema is at version {found}, but this program needs {needed}: apply the output of \
         `dunlin store sql`"
    )]
    Schema { found: i32, needed: i32 },
    #[error("{cause}; run: {statements}")]
    Grants { cause: &'static str, statements: String },
    #[error("cannot migrate the schema `dunlin`")]
    Migration(#[source] Box<Self>),
    #[cfg(feature = "registry")]
    #[error(transparent)]
    Protocol(dunlin_registry::nodes::ProtocolMismatch),
    #[cfg(feature = "registry")]
    #[error("cannot read the nodes of the cluster `{cluster}`")]
    Nodes { cluster: String, source: dunlin_registry::RegistryError },
    #[error(
        "waiting for other transactions to release their locks ({holders}); pause them if they always overlap"
    )]
    Blocked { holders: String, source: Box<Self> },
    #[error("the database returned an invalid {0}")]
    Invalid(&'static str),
    #[error("a background database task has stopped")]
    Ended,
}

impl PostgresError {
    /// Whether a retry may succeed. That is assumed unless the error is known to need a change to the
    /// settings or the database, such as a wrong password, a rejected certificate or a missing grant.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.0.is_retryable()
    }
}

impl Failure {
    /// The SQLSTATE if the server rejected the statement, in which case it had no effect.
    pub(crate) fn code(&self) -> Option<&SqlState> {
        if let Self::Statement(error) = self { error.code() } else { None }
    }

    /// Whether a statement exceeded our timeout, or the server's `statement_timeout`.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(
            self,
            Self::Timeout { .. } | Self::Locked { .. } | Self::Exhausted { .. } | Self::Slow { .. }
        ) || self.code() == Some(&SqlState::QUERY_CANCELED)
    }

    /// Whether a statement was rejected for its values.
    pub(crate) fn is_about_values(&self) -> bool {
        self.code().is_some_and(|code| is_of_class(code, &VALUE_CLASSES))
    }

    /// Whether a statement was rolled back because of another transaction.
    pub(crate) fn is_conflict(&self) -> bool {
        let conflicts = [
            SqlState::T_R_SERIALIZATION_FAILURE,
            SqlState::T_R_DEADLOCK_DETECTED,
            SqlState::LOCK_NOT_AVAILABLE,
        ];
        self.code().is_some_and(|code| conflicts.contains(code))
    }

    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Connect { source, .. } | Self::Statement(source) => {
                // TLS reports a rejected certificate as invalid data.
                let is_network = |cause: &io::Error| cause.kind() != io::ErrorKind::InvalidData;
                source.is_closed()
                    || source.source().and_then(|cause| cause.downcast_ref()).is_some_and(is_network)
                    || source.code().is_some_and(|code| {
                        !is_of_class(code, &FINAL_CLASSES) && !is_of_class(code, &VALUE_CLASSES)
                    })
            }
            Self::Migration(cause) => cause.is_retryable(),
            Self::Lookup { .. }
            | Self::Timeout { .. }
            | Self::Locked { .. }
            | Self::Exhausted { .. }
            | Self::Slow { .. }
            | Self::Late
            | Self::Blocked { .. } => true,
            #[cfg(feature = "registry")]
            Self::Nodes { .. } => true,
            #[cfg(feature = "registry")]
            Self::Protocol(_) => false,
            Self::Schema { .. } | Self::Grants { .. } | Self::Invalid(_) | Self::Ended => false,
        }
    }
}

fn is_of_class(code: &SqlState, classes: &[&str]) -> bool {
    classes.iter().any(|class| code.code().starts_with(class))
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        Self::Statement(Arc::new(error))
    }
}

impl From<Failure> for RoomStoreError {
    fn from(failure: Failure) -> Self {
        Self::failed(failure)
    }
}
