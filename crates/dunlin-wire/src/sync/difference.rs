//! Diffs two encoded values into ops.
//!
//! A single pass compares bytes up to the next difference, and then counts the children before it. It only
//! descends into changed children.

use super::encoded::Encoded;
use super::format::{append_text, append_uint, is_small, op, tag, zigzag};
use super::in_place;
use super::layout::{self, HEADER_LEN, Key, RECORD, SHORT_INT, after, common_len, first, value_len};
use super::lists::{self, Line, Lookahead, Step, Verdict};
use super::output::{Ops, Output};

/// The fast paths read whole windows, so they need this many bytes after a value.
const OVERRUN_LEN: usize = 128;

/// The children whose ops are discarded add up to about this many times the new value. Without a bound, each
/// level of nested lists could diff the next one twice, which takes exponential time.
const DISCARDED_FACTOR_MAX: usize = 4;

/// Appends a part to a push: its name, and the op that turns `base` into `current`. Without a base the op
/// sets the whole value, as a snapshot needs. Returns `false` and appends nothing if both are equal.
///
/// The bytes do not depend on the rest of the push, so they can be copied into the pushes of all members with
/// this base.
pub fn encode_part(name: &str, base: Option<&Encoded>, current: &Encoded, out: &mut Vec<u8>) -> bool {
    if base == Some(current) {
        return false;
    }
    append_text(name.as_bytes(), out);
    let old = base.map_or(&[][..], Encoded::bytes);
    let new = current.bytes();
    let discardable_len = DISCARDED_FACTOR_MAX * new.len();
    let mut walk = Walk { old, new, output: Output::new(out), discardable_len };
    let mut ops = Ops::default();
    if base.is_some() {
        walk.change(&mut ops, Position { old: 0, new: 0, equal_end: 0 });
    } else {
        walk.set(&mut ops, new);
    }
    walk.output.end(&ops);
    true
}

struct Walk<'a> {
    old: &'a [u8],
    new: &'a [u8],
    output: Output<'a>,
    /// The bytes of new children whose ops may still be discarded.
    discardable_len: usize,
}

/// Offsets in both values.
#[derive(Clone, Copy)]
struct Position {
    old: usize,
    new: usize,
    /// The offset of the next differing byte in the new value. It may be past the end of the current
    /// container.
    equal_end: usize,
}

impl Position {
    /// Advances over bytes that are equal.
    #[inline(always)]
    const fn pass(self, new: usize) -> Self {
        Self { old: self.old + new - self.new, new, equal_end: self.equal_end }
    }
}

impl<'a> Walk<'a> {
    #[inline(always)]
    fn position(&self, old: usize, new: usize) -> Position {
        let rests = self.old.get(old..).zip(self.new.get(new..));
        Position { old, new, equal_end: new + rests.map_or(0, |(old, new)| common_len(old, new)) }
    }

    /// Writes the op for the changed value at `at`. Returns the position after it.
    #[inline(always)]
    fn change(&mut self, ops: &mut Ops, at: Position) -> Position {
        let heads = (layout::head(self.old, at.old), layout::head(self.new, at.new));
        let (old_end, new_end) = match heads {
            (Some((tag::F32, _)), Some((tag::F32, bits))) => {
                self.output.op(ops, op::SET_F32);
                self.output.bytes.extend_from_slice(&bits.to_le_bytes());
                (at.old + HEADER_LEN, at.new + HEADER_LEN)
            }
            (Some((SHORT_INT, old)), Some((SHORT_INT, new))) => {
                self.add(ops, old.cast_signed().into(), new.cast_signed().into());
                (at.old + HEADER_LEN, at.new + HEADER_LEN)
            }
            (Some((was, old_len)), Some((kind @ (tag::LIST | tag::OBJECT | RECORD), new_len @ 1..)))
                if was == kind =>
            {
                self.output.op(ops, op::EDIT);
                let content = at.new + HEADER_LEN;
                let at = if at.equal_end < content {
                    self.position(at.old + HEADER_LEN, content)
                } else {
                    at.pass(content)
                };
                let ends = (at.old + old_len as usize, at.new + new_len as usize);
                return if kind == tag::LIST {
                    self.edit_list(at, ends)
                } else {
                    self.edit_object(at, ends, kind)
                };
            }
            _ => {
                let old = first(after(self.old, at.old));
                let new = first(after(self.new, at.new));
                self.replace(ops, old, new);
                (at.old + old.len(), at.new + new.len())
            }
        };

        self.position(old_end, new_end)
    }

