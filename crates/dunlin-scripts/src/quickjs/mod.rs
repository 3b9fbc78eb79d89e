//! The engine that needs no installation: one QuickJS runtime per room.
//!
//! `sources` and `strip` read a script, and `unsupported` finds what it needs Node for. `engine` runs it,
//! `bindings`, `fetch` and `random` serve its calls, and `parts` and `encode` read its synchronized parts.

mod bindings;
pub(crate) mod encode;
pub(crate) mod engine;
pub(crate) mod fetch;
pub(crate) mod parts;
mod precision;
mod random;
pub(crate) mod sources;
pub(crate) mod strip;
pub(crate) mod unsupported;
