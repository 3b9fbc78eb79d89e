//! String lists. A single string is parsed as a comma-separated list, and an empty string as an empty list.

use std::fmt;

use serde::de::{Deserializer, SeqAccess, Visitor};

/// Deserializes a list.
///
/// # Errors
///
/// Fails unless the value is a string or a list of strings.
pub fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    deserializer.deserialize_any(Items)
}

struct Items;

impl<'de> Visitor<'de> for Items {
    type Value = Vec<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list such as [\"a\", \"b\"], or a string")
    }

    fn visit_str<E>(self, text: &str) -> Result<Vec<String>, E> {
        // `docker --env-file` keeps the quotes around values.
        let items = text.split(',').map(|item| item.trim().trim_matches(['"', '\'']).trim());
        Ok(items.filter(|item| !item.is_empty()).map(str::to_owned).collect())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<String>, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize)]
    struct Section {
        #[serde(deserialize_with = "list")]
        items: Vec<String>,
    }

    #[test]
    fn a_string_is_a_list_and_an_empty_one_has_no_items() {
        let read = |text: &str| toml::from_str::<Section>(&format!("items = {text}")).map(|read| read.items);
        for (text, items) in [
            ("['a', 'b']", &["a", "b"][..]),
            ("'a, b,'", &["a", "b"]),
            ("'\"a\",\"b\"'", &["a", "b"]),
            ("'a'", &["a"]),
            ("''", &[]),
            ("[]", &[]),
        ] {
            assert_eq!(read(text).unwrap(), items, "{text}");
        }
        assert!(read("5").unwrap_err().message().contains("a list such as"));
    }
}
