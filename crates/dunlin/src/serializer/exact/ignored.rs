//! Finds stored fields that a type drops after it has buffered them, as serde does for `tag`, `untagged` and
//! `flatten`. The reader can't see that, so this compares the stored text with what the type makes of it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// How many fields are tried, each at the cost of reading the value again.
const SUSPECTS_MAX: usize = 16;

/// Returns the names of the ignored fields. `rewrite` reads a text and writes the value again, and `written`
/// is its result for `stored`.
pub(crate) fn ignored_fields(
    stored: &str,
    written: &str,
    rewrite: &dyn Fn(&str) -> Option<String>,
) -> BTreeSet<String> {
    // The usual case. A hash map writes its entries in another order each time.
    if byte_counts(stored) == byte_counts(written) {
        return BTreeSet::new();
    }
    let (Ok(mut stored), Ok(written)) = (serde_json::from_str(stored), serde_json::from_str(written)) else {
        return BTreeSet::new();
    };

    // A field that wasn't written again may also have an alias, or be skipped while it is empty.
    let mut suspects = BTreeMap::new();
    find_suspects(&stored, &written, &mut String::new(), &mut suspects);
    suspects.retain(|_, pointer| is_ignored(&mut stored, pointer, rewrite));
    suspects.into_keys().collect()
}

fn byte_counts(text: &str) -> [usize; 256] {
    let mut counts = [0; 256];
    for byte in text.bytes() {
        counts[usize::from(byte)] += 1;
    }
    counts
}

/// Collects the keys that only `stored` has, each with the JSON pointer to its first use.
fn find_suspects(
    stored: &Value,
    written: &Value,
    pointer: &mut String,
    suspects: &mut BTreeMap<String, String>,
) {
    let parts: Vec<_> = match (stored, written) {
        (Value::Object(stored), Value::Object(written)) => {
            stored.iter().map(|(key, value)| (key.clone(), value, written.get(key))).collect()
        }
        (Value::Array(stored), Value::Array(written)) => {
            let pairs = stored.iter().zip(written).enumerate();
            pairs.map(|(index, (stored, written))| (index.to_string(), stored, Some(written))).collect()
        }
        _ => return,
    };

    let parent_len = pointer.len();
    for (key, stored, written) in parts {
        pointer.push('/');
        pointer.push_str(&key.replace('~', "~0").replace('/', "~1"));
        if let Some(written) = written {
            find_suspects(stored, written, pointer, suspects);
        } else if suspects.len() < SUSPECTS_MAX {
            suspects.entry(key).or_insert_with(|| pointer.clone());
        }
        pointer.truncate(parent_len);
    }
}

/// Whether the type reads the same value if this field holds nonsense.
fn is_ignored(stored: &mut Value, pointer: &str, rewrite: &dyn Fn(&str) -> Option<String>) -> bool {
    let replace = |stored: &mut Value, value| {
        std::mem::replace(stored.pointer_mut(pointer).expect("a suspect is in the stored value"), value)
    };
    let outcome = |stored: &Value| rewrite(&stored.to_string()).as_deref().map(byte_counts);

    let original = replace(stored, json!([[{ "": ["nonsense"] }]]));
    let with_nonsense = outcome(stored);
    replace(stored, original);
    with_nonsense.is_some() && with_nonsense == outcome(stored)
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Item {
        Sword {
            #[serde(alias = "power")]
            damage: u32,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            runes: Vec<u32>,
            #[serde(default, skip_serializing_if = "Value::is_null")]
            extra: Value,
        },
    }

    #[derive(Serialize, Deserialize)]
    struct Player {
        #[serde(flatten)]
        bag: Bag,
        #[serde(flatten)]
        pet: Option<Pet>,
    }

    #[derive(Serialize, Deserialize)]
    struct Pet {
        #[serde(alias = "animal")]
        species: String,
    }

    #[derive(Serialize, Deserialize)]
    struct Bag {
        items: Vec<Item>,
    }

    fn ignored(player: &str) -> Vec<String> {
        let rewrite = |text: &str| {
            serde_json::to_string(&serde_json::from_str::<BTreeMap<String, Player>>(text).ok()?).ok()
        };
        let stored = format!(r#"{{"a/~n":{player}}}"#);
        ignored_fields(&stored, &rewrite(&stored).unwrap(), &rewrite).into_iter().collect()
    }

    #[test]
    fn unknown_fields_are_found_in_tagged_and_flattened_types() {
        let player =
            r#"{"gems":50,"items":[{"type":"Sword","damage":1},{"type":"Sword","damage":1,"curse":2}]}"#;
        assert_eq!(ignored(player), ["curse", "gems"]);
    }

    #[test]
    fn a_field_that_is_read_but_not_written_under_its_name_is_not_ignored() {
        assert_eq!(ignored(r#"{"items":[{"type":"Sword","power":1,"runes":[],"extra":null}]}"#), [""; 0]);
        assert_eq!(ignored(r#"{"items":[],"animal":"newt"}"#), [""; 0]);
    }
}
