//! Parses and validates the API document. Documents for web applications are handwritten, so every error
//! includes its location.

mod prepare;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value};

use crate::shape::{Defs, Reader, Shape, for_each_object};

/// The format version that this crate reads.
const FORMAT: u64 = 1;

/// Describes what an application's clients can call and receive.
#[derive(Debug, Clone)]
pub struct Document {
    /// The name of the application; may be empty.
    pub(crate) name: String,
    pub(crate) routes: BTreeMap<String, Route<Shape>>,
    pub(crate) events: BTreeMap<String, Shape>,
    pub(crate) rooms: BTreeMap<String, Room<Shape>>,
    pub(crate) channels: BTreeMap<String, Channel<Shape>>,
    pub(crate) defs: Defs,
    /// Whether its schemas may have a keyword that the shapes leave out, other than a limit.
    pub(crate) may_lose_rules: bool,
    json: Value,
}

/// An error parsing an API document.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DocumentError {
    /// The text is not JSON.
    #[error("invalid JSON")]
    Syntax(#[source] serde_json::Error),
    /// The `dunlin_api` field is missing.
    #[error("not an API document: it has no field `\"dunlin_api\": {FORMAT}`")]
    NotDocument,
    /// The document comes from a newer version of dunlin.
    #[error("the document has format {found}, but this version of dunlin reads format {FORMAT}")]
    Format {
        /// The value of `dunlin_api`.
        found: Value,
    },
    /// A part of the document is invalid.
    #[error("{place}: {problem}")]
    Invalid {
        /// The key path to the invalid part.
        place: String,
        /// A description of the problem.
        problem: String,
    },
}

/// The document's serialized form. Here and below, `S` is a schema as JSON or as a [`Shape`].
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Written {
    #[serde(rename = "dunlin_api")]
    _format: u64,
    name: String,
    #[serde(rename = "version")]
    _version: String,
    routes: BTreeMap<String, Route<Value>>,
    events: Map<String, Value>,
    rooms: BTreeMap<String, Room<Value>>,
    channels: BTreeMap<String, Channel<Value>>,
    /// They are the bulk of a document, so they are read in place.
    #[serde(rename = "$defs")]
    _defs: BTreeMap<String, IgnoredAny>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, bound = "S: Deserialize<'de> + Default")]
pub(crate) struct Route<S> {
    pub(crate) kind: Kind,
    #[serde(default)]
    pub(crate) docs: String,
    /// `None` without a schema; [`Shape::Null`] if the route takes no payload.
    #[serde(rename = "in")]
    pub(crate) payload: Option<S>,
    /// `None` without a schema, and for a notify.
    #[serde(rename = "out")]
    pub(crate) answer: Option<S>,
    /// The errors, keyed by code.
    #[serde(default)]
    pub(crate) errors: BTreeMap<u32, RouteError<S>>,
    /// Set for the routes of a service with rooms.
    pub(crate) room: Option<RoomOfRoute>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Request,
    Notify,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RouteError<S> {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) docs: String,
    pub(crate) details: Option<S>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RoomOfRoute {
    pub(crate) target: Target,
    /// The payload field that holds the key. `None` if the payload itself is the key, or the call names no
    /// room.
    pub(crate) field: Option<String>,
}

/// How a call finds its room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Target {
    Member,
    Enter,
    Join,
    To,
    Create,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, bound = "S: Deserialize<'de> + Default")]
pub(crate) struct Room<S> {
    #[serde(default, rename = "many")]
    pub(crate) has_many: bool,
    #[serde(default)]
    pub(crate) parts: BTreeMap<String, S>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Channel<S> {
    /// Keys of [`Document::events`].
    #[serde(default)]
    pub(crate) events: BTreeSet<String>,
    pub(crate) info: Option<S>,
}

impl Target {
    /// Whether the session becomes a member.
    pub(crate) const fn enters(self) -> bool {
        matches!(self, Self::Enter | Self::Join | Self::Create)
    }
}

impl Document {
    /// Parses a document.
    ///
    /// # Errors
    ///
    /// [`DocumentError`] for the first problem found.
    pub fn parse(text: &str) -> Result<Self, DocumentError> {
        Self::from_json(serde_json::from_str(text).map_err(DocumentError::Syntax)?)
    }

    /// Like [`parse`](Self::parse), but takes a JSON value.
    ///
    /// # Errors
    ///
    /// [`DocumentError`] for the first problem found.
    pub fn from_json(mut json: Value) -> Result<Self, DocumentError> {
        match json.get("dunlin_api") {
            None => return Err(DocumentError::NotDocument),
            Some(found) if *found != FORMAT => return Err(DocumentError::Format { found: found.clone() }),
            Some(_) => json.sort_all_objects(),
        }
        Self::read(json, false)
    }

    /// Returns the document with all schema constraints preserved, not just the types.
    pub(crate) fn exact(&self) -> Result<Self, DocumentError> {
        Self::read(self.json.clone(), true)
    }

