//! Models a union's alternatives as nested classes: their names, their contents, and the condition that
//! selects each for a JSON value.
//!
//! Recognizes serde's enum representations, so each class takes the name and fields of its Rust variant.

use std::collections::BTreeSet;

use serde_json::Value;

use super::model::{Class, Model, OF_CLASS, Type};
use super::names::{Scope, pascal};
use super::syntax::{constant, literal};
use crate::shape::{Defs, Field, Object, Shape, Variant};

/// How many levels deep a condition inspects a value. The first matching alternative wins.
const CHECKED_DEPTH: u8 = 2;

pub(super) struct Case {
    pub(super) name: String,
    pub(super) docs: String,
    /// An expression on `json`.
    pub(super) condition: String,
    /// Extra terms for the condition, starting with `&&`. They defer to a later case that matches better.
    pub(super) preference: Option<String>,
    /// The subclass name for an untagged object, such as `WithSword`, derived from a field unique to it.
    pub(super) alias: Option<String>,
    /// The only key of the object that wraps the content.
    pub(super) wrapper: Option<String>,
    pub(super) content: Content,
}

pub(super) enum Content {
    Constant(Value),
    /// A value and its property name.
    Value(String, Type),
    Fields(Class),
}

impl Model<'_> {
    pub(super) fn cases(&mut self, union: &str, variants: &[&Variant]) -> Vec<Case> {
        // A nested class inherits the names of all others, so its members must differ from them.
        let mut scope = Scope::of_type(union, &format!("{OF_CLASS} Unknown Json"));
        let names: Vec<_> =
            variants.iter().map(|one| scope.claim(&pascal(&label(&one.shape)), "Case")).collect();
        let reserved = format!("{OF_CLASS} Unknown {}", names.join(" "));

        let defs = self.defs;
        let objects: Vec<_> = variants.iter().map(|one| objects(&one.shape, defs)).collect();
        let keys = objects.iter().flatten().flat_map(|object| object.fields.keys());
        for key in keys {
            scope.claim(&pascal(key), "");
        }

        let cases = variants.iter().zip(names).enumerate().map(|(index, (Variant { shape, docs }, name))| {
            let alias = own_key(shape, &objects.concat())
                .map(|key| scope.claim(&format!("With{}", pascal(key)), "Case"));
            let preference = match shape.alternatives(defs).as_slice() {
                [Shape::Object(object)] => {
                    preference(object, &objects.get(index + 1..).unwrap_or_default().concat(), defs)
                }
                _ => None,
            };

            let hint = format!("{union}{name}");
            let mut scope = Scope::of_type(&name, &reserved);
            let wrapped = only_field(shape);
            let content = match wrapped.map_or(shape, |(_, field)| &field.shape) {
                Shape::Constant(value) => Content::Constant(value.clone()),
                Shape::Object(object) if !object.fields.is_empty() => {
                    Content::Fields(self.class(object, &hint, &mut scope))
                }
                inner => Content::Value(scope.claim("Value", ""), self.of(inner, &hint)),
            };

            let condition = fits(shape, "json", self.defs, CHECKED_DEPTH);
            Case {
                name,
                docs: docs.clone(),
                condition,
                preference,
                alias,
                wrapper: wrapped.map(|(key, _)| key.clone()),
                content,
            }
        });
        cases.collect()
    }
}

fn objects<'a>(shape: &'a Shape, defs: &'a Defs) -> Vec<&'a Object> {
    let all = shape.alternatives(defs).into_iter();
    all.filter_map(|one| if let Shape::Object(object) = one { Some(object) } else { None }).collect()
}

/// Finds a required key of an unlabeled object that is unique among `all`.
fn own_key<'a>(shape: &'a Shape, all: &[&Object]) -> Option<&'a String> {
    let Shape::Object(Object { fields, .. }) = shape else { return None };
    let is_own = |key: &String| all.iter().filter(|other| other.fields.contains_key(key)).count() == 1;
    let (key, _) = fields.iter().find(|(key, field)| field.is_required && is_own(key))?;
    if label(shape) == "Object" { Some(key) } else { None }
}

/// Returns the terms that distinguish `object` from the objects in `later` whose values could satisfy its
/// condition.
fn preference(object: &Object, later: &[&Object], defs: &Defs) -> Option<String> {
    let is_rival = |other: &&&Object| {
        checked_fields(object).iter().all(|(key, own)| match (&own.shape, other.fields.get(*key)) {
            (Shape::Constant(_), Some(Field { shape: shape @ Shape::Constant(_), .. })) => {
                *shape == own.shape
            }
            (_, field) => !own.is_tag && (field.is_some() || !own.is_required),
        })
    };

    let mut terms = BTreeSet::new();
    for rival in later.iter().filter(is_rival) {
        let foreign = rival.fields.keys().filter(|key| !object.fields.contains_key(*key));
        terms.extend(foreign.map(|key| format!(" && json[{}].Kind == dn::JsonKind.Missing", literal(key))));
        for (key, field) in &object.fields {
            if rival.fields.get(key).is_none_or(|other| other.shape != field.shape) {
                let json = format!("json[{}]", literal(key));
                terms.insert(format!(
                    " && {}",
                    or_absent(field, &json, fits_known(&field.shape, &json, defs, 1))
                ));
            }
        }
    }

    if terms.is_empty() { None } else { Some(terms.into_iter().collect()) }
}

