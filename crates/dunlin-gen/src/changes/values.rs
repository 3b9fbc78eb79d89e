//! Compares the old and the new shape of a value. What clients send may only widen, and what they receive may
//! only narrow.
//!
//! A new field is also breaking if clients would mistake it for an entry of a flattened map with a different
//! type, or for another variant of an untagged enum.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::LazyLock;

use serde_json::Value;

use super::Change;
use crate::shape::{Bounds, Defs, Object, Rule, Shape, Text};

/// Whether clients send a value or receive it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    Sent,
    Received,
}

/// Deeper shapes are compared later, so that a chain of references can't overflow the stack.
const DEPTH_MAX: usize = 64;

/// The key shape of an unconstrained map.
static ANY_KEY: LazyLock<Shape> = LazyLock::new(|| Shape::Text(Text::any([])));

pub(super) struct Values<'a> {
    old: &'a Defs,
    new: &'a Defs,
    flow: Flow,
    /// Pairs already compared, so that each change is reported once and recursion terminates.
    seen: HashSet<(*const Shape, *const Shape)>,
    depth: usize,
    /// Places with their old and new shapes.
    postponed: VecDeque<(String, &'a Shape, &'a Shape)>,
    changes: Vec<Change>,
}

impl<'a> Values<'a> {
    pub(super) fn new(old: &'a Defs, new: &'a Defs, flow: Flow) -> Self {
        Self {
            old,
            new,
            flow,
            seen: HashSet::new(),
            depth: 0,
            postponed: VecDeque::new(),
            changes: Vec::new(),
        }
    }

    pub(super) fn changes(mut self, place: &str, old: &'a Shape, new: &'a Shape) -> Vec<Change> {
        self.compare(place, old, new);
        while let Some((place, old, new)) = self.postponed.pop_front() {
            self.compare(&place, old, new);
        }
        self.changes
    }

    fn compare(&mut self, place: &str, old: &'a Shape, new: &'a Shape) {
        if self.depth == DEPTH_MAX {
            self.postponed.push_back((place.to_owned(), old, new));
            return;
        }

        self.depth += 1;
        self.compare_alternatives(place, old, new);
        self.depth -= 1;
    }

    fn compare_alternatives(&mut self, place: &str, old: &'a Shape, new: &'a Shape) {
        let all_old = old.alternatives(self.old);
        let all_new = new.alternatives(self.new);
        let mut only_old = all_old.clone();
        let mut only_new = all_new.clone();

        // Match equal alternatives first, so that the order of an untagged enum does not matter.
        let mut pairs = take_pairs(&mut only_old, &mut only_new, |old, new| old == new);
        pairs.extend(take_pairs(&mut only_old, &mut only_new, |old, new| {
            tag(old, &all_old) == tag(new, &all_new)
        }));

        let old_defs = self.old;
        let new_defs = self.new;
        let old_rules = |alternative: &Shape| old.rules(alternative, old_defs).unwrap_or_default();
        let new_rules = |alternative: &Shape| new.rules(alternative, new_defs).unwrap_or_default();
        for (old, new) in pairs {
            self.compare_rules(place, &old_rules(old), &new_rules(new));
            if self.seen.insert((old, new)) {
                self.check_distinct(place, old, new, &all_old);
                self.compare_same_kind(place, old, new);
            }
        }

        // A rule may reject any value, so an alternative with a rule cannot cover another.
        let plain_old: Vec<_> = all_old.iter().copied().filter(|one| old_rules(one).is_empty()).collect();
        let plain_new: Vec<_> = all_new.iter().copied().filter(|one| new_rules(one).is_empty()).collect();
        let lost = uncovered(&only_old, &all_old, &plain_new);
        let gained = uncovered(&only_new, &all_new, &plain_old);
        match (lost.as_slice(), gained.as_slice()) {
            ([old], [new]) if all_old.len() == 1 && all_new.len() == 1 => {
                self.add(true, place, format!("{old} became {new}"));
            }
            _ => {
                for old in &lost {
                    self.narrowed(place, format!("can no longer be {old}"));
                }
                for new in &gained {
                    self.widened(place, format!("can now be {new}"));
                }
            }
        }
    }

