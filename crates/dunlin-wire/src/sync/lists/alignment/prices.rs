//! Estimates what a child costs without its origin, from a few samples of the list.

use super::Children;
use crate::sync::lists::cost;

const SAMPLE_COUNT: usize = 16;

/// Prices count in this fraction of a byte, because a pair of small numbers often costs nothing.
pub(super) const BYTE: usize = 16;

/// The totals of the samples.
pub(super) struct Prices {
    len: usize,
    insertion_cost: usize,
    /// Of diffing each against an arbitrary old child.
    unrelated_cost: usize,
}

impl Prices {
    pub(super) fn sample(old: Children<'_>, new: Children<'_>) -> Self {
        let mut prices = Self { len: 0, insertion_cost: 0, unrelated_cost: 0 };
        for (old, new) in samples(old, 1).zip(samples(new, 1 + SAMPLE_COUNT * SAMPLE_COUNT)) {
            let insertion_cost = cost::of_value(new);
            prices.len += new.len();
            prices.insertion_cost += insertion_cost;
            prices.unrelated_cost += cost::of_change(old, new, insertion_cost).min(insertion_cost);
        }

        // Where most children are equal, the samples may miss all others.
        prices.unrelated_cost = prices.unrelated_cost.max(prices.insertion_cost.div_ceil(8));
        prices
    }

    /// The price of diffing `child` against an arbitrary old one.
    pub(super) fn of_unrelated(&self, child: &[u8]) -> usize {
        let total = (BYTE * child.len()) as u64 * self.unrelated_cost as u64;
        (total / self.len.max(1) as u64) as usize
    }

    /// What removing one child and inserting another adds to the price of diffing them.
    pub(super) const fn of_detour(&self) -> usize {
        BYTE + BYTE * self.insertion_cost.saturating_sub(self.unrelated_cost) / SAMPLE_COUNT
    }
}

/// Children from all over a list, at distances that follow no period.
pub(super) fn samples<'a>(children: Children<'a>, seed: usize) -> impl Iterator<Item = &'a [u8]> {
    /// 2³² divided by the golden ratio.
    const STRIDE: u32 = 0x9e37_79b9;

    (seed..seed + SAMPLE_COUNT).filter_map(move |number| {
        let fraction = ((number * number) as u32).wrapping_mul(STRIDE);
        children.get(((u64::from(fraction) * children.len() as u64) >> u32::BITS) as usize).copied()
    })
}