    fn read(json: Value, is_exact: bool) -> Result<Self, DocumentError> {
        let prepared = prepare::prepared(&json);
        let written: Written = serde_path_to_error::deserialize(&*prepared)
            .map_err(|error| invalid(error.path(), error.inner()))?;

        let no_defs = Map::new();
        let may_lose_rules = Cell::new(false);
        let schemas = prepared.get("$defs").and_then(Value::as_object).unwrap_or(&no_defs);
        let reader = Reader::new(schemas, is_exact, &may_lose_rules);
        let defs = reader.defs().map_err(|(name, error)| invalid(format!("$defs.{name}"), error))?;
        let read =
            |place: String, schema: &Value| reader.shape(schema).map_err(|error| invalid(place, error));

        let events = each(&written.events, |name, schema| read(format!("events.{name}"), schema))?;
        let rooms = each(&written.rooms, |name, room| {
            let parts = each(&room.parts, |part, schema| read(format!("rooms.{name}.parts.{part}"), schema))?;
            Ok(Room { has_many: room.has_many, parts })
        })?;

        let channels = each(&written.channels, |name, channel| {
            if let Some(event) = channel.events.iter().find(|event| !events.contains_key(*event)) {
                return Err(invalid(
                    format!("channels.{name}.events"),
                    format!("`{event}` is not in `events`"),
                ));
            }
            let info = channel.info.as_ref().map(|schema| read(format!("channels.{name}.info"), schema));
            Ok(Channel { events: channel.events.clone(), info: info.transpose()? })
        })?;

        let routes = each(&written.routes, |name, route| {
            route.read(|key, schema| read(format!("routes.{name}.{key}"), schema))
        })?;

        let may_lose_rules = may_lose_rules.get();
        drop(prepared);
        Ok(Self { name: written.name, routes, events, rooms, channels, defs, may_lose_rules, json })
    }

    /// Serializes the document for writing to a file.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{:#}\n", self.json)
    }

    /// Whether both have the same content, apart from the application's name and version.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.content().eq(other.content())
    }

    /// The ID that clients send as `sys.api`: the first 8 hex digits of the SHA-256 of the content, without
    /// its documentation.
    #[expect(clippy::missing_panics_doc, reason = "writing JSON to memory can't fail")]
    #[must_use]
    pub fn id(&self) -> String {
        let mut text = Vec::new();
        serialize_fields(self.content(), &mut serde_json::Serializer::new(&mut text))
            .expect("a JSON value is JSON");
        crate::fingerprint(&text, 4)
    }

    /// The routes without `in`, and the requests without `out`, such as "the payload of Chat.join".
    #[must_use]
    pub fn untyped(&self) -> Vec<String> {
        let mut places = Vec::new();
        for (name, route) in &self.routes {
            if route.payload.is_none() {
                places.push(format!("the payload of {name}"));
            }
            if route.answer.is_none() && route.kind == Kind::Request {
                places.push(format!("the answer of {name}"));
            }
        }
        places
    }

    /// The schema of the event `name`; any value for an unknown one.
    pub(crate) fn event(&self, name: &str) -> &Shape {
        self.events.get(name).unwrap_or(&Shape::Any)
    }

    /// All schemas, each with the name of its type, route, event, part or namespace.
    pub(crate) fn places(&self) -> Vec<(&str, &Shape)> {
        let defs = self.defs.iter().map(|(name, def)| (name, &def.shape));
        let routes = self.routes.iter().flat_map(|(name, route)| {
            let details = route.errors.values().filter_map(|error| error.details.as_ref());
            route.payload.iter().chain(&route.answer).chain(details).map(move |shape| (name, shape))
        });
        let parts = self.rooms.values().flat_map(|room| &room.parts);
        let infos = self.channels.iter().filter_map(|(name, channel)| Some((name, channel.info.as_ref()?)));
        let all = defs.chain(routes).chain(&self.events).chain(parts).chain(infos);
        all.map(|(name, shape)| (name.as_str(), shape)).collect()
    }

    fn content(&self) -> impl Iterator<Item = (&String, &Value)> {
        let fields = self.json.as_object().into_iter().flatten();
        fields.filter(|(key, _)| !["name", "version"].contains(&key.as_str()))
    }
}

impl Route<Value> {
    fn read(
        &self,
        read: impl Fn(&str, &Value) -> Result<Shape, DocumentError>,
    ) -> Result<Route<Shape>, DocumentError> {
        let optional =
            |key: &str, schema: &Option<Value>| schema.as_ref().map(|schema| read(key, schema)).transpose();
        let errors = each(&self.errors, |code, error| {
            let details = optional(&format!("errors.{code}.details"), &error.details)?;
            Ok(RouteError { name: error.name.clone(), docs: error.docs.clone(), details })
        })?;
        Ok(Route {
            kind: self.kind,
            docs: self.docs.clone(),
            payload: optional("in", &self.payload)?,
            answer: optional("out", &self.answer)?,
            errors,
            room: self.room.clone(),
        })
    }
}

