//! Schemas of the types that clients exchange with a service. `probe.rs` detects them, and `app/document.rs`
//! writes them to the API document.

use std::any::type_name;
use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::event::Event;

/// A Rust type, with its schema if it has one.
#[derive(Debug, Clone, Copy)]
pub struct Type {
    pub(crate) name: &'static str,
    pub(crate) schema: Option<fn(&mut SchemaGenerator) -> Schema>,
}

impl Type {
    pub(super) fn of<T: JsonSchema>() -> Self {
        Self { name: type_name::<T>(), schema: Some(SchemaGenerator::subschema_for::<T>) }
    }

    /// The type of a whole response or event, where the JSON serializer writes `()` as an empty object.
    pub(super) fn of_body<T: JsonSchema>() -> Self {
        let schema = |generator: &mut SchemaGenerator| {
            let is_unit = size_of::<T>() == 0
                && T::json_schema(generator).get("type").is_some_and(|kind| kind == "null");
            if is_unit {
                json_schema!({ "type": "object", "properties": {} })
            } else {
                generator.subschema_for::<T>()
            }
        };
        Self { name: type_name::<T>(), schema: Some(schema) }
    }

    pub(super) fn without_schema<T>() -> Self {
        let name = type_name::<T>();
        Self {
            name: if name == type_name::<super::probe::ImplTrait>() { "impl Trait" } else { name },
            schema: None,
        }
    }
}

/// A variant of an [`ApiError`](crate::ApiError).
#[derive(Debug, Clone)]
pub(crate) struct ErrorType {
    pub(crate) name: &'static str,
    pub(crate) docs: &'static str,
    /// The fields of the error's details. A single unnamed field is the whole value.
    pub(crate) fields: Vec<(&'static str, Type)>,
}

/// How a route's calls find their room.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TargetType {
    pub(crate) target: &'static str,
    pub(crate) field: Option<&'static str>,
}

/// The types that a route, service or section entry adds to the API document. `#[service]` normally declares
/// them for you.
#[derive(Debug, Clone, Default)]
pub struct Types {
    pub(crate) payload: Option<Type>,
    pub(crate) response: Option<Type>,
    pub(crate) errors: BTreeMap<u32, ErrorType>,
    pub(crate) room: Option<TargetType>,
    pub(crate) events: Vec<(&'static str, Type)>,
    pub(crate) parts: Vec<(&'static str, Type)>,
    /// Whether a session can be in several rooms. `None` unless this is a room service.
    pub(crate) has_many: Option<bool>,
    pub(crate) info: Option<Type>,
}

impl Types {
    /// Declares a route's payload type. Call it from a custom [extractor](super::Extract) that reads the
    /// payload.
    pub fn payload<T: JsonSchema>(&mut self) {
        self.payload = Some(Type::of::<T>());
    }

    /// Declares a route's response type.
    pub fn response<T: JsonSchema>(&mut self) {
        self.response = Some(Type::of_body::<T>());
    }

    /// Declares an event.
    pub fn event<E: Event + JsonSchema>(&mut self) {
        self.events.push((E::ROUTE, Type::of_body::<E>()));
    }

    /// Declares the type of the info that members see about each other.
    pub fn info<T: JsonSchema>(&mut self) {
        self.info = Some(Type::of::<T>());
    }
}

/// Generated code passes the results of its probes to these methods.
#[doc(hidden)] // Hidden because only code that our macros generate uses it.
impl Types {
    /// Only the payload argument has a schema, so all others are ignored.
    pub fn add_argument(&mut self, argument: Type) {
        self.payload = argument.schema.map(|_| argument).or(self.payload);
    }

    pub fn add_response(&mut self, response: Type) {
        self.response = Some(response);
    }

    pub fn add_error(
        &mut self,
        code: u32,
        name: &'static str,
        docs: &'static str,
        fields: &[(&'static str, Type)],
    ) {
        self.errors.insert(code, ErrorType { name, docs, fields: fields.to_vec() });
    }

    pub fn add_event<E: Event>(&mut self, event: Type) {
        self.events.push((E::ROUTE, event));
    }

    pub fn add_part(&mut self, name: &'static str, part: Type) {
        self.parts.push((name, part));
    }

    pub fn add_room(&mut self, target: &'static str, field: Option<&'static str>) {
        self.room = Some(TargetType { target, field });
    }
}

/// The types that an application declares outside its services.
#[derive(Debug, Default)]
pub(crate) struct AppTypes {
    pub(crate) own: Types,
    /// Keyed by API document section and entry name.
    pub(crate) sections: BTreeMap<(&'static str, String), Types>,
}
