//! The examples, with the tests that each has in its own folder.

#![expect(dead_code, reason = "no test runs an example's `main`")]

#[path = "../../../examples/beside-axum/src/main.rs"]
mod beside_axum;
#[path = "../../../examples/chat/src/main.rs"]
mod chat;
#[path = "../../../examples/desks/src/main.rs"]
mod desks;
#[path = "../../../examples/duel/src/main.rs"]
mod duel;
#[path = "../../../examples/ledger/src/main.rs"]
mod ledger;
#[path = "../../../examples/queue/src/main.rs"]
mod queue;
#[path = "../../../examples/raftkv/src/main.rs"]
mod raftkv;
#[path = "../../../examples/shared-room/src/main.rs"]
mod shared_room;
#[path = "../../../examples/tables/src/main.rs"]
mod tables;
#[path = "../../../examples/turns/src/main.rs"]
mod turns;
