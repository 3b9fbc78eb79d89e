//! The edge: client connections, from the socket to the handler and back.
//!
//! Each core has a *shard*: a thread with an event loop over a table of connections. Read from the inside out:
//!
//! - `agent/` is one connection as a state machine. Its inputs are bytes, finished calls and ticks; its outputs are
//!   bytes, calls and the end of the connection.
//! - `event_loop/` keeps the agents of a shard in a table and takes one bounded turn at a time. `net.rs` is the network
//!   as it sees it, `socket/` are real sockets, `memory.rs` pipes inside the process.
//! - `resume/` is the state machine of a session that outlives its connection.
//! - `shard.rs` is the only async code: it waits for work and takes turns. `pulse.rs` shows whether a shard is blocked.
//! - `pending.rs` has the handlers that are not ready at once, `inbox.rs` what other threads send to a shard, `output.rs` what an agent
//!   sends.
//!
//! Invariants: an idle connection has no buffer; every queue is bounded; a turn ends within its budgets.

mod agent;
mod clock;
mod drain_pace;
mod event_loop;
mod inbox;
mod key;
mod memory;
mod net;
mod output;
mod pending;
mod pulse;
mod resume;
mod shard;
mod socket;
mod wheel;

pub(crate) use agent::FloodLimit;
#[cfg(feature = "cluster")]
pub(crate) use agent::{MoveEvent, ResumeClaim};
pub(crate) use event_loop::EVENTS_MAX;
pub(crate) use inbox::Inbox;
#[cfg(feature = "cluster")]
pub(crate) use inbox::ShardMessage;
pub(crate) use key::SlotKey;
#[cfg(test)]
pub(crate) use memory::MemoryPipe;
pub(crate) use memory::{MemoryConnector, MemoryNet};
pub(crate) use output::Output;
#[cfg(feature = "cluster")]
pub(crate) use pending::RunResult;
pub(crate) use pending::run_until;
pub(crate) use pulse::Pulse;
pub(crate) use resume::{DetachedBytes, Secret, Token};
#[cfg(feature = "cluster")]
pub(crate) use resume::{Ending, MovedSession, Unconfirmed};
pub(crate) use shard::{Shard, ShardHandle};
pub(crate) use socket::{
    AcceptLimits, BoundListener, ConnectionLimiter, Proxies, ShardListeners, SocketNet, bind_shards,
    descriptors,
};
pub use socket::{Listen, ServerTls, TlsError, TlsFiles};