    /// The less common cases of [`change`](Self::change).
    #[inline(never)]
    fn replace(&mut self, ops: &mut Ops, old: &[u8], new: &'a [u8]) {
        let small = |value| match layout::int(value) {
            Some(int) if is_small(int) => Some(int),
            _ => None,
        };
        if let [kind @ (tag::F32 | tag::F64), bytes @ ..] = new {
            self.output.op(ops, if *kind == tag::F32 { op::SET_F32 } else { op::SET_F64 });
            self.output.bytes.extend_from_slice(bytes);
        } else if let (Some(old), Some(new)) = (small(old), small(new)) {
            self.add(ops, old, new);
        } else if let ([tag::TEXT, ..], [tag::TEXT, ..]) = (old, new)
            && let Some(tail) = layout::text(new).strip_prefix(layout::text(old))
        {
            self.output.op(ops, op::APPEND);
            append_text(tail, self.output.bytes);
        } else {
            self.set(ops, new);
        }
    }

    #[inline(always)]
    fn add(&mut self, ops: &mut Ops, old: i64, new: i64) {
        self.output.op(ops, op::ADD);
        append_uint(zigzag(new - old), self.output.bytes);
    }

    fn set(&mut self, ops: &mut Ops, value: &'a [u8]) {
        self.output.op(ops, op::SET);
        self.output.value(value);
    }

    /// Writes the ops for the entries from `at` to their ends. Never inserts a key before the entry that had
    /// it is removed.
    #[inline(never)]
    fn edit_object(&mut self, mut at: Position, (old_end, new_end): (usize, usize), kind: u8) -> Position {
        let new = self.new;
        let mut ops = Ops::default();
        loop {
            if kind == tag::OBJECT {
                at = self.edit_in_place(&mut ops, at, (old_end, new_end));
            }
            let Some(equal_end) = equal_end_within(at, old_end, new_end) else { break };

            let mut start = at.new;
            let key_end = loop {
                let (key_end, entry_end) = layout::entry_ends(new, start);
                if entry_end > equal_end {
                    break key_end;
                }
                start = entry_end;
                ops.skip += 1;
            };

            at = if key_end <= equal_end {
                self.change(&mut ops, at.pass(key_end))
            } else {
                self.remove_or_insert(&mut ops, at.pass(start), (old_end, new_end), kind)
            };
        }

        self.output.end(&ops);
        at.pass(new_end)
    }

    /// Advances over the next entries of a map as far as `in_place` can.
    #[inline(always)]
    fn edit_in_place(&mut self, ops: &mut Ops, at: Position, ends: (usize, usize)) -> Position {
        let (old, new) = self.children(at, ends);
        let rests = (after(self.old, at.old), after(self.new, at.new));
        let len = in_place::edit_entries(rests, old.len().min(new.len()), ops, &mut self.output);
        if at.new + len <= at.equal_end {
            at.pass(at.new + len)
        } else {
            self.position(at.old + len, at.new + len)
        }
    }

    /// Writes the op for two entries with different keys, or for an entry at the end of the other object.
    #[inline(never)]
    fn remove_or_insert(&mut self, ops: &mut Ops, at: Position, ends: (usize, usize), kind: u8) -> Position {
        let (old, new) = self.children(at, ends);
        let is_removed = match (old, new) {
            ([], _) => false,
            (_, []) => true,
            _ if kind == RECORD => layout::entries(old).any(|entry| first(entry) == first(new)),
            _ => Key::of(old) < Key::of(new),
        };
        if is_removed {
            self.output.op(ops, op::REMOVE);
            self.position(at.old + layout::entry_len(old), at.new)
        } else {
            self.output.op(ops, op::INSERT);
            self.output.entry(new);
            self.position(at.old, at.new + layout::entry_len(new))
        }
    }

