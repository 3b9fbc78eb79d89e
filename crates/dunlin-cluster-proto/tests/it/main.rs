//! Seeded simulations of the cluster's protocols, with nodes, a network and a registry.
//!
//! `cargo test` runs a few seeds of each. The slow tests run many, and need an optimized build:
//! `cargo test --profile sim --package dunlin-cluster-proto --test it -- --ignored`.

#![expect(clippy::unwrap_used, clippy::panic, reason = "tests may panic")]

mod handover;
mod keys;
mod logins;
mod network;
mod registry;
mod rooms;

use std::fmt::Debug;

/// An error message for a violated invariant.
type Verdict<T = ()> = Result<T, String>;

/// Runs simulations with an injected fault until one fails. There is no timeout, since a slow machine would
/// hit it.
fn must_find(fault: impl Debug, fails: impl Fn(u64) -> bool) {
    let found = (0..1_000).find(|seed| fails(*seed));
    assert!(found.is_some(), "{fault:?} was not found");
}
