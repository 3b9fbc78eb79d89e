//! Handler return types, and their conversion into responses.

use super::call::{Call, CallKind, Reply};
use super::parts::Needs;
use super::payload::IntoReply;
use crate::error::{Error, Result};

/// A request handler's return type. It must be a `Result`, so that you can't forget to respond.
#[diagnostic::on_unimplemented(
    message = "a request must return `Result<T>`, where `T: serde::Serialize`, not `{Self}`",
    label = "not a response",
    note = "the client waits for exactly one response: a value (`Ok`) or an error (`Err`); return `Ok(())` for an empty one"
)]
pub trait RequestOutput: Send + 'static {
    /// Converts the handler's output into the response.
    ///
    /// # Errors
    ///
    /// Returns the handler's error, or code 500 if its value can't be serialized.
    fn finish(self, call: &Call) -> Result<Reply>;

    /// Declares the response's requirements, which are checked when the application is built.
    fn needs(needs: &mut Needs) {
        let _ = needs;
    }
}

/// The return type of a notification handler, hook or tick: `()` or `Result<()>`.
#[diagnostic::on_unimplemented(
    message = "a notify, hook or tick must return nothing or `Result<()>`, not `{Self}`",
    label = "this value would be dropped",
    note = "to respond to the client, make it a request; to send it something later, push an event"
)]
pub trait NotifyOutput: Send + 'static {
    /// Converts the output into a `Result` for logs and layers.
    ///
    /// # Errors
    ///
    /// Returns the handler's error.
    fn outcome(self) -> Result<()>;
}

impl<T, E> RequestOutput for Result<T, E>
where
    T: IntoReply + Send + 'static,
    E: Into<Error> + Send + 'static,
{
    fn finish(self, call: &Call) -> Result<Reply> {
        let reply = match self {
            Ok(value) if call.entry().is_internal() => value.into_internal_reply(call.serializer()),
            Ok(value) => value.into_reply(call.serializer()),
            Err(error) => return Err(handler_error(call, error.into())),
        };
        reply.map_err(|error| logged(call, error))
    }

    fn needs(needs: &mut Needs) {
        T::needs(needs);
    }
}

impl NotifyOutput for () {
    fn outcome(self) -> Result<()> {
        Ok(())
    }
}

impl<E: Into<Error> + Send + 'static> NotifyOutput for Result<(), E> {
    fn outcome(self) -> Result<()> {
        self.map_err(Into::into)
    }
}

/// Finishes a call to a notification handler. If it was sent as a request, the response is an empty value.
///
/// # Errors
///
/// Returns the handler's error.
pub fn finish_notify<R: NotifyOutput>(output: R, call: &Call) -> Result<Reply> {
    output.outcome().map_err(|error| handler_error(call, error))?;
    match call.kind() {
        CallKind::Notify => Ok(Reply::empty()),
        CallKind::Request => ().into_reply(call.serializer()),
    }
}

/// Records who returned a handler's error, and logs its cause.
pub(crate) fn handler_error(call: &Call, error: Error) -> Error {
    logged(call, error).blame_application_if(is_application_name(call.route()))
}

/// Whether the application defines this service or route. Built-in services and methods start with `$`.
pub(crate) fn is_application_name(name: &str) -> bool {
    !name.split('.').any(|part| part.starts_with('$'))
}

/// Logs the error if it has a cause, because the client never sees that.
fn logged(call: &Call, error: Error) -> Error {
    if error.cause().is_some() {
        call.session().app().call_log.failed_handler(call.route(), &error, call.session());
    }
    error
}