/// Converts the values of a map.
fn each<'a, K: Ord + Clone + 'a, V: 'a, T>(
    map: impl IntoIterator<Item = (&'a K, &'a V)>,
    convert: impl Fn(&K, &V) -> Result<T, DocumentError>,
) -> Result<BTreeMap<K, T>, DocumentError> {
    map.into_iter().map(|(key, value)| Ok((key.clone(), convert(key, value)?))).collect()
}

fn invalid(place: impl std::fmt::Display, problem: impl std::fmt::Display) -> DocumentError {
    DocumentError::Invalid { place: place.to_string(), problem: problem.to_string() }
}

pub(crate) fn remove_docs(value: &mut Value) {
    for_each_object(value, &mut |fields| fields.retain(|key, value| !is_docs(key, value)));
}

/// A property with one of these names has a schema as its value, not a string.
fn is_docs(key: &str, value: &Value) -> bool {
    value.is_string() && ["description", "docs", "title"].contains(&key)
}

/// Serializes as a value would after [`remove_docs`], without a copy of it.
struct WithoutDocs<'a>(&'a Value);

impl Serialize for WithoutDocs<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Object(fields) => serialize_fields(fields.iter(), serializer),
            Value::Array(items) => serializer.collect_seq(items.iter().map(WithoutDocs)),
            scalar => scalar.serialize(serializer),
        }
    }
}

fn serialize_fields<'a, S: Serializer>(
    fields: impl Iterator<Item = (&'a String, &'a Value)>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let kept = fields.filter(|(key, value)| !is_docs(key, value));
    serializer.collect_map(kept.map(|(key, value)| (key, WithoutDocs(value))))
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use serde_json::json;

    use super::*;

    #[test]
    fn a_mistake_is_named_with_its_place() {
        let route = |route: Value| json!({ "dunlin_api": 1, "routes": { "A.b": route } });
        let defs = |defs: Value| json!({ "dunlin_api": 1, "$defs": defs });
        let own = json!({ "$ref": "#/$defs/A" });
        for (document, expected) in [
            (json!({ "openapi": "3.1.0" }), "not an API document"),
            (json!({ "dunlin_api": 2 }), "the document has format 2"),
            (route(json!({ "kind": "get" })), "routes.A.b.kind: unknown variant `get`"),
            (route(json!({ "kind": "notify", "input": true })), "routes.A.b.input: unknown field `input`"),
            (
                route(json!({ "kind": "notify", "in": "string" })),
                "routes.A.b.in: `\"string\"` is not a schema",
            ),
            (
                route(json!({ "kind": "notify", "in": { "type": "str" } })),
                "routes.A.b.in: `str` is not a JSON Schema type",
            ),
            (
                route(json!({ "kind": "notify", "in": own })),
                "routes.A.b.in: the reference `#/$defs/A` is not",
            ),
            (
                json!({ "dunlin_api": 1, "channels": { "a": { "events": ["on"] } } }),
                "channels.a.events: `on` is not in",
            ),
            (
                defs(json!({ "A": { "anyOf": [own, { "type": "null" }] } })),
                "$defs.A: the type's definition is circular",
            ),
            (
                defs(json!({ "A": { "allOf": [own, { "type": "object" }] } })),
                "$defs.A: the type's definition is circular",
            ),
        ] {
            let error = Document::from_json(document).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn a_document_of_plain_schemas_is_neither_copied_nor_read_twice() {
        let document = |schema: Value| json!({ "dunlin_api": 1, "$defs": { "A": schema }, "events": { "on": { "$ref": "#/$defs/A" } } });
        let plain = document(json!({ "type": "array", "items": { "type": "string" }, "uniqueItems": true }));
        assert!(matches!(prepare::prepared(&plain), Cow::Borrowed(_)));
        assert!(!Document::from_json(plain).unwrap().may_lose_rules);

        let unusual = document(json!({ "type": "array", "items": { "$ref": "#" }, "not": { "const": [] } }));
        assert!(matches!(prepare::prepared(&unusual), Cow::Owned(_)));
        assert!(Document::from_json(unusual).unwrap().may_lose_rules);
    }

    #[test]
    fn the_id_changes_with_types_and_not_with_names_versions_or_documentation() {
        let id = |version: &str, docs: &str, field: &str| {
            let event = json!({ "description": docs, "properties": { field: { "type": "string" } } });
            Document::from_json(json!({ "dunlin_api": 1, "version": version, "events": { "on": event } }))
                .unwrap()
                .id()
        };
        assert_eq!(id("1.0.0", "Old.", "title").len(), 8);
        assert_eq!(id("1.0.0", "Old.", "title"), id("1.1.0", "New.", "title"));
        assert_ne!(id("1.0.0", "Old.", "title"), id("1.0.0", "Old.", "description"));
    }
}
