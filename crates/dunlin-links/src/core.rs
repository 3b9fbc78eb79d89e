//! Pure logic, with no IO, clock or randomness.
//!
//! - `core/dispatch.rs`: which node a call goes to.
//! - `core/queue.rs`: the bounded queue of frames for a link.
//! - `core/batching.rs`: how long frames are delayed for batching.
//! - `core/replay.rs`: the frames that the next connection resends.
//! - `core/liveness.rs`: how long a connection may be silent. `core/peer_state.rs`: the state of a link.
//! - `core/contacts.rs`: which nodes are alive. `core/lease.rs`: whether the others treat this one as a
//!   member. `core/isolation.rs`: when it gives up on them.
//! - `core/roster.rs`: what a missing record means. `core/verdict.rs`: when a fault counts as the node's own.
//! - `core/incompatible.rs`: who stops if nodes with different cluster protocols meet.

mod batching;
mod contacts;
mod dispatch;
mod incompatible;
mod isolation;
mod lease;
mod liveness;
mod peer_state;
mod queue;
mod replay;
mod roster;
mod verdict;

pub(crate) use self::batching::Batching;
pub(crate) use self::contacts::{Contacts, DialFailure, Life, Listing, Sign};
pub use self::dispatch::{Candidate, Policy, choose, sort_for_key};
pub(crate) use self::incompatible::IncompatibleNodes;
pub use self::isolation::IsolationRule;
pub use self::lease::Lease;
pub(crate) use self::liveness::{Liveness, until_fallback_ping, until_next_ping};
pub(crate) use self::peer_state::{LinkState, PeerState};
pub(crate) use self::queue::{FrameQueue, QueueError};
pub(crate) use self::replay::{Backlog, Receipt, Replay};
pub(crate) use self::roster::{Evidence, Roster};
pub(crate) use self::verdict::Verdict;
