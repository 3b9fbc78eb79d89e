//! The grid: every operation on a session, crossed with every link fault and every way to change gates.
//!
//! Random seeds rarely stall the right link at the right moment, so the grid tries them all. A [`Cell`] is
//! one cluster with one fault and one script of moves. All operations run in each cell, with their own
//! clients. So does the game of the `plain` clients, which know only nano's protocol.
//!
//! - To add an operation, add a row to `operations.rs`. To add a fault or a move, add one to `cells.rs`.
//! - `scene.rs` runs a cell, with the application in `services.rs` and the clients in `client.rs`.
//! - `zones.rs` has the rows in which a client changes rooms.
//! - `history.rs` records what happens to each client, and `invariants.rs` checks it.
//! - `sabotage.rs` plants bugs, to show that these checks can fail.
//!
//! The cells in which nodes or the registry fail are in `outages.rs`, bad releases in `rollouts.rs`, failing
//! rooms in `parking.rs`, slow or full nodes in `overloads.rs`, and shutdowns with too many channels in
//! `shutdowns.rs`. `revocations.rs` has rechecks, removals and erasures.

mod cells;
mod client;
mod history;
mod invariants;
mod operations;
mod sabotage;
mod scene;
pub(crate) mod secrets;
mod services;
mod zones;

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

pub use self::cells::Cell;
pub(crate) use self::client::read_pushes;
pub(crate) use self::history::Event;
pub(crate) use self::invariants::{check_copies, check_grants, check_pushes, check_users};
pub use self::sabotage::Sabotage;
pub(crate) use self::scene::run;
pub(crate) use self::services::Number;
use crate::outages::Outage;
use crate::overloads::Overload;
use crate::parking::Parking;
use crate::revocations::Revocation;
use crate::rollouts::Rollout;
use crate::shutdowns::Shutdown;
use crate::worker::{Task, ask_worker};

/// A request to run one cell.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CellJob {
    /// The cell's name, as it is displayed.
    pub name: String,
    /// A bug to plant.
    pub sabotage: Option<Sabotage>,
}

/// An invariant that didn't hold.
#[derive(Debug, Serialize, Deserialize)]
pub struct Violation {
    /// What went wrong, and for whom.
    pub summary: String,
    /// Everything that happened to the client, or in an outage to the cluster, one event per line.
    pub history: String,
}

impl CellJob {
    /// Lists the names of all cells. Those of outages start with `outage/`, those of releases with
    /// `rollout/`, those of failing rooms with `parking/`, those of overloads with `overload/`, and those of
    /// crowded shutdowns with `shutdown/`. Revocations have `revocation/`.
    #[must_use]
    pub fn names() -> Vec<String> {
        Cell::all()
            .iter()
            .map(Cell::to_string)
            .chain(Outage::all().iter().map(Outage::to_string))
            .chain(Rollout::all().iter().map(Rollout::to_string))
            .chain(Parking::all().iter().map(Parking::to_string))
            .chain(Revocation::all().iter().map(Revocation::to_string))
            .chain(Overload::all().iter().map(Overload::to_string))
            .chain(Shutdown::all().iter().map(Shutdown::to_string))
            .collect()
    }

    /// Runs the cell in a new process of `program`.
    ///
    /// # Errors
    ///
    /// If the process can't start, no cell has this name, or a node panics.
    pub fn run(self, program: &Path) -> io::Result<Vec<Violation>> {
        ask_worker(program, &Task::Cell(self))
    }
}
