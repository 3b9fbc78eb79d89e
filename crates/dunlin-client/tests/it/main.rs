//! Tests of the client with a server in the same process: over real sockets, and over pipes with paused time
//! where time matters.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test stops at the first thing that is not as it should be"
)]

mod channels;
mod checking;
mod closing;
mod connecting;
mod defaults;
mod faults;
mod logins;
mod player;
mod pushes;
mod reconnecting;
mod requests;
mod script;
mod scripts;
mod sent_away;
mod server;
mod staying;
mod users;
