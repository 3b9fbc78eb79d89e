//! The grid's outage cells, which check `docs/design/012-who-is-alive.md` on up to three equal nodes.
//!
//! `cargo xtask sim --stack --grid outage/` runs them all.
//!
//! - `cells.rs` lists the faults, and `scene.rs` applies one to a cluster.
//! - `traffic.rs` has the rooms and their clients, which write the `history.rs` that `invariants.rs` checks.
//! - The `plain` clients, which know only nano's protocol, play beside them.
//! - Match cells run `duel.rs` instead, which `scene/matches.rs` checks.

mod cells;
mod duel;
mod history;
mod invariants;
mod scene;
mod traffic;

pub(crate) use self::cells::Outage;
pub(crate) use self::scene::run;
