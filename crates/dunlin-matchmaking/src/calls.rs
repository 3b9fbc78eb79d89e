//! What the matchmaker and queues need to call the rooms of a game, and to name mistakes in its setup.

use dunlin::{Error, Result};

use crate::limits::CALL_TIME;

/// A key for a new room: unique, but no secret. A route with `create` would open all rooms on this node.
pub(crate) fn new_key() -> String {
    format!("{:032x}", fastrand::u128(..))
}

/// The service of a route.
pub(crate) fn service_of(route: &str) -> &str {
    route.rsplit_once('.').map_or(route, |(service, _)| service)
}

/// Runs a call to a game's room within [`CALL_TIME`].
pub(crate) async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    let outcome = tokio::time::timeout(CALL_TIME, call).await;
    outcome.map_err(|late| Error::timeout("the room of the game does not answer").with_cause(late))?
}

/// A mistake in the application. Its cause is for the log.
pub(crate) fn mistake(cause: String) -> Error {
    Error::internal("internal error").with_cause(cause)
}

/// The `details.reason` of an error.
pub(crate) fn reason(error: &Error) -> Option<&str> {
    error.details()?.get("reason")?.as_str()
}

/// Whether no node has the route. A handler's own errors can have the same code.
pub(crate) fn is_unknown_route(error: &Error) -> bool {
    error.code() == Error::NOT_FOUND && error.message() == "no node serves this route"
}

/// Names the mistake, if one has caused this error of a route that should open a room.
pub(crate) fn explain_opening(route: &str, error: Error) -> Error {
    let remedy = if is_unknown_route(&error) {
        "check its spelling, and add its service with `App::rooms`"
    } else if reason(&error) == Some("no_room") {
        "mark it as `#[request(internal, open)]`"
    } else if error.code() == Error::BAD_REQUEST && error.message().starts_with("the payload cannot be read")
    {
        "name the route that takes the wish, or the `LineupCall` with the queue's type"
    } else {
        return error;
    };
    mistake(format!("cannot open a room with `{route}`: {}; {remedy}", error.message()))
}
