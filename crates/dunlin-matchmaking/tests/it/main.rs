//! Matchmaking through its public interface, on clusters with paused time.

mod mistakes;
mod queue;
mod seats;
mod support;
