//! Tests long chains of references, which must not overflow the stack.

use dunlin_gen::{Document, TypeScriptFile, changes, csharp, typescript, warnings};
use serde_json::{Map, Value, json};

const LEN: usize = 3000;

/// Each way in which a type can contain the next one.
const LINKS: [fn(&Value) -> Value; 5] = [
    |next| json!({ "properties": { "next": next } }),
    |next| json!({ "oneOf": [{ "const": "end" }, { "properties": { "next": next }, "required": ["next"] }] }),
    |next| json!({ "type": "array", "items": next }),
    |next| json!({ "type": "object", "additionalProperties": next }),
    |next| json!({ "type": "array", "prefixItems": [next, next], "minItems": 2, "maxItems": 2 }),
];

/// Types are read in the order of their names, so `number` decides which end comes first.
fn chain(link: fn(&Value) -> Value, number: fn(usize) -> usize, last: &str) -> Document {
    let name = |index| format!("T{:04}", number(index));
    let reference = |index| json!({ "$ref": format!("#/$defs/{}", name(index)) });
    let mut defs: Map<_, _> = (0..LEN).map(|index| (name(index), link(&reference(index + 1)))).collect();
    defs.insert(name(LEN), json!({ "type": last }));

    let document = json!({ "dunlin_api": 1, "events": { "seen": reference(0) }, "$defs": defs });
    Document::from_json(document).unwrap()
}

#[test]
fn a_chain_of_references_is_generated_from_either_end() {
    for link in LINKS {
        for number in [|index| index, |index| LEN - index] {
            let document = chain(link, number, "string");
            assert!(typescript(&document, TypeScriptFile::Module).0.contains("T3000"));
            assert!(csharp(&document, "Game").contains(" Seen"));
            assert!(warnings(&document).is_empty());
        }
    }
}

#[test]
fn each_class_of_a_chain_keeps_its_typed_member() {
    let text = csharp(&chain(LINKS[0], |index| index, "string"), "Game");
    let members = text.lines().filter(|line| line.contains("public api::T") && line.contains(" Next {"));
    assert_eq!(members.count(), LEN - 1);
}

#[test]
fn a_change_at_the_end_of_a_chain_is_found() {
    for link in LINKS {
        let [old, new] = ["string", "boolean"].map(|last| chain(link, |index| index, last));
        assert!(changes(&old, &new).iter().any(|change| change.what == "any text became a boolean"));
    }
}
