//! The error response to a request: a code, a message, and optional details.
//!
//! Both handlers and the framework return it. It can also carry a cause, which the server logs and clients
//! must never see. Read next: `error/body.rs` encodes errors for clients, and `error/from.rs` assigns codes
//! to the framework's errors.

mod api;
mod body;
mod ext;
mod from;

use std::borrow::Cow;
use std::fmt;

pub use api::ApiError;
pub(crate) use body::{ClientForm, ErrorEncoder};
pub use ext::ResultExt;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The return type of handlers: a value, or the [`Error`] that the client receives.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error response: a code, a human-readable message, and optional machine-readable details.
///
/// | code | constant | the framework returns it when |
/// |---|---|---|
/// | 400 | [`BAD_REQUEST`](Self::BAD_REQUEST) | the payload can't be decoded |
/// | 401 | [`UNAUTHENTICATED`](Self::UNAUTHENTICATED) | the handler takes a [`Uid`](crate::service::Uid), but the session isn't logged in |
/// | 403 | [`FORBIDDEN`](Self::FORBIDDEN) | a protocol adapter rejects the client's origin; otherwise it is for your handlers |
/// | 404 | [`NOT_FOUND`](Self::NOT_FOUND) | no node serves the route |
/// | 409 | [`CONFLICT`](Self::CONFLICT) | the session is bound to another user, or is already in the group |
/// | 429 | [`RATE_LIMITED`](Self::RATE_LIMITED) | the session exceeds a rate limit |
/// | 499 | [`CLOSED`](Self::CLOSED) | the session closed while the handler was running |
/// | 500 | [`INTERNAL`](Self::INTERNAL) | the handler panicked, or its response can't be serialized |
/// | 503 | [`UNAVAILABLE`](Self::UNAVAILABLE) | the service is shutting down |
/// | 504 | [`TIMEOUT`](Self::TIMEOUT) | the handler timed out |
/// | 529 | [`OVERLOADED`](Self::OVERLOADED) | a serial service's mailbox or another bounded queue is full, or the node has no space for another room |
///
/// Codes of 1000 and above are reserved for your application. The framework never uses them.
///
/// ```
/// use dunlin::Error;
///
/// let error = Error::new(1001, "the table is full").with_details(serde_json::json!({ "seats": 4 }));
/// assert_eq!(error.code(), 1001);
/// assert_eq!(error.details().unwrap()["seats"], 4);
/// ```
pub struct Error(Box<Inner>);

/// Values of `details.reason` that mean the call never reached its room.
pub(crate) const ROOM_REASONS: [&str; 4] = ["lost", "no_host", "moved", "cut_off"];

struct Inner {
    code: u32,
    message: Cow<'static, str>,
    details: Option<serde_json::Value>,
    cause: Option<Cause>,
    is_from_application: bool,
    is_undelivered: bool,
}

impl Error {
    /// The request is invalid: its payload is malformed or contains unacceptable values.
    pub const BAD_REQUEST: u32 = 400;
    /// The session has not logged in.
    pub const UNAUTHENTICATED: u32 = 401;
    /// The user isn't allowed to do this.
    pub const FORBIDDEN: u32 = 403;
    /// The route or the requested resource doesn't exist.
    pub const NOT_FOUND: u32 = 404;
    /// The request conflicts with the current state.
    pub const CONFLICT: u32 = 409;
    /// The session has exceeded a rate limit.
    pub const RATE_LIMITED: u32 = 429;
    /// The session is closed.
    pub const CLOSED: u32 = 499;
    /// A server error that the client can't fix.
    pub const INTERNAL: u32 = 500;
    /// The service is currently unavailable.
    pub const UNAVAILABLE: u32 = 503;
    /// The request timed out.
    pub const TIMEOUT: u32 = 504;
    /// A bounded queue is full. Retry later.
    pub const OVERLOADED: u32 = 529;

    /// Creates an error with a code and a message.
    #[must_use]
    #[cold]
    pub fn new(code: u32, message: impl Into<Cow<'static, str>>) -> Self {
        Self(Box::new(Inner {
            code,
            message: message.into(),
            details: None,
            cause: None,
            is_from_application: false,
            is_undelivered: false,
        }))
    }

    /// Attaches machine-readable details. A value that can't be encoded as JSON is ignored.
    #[must_use]
    pub fn with_details(mut self, details: impl serde::Serialize) -> Self {
        self.0.details = crate::serializer::to_value(&details);
        // Frames and copies carry only the reason, so it determines the flag.
        self.0.is_undelivered |= self.code() == Self::UNAVAILABLE && self.has_reason(&ROOM_REASONS);
        self
    }

    /// Attaches the underlying cause. The server logs it, and the client never sees it.
    #[must_use]
    pub fn with_cause(mut self, cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        self.0.cause = Some(cause.into());
        self
    }

