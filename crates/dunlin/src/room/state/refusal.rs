//! Errors for rejected room calls. Clients tell them apart by `details.reason`.

use serde_json::json;

use super::openings::Exceeded;
use crate::error::Error;

#[cold]
fn refused(code: u32, message: impl Into<std::borrow::Cow<'static, str>>, reason: &str) -> Error {
    Error::new(code, message).with_details(json!({ "reason": reason }))
}

pub(crate) fn no_room() -> Error {
    refused(Error::NOT_FOUND, "no such room", "no_room")
}

/// Like [`no_room`], but for a finished room that still lingers.
pub(in crate::room) fn finished(key: &str) -> Error {
    no_room().with_details(json!({ "reason": "no_room", "finished": true, "room": key }))
}

pub(in crate::room) fn not_in_room() -> Error {
    refused(Error::CONFLICT, "enter a room first", "not_in_room")
}

pub(in crate::room) fn full() -> Error {
    refused(Error::CONFLICT, "the room is full", "full")
}

pub(in crate::room) fn too_many_opened(opens_max: usize) -> Error {
    let message = format!("a session may open at most {opens_max} rooms a minute");
    refused(Error::RATE_LIMITED, message, "rooms")
}

pub(in crate::room) fn opener_limited(exceeded: Exceeded) -> Error {
    let message = match exceeded {
        Exceeded::User { max } => format!("a user may open at most {max} rooms a minute"),
        Exceeded::Address => "this address has opened too many rooms in the last minute".to_owned(),
        Exceeded::Held => "this address has too many open rooms".to_owned(),
    };
    refused(Error::RATE_LIMITED, message, "rooms")
}

pub(in crate::room) fn too_many_misses() -> Error {
    refused(Error::RATE_LIMITED, "too many calls to a room that does not exist", "rooms")
}

pub(in crate::room) fn too_many_entered(rooms_max: usize) -> Error {
    let message = format!("a session may be in at most {rooms_max} rooms of this service");
    refused(Error::CONFLICT, message, "too_many_rooms")
}

pub(crate) fn no_host(message: &'static str) -> Error {
    refused(Error::UNAVAILABLE, message, "no_host")
}

pub(in crate::room) fn node_full() -> Error {
    refused(Error::OVERLOADED, "the server is full", "node_full")
}

/// Like [`node_full`], but for a saved room, which continues once a node has the memory for it.
pub(in crate::room) fn waits_in_store() -> Error {
    Error::overloaded("the room is saved, and continues when the server has space for it")
        .with_details(json!({ "reason": "node_full", "saved": true }))
}

pub(crate) fn lost() -> Error {
    refused(Error::UNAVAILABLE, "the room's host cannot be reached", "lost")
}

pub(crate) fn moved() -> Error {
    refused(Error::UNAVAILABLE, "the room has moved", "moved")
}

pub(in crate::room) fn not_loaded(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    refused(Error::UNAVAILABLE, "the room cannot be loaded from its store", "not_loaded").with_cause(cause)
}

pub(in crate::room) fn parked() -> Error {
    refused(
        Error::UNAVAILABLE,
        "the room kept failing, and is parked until an operator releases it",
        "parked",
    )
}

pub(in crate::room) fn cut_off() -> Error {
    refused(Error::UNAVAILABLE, "the room is paused until its node reaches the cluster again", "cut_off")
}

/// This is transient: the node that owns the user's logins may still decide in this session's favor.
pub(in crate::room) fn later_login() -> Error {
    refused(Error::UNAVAILABLE, "the user is in the room with a newer login", "later_login")
}

pub(in crate::room) fn own_room(service: &str) -> Error {
    let cause = format!("a room of `{service}` has called itself, which would deadlock: use `room.later`");
    refused(Error::INTERNAL, "internal error", "own_room").with_cause(cause)
}

/// Unlike [`revoked`], this is final: a retry would enter the room as the next user.
pub(in crate::room) fn logged_out() -> Error {
    refused(Error::CONFLICT, "the user logged out while entering the room", "logged_out")
}

pub(in crate::room) fn revoked() -> Error {
    refused(Error::UNAVAILABLE, "the user logged out during the permission check", "logged_out")
}
