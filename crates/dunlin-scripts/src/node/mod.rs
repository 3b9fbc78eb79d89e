//! The engine that runs all rooms in one Node process. `js/node` is the code in that process.
//!
//! From the bottom up: `wire` and `cells` define the bytes. `launch` starts the process with `command`,
//! `process` and `outbox` exchange turns and frames with it, and `supervisor` replaces it. `tenant` and `calls`
//! perform a room's commands, `remote` sends its turns, and `script` keeps its parts and its packed state.
//!
//! Invariants: a room's turns run in the order in which they were sent; its commands are performed before
//! their turn's reply is delivered; the process's three threads here never wait for a room.

mod calls;
mod cells;
mod command;
mod launch;
mod limits;
mod outbox;
mod process;
mod project;
mod remote;
mod roster;
mod script;
mod supervisor;
mod tenant;
mod trace;
mod wire;

pub(crate) use self::calls::{Calls, Unfinished};
pub(crate) use self::project::Project;
pub(crate) use self::script::NodeScript;
pub(crate) use self::supervisor::Supervisor;
