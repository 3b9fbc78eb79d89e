//! Names the types in an API document's `$defs`.
//!
//! Two services can use one name for different types, and a type's input and output schemas can differ. So
//! each service and direction uses its own generator. At the end, types with the same name and schema are
//! merged, and the remaining conflicts get longer names.

use std::collections::{BTreeMap, BTreeSet};

use percent_encoding::percent_decode_str;
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value};

/// Whether clients send a value or receive it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    Out,
    In,
}

/// A service and a direction.
type Scope = (String, Direction);

#[derive(Default)]
pub(super) struct Defs {
    generators: BTreeMap<Scope, SchemaGenerator>,
}

struct Def {
    scope: Scope,
    name: String,
    schema: Value,
}

/// All named types, keyed by their `$ref` string.
type ByReference = BTreeMap<String, Def>;

impl Defs {
    /// Returns a type's schema. Its references are provisional until [`finish`](Self::finish).
    pub(super) fn add(
        &mut self,
        owner: &str,
        direction: Direction,
        schema: fn(&mut SchemaGenerator) -> Schema,
    ) -> Value {
        let path = format!("/{}", self.generators.len());
        let generator = self.generators.entry((owner.to_owned(), direction)).or_insert_with(|| {
            let settings = SchemaSettings::draft2020_12().with(|all| all.definitions_path = path.into());
            let settings = if direction == Direction::In {
                settings.for_deserialize()
            } else {
                settings.for_serialize()
            };
            settings.into_generator()
        });
        schema(generator).to_value()
    }

    /// Rewrites the references in `document` to their final names, and returns the `$defs` object.
    pub(super) fn finish(self, document: &mut Value) -> Value {
        let mut defs = ByReference::new();
        for (scope, mut generator) in self.generators {
            let path = generator.settings().definitions_path.clone();
            for (name, schema) in generator.take_definitions(false) {
                let reference = format!("#{path}/{name}");
                defs.insert(reference, Def { scope: scope.clone(), name: identifier(&name), schema });
            }
        }

        let names = names(&defs);
        let mut rename = |reference: &mut String| {
            if let Some(name) = names.get(reference) {
                *reference = format!("#/$defs/{name}");
            }
        };
        for_each_reference(document, &mut rename);

        let mut named = Map::new();
        for (reference, mut def) in defs {
            for_each_reference(&mut def.schema, &mut rename);
            named.extend(names.get(&reference).map(|name| (name.clone(), def.schema)));
        }
        named.into()
    }
}

/// Picks the final name for each reference.
fn names(defs: &ByReference) -> BTreeMap<String, String> {
    let mut in_order: Vec<_> = defs.iter().collect();
    in_order.sort_by_key(|(_, def)| (&def.name, def.scope.1, &def.scope.0));
    let mut taken: BTreeSet<_> = defs.values().map(|def| def.name.clone()).collect();

    let mut names = BTreeMap::new();
    for same_name in in_order.chunk_by(|(_, a), (_, b)| a.name == b.name) {
        // Among types with equal schemas, the first represents them all.
        let contents: Vec<_> = same_name.iter().map(|(reference, _)| content(defs, reference)).collect();
        let first_of = |at: usize| contents.iter().position(|other| *other == contents[at]).unwrap_or(at);
        let distinct = (0..same_name.len()).filter(|at| first_of(*at) == *at);
        let distinct: Vec<_> = distinct.map(|at| same_name[at].1).collect();

        for (at, (reference, def)) in same_name.iter().enumerate() {
            let name = names.get(same_name[first_of(at)].0).cloned();
            names
                .insert((*reference).clone(), name.unwrap_or_else(|| name_among(def, &distinct, &mut taken)));
        }
    }
    names
}

/// Disambiguates `Join` as `ChatJoin` if another service uses the name, or `JoinInput` if an output does.
fn name_among(def: &Def, distinct: &[&Def], taken: &mut BTreeSet<String>) -> String {
    let (owner, direction) = &def.scope;
    let has_twin = distinct.iter().any(|other| other.scope.1 == *direction && other.scope != def.scope);
    let is_input =
        *direction == Direction::In && distinct.iter().any(|other| other.scope.1 == Direction::Out);

    let mut prefix = if has_twin { identifier(owner) } else { String::new() };
    if let Some(first) = prefix.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    let wanted = format!("{prefix}{}{}", def.name, if is_input { "Input" } else { "" });
    // The plain name is reserved for this group.
    if distinct.iter().all(|other| other.scope != def.scope || std::ptr::eq(*other, def))
        && wanted == def.name
    {
        return wanted;
    }

    let numbered = (2..).map(|number: u32| format!("{wanted}{number}"));
    std::iter::once(wanted.clone())
        .chain(numbered)
        .find(|name| taken.insert(name.clone()))
        .unwrap_or_default()
}

/// Lists the name and schema of a type and of everything it refers to. References become list indexes.
fn content<'a>(defs: &'a ByReference, reference: &str) -> Vec<(&'a str, Value)> {
    let mut found = vec![reference.to_owned()];
    let mut content = Vec::new();
    while let Some(def) = found.get(content.len()).and_then(|reference| defs.get(reference)) {
        let mut schema = def.schema.clone();
        for_each_reference(&mut schema, &mut |reference| {
            if defs.contains_key(reference) {
                let at = found.iter().position(|known| known == reference).unwrap_or(found.len());
                if at == found.len() {
                    found.push(reference.clone());
                }
                *reference = at.to_string();
            }
        });
        content.push((def.name.as_str(), schema));
    }
    content
}

fn for_each_reference(value: &mut Value, visit: &mut impl FnMut(&mut String)) {
    match value {
        Value::Array(items) => {
            for item in items {
                for_each_reference(item, visit);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                match field {
                    Value::String(reference) if key == "$ref" => {
                        let plain = percent_decode_str(reference).decode_utf8_lossy();
                        *reference = plain.replace("~1", "/").replace("~0", "~");
                        visit(reference);
                    }
                    _ => for_each_reference(field, visit),
                }
            }
        }
        _ => {}
    }
}

/// Strips the characters that a reference would have to escape.
fn identifier(name: &str) -> String {
    name.chars().filter(|letter| letter.is_alphanumeric() || *letter == '_').collect()
}
