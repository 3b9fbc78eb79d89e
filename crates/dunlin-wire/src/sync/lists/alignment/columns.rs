//! Chooses the fields that may identify a list's children while their other fields change.

use std::cmp::Reverse;

use super::Children;
use super::prices::samples;
use crate::sync::format::tag;
use crate::sync::layout::{self, HEADER_LEN, RECORD, after, first, is_container};

/// The most fields that are considered, and the most that are chosen. Each of the latter takes a pass.
const CANDIDATES_MAX: usize = 64;
const COLUMNS_MAX: usize = 8;

/// An ID isn't nested deeper, and isn't further back in a tuple.
const DEPTH_MAX: usize = 3;
const ELEMENTS_MAX: usize = 4;

#[derive(Debug, Clone, Copy)]
enum Segment<'a> {
    /// An encoded key.
    Key(&'a [u8]),
    Index(usize),
}

/// The path to one field of each child. The default is the whole child.
#[derive(Debug, Clone, Default)]
pub(super) struct Column<'a>(Vec<Segment<'a>>);

impl Column<'_> {
    /// The result is empty if the child has no such field.
    #[inline]
    pub(super) fn of<'a>(&self, child: &'a [u8]) -> &'a [u8] {
        self.0.iter().try_fold(child, |value, segment| field(value, *segment)).unwrap_or_default()
    }
}

/// The fields that differ among the children, from the most to the least likely to be an ID.
pub(super) fn choose(children: Children<'_>) -> Vec<Column<'_>> {
    let model = samples(children, 0).find(|child| is_container(child)).unwrap_or_default();
    let mut candidates = Vec::new();
    collect(model, &mut Column::default(), &mut candidates);

    let ranked = candidates.into_iter().filter_map(|column| {
        let mut values: Vec<_> = samples(children, 0).map(|child| column.of(child)).collect();
        values.sort_unstable();
        values.dedup();

        let is_float = matches!(column.of(model), [tag::F32 | tag::F64, ..]);
        (values.len() > 1).then_some(((is_float, Reverse(values.len())), column))
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(COLUMNS_MAX).map(|(_, column)| column).collect()
}

/// Adds the path to each scalar in `container`, which is at `path`.
fn collect<'a>(container: &'a [u8], path: &mut Column<'a>, columns: &mut Vec<Column<'a>>) {
    let content = after(container, HEADER_LEN);
    let fields: Vec<_> = if let [tag::LIST, ..] = container {
        (0..ELEMENTS_MAX).map(Segment::Index).zip(layout::values(content)).collect()
    } else {
        let split = |entry| (Segment::Key(first(entry)), after(entry, first(entry).len()));
        layout::entries(content).take(CANDIDATES_MAX).map(split).collect()
    };

    // An ID is more often near the top.
    let (nested, scalars): (Vec<_>, Vec<_>) = fields.into_iter().partition(|(_, value)| is_container(value));
    for (segment, value) in scalars.into_iter().chain(nested) {
        if columns.len() == CANDIDATES_MAX {
            return;
        }
        path.0.push(segment);
        if !is_container(value) {
            columns.push(path.clone());
        } else if path.0.len() < DEPTH_MAX {
            collect(value, path, columns);
        }
        path.0.pop();
    }
}

#[inline]
fn field<'a>(container: &'a [u8], segment: Segment<'_>) -> Option<&'a [u8]> {
    let content = after(container, HEADER_LEN);
    match (container, segment) {
        ([tag::LIST, ..], Segment::Index(index)) => layout::values(content).nth(index),
        ([tag::OBJECT | RECORD, ..], Segment::Key(key)) => {
            layout::entries(content).find_map(|entry| entry.strip_prefix(key))
        }
        _ => None,
    }
}