    /// Writes the ops for the elements from `at` to their ends.
    #[inline(never)]
    fn edit_list(&mut self, mut at: Position, ends: (usize, usize)) -> Position {
        let mut ops = Ops::default();
        let mut lookahead = Lookahead::new(self.line(at, ends));
        while let Some(equal_end) = equal_end_within(at, ends.0, ends.1) {
            let (equal_count, start) = layout::values_within(self.new, at.new, equal_end);
            ops.skip += equal_count;
            at = at.pass(start);

            let line = self.line(at, ends);
            let trusted_len = lookahead.trusted_len(line);
            if trusted_len == 0 {
                at = self.carry_out(&mut ops, at, line, lookahead.decide(line));
            } else if in_place::are_numbers(line.old, line.new) {
                let (len, count) =
                    in_place::edit_numbers((line.old, line.new), trusted_len, &mut ops, &mut self.output);
                lookahead.count(count);
                at = self.position(at.old + len, at.new + len);
            } else {
                let (ops_before, mark) = (ops, self.output.mark());
                let next = self.change(&mut ops, at);
                let verdict = lookahead.review(line, self.output.bytes.len() - mark.len);
                if verdict == Verdict::Change || self.discardable_len == 0 {
                    at = next;
                } else {
                    self.discardable_len = self.discardable_len.saturating_sub(next.new - at.new);
                    ops = ops_before;
                    self.output.rewind(mark);
                    at = self.carry_out(&mut ops, at, line, verdict);
                }
            }
        }

        self.output.end(&ops);
        at.pass(ends.1)
    }

    /// Writes the ops of a verdict on the `line` at `at`.
    #[inline(never)]
    fn carry_out(&mut self, ops: &mut Ops, at: Position, line: Line<'a>, verdict: Verdict) -> Position {
        match verdict {
            Verdict::Change => self.change(ops, at),
            Verdict::Remove(len) => {
                layout::values(line.old.split_at(len).0).for_each(|_| self.output.op(ops, op::REMOVE));
                self.position(at.old + len, at.new)
            }
            Verdict::Insert(len) => {
                layout::values(line.new.split_at(len).0).for_each(|child| self.insert(ops, child));
                self.position(at.old, at.new + len)
            }
            Verdict::Align => {
                self.edit_aligned(ops, line);
                self.position(at.old + line.old.len(), at.new + line.new.len())
            }
        }
    }

    /// Writes the ops for all remaining elements of two lists.
    #[inline(never)]
    fn edit_aligned(&mut self, ops: &mut Ops, line: Line<'a>) {
        let whole = (self.old, self.new);
        let (mut old, mut new) = (line.old, line.new);
        for step in lists::align(old, new) {
            let (old_len, new_len) = (value_len(old), value_len(new));
            match step {
                Step::Pair if old.get(..old_len) == new.get(..new_len) => ops.skip += 1,
                Step::Pair => {
                    // A comparison must not run on through the next children, which may pair up otherwise.
                    self.old = old.get(..old_len + OVERRUN_LEN).unwrap_or(old);
                    self.new = new.get(..new_len + OVERRUN_LEN).unwrap_or(new);
                    self.change(ops, self.position(0, 0));
                }
                Step::Remove => self.output.op(ops, op::REMOVE),
                Step::Insert => self.insert(ops, first(new)),
            }

            old = after(old, if step == Step::Insert { 0 } else { old_len });
            new = after(new, if step == Step::Remove { 0 } else { new_len });
        }
        (self.old, self.new) = whole;
    }

    #[inline(always)]
    fn line(&self, at: Position, ends: (usize, usize)) -> Line<'a> {
        let (old, new) = self.children(at, ends);
        Line { old, new }
    }

    fn insert(&mut self, ops: &mut Ops, element: &'a [u8]) {
        self.output.op(ops, op::INSERT);
        self.output.value(element);
    }

    /// The remaining children of both containers.
    fn children(&self, at: Position, (old_end, new_end): (usize, usize)) -> (&'a [u8], &'a [u8]) {
        (self.old.get(at.old..old_end).unwrap_or_default(), self.new.get(at.new..new_end).unwrap_or_default())
    }
}

/// End of the equal bytes from `at` on that are inside both containers; `None` if no difference remains in
/// them.
#[inline(always)]
fn equal_end_within(at: Position, old_end: usize, new_end: usize) -> Option<usize> {
    let shifted_old_end = at.new + old_end.checked_sub(at.old)?;
    let equal_end = at.equal_end.min(new_end).min(shifted_old_end);
    if at.new <= new_end && equal_end < new_end.max(shifted_old_end) { Some(equal_end) } else { None }
}
