//! Recognizes changes in place as they come, so that the common ones need no alignment.
//!
//! Invariant: a wrong guess costs a bounded number of small ops per list, or among numbers about as many as
//! came before it. Once a glance is in doubt, the rest of the list is aligned.

use super::cost;
use crate::sync::format::tag;
use crate::sync::layout::{self, HEADER_LEN, SHORT_INT, after, common_len, first, value_end, value_len};

/// Equal bytes after a changed child that show it to be in its place. Shorter runs match by chance in a grid
/// of small numbers.
const RUN_LEN: usize = 32;

/// The changes that are accepted for that reason alone. Where most children are equal, a shift looks like
/// many such changes.
const ISOLATED_MAX: usize = 16;

/// The changes that are accepted unseen after a successful check.
const TRUSTED_COUNT: usize = 31;

/// A longer child is never accepted unseen.
const TRUSTED_LEN_MAX: usize = 256;

/// The length of a list that is little more than a vector.
const SHORT_LEN_MAX: usize = 64;

/// The bytes that are searched for each changed number.
const REACH_LEN: usize = 8;

/// What one list's changes have shown so far.
#[derive(Default)]
pub(in crate::sync) struct Glance {
    isolated_count: usize,
    trusted_count: usize,
    /// The length of the longest op.
    op_len_max: usize,
    /// The checks of numbers.
    search_count: usize,
}

impl Glance {
    /// Whether the lists' first children, which differ, are best diffed against each other.
    #[inline(always)]
    pub(in crate::sync) fn is_in_place(&mut self, old: &[u8], new: &[u8]) -> bool {
        if self.trusted_count > 0 && value_len(new) <= TRUSTED_LEN_MAX {
            self.trusted_count -= 1;
            return true;
        }
        self.check(old, new)
    }

    /// Notes the length of a change's op. An unusual one may be the start of a shift.
    #[inline(always)]
    pub(in crate::sync) const fn note(&mut self, op_len: usize) {
        if op_len > self.op_len_max {
            (self.op_len_max, self.trusted_count) = (op_len, 0);
        }
    }

    fn check(&mut self, old: &[u8], new: &[u8]) -> bool {
        // Equal lengths rule out most changes but a removal together with an insertion.
        let is_balanced = old.len() == new.len();
        if is_balanced && new.len() <= SHORT_LEN_MAX {
            let recurs = |child, list| layout::values(list).skip(1).any(|other| other == child);
            if !recurs(first(old), new) && !recurs(first(new), old) {
                return true;
            }
        }

        if self.isolated_count < ISOLATED_MAX && is_isolated(old, new) {
            self.isolated_count += 1;
            return true;
        }

        let is_trusted = is_balanced
            && if is_numeric(first(new)) { self.has_new_numbers(old, new) } else { is_same_entity(old, new) };
        self.trusted_count = if is_trusted { TRUSTED_COUNT } else { 0 };
        is_trusted
    }

    /// Whether neither list's first three children occur later in the other. Most searches are short.
    fn has_new_numbers(&mut self, old: &[u8], new: &[u8]) -> bool {
        self.search_count += 1;
        let reach_len = match self.search_count {
            1 => usize::MAX,
            count if count.is_power_of_two() => count * TRUSTED_COUNT * REACH_LEN,
            _ => TRUSTED_COUNT * REACH_LEN,
        };
        !starts_later(old, new, reach_len) && !starts_later(new, old, reach_len)
    }
}

/// Whether the lists are in line again after their first children.
fn is_isolated(old: &[u8], new: &[u8]) -> bool {
    let new_len = value_len(new);
    let (old_rest, new_rest) = (after(old, value_len(old)), after(new, new_len));
    if old_rest.is_empty() || new_rest.is_empty() {
        return old_rest.is_empty() && new_rest.is_empty();
    }

    let run_len = RUN_LEN.max(value_len(new_rest));
    let is_followed =
        old_rest.get(..run_len).unwrap_or(old_rest) == new_rest.get(..run_len).unwrap_or(new_rest);
    let is_alike = old.first() == new.first() || new_len <= HEADER_LEN;
    // Among equal children, a shift by one looks the same at first.
    let is_shift = |old, new| common_len(old, new) >= run_len.min(new_rest.len());
    is_followed
        && is_alike
        && (old_rest.len() == new_rest.len() || !(is_shift(old_rest, new) || is_shift(old, new_rest)))
}

/// Whether the first children differ in little but floats, and share something that their neighbors lack.
fn is_same_entity(old: &[u8], new: &[u8]) -> bool {
    let (old_child, new_child) = (first(old), first(new));
    let (old_next, new_next) = (first(after(old, old_child.len())), first(after(new, new_child.len())));
    let cost = cost::of_change(old_child, new_child, usize::MAX);

    let is_worse = |old, new| cost::of_change(old, new, cost + 1) > cost;
    (cost <= new_child.len() / 4 || cost <= new_child.len() / 4 + cost::of_floats(new_child))
        && is_worse(old_next, new_child)
        && is_worse(old_child, new_next)
}

/// Whether a value is a number or a vector of floats, which have no identity but their value.
fn is_numeric(value: &[u8]) -> bool {
    match value {
        [SHORT_INT | tag::F32 | tag::F64, ..] => true,
        [tag::LIST, ..] => value.len() <= SHORT_LEN_MAX && HEADER_LEN + cost::of_floats(value) == value.len(),
        _ => false,
    }
}

/// Whether the first three children of `list` are also within `reach_len` bytes of the start of `other`.
fn starts_later(list: &[u8], other: &[u8], reach_len: usize) -> bool {
    let start = list.get(..layout::values(list).take(3).map(<[u8]>::len).sum()).unwrap_or(list);
    let mut offset = value_len(other);
    while offset < other.len().min(reach_len) {
        if common_len(start, after(other, offset)) == start.len() {
            return true;
        }
        offset = value_end(other, offset);
    }
    false
}
