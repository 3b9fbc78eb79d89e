//! Tests that run the `dunlin` binary as a process.

#![expect(clippy::unwrap_used, reason = "a failed test panics")]

mod applications;
mod bench;
mod health;
mod messages;
mod project;
mod rooms;
mod secrets;
mod secure;
mod signals;
mod source;
mod stored;

/// The game template, so that it is compiled and tested here as well. The chat template is `examples/chat`.
#[expect(dead_code, reason = "only projects run the program of the template")]
#[path = "../../templates/game/src/main.rs"]
mod game;
