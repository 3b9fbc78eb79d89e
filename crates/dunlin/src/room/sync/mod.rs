//! State synchronization. In each *round*, a room serializes its *parts* (its `#[synced]` methods) and sends
//! each member a patch against that member's *bases*, the values that it last received. A member without
//! bases receives a snapshot.
//!
//! - `rounds.rs` decides who receives a push and when, `window.rs` does per-member flow control, and
//!   `pushes.rs` encodes a round's pushes. They are state machines without IO, clock or randomness.
//! - `part.rs` calls the application's methods, once per key.
//! - `syncer.rs` drives all of these in the room's task, and `failure_log.rs` logs the parts that fail.
//!
//! [`dunlin_wire::sync`] defines the wire format.

mod failure_log;
mod part;
mod pushes;
mod rounds;
mod small_map;
mod syncer;
#[cfg(test)]
mod tests;
mod window;

pub(super) use part::Methods;
pub use part::{EncodeFn, PartKey, PartValue, VersionFn, encode_value, hash_version};
pub(super) use syncer::{SyncSpec, Syncer};
