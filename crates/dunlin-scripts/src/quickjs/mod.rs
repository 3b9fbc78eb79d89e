//! The engine that needs no installation: one QuickJS runtime per room.
//!
//! `sources` reads a script, `strip` and `compiler` turn it into `bytecode`, and `unsupported` finds what it
//! needs Node for. `engine` runs it, `bindings`, `fetch`, `json` and `random` serve its calls, and `parts`
//! and `encode` read its synchronized parts.

mod bindings;
mod bytecode;
mod compiler;
pub(crate) mod encode;
pub(crate) mod engine;
pub(crate) mod fetch;
mod json;
pub(crate) mod parts;
mod precision;
mod random;
pub(crate) mod sources;
pub(crate) mod strip;
pub(crate) mod unsupported;
