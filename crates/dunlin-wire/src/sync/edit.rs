//! Applies an edit to an encoded value, for a source that knows what it has changed. `Encoded::edited`
//! defines the edit's form.
//!
//! An edit is serialized like any value, so its keys are canonical and sorted. Applying it is then a merge,
//! which copies each run of unchanged children at once.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::Range;

use super::encoded::SerializeError;
use super::format::tag;
use super::keys;
use super::layout::{self, HEADER_LEN, Key, after};

/// The encoded key of a list's runs.
const RUNS_KEY: &[u8] = &[tag::TEXT, 4, b'r', b'u', b'n', b's'];

/// What an entry of an edit does to its target.
enum Change<'a> {
    Remove,
    Set(&'a [u8]),
    Edit(&'a [u8]),
}

impl<'a> Change<'a> {
    fn of(value: &'a [u8]) -> Self {
        match *value {
            [tag::OBJECT, ..] => Self::Edit(value),
            [tag::LIST, _, _, _, _] => Self::Remove,
            [tag::LIST, ..] => Self::Set(layout::first(after(value, HEADER_LEN))),
            _ => Self::Set(value),
        }
    }
}

/// Writes the edited value to `space`, and returns it.
pub(super) fn apply<'a>(old: &[u8], edit: &[u8], space: &'a mut [u8]) -> Result<&'a [u8], SerializeError> {
    let mut merge = Merge { space, len: 0 };
    merge.container(old, edit)?;

    let Merge { space, len } = merge;
    space.get(..len).ok_or(SerializeError::TooLong)
}

struct Merge<'a> {
    space: &'a mut [u8],
    len: usize,
}

impl Merge<'_> {
    fn container(&mut self, old: &[u8], edit: &[u8]) -> Result<(), SerializeError> {
        let ([kind @ (tag::LIST | tag::OBJECT), ..], [tag::OBJECT, ..]) = (old, edit) else {
            return Err(mismatch());
        };
        self.append(&[*kind, 0, 0, 0, 0])?;
        let start = self.len;

        if *kind == tag::LIST {
            self.elements(after(old, HEADER_LEN), after(edit, HEADER_LEN))?;
        } else {
            self.entries(after(old, HEADER_LEN), after(edit, HEADER_LEN))?;
        }

        // The space is far shorter than 32 bits can count.
        let content_len = (self.len - start) as u32;
        if let Some(field) = self.space.get_mut(..start).and_then(<[u8]>::last_chunk_mut) {
            *field = content_len.to_le_bytes();
        }
        Ok(())
    }

    fn entries(&mut self, mut old: &[u8], edits: &[u8]) -> Result<(), SerializeError> {
        for (key, change) in changes(edits) {
            let (kept_len, target) = find_entry(old, key);
            self.append(old.get(..kept_len).unwrap_or_default())?;
            old = after(old, kept_len + target.map_or(0, |value| key.len() + value.len()));

            if !matches!(change, Change::Remove) {
                self.append(key)?;
                self.change(target, &change)?;
            }
        }
        self.append(old)
    }

    fn elements(&mut self, old: &[u8], edits: &[u8]) -> Result<(), SerializeError> {
        // Names sort after indexes.
        let (index_len, runs) = find_entry(edits, RUNS_KEY);
        let Some(runs) = runs else { return self.run(old, 0..u64::MAX, &mut changes(edits).peekable()) };
        let mut changes = changes(edits.get(..index_len).unwrap_or_default()).peekable();

        let runs = parse_runs(runs).ok_or_else(mismatch)?;
        let bounds = runs.iter().filter_map(|(start, count)| start.map(|start| [start, start + count]));
        let offsets = offsets_of(old, bounds.flatten()).ok_or_else(mismatch)?;

        let mut index = 0;
        for (start, count) in runs {
            let kept =
                start.and_then(|start| old.get(*offsets.get(&start)?..*offsets.get(&(start + count))?));
            self.run(kept.unwrap_or_default(), index..index + count, &mut changes)?;
            index += count;
        }
        if changes.next().is_none() { Ok(()) } else { Err(mismatch()) }
    }

    /// Writes the elements in `old`, which get these `indexes`, with the changes for them.
    fn run<'a>(
        &mut self,
        mut old: &[u8],
        indexes: Range<u64>,
        changes: &mut Peekable<impl Iterator<Item = (&'a [u8], Change<'a>)>>,
    ) -> Result<(), SerializeError> {
        let mut next_index = indexes.start;
        let is_later = |key| matches!(Key::of(key), Key::Integer(index) if index >= indexes.end);
        while let Some((key, change)) = changes.next_if(|(key, _)| !is_later(key)) {
            let Key::Integer(index) = Key::of(key) else { return Err(mismatch()) };
            let mut kept_len = 0;
            for _ in next_index..index {
                if kept_len >= old.len() {
                    return Err(mismatch());
                }
                kept_len = layout::value_end(old, kept_len);
            }
            self.append(old.get(..kept_len).unwrap_or_default())?;
            if matches!(change, Change::Remove) {
                return Ok(());
            }

            let target = layout::values(after(old, kept_len)).next();
            self.change(target, &change)?;
            old = after(old, kept_len + target.map_or(0, <[u8]>::len));
            next_index = index + 1;
        }
        self.append(old)
    }

    fn change(&mut self, target: Option<&[u8]>, change: &Change<'_>) -> Result<(), SerializeError> {
        match (change, target) {
            (Change::Set(value), _) => self.append(value),
            (Change::Edit(edit), Some(old)) => self.container(old, edit),
            _ => Err(mismatch()),
        }
    }

    #[inline]
    fn append(&mut self, bytes: &[u8]) -> Result<(), SerializeError> {
        let end = self.len + bytes.len();
        let Some(space) = self.space.get_mut(self.len..end) else { return Err(SerializeError::TooLong) };
        space.copy_from_slice(bytes);
        self.len = end;
        Ok(())
    }
}

