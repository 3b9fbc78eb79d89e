//! Public API tests. They use in-memory pipes and paused time where possible; `sockets.rs` uses real sockets.
//! `docs/behaviours.md` maps each Go behavior to its tests.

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
mod userinfo;
mod zero;
