//! Skips a value in a document without reading it.
//!
//! `serde_json` won't skip an object that begins with the name of its `RawValue`. A player can choose that
//! text as a key, and the room must still load.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Visitor};

/// The name by which the reader recognizes a [`Part`].
pub(super) const PART: &str = "$dunlin::Part";

/// The text of a value in a [`Document`](super::Document).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Part<'de>(pub(crate) &'de str);

impl<'de> Deserialize<'de> for Part<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(PART, PartVisitor)
    }
}

struct PartVisitor;

impl<'de> Visitor<'de> for PartVisitor {
    type Value = Part<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the text of a value")
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Part<'de>, E> {
        Ok(Part(text))
    }
}

/// Returns the object or array that `text` begins with, unless it doesn't end. Only its brackets are checked.
pub(super) fn first_container(text: &str) -> Option<&str> {
    let mut depth = 0_usize;
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth == 1 => return text.get(..=at),
            b'}' | b']' => depth = depth.checked_sub(1)?,
            b'"' => {
                while bytes.find(|(_, byte)| matches!(byte, b'"' | b'\\'))?.1 == b'\\' {
                    bytes.next();
                }
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_ends_at_its_own_bracket() {
        let whole = r#"{"a}":["\\","\"]",{}],"é":[]}"#;
        assert_eq!(first_container(&format!("{whole},[1]]")), Some(whole));
        for (len, _) in whole.char_indices() {
            assert_eq!(whole.get(..len).and_then(first_container), None, "{len}");
        }
    }
}
