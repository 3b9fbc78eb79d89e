//! What only holds on Node. These tests need `DUNLIN_TEST_NODE`. `tests/js/process.test.js` has those that
//! need the `dunlin` command.

mod containment;
pub(crate) mod failures;
mod grid;
mod jobs;
mod projects;

/// A member that blocks the Node process, so that the node gets ahead of it.
const STALL: &str = "stall(ms) { Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms) }";