/// The tags of an object, or else its required and constant fields.
fn checked_fields(object: &Object) -> Vec<(&String, &Field)> {
    let is_constant = |field: &Field| matches!(field.shape, Shape::Constant(_));
    let fields =
        object.fields.iter().filter(|(_, field)| field.is_required || field.is_tag || is_constant(field));
    let (tags, others): (Vec<_>, Vec<_>) =
        fields.partition(|(_, field)| field.is_tag || (field.is_required && is_constant(field)));
    if tags.is_empty() { others } else { tags }
}

fn or_absent(field: &Field, json: &str, condition: String) -> String {
    if field.is_required || field.is_tag {
        condition
    } else {
        format!("({json}.Kind == dn::JsonKind.Missing || {condition})")
    }
}

/// The field of an object whose only key is the tag.
fn only_field(shape: &Shape) -> Option<(&String, &Field)> {
    let Shape::Object(Object { fields, others: None, .. }) = shape else { return None };
    let is_content = |field: &Field| field.is_required && !matches!(field.shape, Shape::Constant(_));
    let (key, field) = fields.first_key_value()?;
    if fields.len() == 1 && is_content(field) { Some((key, field)) } else { None }
}

/// The tag of an alternative, or else its kind.
fn label(shape: &Shape) -> String {
    let kind = match shape {
        Shape::Constant(Value::String(name)) | Shape::Named(name) => name,
        Shape::Constant(value) => return value.to_string(),
        Shape::Object(object) => {
            let tag = object.fields.values().find(|field| matches!(field.shape, Shape::Constant(_)));
            let key = only_field(shape).map_or("Object", |(key, _)| key);
            return tag.map_or_else(|| key.to_owned(), |field| label(&field.shape));
        }
        Shape::Bool => "Boolean",
        Shape::Number(number) if number.is_integer => "Integer",
        Shape::Number(_) => "Number",
        Shape::Text(_) => "Text",
        _ => "List",
    };
    kind.to_owned()
}

/// Builds an expression that tests whether `json` matches the shape, up to the given depth.
fn fits(shape: &Shape, json: &str, defs: &Defs, depth: u8) -> String {
    let is = |kind: &str| format!("{json}.Kind == dn::JsonKind.{kind}");
    let child = |shape, index: &str| fits(shape, &format!("{json}[{index}]"), defs, depth - 1);
    let all = |conditions: Vec<String>| conditions.join(" && ");

    match shape {
        Shape::Any => format!("{json}.Kind != dn::JsonKind.Missing"),
        Shape::Null => is("Null"),
        Shape::Bool => is("Boolean"),
        Shape::Number(number) if number.is_integer => format!("{json}.IsInteger"),
        // serde_json writes non-finite floats as `null`.
        Shape::Number(number) if number.format.is_some() && json != "json" => {
            format!("({} || {})", is("Number"), is("Null"))
        }
        Shape::Number(_) => is("Number"),
        Shape::Ruled(inner, _) => fits(inner, json, defs, depth),
        Shape::Text(_) => is("Text"),
        Shape::Constant(Value::String(text)) => format!("{json}.IsText({})", literal(text)),
        Shape::Constant(value) => format!("{json}.DeepEquals({})", constant(value)),
        Shape::List(..) | Shape::Tuple(_) if depth == 0 => is("Array"),
        Shape::List(item, _) => format!("{} && ({json}.Count == 0 || {})", is("Array"), child(item, "0")),
        Shape::Tuple(tuple) => {
            let count = tuple.required_count();
            let children = tuple
                .items
                .iter()
                .take(count)
                .enumerate()
                .map(|(index, item)| child(item, &index.to_string()));
            let len = match tuple.items.len() {
                _ if tuple.rest.is_some() => format!("{json}.Count >= {count}"),
                len if len == count => format!("{json}.Count == {count}"),
                len => format!("{json}.Count >= {count} && {json}.Count <= {len}"),
            };
            all([is("Array"), len].into_iter().chain(children).collect())
        }
        Shape::Object(_) if depth == 0 => is("Map"),
        Shape::Object(object) => {
            let checked = checked_fields(object);
            let conditions = checked.iter().map(|(key, field)| {
                let json = format!("{json}[{}]", literal(key));
                let fits = if field.is_tag { fits_known } else { fits };
                or_absent(field, &json, fits(&field.shape, &json, defs, depth - 1))
            });
            let is_all_optional = checked.iter().all(|(_, field)| !field.is_required && !field.is_tag);
            let is_map = if is_all_optional { Some(is("Map")) } else { None };
            all(is_map.into_iter().chain(conditions).collect())
        }
        Shape::Named(_) | Shape::Union(_) => {
            // A newer server may add alternatives, which the inner type reads as unknown.
            let any = alternatives(shape, json, defs, depth);
            if any.len() > 1 && json != "json" { fits(&Shape::Any, json, defs, depth) } else { either(&any) }
        }
    }
}

/// Like [`fits`], but matches only the currently known alternatives.
fn fits_known(shape: &Shape, json: &str, defs: &Defs, depth: u8) -> String {
    either(&alternatives(shape, json, defs, depth))
}

fn either(conditions: &[String]) -> String {
    if conditions.is_empty() { "false".to_owned() } else { format!("({})", conditions.join(" || ")) }
}

fn alternatives(shape: &Shape, json: &str, defs: &Defs, depth: u8) -> Vec<String> {
    let mut any: Vec<_> = shape.alternatives(defs).iter().map(|one| fits(one, json, defs, depth)).collect();
    any.dedup();
    any
}
