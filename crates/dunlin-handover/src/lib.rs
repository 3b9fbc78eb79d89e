//! Decides the move of a session whose client returns to another gate than before.
//!
//! The **new gate** claims the session. The **old gate** freezes it and sends its state. The new gate installs it and confirms that; then the old gate
//! forwards what it still gets for the session. When the calls that began there have ended, the new gate informs the other nodes
//! that know the session, and starts further calls when they have confirmed the move.
//!
//! `docs/design/008-moving-sessions.md` has the diagram, the states and the terms.
//!
//! Each claim gets the next **epoch**. Of two copies of a session the one with the smaller epoch is stale, so the later connection of a client wins.
//!
//! This crate has only state machines, without IO, clock or randomness: [`Residence`] is a session at one gate, [`KnownGate`] is its gate as another node
//! knows it, and [`Search`] is the way of a claim from gate to gate.
//! `replica.rs` merges a session's state, and `limits.rs` has every time and bound.
//!
//! Invariants: at most one gate serves a session, unless gates cannot reach each other; a gate that has given a session away never serves that epoch again.

pub mod event;
mod known_gate;
pub mod limits;
#[doc(hidden)] // Hidden because it is internal to dunlin, and can change.
pub mod replica;
mod residence;
mod search;

pub use known_gate::KnownGate;
pub use residence::{ClaimDecision, Installation, Reclaim, Residence, Revocation};
pub use search::Search;

/// Time since the start of the node's process.
pub type Time = std::time::Duration;

/// Number of a session's move from gate to gate. It grows with each claim.
pub type Epoch = u64;
