//! Selects the matches that a patch can use. No op moves a child, so they need the same order in both lists.

use super::matches::Match;
use super::prices::Prices;
use crate::sync::layout::count_steps;

/// Returns the matches in order that save the most. `counts` are those of the old and the new children.
pub(super) fn best(matches: &[Match], counts: (usize, usize), prices: &Prices) -> Vec<Match> {
    let chain = heaviest_in_order(matches, counts.0);
    without_detours(&chain, counts.0.cast_signed() - counts.1.cast_signed(), prices.of_detour())
}

/// A heaviest increasing subsequence of the old indexes.
fn heaviest_in_order(matches: &[Match], old_count: usize) -> Vec<Match> {
    // A chain is its saving in the high half, and the count of matches up to its last one in the low half, so
    // the greater number is the better chain. Both are far below 2³², as a value's length is below 2²³.
    const HALF: u32 = 32;
    let end_of = |chain: u64| chain as u32 as usize;

    // A Fenwick tree of the best chain that ends before each old index.
    let mut tree = vec![0_u64; old_count + 1];
    let mut previous_ends = Vec::with_capacity(matches.len());
    let mut best = 0;
    for (found, end) in matches.iter().zip(1..) {
        let (mut previous, mut node) = (0, found.old);
        while let Some(chain) = tree.get(node).filter(|_| node > 0) {
            count_steps(1);
            previous = previous.max(*chain);
            node &= node - 1;
        }
        previous_ends.push(end_of(previous));

        let chain = ((previous >> HALF) + found.saving as u64) << HALF | end;
        best = best.max(chain);
        let mut node = found.old + 1;
        while let Some(slot) = tree.get_mut(node).filter(|slot| **slot < chain) {
            count_steps(1);
            *slot = chain;
            node += node.isolate_lowest_one();
        }
    }

    let mut chain = Vec::new();
    let mut end = end_of(best);
    while let Some((found, previous_end)) =
        end.checked_sub(1).and_then(|at| matches.get(at).zip(previous_ends.get(at)))
    {
        chain.push(*found);
        end = *previous_end;
    }
    chain.reverse();
    chain
}

/// Matches in a row that are on one line.
#[derive(Clone, Copy)]
struct Run {
    /// The removals minus the insertions before it.
    line: isize,
    saving: usize,
    /// Its first position among the kept matches.
    start: usize,
}

/// Drops each run that saves less than the removals and insertions that lead to its line and back. Those are
/// matches by chance, or what a shuffle has left in order.
fn without_detours(chain: &[Match], end_line: isize, price: usize) -> Vec<Match> {
    let line_of = |found: &Match| found.old.cast_signed() - found.new.cast_signed();
    let mut kept = Vec::with_capacity(chain.len());
    let mut runs: Vec<Run> = Vec::new();

    for matches in chain.chunk_by(|one, other| line_of(one) == line_of(other)).chain([&[][..]]) {
        let line = matches.first().map_or(end_line, line_of);
        while let [earlier @ .., last] = runs.as_slice() {
            let from = earlier.last().map_or(0, |run| run.line);
            let detour = (from.abs_diff(last.line) + last.line.abs_diff(line) - from.abs_diff(line)) / 2;
            if last.saving >= detour.saturating_mul(price) {
                break;
            }
            kept.truncate(last.start);
            runs.pop();
        }

        let saving = matches.iter().map(|found| found.saving).sum();
        match runs.last_mut() {
            Some(last) if last.line == line => last.saving += saving,
            _ => runs.push(Run { line, saving, start: kept.len() }),
        }
        kept.extend_from_slice(matches);
    }
    kept
}
