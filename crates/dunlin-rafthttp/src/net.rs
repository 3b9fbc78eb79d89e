//! The sockets, tasks and timers that drive [`core`](crate::core).
//!
//! - `serve.rs` accepts peer connections, and `server.rs` handles their requests.
//! - `outgoing.rs` is the response body of a stream, from which a peer reads its messages.
//! - `reader.rs` reads a peer's stream, `pipeline.rs` posts individual messages, and `snapshot.rs` sends and
//!   receives snapshots with their databases.
//! - `probing.rs` sends probes to the peers, and `describe.rs` asks a member for its description.
//! - `link.rs` holds the state that a peer's tasks share, and `inbox.rs` queues its messages for Raft.
//! - `headers.rs` builds request and response headers, and interprets those from peers.
//! - `tls.rs` authenticates peers by certificate.
//! - `metrics.rs` counts traffic for each peer.

pub(crate) mod describe;
pub(crate) mod headers;
pub(crate) mod inbox;
pub(crate) mod link;
pub(crate) mod metrics;
pub(crate) mod outgoing;
pub(crate) mod pipeline;
pub(crate) mod probing;
pub(crate) mod reader;
pub(crate) mod serve;
pub(crate) mod server;
pub(crate) mod snapshot;
pub(crate) mod tls;
