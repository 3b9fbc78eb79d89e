//! Errors for rejected room calls. Clients tell them apart by `details.reason`.

use serde_json::json;

use super::openings::Exceeded;
use crate::error::Error;

#[cold]
fn rejected(code: u32, message: impl Into<std::borrow::Cow<'static, str>>, reason: &str) -> Error {
    Error::new(code, message).with_details(json!({ "reason": reason }))
}

pub(crate) fn no_room() -> Error {
    rejected(Error::NOT_FOUND, "no such room", "no_room")
}

/// Like [`no_room`], but for a finished room that still lingers.
pub(in crate::room) fn finished(key: &str) -> Error {
    no_room().with_details(json!({ "reason": "no_room", "finished": true, "room": key }))
}

pub(in crate::room) fn not_in_room() -> Error {
    rejected(Error::CONFLICT, "enter a room first", "not_in_room")
}

pub(in crate::room) fn full() -> Error {
    rejected(Error::CONFLICT, "the room is full", "full")
}

pub(in crate::room) fn deserted() -> Error {
    rejected(Error::CONFLICT, "all of the room's players are offline", "deserted")
}

pub(in crate::room) fn too_many_opened(opens_max: usize) -> Error {
    let message = format!("a session may open at most {opens_max} rooms a minute");
    rejected(Error::RATE_LIMITED, message, "rooms")
}

pub(in crate::room) fn opener_limited(exceeded: Exceeded) -> Error {
    let message = match exceeded {
        Exceeded::User { max } => format!("a user may open at most {max} rooms a minute"),
        Exceeded::Address => "this address has opened too many rooms in the last minute".to_owned(),
        Exceeded::Held => "this address has too many open rooms".to_owned(),
    };
    rejected(Error::RATE_LIMITED, message, "rooms")
}

pub(in crate::room) fn too_many_misses() -> Error {
    rejected(Error::RATE_LIMITED, "too many calls to a room that does not exist", "rooms")
}

pub(in crate::room) fn too_many_entered(rooms_max: usize) -> Error {
    let message = format!("a session may be in at most {rooms_max} rooms of this service");
    rejected(Error::CONFLICT, message, "too_many_rooms")
}

pub(crate) fn no_host(message: &'static str) -> Error {
    rejected(Error::UNAVAILABLE, message, "no_host")
}

pub(in crate::room) fn node_full() -> Error {
    rejected(Error::OVERLOADED, "the server is full", "node_full")
}

/// Like [`node_full`], but for a saved room, which continues once a node has the memory for it.
pub(in crate::room) fn waits_in_store() -> Error {
    Error::overloaded("the room is saved, and continues when the server has space for it")
        .with_details(json!({ "reason": "node_full", "saved": true }))
}

pub(crate) fn lost() -> Error {
    rejected(Error::UNAVAILABLE, "the room's host cannot be reached", "lost")
}

pub(crate) fn moved() -> Error {
    rejected(Error::UNAVAILABLE, "the room has moved", "moved")
}

pub(in crate::room) fn not_loaded(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    rejected(Error::UNAVAILABLE, "the room cannot be loaded from its store", "not_loaded").with_cause(cause)
}

/// Like [`not_loaded`], but the store works, and this release can't read the room.
pub(in crate::room) fn unreadable(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    not_loaded(cause).with_details(json!({ "reason": "not_loaded", "unreadable": true }))
}

/// Whether the error is [`parked`] or [`unreadable`], on any node.
pub(in crate::room) fn needs_operator(error: &Error) -> bool {
    error.has_reason(&["parked"]) || error.details().is_some_and(|details| details["unreadable"] == true)
}

/// Like [`not_loaded`], but the store has failed to read or write the list of the user's rooms.
pub(in crate::room) fn not_listed(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    rejected(Error::UNAVAILABLE, "the store cannot record the user's seat", "not_loaded").with_cause(cause)
}

pub(in crate::room) fn previous_room() -> Error {
    let message = "the user's previous room cannot open, and has not confirmed the leave";
    rejected(Error::UNAVAILABLE, message, "previous_room")
}

pub(in crate::room) fn parked() -> Error {
    rejected(
        Error::UNAVAILABLE,
        "the room kept failing, and is parked until an operator releases it",
        "parked",
    )
}

pub(in crate::room) fn cut_off() -> Error {
    rejected(Error::UNAVAILABLE, "the room is paused until its node reaches the cluster again", "cut_off")
}

/// This is transient: the node that owns the user's logins may still decide in this session's favor.
pub(in crate::room) fn later_login() -> Error {
    rejected(Error::UNAVAILABLE, "the user is in the room with a newer login", "later_login")
}

pub(in crate::room) fn own_room(service: &str) -> Error {
    let cause = format!("a room of `{service}` has called itself, which would deadlock: use `room.later`");
    rejected(Error::INTERNAL, "internal error", "own_room").with_cause(cause)
}

/// Unlike [`revoked`], this is final: a retry would enter the room as the next user.
pub(in crate::room) fn logged_out() -> Error {
    rejected(Error::CONFLICT, "the user logged out while entering the room", "logged_out")
}

pub(in crate::room) fn revoked() -> Error {
    rejected(Error::UNAVAILABLE, "the user logged out during the permission check", "logged_out")
}
