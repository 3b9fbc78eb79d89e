//! What a generated client cannot hold of its document: keywords without a type, and integers that JavaScript
//! rounds.

use std::collections::BTreeSet;

use crate::document::Document;
use crate::shape::{Number, Shape};
use crate::text::comment_lines;

/// The largest integer up to which JavaScript has all.
const EXACT_MAX: f64 = 9_007_199_254_740_991.0;

/// Last words of the names of counters and times, which stay below [`EXACT_MAX`]. serde's `Duration` has
/// `secs`, and its `SystemTime` has `secs_since_epoch`.
const QUANTITIES: &str = "age at bytes count counter deadline duration epoch frame index len length level millis \
    milliseconds ms points rank revision round score seconds secs seq size tick ticks time timestamp total turn version";

/// A line for each keyword that the types of all languages leave out, other than limits of values.
#[must_use]
pub fn warnings(document: &Document) -> Vec<String> {
    let exact = match document.exact() {
        Ok(exact) => exact,
        Err(error) => return vec![format!("cannot check the schemas for unsupported keywords: {error}")],
    };
    let mut lines = BTreeSet::new();
    for (place, shape) in exact.places() {
        visit(shape, "", &mut |shape, field| {
            let Shape::Ruled(_, rules) = shape else { return };
            let place = if field.is_empty() { place.to_owned() } else { format!("{place}.{field}") };
            let ignored = rules.iter().filter(|rule| !rule.is_limit());
            lines.extend(ignored.map(|rule| {
                format!("{place} has the keyword `{}`, which the generated types leave out", rule.keyword)
            }));
        });
    }
    lines.iter().map(|line| comment_lines(line).join(" ")).collect()
}

/// A line for each type or route with integers that JavaScript may round.
pub(crate) fn wide_integers(document: &Document) -> Vec<String> {
    let mut lines = BTreeSet::new();
    for (place, shape) in document.places() {
        let mut fields = BTreeSet::new();
        visit(shape, "", &mut |shape, field| {
            let name = if field.is_empty() { place } else { field };
            if matches!(shape, Shape::Number(number) if is_wide(number)) && !is_quantity(name) {
                fields.insert(name);
            }
        });
        if !fields.is_empty() {
            lines.insert(format!(
                "{place} has integers of 64 bits or more ({}), which JavaScript rounds above 2^53; \
                 use `dunlin::Id64` for an ID, and a smaller type or a maximum for others",
                Vec::from_iter(fields).join(", ")
            ));
        }
    }
    lines.iter().map(|line| comment_lines(line).join(" ")).collect()
}

/// Calls `found` for a shape and all inside it, with the name of the nearest field.
fn visit<'a>(shape: &'a Shape, field: &'a str, found: &mut impl FnMut(&'a Shape, &'a str)) {
    found(shape, field);
    if let Shape::Object(object) = shape {
        object.fields.iter().for_each(|(name, inner)| visit(&inner.shape, name, found));
        object.others.iter().for_each(|inner| visit(inner, field, found));
    } else {
        shape.children().into_iter().for_each(|inner| visit(inner, field, found));
    }
}

fn is_wide(number: &Number) -> bool {
    number.format.as_deref().is_some_and(|format| format.ends_with("int64") || format.ends_with("int128"))
        && number.range.max.max(-number.range.min) > EXACT_MAX
}

fn is_quantity(name: &str) -> bool {
    let name = crate::csharp::pascal(name);
    let last = name.rfind(char::is_uppercase).and_then(|start| name.get(start..)).unwrap_or(&name);
    QUANTITIES.split_whitespace().any(|word| word.eq_ignore_ascii_case(last))
}
