//! The grid's shutdown cells: a deployment replaces two nodes that have a few matches and many channels.
//! The nodes are slow, so that a few thousand channels are too many. `cargo xtask sim --stack --grid
//! shutdown/` runs them all.
//!
//! Invariants:
//!
//! - No match loses a move, and every player keeps its session, however many channels there are.
//! - Sessions leave a node within the first half of its shutdown.
//! - A channel with a subscriber is lost only if there are too many of those.
//! - A new node takes the rooms of the node that it replaces, so they move only once.
//! - The log names exactly the rooms that were lost.
//!
//! `cells.rs` lists the cells, `scene.rs` runs one, and `game.rs` has the application and its clients.

mod cells;
mod game;
mod scene;

pub(crate) use self::cells::Shutdown;
pub(crate) use self::scene::run;
