//! The errors of a [`LocalClient`](super::LocalClient), converted from those of `dunlin-client`.

use dunlin_client::{NotifyError, RequestError, ServerError};
use dunlin_wire::SendError;
use serde::Deserialize;

use crate::app::StartError;
use crate::serializer::{DeserializeError, SerializeError, SerializerKind};

/// Why a request or notification of a [`LocalClient`](super::LocalClient) failed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The server responded with an error.
    #[error("server error {code}: {message}")]
    Server {
        /// The error code, or 0 if the response has none.
        code: u32,
        /// Human-readable text.
        message: String,
        /// Machine-readable details.
        details: Option<serde_json::Value>,
    },
    /// No response arrived within [`request_timeout_ms`](dunlin_wire::ClientConfig::request_timeout_ms).
    #[error("request timed out")]
    TimedOut,
    /// The connection is closed.
    #[error("connection closed")]
    Closed,
    /// The message exceeds one of the client's limits.
    #[error("failed to send the message")]
    Send(#[from] SendError),
    /// The message cannot be serialized.
    #[error("failed to serialize the message")]
    Serialize(#[from] SerializeError),
    /// The response doesn't match the expected type.
    #[error("failed to deserialize the response")]
    Deserialize(#[from] DeserializeError),
}

/// Why a [`LocalClient`](super::LocalClient) failed to connect.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The application rejected the handshake.
    #[error("server rejected the handshake with code {code}")]
    Refused {
        /// The rejection code.
        code: u16,
        /// The application's message.
        message: Option<String>,
    },
    /// The connection closed during the handshake, or the server isn't running.
    #[error("connection closed during the handshake")]
    Closed,
    /// The application failed to start. The message includes all causes, since tests rarely print sources.
    #[error("failed to start the application: {}", dunlin_files::chain(.0))]
    Start(#[from] StartError),
}

/// Why [`LocalClient::expect`](super::LocalClient::expect) returned no event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExpectError {
    /// No push arrived within five seconds.
    #[error("no push on `{route}` within five seconds")]
    TimedOut {
        /// The event's route.
        route: &'static str,
    },
    /// The connection closed first.
    #[error("connection closed before a push on `{route}`")]
    Closed {
        /// The event's route.
        route: &'static str,
    },
    /// The push doesn't match the expected type.
    #[error("failed to deserialize the push")]
    Deserialize(#[from] DeserializeError),
}

impl From<dunlin_client::ConnectError> for ConnectError {
    fn from(error: dunlin_client::ConnectError) -> Self {
        match error {
            dunlin_client::ConnectError::Refused { code, message } => Self::Refused { code, message },
            _ => Self::Closed,
        }
    }
}

/// The standard error body.
#[derive(Deserialize)]
struct ErrorFields {
    code: u32,
    message: String,
    #[serde(default)]
    details: Option<serde_json::Value>,
}

impl CallError {
    /// Also reads an error body in a custom format, which `dunlin-client` doesn't know.
    pub(super) fn decode(error: RequestError, serializer: &SerializerKind) -> Self {
        let RequestError::Server(ServerError { code: 0, body, .. }) = &error else { return error.into() };
        if !matches!(serializer, SerializerKind::Custom(_)) {
            return error.into();
        }

        if let Ok(ErrorFields { code, message, details }) = serializer.deserialize(body) {
            return Self::Server { code, message, details };
        }
        // A format that isn't self-describing can't read the details.
        match serializer.deserialize(body) {
            Ok((code, message)) => Self::Server { code, message, details: None },
            Err(_) => error.into(),
        }
    }
}

impl From<RequestError> for CallError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Server(ServerError { code, message, details, .. }) => {
                Self::Server { code, message, details }
            }
            RequestError::TimedOut { .. } => Self::TimedOut,
            RequestError::TooManyInFlight { in_flight_max } => {
                Self::Send(SendError::TooManyInFlight { in_flight_max })
            }
            RequestError::TooLong(source) => Self::Send(SendError::Encode { source }),
            _ => Self::Closed,
        }
    }
}

impl From<NotifyError> for CallError {
    fn from(error: NotifyError) -> Self {
        match error {
            NotifyError::TimedOut { .. } => Self::TimedOut,
            NotifyError::TooLong(source) => Self::Send(SendError::Encode { source }),
            _ => Self::Closed,
        }
    }
}
