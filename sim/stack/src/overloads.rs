//! The grid's overload cells: matches run on three equal nodes that are slow or full, while nodes are
//! replaced or crash. `cargo xtask sim --stack --grid overload/` runs them all.
//!
//! Invariants:
//!
//! - A player always learns that an acknowledged move was undone, and plays again once the overload is over.
//! - Unless a node crashes or loses its links, no move is undone, and every player keeps its session,
//!   although its token expires every 30 seconds.
//! - A full node stays ready. It rejects a new match at once, and admits it once it has room.
//! - A match needs no spare CPU to continue. If it waits for memory, its players are notified.
//! - A waiting crowd overloads no node, and can't keep a new node from relieving an overloaded one.
//!
//! `cells.rs` lists the cells, `scene.rs` runs one, and `game.rs` has the application and its players.
//! `crowd.rs` has the course of the cells with a crowd.

mod cells;
mod crowd;
mod game;
mod scene;

pub(crate) use self::cells::Overload;
pub(crate) use self::scene::run;
