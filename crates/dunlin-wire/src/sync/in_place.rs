//! Fast paths that halve the diff time for the most common game state: a list of numbers, and a map of small
//! structs or objects in which only floats and four-byte integers change.
//!
//! Such children keep their layout, so one offset serves both values. An entry is compared while the next
//! one's length is still loading, and a fixed-size window avoids bounds checks. The ops are identical to
//! those that `difference` would write.

use super::format::{append_uint, op, tag, zigzag};
use super::layout::{F64_LEN, HEADER_LEN, RECORD, SHORT_INT, after, equal_bytes, value_end};
use super::output::{Ops, Output};

/// Bytes that are compared in one step.
const CHUNK: usize = 32;

/// Large enough for a chunk at any one-byte offset.
type Window = [u8; 256 + CHUNK];

/// Whether [`edit_numbers`] takes the first elements of these lists.
#[inline(always)]
pub(super) const fn are_numbers(old: &[u8], new: &[u8]) -> bool {
    matches!((old, new), ([was, ..], [kind @ (SHORT_INT | tag::F32 | tag::F64), ..]) if *was == *kind)
}

/// Skips or edits the numbers that start in the first `len_max` bytes of both lists, while they are of the
/// first one's type. Returns their length, and the count of the changed ones.
#[inline(never)]
pub(super) fn edit_numbers(
    lists: (&[u8], &[u8]),
    len_max: usize,
    ops: &mut Ops,
    output: &mut Output<'_>,
) -> (usize, usize) {
    match lists.1 {
        [SHORT_INT, ..] => edit_numbers_of::<SHORT_INT, HEADER_LEN>(lists, len_max, ops, output),
        [tag::F32, ..] => edit_numbers_of::<{ tag::F32 }, HEADER_LEN>(lists, len_max, ops, output),
        _ => edit_numbers_of::<{ tag::F64 }, F64_LEN>(lists, len_max, ops, output),
    }
}

#[inline(always)]
fn edit_numbers_of<const KIND: u8, const LEN: usize>(
    (old, new): (&[u8], &[u8]),
    len_max: usize,
    ops: &mut Ops,
    output: &mut Output<'_>,
) -> (usize, usize) {
    let pairs = old.as_chunks::<LEN>().0.iter().zip(new.as_chunks::<LEN>().0).take(len_max.div_ceil(LEN));
    let (mut len, mut change_count) = (0, 0);
    for (old, new) in pairs.take_while(|(old, new)| old.starts_with(&[KIND]) && new.starts_with(&[KIND])) {
        len += LEN;
        if old == new {
            ops.skip += 1;
            continue;
        }

        change_count += 1;
        if let (SHORT_INT, Some(old), Some(new)) = (KIND, old.last_chunk(), new.last_chunk()) {
            let step = i64::from(i32::from_le_bytes(*new)) - i64::from(i32::from_le_bytes(*old));
            output.op(ops, op::ADD);
            append_uint(zigzag(step), output.bytes);
        } else {
            output.op(ops, if KIND == tag::F32 { op::SET_F32 } else { op::SET_F64 });
            output.bytes.extend_from_slice(after(new, 1));
        }
    }
    (len, change_count)
}

/// Skips or edits the entries in the first `len_max` bytes of both maps, until one doesn't fit the fast path.
/// Returns their length.
#[inline(never)]
pub(super) fn edit_entries(
    (old, new): (&[u8], &[u8]),
    len_max: usize,
    ops: &mut Ops,
    output: &mut Output<'_>,
) -> usize {
    let len = edit_in_windows((old, new), len_max, ops, output);
    let old = after(old, len);
    let new = after(new, len);
    if len == len_max || old.len().min(new.len()) >= size_of::<Window>() {
        return len;
    }

    // The windows of a value's last entries reach past its end. In a small room, that's half of them.
    let new = padded(new);
    if Entry::of(&new, &new).is_none() {
        return len;
    }
    len + edit_in_windows((&padded(old), &new), len_max - len, ops, output)
}

/// Copies at most one window of `bytes`, followed by enough zeros for a window at any of their offsets.
#[inline(always)]
fn padded(bytes: &[u8]) -> [u8; 2 * size_of::<Window>()] {
    let mut padded = [0; 2 * size_of::<Window>()];
    let bytes = bytes.get(..size_of::<Window>()).unwrap_or(bytes);
    padded.split_at_mut(bytes.len()).0.copy_from_slice(bytes);
    padded
}

/// Same as [`edit_entries`], but also stops at an entry that doesn't begin a whole [`Window`].
#[inline(never)]
fn edit_in_windows(
    (old, new): (&[u8], &[u8]),
    len_max: usize,
    ops: &mut Ops,
    output: &mut Output<'_>,
) -> usize {
    let len = old.len().min(new.len());
    let (Some(old), Some(new)) = (old.get(..len), new.get(..len)) else { return 0 };

    let mut start = 0;
    let mut skip = ops.skip;
    while let Some((old, new)) = old.get(start..).zip(new.get(start..))
        && let Some(entry) = Entry::of(old, new)
        && start + usize::from(entry.len) <= len_max
    {
        if entry.is_equal() {
            skip += 1;
        } else if edit_entry(entry.old, entry.new, (entry.fields, entry.len), skip, ops, output) {
            skip = 0;
        } else {
            break;
        }
        start += usize::from(entry.len);
    }

    ops.skip = skip;
    start
}