    /// Code 400: the request is invalid.
    #[must_use]
    pub fn bad_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::BAD_REQUEST, message)
    }

    /// Code 401: the session has not logged in.
    #[must_use]
    pub fn unauthenticated(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::UNAUTHENTICATED, message)
    }

    /// Code 403: the user isn't allowed to do this.
    #[must_use]
    pub fn forbidden(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::FORBIDDEN, message)
    }

    /// Code 404: the requested resource doesn't exist.
    #[must_use]
    pub fn not_found(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::NOT_FOUND, message)
    }

    /// The error for unknown routes. Internal routes return it too, so that clients can't discover them.
    pub(crate) fn unknown_route() -> Self {
        Self::not_found("no node serves this route")
    }

    /// Code 409: the request conflicts with the current state.
    #[must_use]
    pub fn conflict(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::CONFLICT, message)
    }

    /// Code 429: the session has exceeded a rate limit.
    #[must_use]
    pub fn rate_limited(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::RATE_LIMITED, message)
    }

    /// Code 500: a server error. The client sees the message, so keep internal details out of it.
    #[must_use]
    pub fn internal(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::INTERNAL, message)
    }

    /// Code 503: the service is currently unavailable.
    #[must_use]
    pub fn unavailable(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::UNAVAILABLE, message)
    }

    /// Code 504: the request timed out.
    #[must_use]
    pub fn timeout(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::TIMEOUT, message)
    }

    /// Code 529: a bounded queue is full.
    #[must_use]
    pub fn overloaded(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(Self::OVERLOADED, message)
    }

    /// Returns the error code.
    #[must_use]
    pub fn code(&self) -> u32 {
        self.0.code
    }

    /// Whether this is a server error (500 to 599). Lower codes are client errors, and higher ones are
    /// application-defined.
    pub(crate) fn is_fault(&self) -> bool {
        (500..600).contains(&self.code())
    }

    /// Returns the human-readable message.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the machine-readable details, if any.
    #[must_use]
    pub fn details(&self) -> Option<&serde_json::Value> {
        self.0.details.as_ref()
    }

    /// Returns the underlying cause, if any. It is never sent to the client.
    #[must_use]
    pub fn cause(&self) -> Option<&(dyn std::error::Error + Send + Sync + 'static)> {
        self.0.cause.as_deref()
    }

    /// Returns whether a call failed in your own code, on any node: its handler or `admit` function returned
    /// this error, or a hook failed while its room was opening. That includes a framework error that your
    /// code passed on with `?`.
    ///
    /// Check this before you retry a 503 or 504, because your handlers can return the same codes as a crash
    /// causes. `false` doesn't mean that the handler didn't run: it may have timed out, or its response may
    /// be lost. Rejections by layers and extractors are `false` too.
    ///
    /// When a room fails to open in a cluster, the caller infers this flag. An error from one of your
    /// services then counts as yours, unless its reason is `lost`, `no_host`, `moved`, `cut_off`,
    /// `not_loaded` or `parked`.
    ///
    /// Clients don't receive this flag, so `stay` also retries your own 503.
    ///
    /// ```
    /// use dunlin::{Error, Msg, Result, Rooms};
    ///
    /// async fn sponsor(rooms: Rooms, Msg(table): Msg<String>) -> Result<u32> {
    ///     let paid = rooms.room(table).call::<u32>("Table.pay", &5_u32).await;
    ///     match paid {
    ///         // The handler may have run, so don't report a rejection.
    ///         Err(error) if !error.is_from_application() => {
    ///             Err(Error::new(1002, "the payment is unconfirmed"))
    ///         }
    ///         result => result,
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn is_from_application(&self) -> bool {
        self.0.is_from_application
    }

    /// Attributes the error to the application if `condition` holds. It never clears the flag, so that a
    /// built-in service can pass on the application's error.
    pub(crate) fn blame_application_if(mut self, condition: bool) -> Self {
        self.0.is_from_application |= condition;
        self
    }

    /// Flags that the call may not have reached its handler's node.
    pub(crate) fn undelivered(mut self) -> Self {
        self.0.is_undelivered = true;
        self
    }

    pub(crate) fn is_undelivered(&self) -> bool {
        self.0.is_undelivered
    }

    pub(crate) fn has_reason(&self, reasons: &[&str]) -> bool {
        let reason = self.details().and_then(|details| details.get("reason")?.as_str());
        reason.is_some_and(|reason| reasons.contains(&reason))
    }

    /// Copies the error for another caller, without its cause.
    #[must_use]
    pub fn copied(&self) -> Self {
        let copy = Self::new(self.code(), self.message().to_owned())
            .blame_application_if(self.is_from_application());
        match self.details() {
            Some(details) => copy.with_details(details),
            None => copy,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (code {})", self.0.message, self.0.code)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Error")
            .field("code", &self.0.code)
            .field("message", &self.0.message)
            .field("details", &self.0.details)
            .field("cause", &self.0.cause)
            .finish()
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.cause.as_deref().map(|cause| cause as &(dyn std::error::Error + 'static))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_one_word_so_that_results_stay_small() {
        assert_eq!(size_of::<Error>(), size_of::<usize>());
        assert_eq!(size_of::<Result<()>>(), size_of::<usize>());
        assert_eq!(size_of::<Result<u64>>(), 2 * size_of::<usize>());
    }

    #[test]
    fn display_does_not_repeat_the_cause_and_the_chain_names_it_once() {
        let error = Error::internal("something failed").with_cause("the disk is on fire");
        assert_eq!(error.to_string(), "something failed (code 500)");
        assert_eq!(dunlin_files::chain(&error), "something failed (code 500): the disk is on fire");
    }
}
