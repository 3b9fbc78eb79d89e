//! What the protocol adapters for Server-Sent Events and Pusher share.
//!
//! A protocol adapter is a state machine driven by a connection's agent. It acts as a channel client, as
//! described in `docs/protocol/channels.md`.
//!
//! - `feed.rs`: one subscription, which recovers from its position. `pushes.rs`: messages from channels.
//! - `http.rs`: headers and responses.

pub(crate) mod feed;
pub(crate) mod http;
pub(crate) mod pushes;
