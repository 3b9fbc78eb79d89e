//! Writes the ops, keys and values of one part in the wire format. `difference` decides which.

use std::collections::HashMap;

use super::format::{append_uint, key, op, tag, zigzag};
use super::layout::{self, HEADER_LEN, Key, RECORD, SHORT_INT, after};
use super::limits::REPEATED_NAME_LEN_MAX;

/// The ops for the children of one container, or the one op of a part.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Ops {
    /// Unchanged children since the last op.
    pub(super) skip: u64,
    /// Offset of the last op in the output.
    last: usize,
}

/// The output for one part, with its interned names.
#[derive(Debug)]
pub(super) struct Output<'a> {
    pub(super) bytes: &'a mut Vec<u8>,
    numbers: HashMap<&'a [u8], u64>,
    /// By number.
    names: Vec<&'a [u8]>,
}

/// A state of the output that it can return to.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mark {
    pub(super) len: usize,
    name_count: usize,
}

impl<'a> Output<'a> {
    pub(super) fn new(bytes: &'a mut Vec<u8>) -> Self {
        Self { bytes, numbers: HashMap::new(), names: Vec::new() }
    }

    #[inline(always)]
    pub(super) const fn mark(&self) -> Mark {
        Mark { len: self.bytes.len(), name_count: self.names.len() }
    }

    /// Discards all that was written after `mark`, with the names that it has introduced.
    pub(super) fn rewind(&mut self, mark: Mark) {
        self.bytes.truncate(mark.len);
        for name in self.names.drain(mark.name_count..) {
            self.numbers.remove(name);
        }
    }

    /// Writes an op. Its operand has to follow.
    #[inline(always)]
    pub(super) fn op(&mut self, ops: &mut Ops, code: u8) {
        ops.last = self.bytes.len();
        append_uint(std::mem::take(&mut ops.skip) << op::SKIP_SHIFT | u64::from(code), self.bytes);
    }

    /// Marks the last op as such. There must be one.
    #[inline(always)]
    pub(super) fn end(&mut self, ops: &Ops) {
        if let Some(first_byte) = self.bytes.get_mut(ops.last) {
            *first_byte |= op::LAST;
        }
    }

    pub(super) fn value(&mut self, value: &'a [u8]) {
        let content = after(value, HEADER_LEN);
        match value {
            [tag::LIST, ..] => {
                self.bytes.push(tag::LIST);
                append_uint(layout::values(content).count() as u64, self.bytes);
                layout::values(content).for_each(|child| self.value(child));
            }
            [tag::OBJECT | RECORD, ..] => {
                self.bytes.push(tag::OBJECT);
                append_uint(layout::entries(content).count() as u64, self.bytes);
                layout::entries(content).for_each(|entry| self.entry(entry));
            }
            &[SHORT_INT, a, b, c, d] => {
                self.bytes.push(tag::INT);
                append_uint(zigzag(i32::from_le_bytes([a, b, c, d]).into()), self.bytes);
            }
            _ => self.bytes.extend_from_slice(value),
        }
    }

    pub(super) fn entry(&mut self, entry: &'a [u8]) {
        match Key::of(entry) {
            Key::Integer(integer) => append_uint(integer * key::KINDS + key::INTEGER, self.bytes),
            Key::Name(name) => self.name(name),
        }
        self.value(layout::first(after(entry, layout::value_len(entry))));
    }

    fn name(&mut self, name: &'a [u8]) {
        // An index can be longer than the empty name.
        if (1..=REPEATED_NAME_LEN_MAX).contains(&name.len()) {
            let name_count = self.names.len() as u64;
            let number = *self.numbers.entry(name).or_insert(name_count);
            if number < name_count {
                return append_uint(number * key::KINDS + key::KNOWN_NAME, self.bytes);
            }
        }
        self.names.push(name);
        append_uint(name.len() as u64 * key::KINDS + key::NEW_NAME, self.bytes);
        self.bytes.extend_from_slice(name);
    }
}