    fn compare_rules(&mut self, place: &str, old: &BTreeSet<&Rule>, new: &BTreeSet<&Rule>) {
        for rule in old.symmetric_difference(new) {
            let keyword = &rule.keyword;
            let has = |rules: &BTreeSet<&Rule>| rules.iter().any(|other| other.keyword == *keyword);
            match (rule.is_limit(), has(old), has(new)) {
                (true, false, _) => self.narrowed(place, format!("`{keyword}` added")),
                (true, _, false) => self.widened(place, format!("`{keyword}` removed")),
                _ => self.add(true, place, format!("`{keyword}` changed, which cannot be compared")),
            }
        }
    }

    /// Clients distinguish an untagged enum's variants by their fields, so a variant must not gain another's
    /// field.
    fn check_distinct(&mut self, place: &str, old: &Shape, new: &Shape, all_old: &[&Shape]) {
        let (Shape::Object(old), Shape::Object(new), Flow::Received) = (old, new, self.flow) else { return };
        if old.fields.values().any(|field| matches!(field.shape, Shape::Constant(_))) {
            return;
        }
        for name in new.fields.keys().filter(|name| !old.fields.contains_key(*name)) {
            if all_old
                .iter()
                .any(|other| matches!(other, Shape::Object(other) if other.fields.contains_key(name)))
            {
                self.add(true, &format!("{place}.{name}"), "field added that marks another variant");
            }
        }
    }

    fn compare_same_kind(&mut self, place: &str, old: &'a Shape, new: &'a Shape) {
        match (old, new) {
            (Shape::Number(old), Shape::Number(new)) => match (old.is_integer, new.is_integer) {
                (true, false) if new.range.contains(old.range) => {
                    self.widened(place, "can now be a fraction");
                }
                (false, true) if old.range.contains(new.range) => self.narrowed(place, "is now an integer"),
                (true, false) | (false, true) => {
                    self.add(true, place, "kind and range of the number changed");
                }
                _ => self.bounds(place, "range", old.range, new.range),
            },
            (Shape::Text(old), Shape::Text(new)) => {
                self.bounds(place, "length range", old.len, new.len);
                for rule in new.rules.difference(&old.rules) {
                    self.narrowed(place, format!("must now match `{rule}`"));
                }
                for rule in old.rules.difference(&new.rules) {
                    self.widened(place, format!("no longer has to match `{rule}`"));
                }
            }
            (Shape::List(old, old_len), Shape::List(new, new_len)) => {
                self.bounds(place, "length range", *old_len, *new_len);
                self.compare(&format!("{place}[]"), old, new);
            }
            (Shape::Tuple(old), Shape::Tuple(new)) => {
                self.bounds(place, "length range", old.len, new.len);
                let old = old.items.iter().chain(old.rest.as_deref());
                let new = new.items.iter().chain(new.rest.as_deref());
                for (at, (old, new)) in old.zip(new).enumerate() {
                    self.compare(&format!("{place}[{at}]"), old, new);
                }
            }
            (Shape::Object(old), Shape::Object(new)) => self.compare_objects(place, old, new),
            _ => {}
        }
    }

    fn compare_objects(&mut self, place: &str, old: &'a Object, new: &'a Object) {
        for name in old.fields.keys().chain(new.fields.keys()).collect::<BTreeSet<_>>() {
            let place = &format!("{place}.{name}");
            match (old.fields.get(name), new.fields.get(name)) {
                // This breaks payloads too: the server would ignore a field that clients still send.
                (_, None) => self.add(true, place, "field removed"),
                (None, Some(new)) if new.is_required && self.flow == Flow::Sent => {
                    self.add(true, place, "required field added");
                }
                (None, Some(new)) => {
                    self.add(false, place, "field added");
                    // Old clients treat it as an entry of the flattened map.
                    if let Some(entry) = &old.others {
                        self.compare(place, entry, &new.shape);
                    }
                }
                (Some(old), Some(new)) => {
                    match (old.is_required, new.is_required) {
                        (true, false) => self.widened(place, "is now optional"),
                        (false, true) => self.narrowed(place, "is now required"),
                        _ => {}
                    }
                    self.compare(place, &old.shape, &new.shape);
                }
            }
        }

        match (&old.others, &new.others) {
            (Some(old), Some(new)) => self.compare(&format!("{place}.*"), old, new),
            (Some(_), None) => self.add(true, place, "is no longer a map"),
            (None, Some(_)) => self.add(false, place, "can now have other keys"),
            (None, None) => {}
        }
        if old.others.is_some() && new.others.is_some() {
            let [old, new] = [old, new].map(|map| map.keys.as_deref().unwrap_or(&ANY_KEY));
            self.compare(&format!("{place}, keys"), old, new);
        }
    }

