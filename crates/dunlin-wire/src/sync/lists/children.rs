//! Compares the children of two lists by index, and meters the work, so that any search stays linear.

use std::cell::Cell;

use super::cost;
use crate::sync::layout::{after, common_len, value_end};

/// The searches may compare this many times the bytes of both lists from the start.
const ADVANCE_PASSES: usize = 8;

/// They may compare this many times the bytes that are paired up, so that a shuffled stretch leaves enough
/// for the rest.
const EARNED_PASSES: usize = 6;

/// Enough for a thorough search in a short list.
const ALLOWANCE_MIN: usize = 2048;

/// What a comparison counts as besides its bytes.
const CALL_LEN: usize = 8;

/// What a child earns besides its bytes. Small children need more comparisons to tell shifts apart.
const CHILD_LEN: usize = 3 * CALL_LEN;

/// Comparing plain bytes is at least this much faster than estimating an op.
const EQUAL_SPEEDUP: usize = 16;

/// The indexes of an old and a new child. Cursors with the same difference are on one *line*.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) old: usize,
    pub(super) new: usize,
}

impl Cursor {
    pub(super) const fn ahead(self, count: usize) -> Self {
        Self { old: self.old + count, new: self.new + count }
    }

    pub(super) const fn back(self, count: usize) -> Self {
        Self { old: self.old - count, new: self.new - count }
    }

    /// The removals minus the insertions before this cursor.
    pub(super) const fn line(self) -> isize {
        self.old.cast_signed() - self.new.cast_signed()
    }
}

/// The offset of each child, followed by the list's length.
#[derive(Debug, Default)]
pub(super) struct Offsets {
    old: Vec<u32>,
    new: Vec<u32>,
}

impl Offsets {
    pub(super) fn index<'a>(&'a mut self, old: &'a [u8], new: &'a [u8]) -> Children<'a> {
        for (offsets, bytes) in [(&mut self.old, old), (&mut self.new, new)] {
            offsets.clear();
            let mut offset = 0;
            // A value is far shorter than 32 bits can count.
            while offset < bytes.len() {
                offsets.push(offset as u32);
                offset = value_end(bytes, offset);
            }
            offsets.push(bytes.len() as u32);
        }

        Children { old, new, offsets: self, allowance: Cell::new(0), spent: Cell::new(0) }
    }

    /// The counts of children.
    pub(super) const fn end(&self) -> Cursor {
        Cursor { old: self.old.len().saturating_sub(1), new: self.new.len().saturating_sub(1) }
    }

    #[inline]
    pub(super) fn of_old(&self, index: usize) -> usize {
        self.old.get(index).map_or(usize::MAX, |offset| *offset as usize)
    }

    #[inline]
    pub(super) fn of_new(&self, index: usize) -> usize {
        self.new.get(index).map_or(usize::MAX, |offset| *offset as usize)
    }
}

/// The children of both lists.
pub(super) struct Children<'a> {
    old: &'a [u8],
    new: &'a [u8],
    offsets: &'a Offsets,
    /// The searches pause while they have compared more bytes than this.
    allowance: Cell<usize>,
    spent: Cell<usize>,
}

impl Children<'_> {
    pub(super) const fn end(&self) -> Cursor {
        self.offsets.end()
    }

    pub(super) const fn has_pair(&self, at: Cursor) -> bool {
        at.old < self.end().old && at.new < self.end().new
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.spent.get() > self.allowance.get()
    }

    /// Whether two thirds of the allowance are spent.
    pub(super) fn is_strained(&self) -> bool {
        self.spent.get() / 2 > self.allowance.get() / 3
    }

    /// Raises the allowance for the children before `at`.
    #[inline]
    pub(super) fn earn(&self, at: Cursor) {
        let len_before = |at: Cursor| {
            self.offsets.of_old(at.old) + self.offsets.of_new(at.new) + CHILD_LEN * (at.old + at.new)
        };
        let allowance =
            ALLOWANCE_MIN + ADVANCE_PASSES * len_before(self.end()) + EARNED_PASSES * len_before(at);
        self.allowance.set(self.allowance.get().max(allowance));
    }

    /// See [`cost::of_change`].
    #[inline]
    pub(super) fn cost(&self, at: Cursor, limit: usize) -> usize {
        let old =
            self.old.get(self.offsets.of_old(at.old)..self.offsets.of_old(at.old + 1)).unwrap_or_default();
        let new = self.new_child(at.new);
        self.spend(old.len().min(new.len()));
        cost::of_change(old, new, limit)
    }

    /// It is 0 past the last child.
    #[inline]
    pub(super) fn insertion_cost(&self, index: usize) -> usize {
        cost::of_value(self.new_child(index))
    }

    /// The number of equal pairs from `at` on.
    #[inline]
    pub(super) fn equal_count(&self, at: Cursor) -> usize {
        self.equal_count_up_to(at, self.end().new)
    }

    #[inline]
    pub(super) fn equal_count_up_to(&self, at: Cursor, count_max: usize) -> usize {
        let start = self.offsets.of_new(at.new);
        let new = self.new.get(start..self.offsets.of_new(self.end().new.min(at.new + count_max)));
        let len = common_len(after(self.old, self.offsets.of_old(at.old)), new.unwrap_or_default());
        self.spend(len / EQUAL_SPEEDUP);
        if len == 0 || start + len < self.offsets.of_new(at.new + 1) {
            return 0;
        }

        // A child has at least one byte.
        let ends = self.offsets.new.get(at.new + 1..).unwrap_or_default();
        ends.get(..len).unwrap_or(ends).partition_point(|end| *end as usize <= start + len)
    }

    #[inline]
    pub(super) fn spend(&self, len: usize) {
        self.spent.set(self.spent.get() + CALL_LEN + len);
    }

    #[inline]
    fn new_child(&self, index: usize) -> &[u8] {
        self.new.get(self.offsets.of_new(index)..self.offsets.of_new(index + 1)).unwrap_or_default()
    }
}
