//! Tests each kind of change, for payloads and for everything that clients receive.

use serde_json::{Value, json};

use super::*;

/// Returns the changes between two documents. Breaking ones are prefixed with `!`.
fn between(mut old: Value, mut new: Value) -> Vec<String> {
    (old["dunlin_api"], new["dunlin_api"]) = (1.into(), 1.into());
    let changes = changes(&Document::from_json(old).unwrap(), &Document::from_json(new).unwrap());
    changes.iter().map(|change| format!("{}{change}", if change.is_breaking { "!" } else { "" })).collect()
}

/// Whether the single change from `old` to `new` breaks a payload, and whether it breaks a response.
/// Everything else that clients receive behaves like a response.
#[track_caller]
fn breaks(old: &Value, new: &Value) -> (bool, bool) {
    let is_breaking = |place: fn(&Value) -> Value| {
        let changes = between(place(old), place(new));
        assert_eq!(changes.len(), 1, "{changes:?}");
        changes[0].starts_with('!')
    };
    let response = is_breaking(|of| json!({ "routes": { "A.b": { "kind": "request", "out": of } } }));
    let received: [fn(&Value) -> Value; 4] = [
        |of| json!({ "events": { "on": of } }),
        |of| json!({ "rooms": { "A": { "parts": { "part": of } } } }),
        |of| json!({ "channels": { "a": { "info": of } } }),
        |of| json!({ "routes": { "A.b": { "kind": "request", "errors": { "1001": { "name": "E", "details": of } } } } }),
    ];
    assert_eq!(received.map(is_breaking), [response; 4]);
    (is_breaking(|of| json!({ "routes": { "A.b": { "kind": "request", "in": of } } })), response)
}

fn object(required: &[&str], optional: &[&str]) -> Value {
    let fields =
        required.iter().chain(optional).map(|name| ((*name).to_owned(), json!({ "type": "string" })));
    json!({ "type": "object", "properties": fields.collect::<serde_json::Map<_, _>>(), "required": required })
}

fn tagged(tag: &str, field: &Value) -> Value {
    json!({ "type": "object", "properties": { "kind": { "const": tag }, "field": field }, "required": ["kind", "field"] })
}

#[test]
fn a_wider_type_breaks_responses_and_a_narrower_one_payloads() {
    let (text, byte) = (json!({ "type": "string" }), json!({ "type": "integer", "format": "uint8" }));
    let int = json!({ "type": "integer", "format": "int32" });
    let narrow_and_wide = [
        (byte.clone(), int.clone()),
        (int.clone(), json!({ "type": "number" })),
        (text.clone(), json!({ "type": ["string", "null"] })),
        (text.clone(), json!(true)),
        (json!({ "type": "string", "maxLength": 8 }), text.clone()),
        (json!({ "type": "string", "format": "uuid" }), text.clone()),
        (json!({ "enum": ["a", "b"] }), json!({ "enum": ["b", "c", "a"] })),
        (json!({ "enum": ["a", "b"] }), text.clone()),
        (json!({ "type": "array", "items": byte }), json!({ "type": "array", "items": int })),
        (json!({ "type": "array", "maxItems": 2 }), json!({ "type": "array" })),
        (
            json!({ "type": "object", "additionalProperties": byte }),
            json!({ "type": "object", "additionalProperties": int }),
        ),
        (object(&["a"], &[]), object(&[], &["a"])),
        (object(&["a"], &[]), json!({ "anyOf": [object(&["a"], &[]), { "type": "null" }] })),
        (object(&["Bid"], &[]), json!({ "oneOf": [object(&["Pass"], &[]), object(&["Bid"], &[])] })),
        (tagged("a", &text), json!({ "oneOf": [tagged("b", &text), tagged("a", &text)] })),
        (
            json!({ "oneOf": [tagged("a", &byte), tagged("b", &text)] }),
            json!({ "oneOf": [tagged("b", &text), tagged("a", &int)] }),
        ),
    ];
    for (narrow, wide) in &narrow_and_wide {
        assert_eq!(breaks(narrow, wide), (false, true), "{narrow} to {wide}");
        assert_eq!(breaks(wide, narrow), (true, false), "{wide} to {narrow}");
    }
}

#[test]
fn only_a_required_new_field_breaks_and_only_payloads() {
    assert_eq!(breaks(&object(&["a"], &[]), &object(&["a", "b"], &[])), (true, false));
    assert_eq!(breaks(&object(&["a"], &[]), &object(&["a"], &["b"])), (false, false));
}

