//! A group of registry members in one loop: everything follows from a seed, with all kinds of faults.
//!
//! The members are the shipped state machines (`Driver`, `Log`, `Store`, `LeaseClock`, and `admit` in front of them). The shipped code around them with
//! threads and sockets is replaced by events in a queue with random delays. There are no threads, no runtime and no clock, so a seed always gives the same
//! run.
//!
//! - `plan.rs`: the random parameters. `environment.rs`: time, queue, network. `world.rs`: the loop, the faults and the final checks.
//! - `member.rs`, `writer.rs`, `snapshots.rs`, `core.rs`, `disk.rs`: a member. `core.rs` has the planted bugs of a Raft core.
//! - `machine.rs`: its state machine, which is the registry's or a program's own.
//! - `client.rs`, `watcher.rs`: the clients. `checker.rs`, `history.rs`: the invariants.
//! - `registers.rs`: checks the histories of clients of real members.
//! - `bug.rs`, `catalogue.rs`: the planted bugs, and the search for them.

mod bug;
mod catalogue;
mod checker;
mod client;
mod core;
mod directory;
mod disk;
mod environment;
mod history;
mod machine;
mod member;
mod plan;
mod registers;
mod snapshots;
mod watcher;
mod world;
mod writer;

pub use bug::Bug;
pub use catalogue::{Found, find};
pub use machine::Subject;
pub use registers::{CheckedHistory, check_registers};
pub use world::{Disks, Hang, Keep, Report, run, run_hang};
