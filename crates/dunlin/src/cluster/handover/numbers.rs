//! The set of a sender's push numbers that a gate has seen.
//!
//! A last number isn't enough: a sender's threads take their numbers and reach a link in different orders.

use std::ops::RangeInclusive;

/// Holes remain only where a link has lost pushes, and clients are notified of those. So old ones can close.
const RANGES_MAX: usize = 32;

/// Ascending ranges with holes between them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Numbers(Vec<RangeInclusive<u64>>);

impl Numbers {
    pub(super) fn insert(&mut self, range: RangeInclusive<u64>) {
        let (mut first, mut last) = range.into_inner();
        self.0.retain(|known| {
            let is_apart = known.end().saturating_add(1) < first || last.saturating_add(1) < *known.start();
            if !is_apart {
                first = first.min(*known.start());
                last = last.max(*known.end());
            }
            is_apart
        });

        self.0.insert(self.0.partition_point(|known| *known.end() < first), first..=last);
        if self.0.len() > RANGES_MAX {
            self.insert(*self.0[0].start()..=*self.0[1].end());
        }
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        self.0.iter().any(|range| range.contains(&number))
    }

    pub(super) fn covers(&self, other: &Self) -> bool {
        other
            .0
            .iter()
            .all(|part| self.0.iter().any(|own| own.contains(part.start()) && own.contains(part.end())))
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.0.last().map(|range| *range.end())
    }

    /// Lists the first and last number of each range.
    pub(super) fn bounds(&self) -> Vec<u64> {
        self.0.iter().flat_map(|range| [*range.start(), *range.end()]).collect()
    }

    /// Adds the result of [`bounds`](Self::bounds).
    pub(super) fn insert_bounds(&mut self, bounds: &[u64]) {
        for &[first, last] in bounds.as_chunks().0.iter().filter(|[first, last]| first <= last) {
            self.insert(first..=last);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_any_order_leave_only_the_missing_ones_out() {
        for seed in 0..100 {
            let (mut order, mut numbers) = (Vec::from_iter(0..60), Numbers::default());
            fastrand::Rng::with_seed(seed).shuffle(&mut order);
            for (count, number) in order.iter().enumerate() {
                assert!((0..60).all(|number| numbers.contains(number) == order[..count].contains(&number)));
                numbers.insert(*number..=*number);
            }
            assert_eq!(numbers.bounds(), [0, 59]);
        }
    }

    #[test]
    fn only_the_latest_holes_are_kept() {
        let mut numbers = Numbers::default();
        (0..1000).for_each(|number| numbers.insert(2 * number..=2 * number));
        assert!(numbers.0.len() == RANGES_MAX && numbers.contains(1) && !numbers.contains(1997));
    }
}
