//! Generates the API document: an application's routes, events and rooms with their JSON schemas. The output
//! doesn't depend on the order in which services were added.
//!
//! Format: `docs/protocol/api.md`. Read next: `document/defs.rs`, which names the types.

mod defs;

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use self::defs::{Defs, Direction};
use super::{App, StartError};
use crate::event::Event;
use crate::service::{ErrorType, RouteInfo, RouteKind, ServiceSet, Type, Types};

const FORMAT: u32 = 1;

/// Describes everything that clients can call and receive. Returned by [`App::api_document`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApiDocument {
    /// The document, without the application's name and version.
    pub json: Value,
    /// Maps each place that lacks a schema, such as "the payload of Chat.join", to its Rust type.
    pub untyped: BTreeMap<String, &'static str>,
}

impl App {
    /// Declares an event for typed clients. To declare it on a service, use `#[service(events(Line))]`.
    #[must_use]
    pub fn event<E: Event + JsonSchema>(self) -> Self {
        self.with(|parts| parts.services.types.own.event::<E>())
    }

    /// Lists a built-in service under `name` in its own section of the API document, with the events and the
    /// member info in `types`. The document's own keys, such as `routes`, can't be sections.
    #[must_use]
    pub fn api_section(self, section: &'static str, name: &str, types: Types) -> Self {
        self.with(|parts| drop(parts.services.types.sections.insert((section, name.to_owned()), types)))
    }

    /// Sets the API document's ID, which serves as the current API version. `dunlin-node` calls this for you.
    #[must_use]
    pub fn api_id(self, id: impl Into<String>) -> Self {
        self.with(|parts| parts.api_versions.set_own(id.into()))
    }

    /// Describes the types of everything that clients can call and receive, without starting any service.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the routes are invalid or the application has already started.
    pub fn api_document(&self) -> Result<ApiDocument, StartError> {
        let parts = self.parts.lock();
        Writer::default().document(&parts.as_ref().ok_or(StartError::Again)?.services)
    }
}

#[derive(Default)]
struct Writer {
    defs: Defs,
    untyped: BTreeMap<String, &'static str>,
    /// Each event's schemas, keyed by Rust type name. A missing schema is stored as `true`.
    events: BTreeMap<&'static str, BTreeMap<&'static str, Value>>,
}

impl Writer {
    fn document(mut self, set: &ServiceSet) -> Result<ApiDocument, StartError> {
        // Names with `$` belong to the client libraries.
        let mut routes = set.route_types()?;
        routes.retain(|(info, _)| !info.name.contains('$'));
        routes.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        let routes: Map<_, _> =
            routes.iter().map(|(info, types)| (info.name.to_string(), self.route(info, types))).collect();

        let mut rooms = Map::new();
        let services: BTreeMap<_, _> = set.service_types().filter(|(name, _)| !name.contains('$')).collect();
        for (name, types) in services {
            self.add_events(name, types);
            rooms.extend(self.room(name, types).map(|room| (name.to_owned(), room)));
        }
        // The format requires the section `channels`, even if it is empty.
        let mut json = json!({ "channels": {} });
        for ((section, name), types) in &set.types.sections {
            json[*section][name.as_str()] = self.section_entry(name, types);
        }
        self.add_events("", &set.types.own);

        let events =
            self.events.into_iter().map(|(name, types)| (name.to_owned(), one_of(types.into_values())));
        let events: Map<_, _> = events.collect();
        json["dunlin_api"] = FORMAT.into();
        for (key, entries) in [("routes", routes), ("events", events), ("rooms", rooms)] {
            json[key] = entries.into();
        }
        json["$defs"] = self.defs.finish(&mut json);
        // Another crate in the build may have enabled serde_json's `preserve_order`.
        json.sort_all_objects();
        Ok(ApiDocument { json, untyped: self.untyped })
    }

