//! Estimates the length of ops without writing them. It never aligns nested lists, so the time for a pair is
//! linear in the shorter value.

use crate::sync::format::{tag, zigzag};
use crate::sync::layout::{
    self, HEADER_LEN, Key, RECORD, SHORT_INT, after, common_len, count_steps, first, value_len,
};

/// About the length of an op that sets or inserts `value`.
#[inline]
pub(super) fn of_value(value: &[u8]) -> usize {
    match *value {
        [] => 0,
        [SHORT_INT, a, b, c, d] => 2 + int_len(i32::from_le_bytes([a, b, c, d]).into()),
        [tag::LIST, ..] => {
            3 + layout::values(after(value, HEADER_LEN)).map(|child| of_value(child) - 1).sum::<usize>()
        }
        // A name that a patch has used before takes a byte, like the op that `of_value` counts.
        [tag::OBJECT | RECORD, ..] => {
            3 + layout::values(after(value, HEADER_LEN)).skip(1).step_by(2).map(of_value).sum::<usize>()
        }
        _ => 1 + value.len(),
    }
}

/// The length of the ops that set each float in `value`.
pub(super) fn of_floats(value: &[u8]) -> usize {
    match value {
        [tag::F32 | tag::F64, ..] => value.len(),
        // No key is a float.
        [tag::LIST | tag::OBJECT | RECORD, ..] => {
            layout::values(after(value, HEADER_LEN)).map(of_floats).sum()
        }
        _ => 0,
    }
}

/// The length of the op that changes each number in `value` a little.
pub(super) fn of_motion(value: &[u8]) -> usize {
    let children = layout::values(after(value, HEADER_LEN));
    match value {
        [tag::F32 | tag::F64, ..] => value.len(),
        [SHORT_INT | tag::INT, ..] => 2,
        [tag::LIST, ..] => 1 + children.map(of_motion).sum::<usize>(),
        [tag::OBJECT | RECORD, ..] => 1 + children.skip(1).step_by(2).map(of_motion).sum::<usize>(),
        _ => 0,
    }
}

/// About the length of the op that turns `old` into `new`, which is 0 only if they are equal. Counting may
/// stop at `limit`.
#[inline]
pub(super) fn of_change(old: &[u8], new: &[u8], limit: usize) -> usize {
    match (old, new) {
        (&[SHORT_INT, a, b, c, d], &[SHORT_INT, e, f, g, h]) => {
            let step =
                i64::from(i32::from_le_bytes([e, f, g, h])) - i64::from(i32::from_le_bytes([a, b, c, d]));
            if step == 0 { 0 } else { 1 + int_len(step) }
        }
        ([tag::OBJECT, ..], [tag::OBJECT, ..]) | ([RECORD, ..], [RECORD, ..]) => {
            of_entries(after(old, HEADER_LEN), after(new, HEADER_LEN), limit)
        }
        _ if old.len() == new.len() && common_len(old, new) == new.len() => 0,
        (_, [tag::F32 | tag::F64, ..]) => new.len(),
        _ => of_other_change(old, new, limit),
    }
}

fn of_other_change(old: &[u8], new: &[u8], limit: usize) -> usize {
    match (old, new) {
        ([tag::LIST, ..], [tag::LIST, ..]) => {
            1 + of_elements(after(old, HEADER_LEN), after(new, HEADER_LEN), limit)
        }
        ([tag::TEXT, ..], [tag::TEXT, ..]) => {
            layout::text(new).strip_prefix(layout::text(old)).map_or(1 + new.len(), |tail| 2 + tail.len())
        }
        ([tag::INT, ..], [tag::INT, ..]) => match layout::int(old).zip(layout::int(new)) {
            Some((old, new)) => 1 + int_len(new.wrapping_sub(old)),
            None => of_value(new),
        },
        (_, [SHORT_INT, ..]) => of_value(new),
        _ => 1 + new.len(),
    }
}

fn of_entries(mut old: &[u8], mut new: &[u8], limit: usize) -> usize {
    // The edit's own op counts only if anything differs.
    let mut cost = 1;
    loop {
        let equal_len = common_len(old, new);
        if equal_len == old.len().min(new.len()) {
            cost += new.len() - equal_len + usize::from(old.len() > equal_len);
            return if cost == 1 { 0 } else { cost };
        }

        let mut start = 0;
        let (key_end, end) = loop {
            let (key_end, end) = layout::entry_ends(new, start);
            if end > equal_len {
                break (key_end, end);
            }
            start = end;
        };

        (old, new) = (after(old, start), after(new, start));
        if key_end <= equal_len {
            let (old_value, new_value) =
                (first(after(old, key_end - start)), first(after(new, key_end - start)));
            cost += of_change(old_value, new_value, limit.saturating_sub(cost));
            (old, new) = (after(old, key_end - start + old_value.len()), after(new, end - start));
        } else if Key::of(old) < Key::of(new) {
            cost += 1;
            old = after(old, layout::entry_len(old));
        } else {
            cost += end - start;
            new = after(new, end - start);
        }
        if cost >= limit {
            return cost;
        }
    }
}

/// The least of three plans: to shift by one child, to diff by position, or to resend all between the common
/// start and end.
fn of_elements(old: &[u8], new: &[u8], limit: usize) -> usize {
    let start_len = common_len(old, new);
    if start_len < value_len(new)
        && let Some(cost) = of_shift(old, new)
    {
        return cost;
    }

    let end_len = common_end_len(after(old, start_len), after(new, start_len));
    let middle_cost = HEADER_LEN + new.len() - start_len - end_len;

    let limit = limit.min(middle_cost);
    let (mut cost, mut old_len, mut new_len) = (0, 0, 0);
    for (old, new) in layout::values(old).zip(layout::values(new)) {
        (old_len, new_len) = (old_len + old.len(), new_len + new.len());
        if new_len > start_len {
            cost += of_change(old, new, limit - cost);
        }
        if cost >= limit {
            return cost.min(middle_cost);
        }
    }
    middle_cost.min(cost + new.len() - new_len + usize::from(old.len() > old_len))
}

/// The cost for a trail: a list that has lost or gained one child at its start, and changed at its end.
fn of_shift(old: &[u8], new: &[u8]) -> Option<usize> {
    let of_end = |old: &[u8], new: &[u8]| {
        let len = old.len().min(new.len());
        (len > 2 * HEADER_LEN && common_len(old, new) == len).then(|| 1 + (new.len() - len) / 2)
    };
    let after_removal = of_end(after(old, value_len(old)), new).map(|cost| 1 + cost);
    after_removal.or_else(|| of_end(old, after(new, value_len(new))).map(|cost| value_len(new) / 2 + cost))
}

fn common_end_len(old: &[u8], new: &[u8]) -> usize {
    const BLOCK: usize = 16;
    let blocks = old.as_rchunks::<BLOCK>().1.iter().rev().zip(new.as_rchunks().1.iter().rev());
    let len = BLOCK * blocks.take_while(|(old, new)| old == new).count();
    count_steps(len / BLOCK);

    let bytes = old.iter().rev().skip(len).zip(new.iter().rev().skip(len));
    len + bytes.take_while(|(old, new)| old == new).count()
}

#[inline]
const fn int_len(int: i64) -> usize {
    (zigzag(int) | 1).ilog2() as usize / 7 + 1
}