/// The keys and changes in the content of an edit.
fn changes(edits: &[u8]) -> impl Iterator<Item = (&[u8], Change<'_>)> {
    layout::entries(edits).map(|entry| {
        let key = layout::first(entry);
        (key, Change::of(after(entry, key.len())))
    })
}

/// The start and the count of each run. A run of new elements has no start.
fn parse_runs(list: &[u8]) -> Option<Vec<(Option<u64>, u64)>> {
    let [tag::LIST, ..] = list else { return None };
    let index = |value| u32::try_from(layout::int(value)?).ok().map(u64::from);

    let mut runs = Vec::new();
    let mut values = layout::values(after(list, HEADER_LEN));
    while let Some(start) = values.next() {
        let start = if start == [tag::NULL] { None } else { Some(index(start)?) };
        runs.push((start, index(values.next()?)?));
    }
    Some(runs)
}

/// The offset of the element at each of these indexes, in one pass. The list's end counts as an element.
fn offsets_of(content: &[u8], indexes: impl Iterator<Item = u64>) -> Option<BTreeMap<u64, usize>> {
    let mut offsets: BTreeMap<_, _> = indexes.map(|index| (index, 0)).collect();
    let (mut next_index, mut next_offset) = (0, 0);
    for (index, offset) in &mut offsets {
        for _ in next_index..*index {
            if next_offset >= content.len() {
                return None;
            }
            next_offset = layout::value_end(content, next_offset);
        }
        (next_index, *offset) = (*index, next_offset);
    }
    Some(offsets)
}

/// Returns the length of the entries that come before a key, and that key's value if it has one.
fn find_entry<'a>(content: &'a [u8], key: &[u8]) -> (usize, Option<&'a [u8]>) {
    let wanted = Key::of(key);
    let wanted_rank = keys::rank(wanted);

    let mut start = 0;
    while start < content.len() {
        let (key_end, end) = layout::entry_ends(content, start);
        let entry = after(content, start);
        let order = match keys::rank_if_final(entry) {
            Some(rank) if rank != wanted_rank => rank.cmp(&wanted_rank),
            _ => Key::of(entry).cmp(&wanted),
        };
        if order.is_eq() {
            return (start, content.get(key_end..end));
        }
        if order.is_gt() {
            return (start, None);
        }
        start = end;
    }
    (start, None)
}

#[cold]
fn mismatch() -> SerializeError {
    SerializeError::Custom("the edit does not apply to the value".to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::sync::{ENCODED_LEN_MAX, Encoded, SerializeError};

    fn encoded(value: &Value) -> Encoded {
        Encoded::new(value, None).unwrap()
    }

    #[test]
    fn an_edited_value_has_the_bytes_of_a_full_encoding() {
        let old =
            encoded(&json!({ "7": { "x": 1, "y": 2.5 }, "a": [1, [2], { "b": 3 }], "c": "text", "d": 1 }));
        let cases = [
            (json!({ "7": { "x": 0.5 } }), "/7/x", json!(0.5)),
            (json!({ "7": { "x": [], "z": null, "q": [] } }), "/7", json!({ "y": 2.5, "z": null })),
            (json!({ "c": [{ "e": [] }] }), "/c", json!({ "e": [] })),
            (json!({ "a": { "2": { "b": 4 }, "3": [[]] } }), "/a", json!([1, [2], { "b": 4 }, []])),
            (json!({ "a": { "0": "first", "2": [] } }), "/a", json!(["first", [2]])),
            (json!({ "a": { "0": [] } }), "/a", json!([])),
            (json!({ "a": { "runs": [2, 1, 0, 2], "0": { "b": 4 } } }), "/a", json!([{ "b": 4 }, 1, [2]])),
            (json!({ "a": { "runs": [null, 2, 1, 1], "0": 7, "1": 8 } }), "/a", json!([7, 8, [2]])),
        ];

        for (edit, path, value) in cases {
            let mut expected =
                json!({ "7": { "x": 1, "y": 2.5 }, "a": [1, [2], { "b": 3 }], "c": "text", "d": 1 });
            *expected.pointer_mut(path).unwrap() = value;
            assert_eq!(old.edited(&edit).unwrap(), encoded(&expected), "{edit}");
        }
        assert_eq!(old.edited(&json!({ "d": 1 })).unwrap().id(), old.id());
    }

    #[test]
    fn an_edit_fails_if_it_misses_its_target_or_exceeds_the_limit() {
        let half = "x".repeat(ENCODED_LEN_MAX / 2);
        let old = encoded(&json!({ "a": [1], "b": half }));
        let misses = [
            json!(1),
            json!({ "b": {} }),
            json!({ "c": {} }),
            json!({ "a": { "2": 1 } }),
            json!({ "a": { "x": 1 } }),
            json!({ "a": { "runs": [1, 1] } }),
            json!({ "a": { "runs": [0] } }),
            json!({ "a": { "runs": [0, 1], "1": 1 } }),
        ];

        for edit in misses {
            assert!(matches!(old.edited(&edit), Err(SerializeError::Custom(_))), "{edit}");
        }
        assert_eq!(old.edited(&json!({ "c": half })), Err(SerializeError::TooLong));
    }
}
