//! Normalizes Pydantic and zod schemas in a document, so that `shape/read.rs` can read each one
//! independently.
//!
//! These libraries write each schema as a standalone file: it has its own `$defs`, and `#` refers to the
//! schema itself.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::csharp::pascal;
use crate::shape::{TAG_KEYWORD, for_each_object};

/// Maximum depth of nested unions searched for a `discriminator` tag.
const UNION_DEPTH_MAX: u8 = 4;

type Defs = Map<String, Value>;

/// Moves all named types to the `$defs` of the document, and marks the fields that a `discriminator` names.
pub(super) fn prepared(document: &Value) -> Cow<'_, Value> {
    let mut document = Cow::Borrowed(document);
    // A copy takes many times the memory of the text, and most documents need none.
    if document.as_object().into_iter().flat_map(Map::values).any(needs_preparing) {
        prepare(document.to_mut());
    }
    document
}

fn needs_preparing(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(needs_preparing),
        Value::Object(fields) => fields.iter().any(|(key, field)| match key.as_str() {
            "$defs" | "discriminator" => true,
            "$ref" if field == "#" => true,
            _ => needs_preparing(field),
        }),
        _ => false,
    }
}

fn prepare(document: &mut Value) {
    let Value::Object(mut defs) = document.get("$defs").cloned().unwrap_or_else(|| json!({})) else { return };
    hoist_all(document, &mut Vec::new(), &mut defs);
    defs.extend(document.get("$defs").and_then(Value::as_object).cloned().unwrap_or_default());
    document["$defs"] = defs.clone().into();

    let mut tags = Vec::new();
    for_each_object(document, &mut |schema| {
        let Some(tag) = schema.get("discriminator").and_then(|of| of.get("propertyName")?.as_str()) else {
            return;
        };
        if let Some(names) = tagged_types(schema, tag, &defs, UNION_DEPTH_MAX) {
            tags.extend(names.into_iter().map(|name| (name, tag.to_owned())));
            schema.remove("discriminator");
        }
    });
    for (name, tag) in tags {
        let fields = document["$defs"].get_mut(name).and_then(|def| def.get_mut("properties"));
        if let Some(Value::Object(field)) = fields.and_then(|fields| fields.get_mut(tag)) {
            field.insert(TAG_KEYWORD.to_owned(), true.into());
        }
    }
}

/// The named types among the alternatives of a schema; `None` unless each alternative has a constant `tag`.
fn tagged_types(schema: &Map<String, Value>, tag: &str, defs: &Defs, depth: u8) -> Option<Vec<String>> {
    let name = schema.get("$ref").and_then(Value::as_str).and_then(|name| name.strip_prefix("#/$defs/"));
    let schema = name.map_or(Some(schema), |name| defs.get(name)?.as_object())?;
    if let Some(Value::Array(variants)) = schema.get("oneOf").or_else(|| schema.get("anyOf")) {
        let names =
            variants.iter().map(|one| tagged_types(one.as_object()?, tag, defs, depth.checked_sub(1)?));
        return Some(names.collect::<Option<Vec<_>>>()?.concat());
    }
    let field = schema.get("properties")?.get(tag)?;
    field.get("const").or_else(|| field.get("enum")).map(|_| name.map(str::to_owned).into_iter().collect())
}

/// `path` is the key path to `value`. Inner schemas come first, because each has its own `#`.
fn hoist_all(value: &mut Value, path: &mut Vec<String>, defs: &mut Defs) {
    if let Value::Array(items) = value {
        for item in items {
            hoist_all(item, path, defs);
        }
        return;
    }

    for (key, child) in value.as_object_mut().into_iter().flatten() {
        path.push(key.clone());
        hoist_all(child, path, defs);
        path.pop();
    }

    let keys: Vec<_> = path.iter().map(String::as_str).collect();
    let is_root = match keys.as_slice() {
        ["$defs" | "events", _]
        | ["routes", _, "in" | "out"]
        | ["routes", _, "errors", _, "details"]
        | ["rooms", _, "parts", _]
        | ["channels", _, "info"] => true,
        [] | [_] | [.., "properties"] => false,
        _ => value.get("$schema").or_else(|| value.get("$defs")).is_some(),
    };
    if is_root {
        hoist(value, &keys, defs);
    }
}

/// Moves the `$defs` of a schema to `defs`, and also the schema itself if it refers to `#`.
fn hoist(schema: &mut Value, path: &[&str], defs: &mut Defs) {
    let mut is_recursive = false;
    for_each_object(schema, &mut |inner| is_recursive |= inner.get("$ref").is_some_and(|to| to == "#"));

    if !is_recursive && schema.get("$defs").is_none() {
        return;
    }

    let mut own = BTreeMap::new();
    if let Some(Value::Object(local)) = schema.as_object_mut().and_then(|schema| schema.remove("$defs")) {
        own.extend(local.into_iter().map(|(name, def)| (format!("#/$defs/{name}"), def)));
    }

    let mut names = BTreeMap::new();
    if let ["$defs", name] = path {
        names.insert("#".to_owned(), (*name).to_owned());
    } else if is_recursive {
        own.insert("#".to_owned(), std::mem::replace(schema, json!({ "$ref": "#" })));
    }

    let words = path.iter().skip(1).filter(|key| !["parts", "properties"].contains(key));
    let place: String = words.map(|key| pascal(key)).collect();
    // Identical types from several schemas are merged. On any conflict, all of this schema's types get longer
    // names.
    for attempt in 0..=u32::MAX {
        let numbered = own.keys().enumerate();
        names.extend(numbered.map(|(index, from)| (from.clone(), name(from, &place, attempt, index))));

        let mut added = Defs::new();
        let is_free = own.iter().all(|(from, def)| {
            let name = names.get(from).cloned().unwrap_or_default();
            let def = renamed(def, &names);
            defs.get(&name).is_none_or(|known| *known == def) && added.insert(name, def).is_none()
        });
        if is_free {
            *schema = renamed(schema, &names);
            return defs.extend(added);
        }
    }
}

/// Names a type from the schema at `place`. zod calls anonymous types `__schema0` and so on.
fn name(reference: &str, place: &str, attempt: u32, index: usize) -> String {
    let name = reference.strip_prefix("#/$defs/").unwrap_or_default();
    match (attempt, name.strip_prefix("__schema")) {
        (0 | 1, Some(number)) => format!("{place}Type{number}"),
        (0, None) if !name.is_empty() => name.to_owned(),
        (0 | 1, None) => format!("{place}{name}"),
        _ => format!("{place}{attempt}_{index}"),
    }
}

fn renamed(schema: &Value, names: &BTreeMap<String, String>) -> Value {
    let mut schema = schema.clone();
    for_each_object(&mut schema, &mut |inner| {
        if let Some(name) = inner.get("$ref").and_then(|to| names.get(to.as_str()?)) {
            inner.insert("$ref".to_owned(), format!("#/$defs/{name}").into());
        }
    });
    schema
}
