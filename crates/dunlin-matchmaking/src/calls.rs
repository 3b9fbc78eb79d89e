//! Helpers for calling the game's rooms, and for turning setup mistakes into errors that explain the fix.

use dunlin::{Error, Result};

use crate::limits::CALL_TIME;

/// Generates a unique (not secret) room key. A `create` route would open every room on this node instead.
pub(crate) fn new_key() -> String {
    format!("{:032x}", fastrand::u128(..))
}

pub(crate) fn service_of(route: &str) -> &str {
    route.rsplit_once('.').map_or(route, |(service, _)| service)
}

/// Calls one of the game's rooms with the timeout [`CALL_TIME`].
pub(crate) async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    let outcome = tokio::time::timeout(CALL_TIME, call).await;
    outcome.map_err(|late| Error::timeout("the game room is not responding").with_cause(late))?
}

/// An error for an application bug. The client sees only code 500, and the cause goes to the log.
pub(crate) fn mistake(cause: String) -> Error {
    Error::internal("internal error").with_cause(cause)
}

pub(crate) fn reason(error: &Error) -> Option<&str> {
    error.details()?.get("reason")?.as_str()
}

/// Whether a retry may succeed once the cluster has replaced a node.
pub(crate) fn is_transient(error: &Error) -> bool {
    // A room that is still opening would run twice, and parking lasts for minutes.
    matches!(error.code(), Error::UNAVAILABLE | Error::TIMEOUT)
        && !error.is_from_application()
        && !matches!(reason(error), Some("opening" | "parked"))
}

/// Whether no node has space for a room. A check on a match that is gone fails this way too, because its
/// route would open an empty room.
pub(crate) fn is_node_full(error: &Error) -> bool {
    reason(error) == Some("node_full")
}

/// Whether no node serves the route. Checks the message too, because handlers can also return 404.
pub(crate) fn is_unknown_route(error: &Error) -> bool {
    error.code() == Error::NOT_FOUND && error.message() == "no node serves this route"
}

/// Adds the fix to an error from a room-opening route, if a setup mistake caused it.
pub(crate) fn explain_opening(route: &str, error: Error) -> Error {
    let remedy = if is_unknown_route(&error) {
        "check its spelling, and add its service with `App::rooms`"
    } else if reason(&error) == Some("no_room") {
        "mark it as `#[request(internal, open)]`"
    } else if error.code() == Error::BAD_REQUEST && error.message().starts_with("the payload cannot be read")
    {
        "use the route that takes the wish (filter), or the `LineupCall` with the queue's type"
    } else {
        return error;
    };
    mistake(format!("cannot open a room with `{route}`: {}; {remedy}", error.message()))
}
