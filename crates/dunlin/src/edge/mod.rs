//! The edge: client connections, from the socket to the handler and back.
//!
//! Each core runs a *shard*: a thread with an event loop over a table of connections. Read from the inside
//! out:
//!
//! - `agent/` is one connection as a state machine. It consumes bytes, call outcomes and ticks, and produces
//!   bytes, calls and the decision to close.
//! - `event_loop/` owns a shard's agents and serves them one bounded turn at a time. `net.rs` defines its
//!   network interface, which `socket/` implements with real sockets and `memory.rs` with in-process pipes.
//! - `resume/` is the state machine for sessions that outlive their connections.
//! - `shard.rs` is the async loop that waits for work and takes turns. `pulse.rs` detects blocked shards,
//!   and `pacing.rs` lets busy ones wake less often.
//! - `pending.rs` polls handlers that aren't ready at once, `inbox.rs` receives messages from other threads,
//!   and `output.rs` buffers what an agent sends. `cluster.rs` is the interface to other gates.
//! - `loan.rs` lends a connection to a mounted web app, which serves it on another thread.
//! - `context.rs` holds what all shards share: static files (`page.rs`), the handshake's response
//!   (`welcome.rs`), and the counts of clients (`api_versions.rs` and `adapter_clients.rs`).
//!
//! Invariants: an idle connection owns no buffer; every queue is bounded; a turn stays within its budgets.

mod adapter_clients;
mod agent;
mod api_versions;
mod clock;
mod cluster;
mod context;
mod drain_pace;
mod event_loop;
mod inbox;
mod key;
mod loan;
mod memory;
mod net;
mod output;
mod pacing;
mod page;
mod pending;
mod pulse;
mod resume;
mod shard;
mod socket;
mod welcome;
mod wheel;

pub(crate) use adapter_clients::AdapterClients;
pub(crate) use agent::{FloodLimit, MoveEvent, ResumeClaim};
pub(crate) use api_versions::ApiVersions;
pub(crate) use cluster::{
    Arrival, ArrivalOrigin, ClaimDecision, ClaimOutcome, ClaimReply, ClaimResponse, Departure, GateClaim,
    GateCluster, MovedCall, SessionGate, WaitingCalls,
};
pub(crate) use context::EdgeContext;
pub(crate) use event_loop::EVENTS_MAX;
pub(crate) use inbox::{Inbox, ShardMessage};
pub(crate) use key::SlotKey;
pub(crate) use loan::Borrower;
pub use loan::{LentConnection, LentRequest, LoanRecall, NextInput};
#[cfg(test)]
pub(crate) use memory::MemoryPipe;
pub(crate) use memory::{MemoryConnector, MemoryNet};
pub(crate) use output::Output;
pub(crate) use pacing::Pacer;
pub use page::ContentEncoding;
pub(crate) use page::Pages;
pub(crate) use pending::{RunResult, run_until};
pub(crate) use pulse::Pulse;
pub(crate) use resume::{DetachedBytes, Ending, MovedSession, Secret, Token, Unconfirmed};
pub(crate) use shard::{Shard, ShardHandle};
pub(crate) use socket::{
    AcceptLimits, BoundListener, ConnectionLimiter, PageLimiter, Proxies, ShardListeners, SocketNet,
    bind_shards, descriptors,
};
pub use socket::{Listen, ServerTls, TlsError, TlsFiles};
pub(crate) use welcome::{DictionaryFields, Wanted};
