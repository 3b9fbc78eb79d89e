//! The OpenAPI 3.1 description, generated from the parameter and response types.

mod webhooks;

use std::borrow::Cow;

use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, ReplaceBoolSchemas, Transform};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use crate::server::command::Batch;
use crate::server::parameters::{
    Attributes, Call, Erase, Groups, History, Kick, Members, Membership, Online, Position, Publish, Push,
    Recheck, Rooms, Sessions,
};
use crate::server::responses::{
    Changed, ChannelPosition, Delivered, Failed, Failure, GroupPage, ItemPage, Passed, Presence, Results,
    SessionPage, UserPage, UserRooms,
};

/// Generates a type's schema, or a reference to it.
type MakeSchema = fn(&mut SchemaGenerator) -> Schema;

/// Each method's name, summary, parameters and response.
const METHODS: [(&str, &str, MakeSchema, MakeSchema); 18] = [
    ("push", "Send an event to clients", of::<Push>, of::<Delivered>),
    ("kick", "End sessions", of::<Kick>, of::<Changed>),
    ("recheck", "Make a user's clients prove their login again", of::<Recheck>, of::<Changed>),
    ("join", "Add sessions to a group", of::<Membership>, of::<Changed>),
    ("leave", "Remove sessions from a group or a channel", of::<Membership>, of::<Changed>),
    ("set", "Set session attributes", of::<Attributes>, of::<Changed>),
    ("online", "Count users' sessions", of::<Online>, of::<Presence>),
    ("members", "List the users in a group or a channel", of::<Members>, of::<UserPage>),
    ("groups", "List groups with their session counts", of::<Groups>, of::<GroupPage>),
    ("sessions", "List sessions", of::<Sessions>, of::<SessionPage>),
    ("rooms", "List the rooms in which a user has a seat", of::<Rooms>, of::<UserRooms>),
    ("call", "Call a service route", of::<Call>, any),
    ("publish", "Add an item to channels", of::<Publish>, of::<ChannelPosition>),
    ("pass", "Send an ephemeral event to current subscribers", of::<Publish>, of::<Passed>),
    ("erase", "Erase channel items", of::<Erase>, of::<Changed>),
    ("history", "List a channel's items", of::<History>, of::<ItemPage>),
    ("position", "Read a channel's latest position", of::<Position>, of::<ChannelPosition>),
    ("batch", "Run commands one after another", of::<Batch>, of::<Results>),
];

/// The methods that either succeed or fail as a whole.
const INDIVISIBLE_METHODS: [&str; 5] = ["call", "erase", "history", "position", "rooms"];

fn of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

/// Any JSON value. The schema `true` is equivalent, but generators reject it.
fn any(_: &mut SchemaGenerator) -> Schema {
    json_schema!({})
}

/// Adds the rule that exactly one of these fields is set.
pub(crate) struct OneOf(pub(crate) &'static [&'static str]);

impl Transform for OneOf {
    fn transform(&mut self, schema: &mut Schema) {
        let unset = json!({ "enum": [null, "", [], false] });
        let set = |field: &&str| json!({ "required": [field], "properties": { *field: { "not": unset } } });
        // Validators treat this like a plain `oneOf`, which would make generators fail or emit one type per
        // field.
        schema.insert("if".to_owned(), json!({ "oneOf": self.0.iter().map(set).collect::<Value>() }));
        schema.insert("else".to_owned(), json!({ "not": {} }));
    }
}

/// The schema of one result in a batch.
pub(crate) struct CommandResult;

impl JsonSchema for CommandResult {
    fn schema_name() -> Cow<'static, str> {
        "CommandResult".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let kinds: [MakeSchema; 12] = [
            of::<Failed>,
            of::<Delivered>,
            of::<Changed>,
            of::<Presence>,
            of::<UserPage>,
            of::<GroupPage>,
            of::<SessionPage>,
            of::<UserRooms>,
            of::<ChannelPosition>,
            of::<ItemPage>,
            of::<Passed>,
            // The response to `call`. With one schema per JSON type, the Java client would not compile.
            any,
        ];
        json_schema!({ "anyOf": kinds.map(|kind| kind(generator)) })
    }
}

/// The schema of an item, which `dunlin-channels` serializes.
pub(crate) struct ChannelItem;

