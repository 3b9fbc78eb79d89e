//! Maps the framework's own errors to error codes, so that handlers can propagate them with `?`.

use super::Error;
use crate::group::{BroadcastError, GroupError};
use crate::serializer::{DeserializeError, SerializeError};
use crate::session::{BindError, PushError, SessionClosed, ShareError};
use crate::timer::TimerError;

impl From<SessionClosed> for Error {
    fn from(error: SessionClosed) -> Self {
        Self::new(Self::CLOSED, error.to_string())
    }
}

impl From<BindError> for Error {
    fn from(error: BindError) -> Self {
        let code = match error {
            BindError::Closed => Self::CLOSED,
            BindError::AlreadyBound { .. } | BindError::Replaced => Self::CONFLICT,
            BindError::Empty | BindError::TooLong => Self::BAD_REQUEST,
            BindError::Unavailable | BindError::Rechecked => Self::UNAVAILABLE,
            BindError::NoClient => Self::INTERNAL,
        };

        let converted = Self::new(code, error.to_string());
        match error {
            BindError::AlreadyBound { .. } => {
                converted.with_details(serde_json::json!({ "reason": dunlin_wire::login::ALREADY_BOUND }))
            }
            _ => converted,
        }
    }
}

impl Error {
    /// Whether this stems from [`BindError::AlreadyBound`], possibly on another node.
    pub(crate) fn is_already_bound(&self) -> bool {
        self.details().is_some_and(|details| details["reason"] == dunlin_wire::login::ALREADY_BOUND)
    }
}

impl From<PushError> for Error {
    fn from(error: PushError) -> Self {
        match error {
            PushError::Closed => Self::new(Self::CLOSED, error.to_string()),
            PushError::QueueFull { .. } => Self::overloaded(error.to_string()),
            PushError::Unreachable => Self::unavailable(error.to_string()),
            PushError::TooLong { .. } | PushError::Serialize { .. } => {
                Self::internal("the push cannot be sent").with_cause(error)
            }
        }
    }
}

impl From<ShareError> for Error {
    fn from(error: ShareError) -> Self {
        match error {
            ShareError::Closed => Self::new(Self::CLOSED, error.to_string()),
            ShareError::Serialize { .. } | ShareError::TooLong { .. } => {
                Self::internal("the value cannot be shared with other nodes").with_cause(error)
            }
        }
    }
}

impl From<GroupError> for Error {
    fn from(error: GroupError) -> Self {
        let code = match error {
            GroupError::Closed => Self::NOT_FOUND,
            GroupError::SessionClosed => Self::CLOSED,
            GroupError::NoClient => Self::INTERNAL,
        };
        Self::new(code, error.to_string())
    }
}

impl From<BroadcastError> for Error {
    fn from(error: BroadcastError) -> Self {
        match error {
            BroadcastError::Closed => Self::not_found(error.to_string()),
            BroadcastError::Push(push) => push.into(),
        }
    }
}

impl From<TimerError> for Error {
    fn from(error: TimerError) -> Self {
        match error {
            TimerError::Ended => Self::new(Self::CLOSED, error.to_string()),
            TimerError::TooMany { .. } => Self::overloaded(error.to_string()),
            TimerError::NoRuntime | TimerError::ZeroPeriod => {
                Self::internal("the timer cannot be set").with_cause(error)
            }
        }
    }
}

impl From<SerializeError> for Error {
    fn from(error: SerializeError) -> Self {
        Self::internal("the response cannot be serialized").with_cause(error)
    }
}

impl From<DeserializeError> for Error {
    fn from(error: DeserializeError) -> Self {
        match error {
            DeserializeError::Malformed { .. } => Self::bad_request(error.to_string()),
            DeserializeError::NotProtobuf { .. } => {
                Self::internal("the payload cannot be read").with_cause(error)
            }
        }
    }
}

/// Converts errors from tower's layers. A boxed [`Error`] is returned unchanged; any other becomes code 500.
impl From<Box<dyn std::error::Error + Send + Sync>> for Error {
    fn from(error: Box<dyn std::error::Error + Send + Sync>) -> Self {
        match error.downcast::<Self>() {
            Ok(error) => *error,
            Err(cause) => Self::internal("internal error").with_cause(cause),
        }
    }
}

impl Error {
    /// The error for a stored fencing token that is too large for any new token to exceed.
    pub(crate) fn token_too_great() -> Self {
        Self::internal("cannot raise the fencing tokens").with_cause("the stored token is too large")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_that_went_through_a_box_comes_out_as_it_went_in() {
        let boxed: Box<dyn std::error::Error + Send + Sync> = Error::forbidden("not yours").into();
        assert_eq!(Error::from(boxed).code(), Error::FORBIDDEN);
    }

    #[test]
    fn a_foreign_error_in_a_box_is_hidden_from_the_client() {
        let boxed: Box<dyn std::error::Error + Send + Sync> = "password is hunter2".into();
        let error = Error::from(boxed);
        assert_eq!((error.code(), error.message()), (Error::INTERNAL, "internal error"));
    }
}
