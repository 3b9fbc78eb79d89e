//! Tests of the public API: over pipes in memory with paused time where possible,
//! and over real sockets in `sockets.rs`. The tests for each behaviour of Go are listed in
//! `docs/behaviours.md`.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test stops at the first thing that is not as it should be"
)]

mod bodies;
mod secure;
mod servers;
mod support;

mod cancel;
mod client_conn;
mod deaths;
mod dialing;
mod drain;
mod early;
mod expect;
mod goodbyes;
mod http2;
mod layers;
mod leaks;
mod lengths;
mod limits;
mod malformed;
mod proxy;
mod queue;
mod replacement;
mod retry;
mod reuse;
mod sockets;
mod streams;
mod timeouts;
mod tls;
mod tracing;
