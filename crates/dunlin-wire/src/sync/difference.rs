//! The difference between two encoded values, as ops. Equal runs are found by comparing bytes; only changed children are looked into.

use super::encoded::Encoded;
use super::format::{append_text, append_uint, is_small, op, tag, zigzag};
use super::layout::{self, HEADER_LEN, Key, RECORD, after, common_len, entry_len, first, value_len};
use super::lists::{self, Step};
use super::output::{Ops, Output};

/// Appends a part to a push: its name, and the op that turns `base` into `current`. Without a base the op sets the whole value, as a snapshot needs.
/// Returns `false` and appends nothing if both are equal.
///
/// The bytes do not depend on the rest of the push, so they can be copied into the pushes of all members with this base.
pub fn encode_part(name: &str, base: Option<&Encoded>, current: &Encoded, out: &mut Vec<u8>) -> bool {
    if base == Some(current) {
        return false;
    }
    append_text(name.as_bytes(), out);
    let (mut output, mut ops) = (Output::new(out), Ops::default());
    match base {
        Some(base) => change(&mut output, &mut ops, base.bytes(), current.bytes()),
        None => set(&mut output, &mut ops, current.bytes()),
    }
    output.end(&ops);
    true
}

/// Writes the op for a value that has changed.
#[inline]
fn change<'a>(output: &mut Output<'a>, ops: &mut Ops, old: &[u8], new: &'a [u8]) {
    match (old, new) {
        (_, &[tag::F32, a, b, c, d]) => {
            output.op(ops, op::SET_F32);
            output.bytes.extend_from_slice(&[a, b, c, d]);
        }
        (_, [tag::F64, bytes @ ..]) => {
            output.op(ops, op::SET_F64);
            output.bytes.extend_from_slice(bytes);
        }
        ([tag::INT, ..], [tag::INT, ..]) => match (layout::int(old), layout::int(new)) {
            (old, new) if is_small(old) && is_small(new) => {
                output.op(ops, op::ADD);
                append_uint(zigzag(new - old), output.bytes);
            }
            _ => set(output, ops, new),
        },
        ([tag::TEXT, ..], [tag::TEXT, ..]) => match layout::text(new).strip_prefix(layout::text(old)) {
            Some(tail) => {
                output.op(ops, op::APPEND);
                append_text(tail, output.bytes);
            }
            None => set(output, ops, new),
        },
        ([was, ..], [kind @ (tag::LIST | tag::OBJECT | RECORD), _, _, _, _, content @ ..])
            if was == kind && !content.is_empty() =>
        {
            output.op(ops, op::EDIT);
            match *kind {
                tag::LIST => edit_list(output, after(old, HEADER_LEN), content),
                _ => edit_object(output, after(old, HEADER_LEN), content, *kind == tag::OBJECT),
            }
        }
        _ => set(output, ops, new),
    }
}

fn set<'a>(output: &mut Output<'a>, ops: &mut Ops, value: &'a [u8]) {
    output.op(ops, op::SET);
    output.value(value);
}

/// Never inserts a key before the entry that had it is removed.
fn edit_object<'a>(output: &mut Output<'a>, mut old: &[u8], mut new: &'a [u8], is_sorted: bool) {
    let mut ops = Ops::default();
    while let Some(equal_len) = pass_equal(&mut ops, &mut old, &mut new, entry_len) {
        let key_len = value_len(new);
        if key_len <= equal_len {
            let (old_value, new_value) = (first(after(old, key_len)), first(after(new, key_len)));
            change(output, &mut ops, old_value, new_value);
            (old, new) = (after(old, key_len + old_value.len()), after(new, key_len + new_value.len()));
        } else if is_removed(old, new, is_sorted) {
            output.op(&mut ops, op::REMOVE);
            old = after(old, entry_len(old));
        } else {
            output.op(&mut ops, op::INSERT);
            output.entry(new);
            new = after(new, entry_len(new));
        }
    }
    output.end(&ops);
}

/// Whether the first old entry is to be removed, given that the first new entry has another key.
fn is_removed(old: &[u8], new: &[u8], is_sorted: bool) -> bool {
    match (old, new) {
        ([], _) => false,
        (_, []) => true,
        _ if is_sorted => Key::of(old) < Key::of(new),
        _ => layout::entries(old).any(|entry| first(entry) == first(new)),
    }
}

fn edit_list<'a>(output: &mut Output<'a>, mut old: &[u8], mut new: &'a [u8]) {
    let mut ops = Ops::default();
    while pass_equal(&mut ops, &mut old, &mut new, value_len).is_some() {
        let (step, count) = lists::align(old, new);
        for _ in 0..count {
            let (old_child, new_child) = (first(old), first(new));
            match step {
                Step::Change if old_child == new_child => ops.skip += 1,
                Step::Change => change(output, &mut ops, old_child, new_child),
                Step::Remove => output.op(&mut ops, op::REMOVE),
                Step::Insert => {
                    output.op(&mut ops, op::INSERT);
                    output.value(new_child);
                }
            }
            old = if step == Step::Insert { old } else { after(old, old_child.len()) };
            new = if step == Step::Remove { new } else { after(new, new_child.len()) };
        }
    }
    output.end(&ops);
}

/// Passes the equal children at the start of both. Returns the number of equal bytes in the next child, or `None` if no difference remains.
#[inline]
fn pass_equal(
    ops: &mut Ops,
    old: &mut &[u8],
    new: &mut &[u8],
    child_len: impl Fn(&[u8]) -> usize,
) -> Option<usize> {
    let equal_len = common_len(old, new);
    if equal_len == old.len() && equal_len == new.len() {
        return None;
    }
    let mut passed = 0;
    loop {
        let end = passed + child_len(after(new, passed));
        if end > equal_len {
            (*old, *new) = (after(old, passed), after(new, passed));
            return Some(equal_len - passed);
        }
        passed = end;
        ops.skip += 1;
    }
}
