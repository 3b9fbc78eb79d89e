//! Decisions without IO, clock or randomness.
//!
//! - `core/dispatch.rs`: which node a call goes to.
//! - `core/queue.rs`: the bounded queue of frames for a link.
//! - `core/batching.rs`: how long frames wait for others.
//! - `core/replay.rs`: the frames that the next link sends again.
//! - `core/liveness.rs`: how long a link may be silent.
//! - `core/verdict.rs`: when a fault counts as the node's own.

mod batching;
mod dispatch;
mod liveness;
mod queue;
mod replay;
mod verdict;

pub(crate) use self::batching::Batching;
pub use self::dispatch::{Candidate, Policy, choose};
pub(crate) use self::liveness::Liveness;
pub(crate) use self::queue::{FrameQueue, QueueError};
pub(crate) use self::replay::{Backlog, Receipt};
pub(crate) use self::verdict::Verdict;