/// Writes the ops for a changed entry after `skip` equal ones, or nothing if it doesn't fit the fast path.
/// Inlining it would use up the loop's registers.
#[inline(never)]
#[expect(
    clippy::too_many_arguments,
    reason = "an `Entry` would be passed in memory, and stored for each equal one too"
)]
fn edit_entry(
    old: &Window,
    new: &Window,
    (fields, len): (u8, u8),
    skip: u64,
    ops: &mut Ops,
    output: &mut Output<'_>,
) -> bool {
    let mut edited = Ops::default();
    let output_len = output.bytes.len();
    edited.skip = skip;
    output.op(&mut edited, op::EDIT);

    let is_edited = Entry { old, new, fields, len }.edit(output.bytes).is_some();
    if is_edited {
        *ops = edited;
    } else {
        output.bytes.truncate(output_len);
    }
    is_edited
}

/// The length of the uint that starts these bytes. An integer key has at most eight.
#[inline(always)]
const fn uint_len(bytes: [u8; 8]) -> usize {
    let last_bytes = !u64::from_le_bytes(bytes) & u64::from_ne_bytes([0x80; 8]);
    last_bytes.trailing_zeros() as usize / 8 + 1
}

/// An entry of the new map that holds a struct or object, and the bytes at the same position in the old map.
#[derive(Clone, Copy)]
struct Entry<'a> {
    old: &'a Window,
    new: &'a Window,
    /// Offset of the first field.
    fields: u8,
    len: u8,
}

impl<'a> Entry<'a> {
    #[inline(always)]
    fn of(old: &'a [u8], new: &'a [u8]) -> Option<Self> {
        let old: &Window = old.first_chunk()?;
        let new: &Window = new.first_chunk()?;
        let key_len = match *new {
            [tag::TEXT, len @ ..0x80, ..] => 2 + usize::from(len),
            [SHORT_INT, ..] => HEADER_LEN,
            [tag::INT, ..] => 1 + uint_len(*after(new, 1).first_chunk()?),
            _ => return None,
        };
        let [RECORD | tag::OBJECT, a, b, c, d] = *after(new, key_len).first_chunk()? else { return None };
        let fields = key_len + HEADER_LEN;
        let len = u8::try_from(fields as u64 + u64::from(u32::from_le_bytes([a, b, c, d]))).ok()?;
        Some(Self { old, new, fields: fields as u8, len })
    }

    #[inline(always)]
    fn is_equal(self) -> bool {
        let len = usize::from(self.len);
        let is_equal_at = |offset| {
            after(self.old, offset).first_chunk::<CHUNK>() == after(self.new, offset).first_chunk::<CHUNK>()
        };
        // One branch for the whole entry: its last chunk overlaps the one before it.
        match len {
            32..=64 => is_equal_at(0) & is_equal_at(len - CHUNK),
            65..=96 => is_equal_at(0) & is_equal_at(CHUNK) & is_equal_at(len - CHUNK),
            _ => self.old.get(..len) == self.new.get(..len),
        }
    }

    /// The offset of the entry's first differing byte at or after `offset`.
    #[inline(always)]
    fn next_difference(self, mut offset: usize) -> Option<usize> {
        while offset < usize::from(self.len) {
            let old = *after(self.old, offset).first_chunk()?;
            let new = *after(self.new, offset).first_chunk()?;
            if old != new {
                let difference = offset + equal_bytes(old, new);
                return if difference < usize::from(self.len) { Some(difference) } else { None };
            }
            offset += old.len();
        }
        None
    }

    /// Writes the ops for the fields. Returns `None` if anything but numbers changed, or if a field is too
    /// far from the last op for a one-byte op. Some ops may already have been written in that case.
    #[inline(always)]
    fn edit(self, out: &mut Vec<u8>) -> Option<()> {
        let mut start = self.fields;
        let mut skip = 0_u8;
        let mut difference = self.next_difference(0)?;
        // The key, kind or length differs. The loop would read past an entry without fields.
        if difference < usize::from(start) {
            return None;
        }

        loop {
            let [tag::TEXT, name_len @ ..0x80] = *after(self.new, start.into()).first_chunk()? else {
                return None;
            };
            let value = usize::from(start.wrapping_add(2 + name_len));
            let [kind, a, b, c, d] = *after(self.new, value).first_chunk()?;
            let is_number = matches!(kind, tag::F32 | tag::F64 | SHORT_INT);
            let end = match kind {
                tag::F32 | SHORT_INT => value + HEADER_LEN,
                tag::F64 => value + F64_LEN,
                _ => value_end(self.new, value),
            };
            start = end as u8;
            if end <= difference {
                skip += 1;
                continue;
            }
            if !is_number || difference <= value || skip >= 0x80 >> op::SKIP_SHIFT {
                return None;
            }
            let next = self.next_difference(end);
            let bits =
                std::mem::take(&mut skip) << op::SKIP_SHIFT | if next.is_none() { op::LAST } else { 0 };
            if kind == tag::F32 {
                out.extend_from_slice(&[bits | op::SET_F32, a, b, c, d]);
            } else if kind == tag::F64 {
                out.push(bits | op::SET_F64);
                out.extend_from_slice(after(self.new, value + 1).first_chunk::<{ size_of::<f64>() }>()?);
            } else {
                let old = i32::from_le_bytes(*after(self.old, value + 1).first_chunk()?);
                out.push(bits | op::ADD);
                append_uint(zigzag(i64::from(i32::from_le_bytes([a, b, c, d])) - i64::from(old)), out);
            }
            let Some(next) = next else { return Some(()) };
            difference = next;
        }
    }
}