#[test]
fn a_removed_field_or_another_type_breaks_both() {
    assert_eq!(breaks(&object(&["a", "b"], &[]), &object(&["a"], &[])), (true, true));
    assert_eq!(breaks(&object(&["a"], &["b"]), &object(&["a"], &[])), (true, true));
    assert_eq!(breaks(&json!({ "type": "string" }), &json!({ "type": "integer" })), (true, true));
    let integer = |format| json!({ "type": "integer", "format": format });
    assert_eq!(breaks(&integer("uint32"), &integer("int32")), (true, true));
}

#[test]
fn routes_errors_events_rooms_and_channels_may_be_added_but_not_removed() {
    let request = json!({ "kind": "request" });
    let few = json!({ "routes": { "A.b": request }, "rooms": { "A": {} }, "channels": { "a": {} } });
    let many = json!({
        "routes": { "A.b": { "kind": "request", "errors": { "1001": { "name": "E" } } }, "A.c": request },
        "events": { "on": true },
        "rooms": { "A": { "parts": { "board": true } }, "B": {} },
        "channels": { "a": { "events": ["on"] }, "b": {} },
    });
    let places = [
        "route A.b, error 1001",
        "route A.c",
        "event on",
        "room A, part board",
        "room B",
        "channels a, event on",
        "channels b",
    ];
    assert_eq!(between(few.clone(), many.clone()), places.map(|place| format!("{place}: added")));
    assert_eq!(between(many, few), places.map(|place| format!("!{place}: removed")));
}

#[test]
fn another_kind_or_way_to_the_room_breaks() {
    let of =
        |route: Value, many: bool| json!({ "routes": { "A.b": route }, "rooms": { "A": { "many": many } } });
    let [enter, to] =
        ["enter", "to"].map(|target| json!({ "kind": "request", "room": { "target": target } }));
    assert_eq!(
        between(of(enter.clone(), false), of(json!({ "kind": "notify" }), false)),
        ["!route A.b: request became notify"]
    );
    assert_eq!(
        between(of(enter, false), of(to, true)),
        ["!route A.b: selects its room differently", "!room A: `many` changed"]
    );
}

#[test]
fn deriving_a_schema_breaks_nothing() {
    let typed = json!({ "routes": { "A.b": { "kind": "notify", "in": object(&["a"], &[]) } } });
    assert_eq!(
        between(json!({ "routes": { "A.b": { "kind": "notify" } } }), typed),
        ["route A.b, payload: schema added"]
    );
}

#[test]
fn a_recursive_type_is_compared_by_content_and_each_change_is_reported_once() {
    let tree = |name: &str, field: &str| {
        let reference = json!({ "$ref": format!("#/$defs/{name}") });
        let fields = json!({ field: { "type": "string" }, "left": reference, "right": { "anyOf": [reference, { "type": "null" }] } });
        json!({ "events": { "on": reference }, "$defs": { name: { "type": "object", "properties": fields } } })
    };
    assert_eq!(between(tree("Tree", "label"), tree("Node", "label")), [""; 0]);
    assert_eq!(
        between(tree("Tree", "label"), tree("Tree", "text")),
        ["!event on.label: field removed", "event on.text: field added"]
    );
}

#[test]
fn a_new_field_breaks_clients_that_take_it_for_an_entry_of_a_map_or_for_another_variant() {
    let breaking = |old: Value, new: Value| {
        let mut changes = between(json!({ "events": { "on": old } }), json!({ "events": { "on": new } }));
        changes.retain(|change| change.starts_with('!'));
        changes
    };
    let with_map = |mut object: Value, kind: &str| {
        object["additionalProperties"] = json!({ "type": kind });
        object
    };
    let added =
        |kind| breaking(with_map(object(&["a"], &[]), kind), with_map(object(&["a", "b"], &[]), kind));
    assert_eq!(added("integer"), ["!event on.b: a number became any text"]);
    assert_eq!(added("string"), [""; 0]);

    let untagged = |item: &[&str]| json!({ "anyOf": [object(&["name"], &[]), object(item, &[])] });
    let added = |field| breaking(untagged(&["id", "price"]), untagged(&["id", "price", field]));
    assert_eq!(added("name"), ["!event on.name: field added that marks another variant"]);
    assert_eq!(added("color"), [""; 0]);
}
