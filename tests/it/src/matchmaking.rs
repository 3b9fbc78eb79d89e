//! Matchmaking through its public interface, on clusters with paused time.

mod crowds;
mod exclusive;
mod failing;
mod full;
mod mistakes;
mod openings;
mod parties;
mod queue;
mod retries;
mod seats;
mod serializers;
mod stored;
mod support;
mod users;
