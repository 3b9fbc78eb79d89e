//! Tests of the program `dunlin` as a process.

#![expect(clippy::unwrap_used, reason = "a failed test panics")]

mod applications;
mod bench;
mod health;
mod messages;
mod project;
mod secrets;
mod secure;
mod signals;
mod source;

/// The programs of new projects, so that they are compiled and tested here as well.
#[expect(dead_code, reason = "only projects run the program of the template")]
#[path = "../../templates/chat/src/main.rs"]
mod chat;
#[expect(dead_code, reason = "only projects run the program of the template")]
#[path = "../../templates/game/src/main.rs"]
mod game;
