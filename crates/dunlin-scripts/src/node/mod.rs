//! The engine that runs all rooms in one Node process. `js/node` is the code in that process.
//!
//! From the bottom up: `wire` and `cells` define the bytes. `launch` starts a process with `command`, `mark`
//! finds its descendants, and `relay` copies its output. `process` and `outbox` exchange jobs and frames
//! with it, `keeper` watches it, and `supervisor` replaces it. `leak` decides when to do that early, and
//! `blame` which room has ended it. `arrivals` reserves space in the next process.
//! `outside` runs the requests of code outside all rooms.
//! `tenant` performs a room's commands, `remote` sends its jobs, and `held` keeps those that can wait for its
//! tick. `script` keeps its parts and its packed state. `script/transfer.rs` takes a room to the next
//! process. `upstream` connects to its web app.
//!
//! Invariants: a room's jobs run in the order in which they were sent; its commands are performed before
//! their job's reply is delivered; the threads here never wait for a room.

mod arrivals;
mod blame;
mod cells;
mod command;
mod departure;
mod held;
mod keeper;
mod launch;
mod leak;
mod limits;
mod mark;
mod outbox;
mod outside;
mod process;
mod project;
mod relay;
mod remote;
mod reports;
mod roster;
mod script;
mod supervisor;
mod tenant;
mod trace;
mod upstream;
mod wire;

pub(crate) use self::outside::NodeAccess;
pub(crate) use self::project::Project;
pub(crate) use self::script::NodeScript;
pub(crate) use self::supervisor::Supervisor;
pub(crate) use self::upstream::{Health, Upstream};
