//! Schema keywords that no [`Shape`](super::Shape) can express. `gen` warns about them, and `gen check`
//! compares them as text.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::for_each_object;
use crate::document::remove_docs;

/// Keywords that do not constrain values.
const ANNOTATIONS: &[&str] = &[
    "$comment",
    "$id",
    "$schema",
    "default",
    "deprecated",
    "description",
    "example",
    "examples",
    "id",
    "readOnly",
    "title",
    "writeOnly",
];

/// Keywords that `read.rs` reads in every schema.
const COMBINING: &[&str] = &["$ref", "allOf", "anyOf", "const", "enum", "nullable", "oneOf", "type"];

/// Structural and limit keywords that `read.rs` reads alongside a `type`.
const OF_STRUCTURE: &[&str] = &[
    "additionalItems",
    "additionalProperties",
    "items",
    "patternProperties",
    "prefixItems",
    "properties",
    "unevaluatedProperties",
];
const READ_LIMITS: &[&str] = &[
    "exclusiveMaximum",
    "exclusiveMinimum",
    "format",
    "maxItems",
    "maxLength",
    "maximum",
    "minItems",
    "minLength",
    "minimum",
    "pattern",
    "propertyNames",
    "required",
];

/// Limits that it never reads.
const OTHER_LIMITS: &[&str] =
    &["contentEncoding", "contentMediaType", "maxProperties", "minProperties", "multipleOf", "uniqueItems"];

/// A keyword with its value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rule {
    pub(crate) keyword: String,
    /// The value and all types that it refers to.
    pub(crate) content: String,
}

impl Rule {
    /// Whether the rule only rejects some values of a type, so that the generated type is correct without it.
    pub(crate) fn is_limit(&self) -> bool {
        is_in(&[READ_LIMITS, OTHER_LIMITS], &self.keyword)
    }
}

pub(super) fn rules(schema: &Map<String, Value>, defs: &Map<String, Value>) -> BTreeSet<Rule> {
    let has = |keyword| schema.contains_key(keyword);
    let is_typed = (has("type") || has("properties")) && !has("const") && !has("enum");

    let rules = schema.iter().filter_map(|(keyword, value)| {
        let unread = match (keyword.as_str(), value) {
            _ if is_in(&[ANNOTATIONS, COMBINING], keyword) || keyword.starts_with("x-") => return None,
            ("required", Value::Array(names)) => {
                let is_field = |name: &Value| {
                    name.as_str().and_then(|name| schema.get("properties")?.get(name)).is_some()
                };
                let others: Vec<_> = names.iter().filter(|name| !is_field(name)).cloned().collect();
                if others.is_empty() {
                    return None;
                }
                others.into()
            }
            // In OpenAPI 3.0, these are booleans.
            ("exclusiveMaximum" | "exclusiveMinimum", Value::Bool(true)) => value.clone(),
            _ if is_typed && is_in(&[OF_STRUCTURE, READ_LIMITS], keyword) => return None,
            _ => value.clone(),
        };
        Some(Rule { keyword: keyword.clone(), content: content(unread, defs) })
    });
    rules.collect()
}

fn content(value: Value, defs: &Map<String, Value>) -> String {
    let mut open = vec![value];
    let mut names = BTreeSet::new();
    let mut content = String::new();
    while let Some(mut value) = open.pop() {
        remove_docs(&mut value);
        content += &value.to_string();
        for_each_object(&mut value, &mut |schema| {
            let name = schema.get("$ref").and_then(|name| name.as_str()?.strip_prefix("#/$defs/"));
            if let Some(name) = name
                && names.insert(name.to_owned())
            {
                open.extend(defs.get(name).cloned());
            }
        });
    }
    content
}

fn is_in(lists: &[&[&str]], keyword: &str) -> bool {
    lists.iter().any(|list| list.contains(&keyword))
}