impl JsonSchema for ChannelItem {
    fn schema_name() -> Cow<'static, str> {
        "ChannelItem".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object", "required": ["position", "event"], "properties": {
            "position": { "type": "string", "description": "The item's position in the channel." },
            "event": { "type": "string", "description": "The event name." },
            "body": { "description": "The event's payload." },
            "body_base64": { "type": "string", "description": "A binary payload, instead of `body`." },
            "from": { "type": "string", "description": "The sender's user ID, if a client sent the item." },
        } })
    }
}

/// The method with this name.
pub(crate) fn method_named(name: &str) -> Option<&'static str> {
    METHODS.iter().map(|(known, ..)| *known).find(|known| *known == name)
}

/// Returns the API description that nodes serve at `/v1/openapi.json`.
pub(crate) fn document() -> Value {
    let mut booleans = ReplaceBoolSchemas::default();
    booleans.skip_additional_properties = true;
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(booleans)
        // openapi-typescript makes fields with a default required.
        .with_transform(RecursiveTransform(|schema: &mut Schema| drop(schema.remove("default"))));
    let mut parameters = settings.clone().into_generator();
    let mut replies = settings.for_serialize().into_generator();
    let failure = replies.subschema_for::<Failure>();
    let mut paths = Map::new();
    for (name, summary, parameter, response) in METHODS {
        let response = response(&mut replies);
        let mut responses = Map::new();
        responses.insert(
            "200".to_owned(),
            json!({ "description": "The response", "content": content(&response) }),
        );
        if !INDIVISIBLE_METHODS.contains(&name) {
            responses.insert("424".to_owned(), partial_failure(&response));
        }
        responses
            .insert("default".to_owned(), json!({ "description": "An error", "content": content(&failure) }));

        let operation = json!({
            "operationId": name,
            "summary": summary,
            "parameters": [{ "$ref": "#/components/parameters/IdempotencyKey" }],
            "requestBody": { "required": true, "content": content(&parameter(&mut parameters)) },
            "responses": responses,
        });
        paths.insert(format!("/v1/{name}"), json!({ "post": operation }));
    }
    let mut schemas = parameters.take_definitions(true);
    schemas.extend(replies.take_definitions(true));
    schemas.extend(webhooks::schemas());
    json!({
        "openapi": "3.1.0",
        "info": { "title": "dunlin server API", "version": "1", "license": { "name": "MIT OR Apache-2.0", "identifier": "MIT OR Apache-2.0" } },
        "security": [{ "key": [] }],
        "paths": paths,
        "webhooks": webhooks::operations(),
        "components": {
            "schemas": schemas,
            "parameters": { "IdempotencyKey": {
                "name": "idempotency-key",
                "in": "header",
                "description": "Idempotency key. A retry with the same key within 5 minutes only returns the first response.",
                "schema": { "type": "string", "maxLength": 256 },
            } },
            "securitySchemes": { "key": { "type": "http", "scheme": "bearer" } },
        },
    })
}

/// Describes the error whose details are the method's usual response.
fn partial_failure(response: &Schema) -> Value {
    let schema = json_schema!({ "type": "object", "required": ["code", "message", "details"], "properties": {
        "code": { "type": "integer" },
        "message": { "type": "string" },
        "details": response,
    } });
    let description = "A node did not respond, or a channel or command failed. The rest took effect.";
    json!({ "description": description, "content": content(&schema) })
}

fn content(schema: &Schema) -> Value {
    json!({ "application/json": { "schema": schema } })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::command::Task;

    /// After a change, `UPDATE=1 cargo test -p dunlin-api openapi` writes the file.
    #[test]
    fn committed_description_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json");
        let current = serde_json::to_string_pretty(&document()).unwrap() + "\n";
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path, &current).unwrap();
        }
        assert!(std::fs::read_to_string(path).unwrap() == current, "docs/openapi.json is out of date");
    }

    #[test]
    fn every_described_method_exists() {
        for (name, ..) in METHODS {
            assert_ne!(Task::parse(name, b"{}").map_or_else(|error| error.code(), |_| 0), 404, "{name}");
        }
        assert!(Task::parse("broadcast", b"{}").is_err());
    }
}
