//! Warns about what generated clients cannot represent: keywords with no type equivalent, and integers that
//! JavaScript rounds.
//!
//! A keyword without an equivalent is, for example, `not`, `if`, or a `discriminator` whose variants have no
//! constant tag. A wide integer is spared if it is a `Duration` or a `SystemTime`, or if its name has a
//! suffix such as `count`, `at`, `ms`, `score` or `tick`.

use std::collections::BTreeSet;

use crate::document::Document;
use crate::shape::{Number, Shape};
use crate::text::comment_lines;

/// JavaScript's largest safe integer.
const EXACT_MAX: f64 = 9_007_199_254_740_991.0;

/// Name suffixes of counters and times, which stay below [`EXACT_MAX`]. serde uses `secs` for `Duration` and
/// `secs_since_epoch` for `SystemTime`.
const QUANTITIES: &str = "age at bytes count counter deadline duration epoch frame index len length level millis \
    milliseconds ms points rank revision round score seconds secs seq size tick ticks time timestamp total turn version";

/// Returns a warning for each keyword that no language's generated types express, except value limits.
#[must_use]
pub fn warnings(document: &Document) -> Vec<String> {
    // Reading the exact shapes takes as long as reading the document did.
    if !document.may_lose_rules {
        return Vec::new();
    }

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

/// Returns a warning for each type or route with integers that JavaScript may round.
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

/// Calls `found` for a shape and all its descendants, with the nearest field's name.
fn visit<'a>(shape: &'a Shape, field: &'a str, found: &mut impl FnMut(&'a Shape, &'a str)) {
    found(shape, field);
    if let Shape::Object(object) = shape {
        for (name, inner) in &object.fields {
            visit(&inner.shape, name, found);
        }
        if let Some(inner) = &object.others {
            visit(inner, field, found);
        }
    } else {
        for inner in shape.children() {
            visit(inner, field, found);
        }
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
