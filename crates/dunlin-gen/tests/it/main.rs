//! Tests of both generators with documents that dunlin did not write.

#![expect(clippy::unwrap_used, reason = "a failed test panics")]

mod chains;
mod hostile;
mod libraries;
mod nullable;
mod stored;
