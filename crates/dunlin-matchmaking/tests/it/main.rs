//! Matchmaking through its public interface, on clusters with paused time.

mod queue;
mod seats;
mod support;