    fn route(&mut self, info: &RouteInfo, types: &Types) -> Value {
        let name = &info.name;
        let service = info.service();
        let mut route = json!({ "kind": info.kind, "docs": info.docs });

        let place = format!("the payload of {name}");
        if let Some(schema) =
            types.payload.and_then(|payload| self.schema(service, Direction::In, payload, place))
        {
            route["in"] = schema;
        }

        if let Some(room) = types.room {
            route["room"] = json!({ "target": room.target });
            if let Some(field) = room.field {
                route["room"]["field"] = json_name(field, types.payload).into();
            }
        }

        if info.kind == RouteKind::Request {
            let response = types.response.unwrap_or(Type { name: "Reply", schema: None });
            if let Some(schema) =
                self.schema(service, Direction::Out, response, format!("the answer of {name}"))
            {
                route["out"] = schema;
            }
            let errors = types.errors.iter().map(|(code, error)| (code.to_string(), self.error(info, error)));
            route["errors"] = errors.collect::<Map<_, _>>().into();
        }
        route
    }

    fn error(&mut self, route: &RouteInfo, error: &ErrorType) -> Value {
        let mut written = json!({ "name": error.name, "docs": error.docs });
        let mut field = |name: &str, field: Type| {
            let place = format!("the details of {}{name} in {}", error.name, route.name);
            self.output(route.service(), field, place)
        };

        match error.fields.as_slice() {
            [] => {}
            [("", whole)] => written["details"] = field("", *whole),
            fields => {
                let properties =
                    fields.iter().map(|(name, of)| ((*name).to_owned(), field(&format!(".{name}"), *of)));
                let properties: Map<_, _> = properties.collect();
                let required: Vec<_> = fields.iter().map(|(name, _)| name).collect();
                written["details"] =
                    json!({ "type": "object", "properties": properties, "required": required });
            }
        }
        written
    }

    fn room(&mut self, service: &str, types: &Types) -> Option<Value> {
        let has_many = types.has_many?;
        let parts = types.parts.iter().map(|(name, part)| {
            ((*name).to_owned(), self.output(service, *part, format!("the part {name} of {service}")))
        });
        Some(json!({ "many": has_many, "parts": parts.collect::<Map<_, _>>() }))
    }

    fn section_entry(&mut self, name: &str, types: &Types) -> Value {
        self.add_events(name, types);
        let events: BTreeSet<_> = types.events.iter().map(|(name, _)| name).collect();
        let mut entry = json!({ "events": events });
        if let Some(info) = types.info {
            entry["info"] = self.output(name, info, format!("the info of {name}"));
        }
        entry
    }

    fn add_events(&mut self, owner: &str, types: &Types) {
        for (name, event) in types.events.iter().filter(|(name, _)| !name.starts_with('$')) {
            let schema = self.output(owner, *event, format!("the event {name}"));
            self.events.entry(name).or_default().entry(event.name).or_insert(schema);
        }
    }

    /// Returns the schema of a value that clients receive, or `true` (any value) if it has none.
    fn output(&mut self, owner: &str, of: Type, place: String) -> Value {
        self.schema(owner, Direction::Out, of, place).unwrap_or(Value::Bool(true))
    }

    fn schema(&mut self, owner: &str, direction: Direction, of: Type, place: String) -> Option<Value> {
        if of.schema.is_none() {
            self.untyped.insert(place, of.name);
        }
        of.schema.map(|schema| self.defs.add(owner, direction, schema))
    }
}

/// Combines the schemas of all Rust types that share an event's route.
fn one_of(schemas: impl Iterator<Item = Value>) -> Value {
    match <[Value; 1]>::try_from(schemas.collect::<Vec<_>>()) {
        Ok([only]) => only,
        Err(several) => json!({ "anyOf": several }),
    }
}

/// Returns a payload field's JSON name, after serde's `rename_all`.
fn json_name(field: &str, payload: Option<Type>) -> String {
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let mut generator =
        SchemaSettings::draft2020_12().with(|all| all.inline_subschemas = true).into_generator();
    let schema = payload.and_then(|payload| payload.schema).map(|schema| schema(&mut generator));
    let fields = schema.as_ref().and_then(|schema| schema.get("properties")?.as_object());
    let renamed = fields.and_then(|fields| fields.keys().find(|name| letters(name) == letters(field)));
    renamed.map_or(field, String::as_str).to_owned()
}
