//! Session handover: moves a session when its client reconnects to a different gate.
//!
//! The **new gate** claims the session, and the **old gate** freezes it and sends its state. Once the new
//! gate confirms that it has installed the session, the old gate forwards anything else it receives for it.
//! When the old gate's calls have finished, the new gate informs the other nodes that know the session, and
//! resumes calls once they confirm the move.
//!
//! See `docs/design/008-moving-sessions.md` for the diagram, states and terminology.
//!
//! Each claim gets the next **epoch**. If a session has two copies, the one with the lower epoch is stale, so
//! a client's newer connection wins.
//!
//! [`Residence`] is a session at one gate, [`KnownGate`] is another node's view of its gate, and [`Search`]
//! follows a claim from gate to gate. [`replica`] merges session state, and `handover/frame.rs` defines the
//! messages.
//!
//! Invariants: at most one gate serves a session, unless gates can't reach each other; a gate that has handed
//! a session over never serves that epoch again.

pub mod event;
#[cfg(feature = "frames")]
pub(crate) mod frame;
mod known_gate;
pub mod limits;
pub mod replica;
mod residence;
mod search;

pub use known_gate::KnownGate;
pub use residence::{ClaimDecision, Reclaim, Residence, Revocation};
pub use search::Search;

/// Numbers a session's moves between gates. Increases with each claim.
pub type Epoch = u64;
