//! Matchmaking through its public interface, on clusters with paused time.

#![expect(clippy::unwrap_used, reason = "a failed test panics")]

mod mistakes;
mod queue;
mod seats;
mod stored;
mod support;
