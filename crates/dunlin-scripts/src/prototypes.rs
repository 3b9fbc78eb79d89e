//! Finds the keys with which a client's payload could change a prototype, if a script assigns or merges it.
//!
//! They are the keys that secure-json-parse and Fastify reject. `js/node/intrinsics.js` covers a key that
//! arrives as a string.

use serde_json::Value;

/// Rules out most payloads without parsing them.
pub(crate) fn may_have_prototype_key(json: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(json) else { return true };
    text.contains("__proto__") || text.contains("prototype") || may_escape_letter(text)
}

/// Many encoders escape accents or `<`, but none needs to escape a lowercase ASCII letter or an underscore.
fn may_escape_letter(text: &str) -> bool {
    text.contains(r"\u00") && text.split(r"\u00").skip(1).any(|rest| rest.starts_with(['5', '6', '7']))
}

/// Returns the first key that leads to a prototype.
pub(crate) fn prototype_key(value: &Value) -> Option<&'static str> {
    match value {
        Value::Object(fields) if fields.contains_key("__proto__") => Some("__proto__"),
        Value::Object(fields) if fields.get("constructor").is_some_and(has_prototype) => {
            Some("constructor.prototype")
        }
        Value::Object(fields) => fields.values().find_map(prototype_key),
        Value::Array(items) => items.iter().find_map(prototype_key),
        _ => None,
    }
}

fn has_prototype(value: &Value) -> bool {
    value.get("prototype").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escape_hides_no_key() {
        let json = br#"[{"__pr\u006fto__":1}]"#;

        assert!(may_have_prototype_key(json));
        assert_eq!(prototype_key(&dunlin_wire::parse_json::<Value>(json).unwrap()), Some("__proto__"));
    }

    #[test]
    fn ordinary_escapes_and_words_need_no_parse() {
        assert!(!may_have_prototype_key(br#"{"protocol":"caf\u00e9 \u003c3"}"#));
    }
}