    fn bounds(&mut self, place: &str, noun: &str, old: Bounds, new: Bounds) {
        match (old.contains(new), new.contains(old)) {
            (true, true) => {}
            (true, false) => self.narrowed(place, format!("{noun} narrowed")),
            (false, true) => self.widened(place, format!("{noun} widened")),
            (false, false) => self.add(true, place, format!("{noun} changed")),
        }
    }

    fn narrowed(&mut self, place: &str, what: impl Into<String>) {
        self.add(self.flow == Flow::Sent, place, what);
    }

    fn widened(&mut self, place: &str, what: impl Into<String>) {
        self.add(self.flow == Flow::Received, place, what);
    }

    fn add(&mut self, is_breaking: bool, place: &str, what: impl Into<String>) {
        // Every variant of a flattened enum repeats the enclosing struct's fields.
        let change = Change { is_breaking, place: place.to_owned(), what: what.into() };
        if !self.changes.contains(&change) {
            self.changes.push(change);
        }
    }
}

/// Removes matching pairs of alternatives from both lists.
fn take_pairs<'a>(
    old: &mut Vec<&'a Shape>,
    new: &mut Vec<&'a Shape>,
    is_pair: impl Fn(&Shape, &Shape) -> bool,
) -> Vec<(&'a Shape, &'a Shape)> {
    let mut pairs = Vec::new();
    old.retain(|old| {
        let Some(at) = new.iter().position(|new| is_pair(old, new)) else { return true };
        pairs.push((*old, new.remove(at)));
        false
    });
    pairs
}

/// Returns the tags of the `alternatives` that `others` do not fully cover.
fn uncovered(alternatives: &[&Shape], own: &[&Shape], others: &[&Shape]) -> Vec<String> {
    let is_covered = |shape: &Shape| {
        others.iter().any(|other| match (shape, other) {
            (_, Shape::Any) | (Shape::Constant(Value::Bool(_)), Shape::Bool) => true,
            (Shape::Constant(Value::String(value)), Shape::Text(text)) => {
                let len = u32::try_from(value.chars().count()).map_or(f64::INFINITY, f64::from);
                text.rules.is_empty() && text.len.contains(Bounds { min: len, max: len })
            }
            (Shape::Constant(Value::Number(value)), Shape::Number(number)) => {
                let is_inside = |at| number.range.contains(Bounds { min: at, max: at });
                value.as_f64().is_some_and(is_inside) && !(number.is_integer && value.is_f64())
            }
            _ => false,
        })
    };
    alternatives.iter().filter(|shape| !is_covered(shape)).map(|shape| tag(shape, own)).collect()
}

/// Describes what distinguishes an alternative from the others in `all`.
fn tag(shape: &Shape, all: &[&Shape]) -> String {
    match shape {
        Shape::Any | Shape::Named(_) | Shape::Union(_) | Shape::Ruled(..) => "any value".to_owned(),
        Shape::Null => "null".to_owned(),
        Shape::Bool => "a boolean".to_owned(),
        Shape::Number(_) => "a number".to_owned(),
        Shape::Text(_) => "any text".to_owned(),
        Shape::Constant(value) => value.to_string(),
        Shape::List(..) => "a list".to_owned(),
        Shape::Tuple(tuple) => format!("a tuple of {}", tuple.items.len()),
        Shape::Object(Object { fields, .. }) => {
            let constant = fields.iter().find_map(|(name, field)| match &field.shape {
                Shape::Constant(value) => Some(format!("an object with `{name}`: {value}")),
                _ => None,
            });
            if let Some(constant) = constant {
                return constant;
            }

            // serde writes a variant without a tag as an object whose only field is its name.
            let is_variant =
                fields.len() == 1 && all.iter().filter(|other| ***other != Shape::Null).count() > 1;
            match fields.keys().next() {
                Some(name) if is_variant => format!("an object with `{name}`"),
                _ => "an object".to_owned(),
            }
        }
    }
}
