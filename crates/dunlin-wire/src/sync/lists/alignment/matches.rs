//! Finds the likely origin of each new child, in any order: first by whole children, and then by one field at
//! a time, until enough have a close match.

use super::Children;
use super::columns::{self, Column};
use super::grams;
use super::prices::{BYTE, Prices};
use crate::sync::lists::cost;

/// An old and a new child that are probably the same, by their indexes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Match {
    pub(super) old: usize,
    pub(super) new: usize,
    /// What pairing them saves over an arbitrary partner, in the unit of [`Prices`].
    pub(super) saving: usize,
}

/// The best origin so far of one new child.
#[derive(Debug, Clone, Copy, Default)]
struct Origin {
    /// A value is far shorter than 32 bits can count.
    old: u32,
    /// It is 0 while there is none.
    saving: u32,
    is_close: bool,
}

/// Returns at most one match for each new child, in their order.
pub(super) fn find(old: Children<'_>, new: Children<'_>, prices: &Prices) -> Vec<Match> {
    let mut origins = vec![Origin::default(); new.len()];
    let mut close_count = 0;

    let fields = std::iter::once_with(|| columns::choose(old)).flatten();
    for column in [Column::default()].into_iter().chain(fields) {
        let hashes =
            |children: Children<'_>| children.iter().map(|child| grams::hash(column.of(child))).collect();
        grams::for_each_match(hashes(old), hashes(new), |old_index, new_index| {
            let (Some(old), Some(new), Some(origin)) =
                (old.get(old_index), new.get(new_index), origins.get_mut(new_index))
            else {
                return;
            };
            if origin.is_close {
                return;
            }

            let price = prices.of_unrelated(new).max(1);
            let saving = price.saturating_sub(BYTE * cost::of_change(old, new, price.div_ceil(BYTE)));
            if saving > origin.saving as usize {
                *origin =
                    Origin { old: old_index as u32, saving: saving as u32, is_close: 2 * saving >= price };
                close_count += usize::from(origin.is_close);
            }
        });

        // The gaps between these matches get searches of their own.
        if 2 * close_count >= old.len().min(new.len()) {
            break;
        }
    }

    let found = origins.iter().enumerate().filter(|(_, origin)| origin.saving > 0);
    found
        .map(|(new, origin)| Match { old: origin.old as usize, new, saving: origin.saving as usize })
        .collect()
}
