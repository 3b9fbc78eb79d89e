//! Decides which old child of a list each new one is diffed against. The others are removed or inserted. Any
//! choice yields a correct patch, and a good one yields a short patch.
//!
//! - `lookahead` decides the common cases as the diff reaches them, without allocating: changes in place, and
//!   the removals and insertions that `shifts` can prove.
//! - `alignment` takes the rest of a list once that fails, as after a sort or among dense edits. It finds
//!   children by their hashes.
//!
//! Both compare children by the estimates of `cost`. Children needn't be equal to pair up, so a removal among
//! moving entities is found too.
//!
//! Invariant: the work is linear in the lists' length, apart from one logarithm in `alignment`.

mod alignment;
mod cost;
mod lookahead;
mod shifts;
#[cfg(test)]
mod tests;

pub(super) use alignment::{Step, align};
pub(super) use lookahead::{Lookahead, Verdict};
pub(super) use shifts::Line;
