//! Checks the C# generator's output as text. `clients/csharp/Tests~/run` compiles and runs it.

use serde_json::{Value, json};

use super::csharp;
use super::names::pascal;
use crate::Document;

fn generate(mut document: Value) -> String {
    document["dunlin_api"] = json!(1);
    csharp(&Document::from_json(document).unwrap(), "Game")
}

#[track_caller]
fn assert_has(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.contains(line), "no `{line}` in:\n{text}");
    }
}

#[test]
fn any_name_becomes_an_identifier() {
    let names =
        ["is_away", "isAway", "IS-AWAY", "class", "2nd \"place\"", "größe", "名前", "😀", ""].map(pascal);
    assert_eq!(
        names,
        ["IsAway", "IsAway", "IsAway", "Class", "_2ndPlace", "Größe", "名前", "Unnamed", "Unnamed"]
    );
}

#[test]
fn a_route_without_a_schema_takes_and_returns_json() {
    let text = generate(json!({ "routes": { "Chat.join": { "kind": "request" } } }));
    assert_has(
        &text,
        &["Task<dn::JsonValue> JoinAsync(dn::JsonValue payload,", "class ApiClient : dn::DunlinClient"],
    );
}

#[test]
fn a_128_bit_integer_is_never_read_as_a_float() {
    let integer = |format| json!({ "type": "integer", "format": format });
    let properties = json!({ "debt": integer("int128"), "gold": integer("uint128") });
    let purse = json!({ "type": "object", "properties": properties, "required": ["debt", "gold"] });
    let text = generate(json!({ "$defs": { "Purse": purse }, "routes": {} }));
    assert_has(&text, &[" long Debt ", " ulong Gold "]);
    assert!(!text.contains("AsDouble"), "{text}");
}

#[test]
fn only_entering_routes_get_stay_and_sync() {
    let route = |target| json!({ "kind": "request", "room": { "target": target } });
    let routes =
        json!({ "Table.join": route("enter"), "Table.play": route("member"), "Table.peek": route("to") });
    let text = generate(json!({ "routes": routes, "rooms": { "Table": { "parts": { "round": true } } } }));
    assert_has(&text, &[" StayJoin(", " SyncJoin("]);
    assert_eq!(
        (text.matches("public dn::Stay ").count(), text.matches("public api::TableState ").count()),
        (1, 1)
    );
}

#[test]
fn a_name_that_is_taken_gets_a_suffix() {
    let tree = json!({ "properties": { "tree": true, "a_b": true, "aB": true } });
    let text = generate(json!({
        "$defs": { "Tree": tree, "TableState": tree },
        "events": { "state": true },
        "routes": { "Table.join": { "kind": "request" } },
        "rooms": { "Table": { "parts": { "status": true } } },
    }));
    assert_has(
        &text,
        &[
            " TreeValue {",
            " AB {",
            " ABValue {",
            "> StateEvent\n",
            "class TableStateHandle",
            " StatusPart =>",
        ],
    );
}

#[test]
fn texts_of_the_document_cannot_leave_their_comment_or_literal() {
    let attack = "a\u{2028}b\rc</summary>\"\\";
    let text =
        generate(json!({ "name": attack, "routes": { attack: { "kind": "notify", "docs": attack } } }));
    assert_has(
        &text,
        &[
            "gen from a. Do not edit.",
            "/// b\n",
            "/// c&lt;/summary&gt;",
            r#""a\u2028b\u000dc</summary>\"\\""#,
        ],
    );
    assert!(!text.contains(['\u{2028}', '\r']));
}

#[test]
fn only_classes_in_synchronized_state_get_a_view() {
    let class = |inner| json!({ "properties": { "inner": inner } });
    let defs = json!({ "Outer": class(json!({ "$ref": "#/$defs/Inner" })), "Inner": class(json!(true)), "Join": class(json!(true)) });
    let rooms = json!({ "Table": { "parts": { "outer": { "$ref": "#/$defs/Outer" } } } });
    let text =
        generate(json!({ "$defs": defs, "rooms": rooms, "routes": { "Table.join": { "kind": "request" } } }));
    assert_has(&text, &["struct OuterView", "struct InnerView"]);
    assert!(!text.contains("JoinView"));
}
