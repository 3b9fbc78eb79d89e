//! Errors for rejected calls. Callers tell them apart by `details.reason`.

use std::borrow::Cow;

use dunlin::Error;
use serde_json::json;

use crate::store::StoreError;
use crate::token::Irrevocable;

const TOO_LARGE: u32 = 413;

fn rejected(code: u32, message: impl Into<Cow<'static, str>>, reason: &str) -> Error {
    Error::new(code, message).with_details(json!({ "reason": reason }))
}

pub(crate) fn is(error: &Error, reason: &str) -> bool {
    error.details().is_some_and(|details| details["reason"] == reason)
}

// The next four errors match those of the SQL functions, whose released migrations can't change.

pub(crate) fn bad_name() -> Error {
    Error::bad_request("the name of a channel is a namespace, a colon and a key, such as `chat:pond`")
}

pub(crate) fn bad_label(what: &str, len_max: usize) -> Error {
    Error::bad_request(format!("the {what} has 1 to {len_max} bytes, and no control characters"))
}

pub(crate) fn too_large(what: &str, len: usize, len_max: usize) -> Error {
    rejected(TOO_LARGE, format!("the {what} has {len} bytes, and may have {len_max}"), "too_large")
}

pub(crate) fn id_conflict() -> Error {
    rejected(Error::CONFLICT, "the channel already has a different item with this ID", "id_conflict")
}

pub(crate) fn no_namespace(namespace: &str) -> Error {
    rejected(Error::NOT_FOUND, format!("no node serves the channel namespace `{namespace}`"), "no_namespace")
}

pub(crate) fn no_user() -> Error {
    Error::unauthenticated("log in first")
}

pub(crate) fn removed() -> Error {
    rejected(Error::FORBIDDEN, "the user was removed from this channel", "removed")
}

pub(crate) fn no_separator() -> Error {
    let message = "the user was removed from only one channel, because a wildcard needs a separator, as in \
                   `org:acme/*`; set literal_removals if the `*` is part of the name";
    rejected(Error::BAD_REQUEST, message, "no_separator")
}

pub(crate) fn irrevocable(cause: &Irrevocable) -> Error {
    rejected(Error::FORBIDDEN, cause.to_string(), "irrevocable_token")
}

pub(crate) fn not_subscribed() -> Error {
    rejected(Error::CONFLICT, "subscribe to the channel first", "not_in_room")
}

pub(crate) fn no_presence() -> Error {
    rejected(Error::CONFLICT, "presence is not enabled for this channel's namespace", "no_presence")
}

pub(crate) fn no_store(cause: impl Into<StoreError>) -> Error {
    rejected(Error::UNAVAILABLE, "channel store unavailable", "no_store").with_cause(cause)
}

pub(crate) fn not_saved() -> Error {
    no_store("the channel cannot be saved")
}

/// Copies an error for another caller, without its cause.
pub(crate) fn copy_of(error: &Error) -> Error {
    let copy = Error::new(error.code(), error.message().to_owned());
    match error.details() {
        Some(details) => copy.with_details(details.clone()),
        None => copy,
    }
}

pub(crate) fn locked(cause: StoreError) -> Error {
    rejected(Error::UNAVAILABLE, "the channel is locked by a database transaction", "no_store")
        .with_cause(cause)
}

pub(crate) fn unknown_position() -> Error {
    rejected(
        Error::CONFLICT,
        "the items after this position are not in the channel's history",
        "unknown_position",
    )
}

/// A transient failure that the caller should retry.
pub(crate) fn again(message: &'static str) -> Error {
    rejected(Error::UNAVAILABLE, message, "again")
}

pub(crate) fn unconfirmed(what: &str, cause: &str) -> Error {
    rejected(Error::UNAVAILABLE, format!("cannot confirm the {what}, because {cause}; try again"), "again")
}

pub(crate) fn internal(cause: impl Into<StoreError>) -> Error {
    Error::internal("internal error").with_cause(cause)
}
