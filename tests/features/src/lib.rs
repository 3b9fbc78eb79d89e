//! Has no code: its manifest enables the features that `cargo test --workspace` adds to the CLI's libraries.
//!
//! Cargo compiles a library again for each set of features, and with it every crate above. As a default
//! member of the workspace, and through the CLI's feature `quick-start`, this crate gives the demo, the debug
//! install and the tests the same set. `.ci/one-build quick-start` lists any difference.
//!
//! Production builds select their package with `--package` or `cargo install`, and get none of these
//! features.

// Without these, Cargo warns of unused dependencies.
use {dunlin_node as _, regex as _};
