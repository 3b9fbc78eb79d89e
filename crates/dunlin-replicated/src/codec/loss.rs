//! Finds what one MessagePack encoding has and another one lacks.
//!
//! It compares the names and values in them, in any order. That works for every serde attribute, whereas a
//! deserializer never learns what a tagged enum or a flattened struct has skipped. A field whose value is nil
//! doesn't count, so a version can add an `Option` long before it uses it.

use std::collections::HashMap;
use std::fmt;

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

/// A name or a value that contains no others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Token<'a> {
    Key(&'a str),
    Text(&'a str),
    Bytes(&'a [u8]),
    Unsigned(u64),
    Signed(i64),
    /// The bits of an `f64`.
    Float(u64),
    Bool(bool),
}

/// Checks that `kept` has everything that is in `original`.
pub(super) fn check(original: &[u8], kept: &[u8]) -> Result<(), String> {
    // Two equal `HashMap`s have the same bytes in another order.
    if original == kept || byte_counts(original) == byte_counts(kept) {
        return Ok(());
    }

    let mut counts: HashMap<Token<'_>, usize> = HashMap::new();
    for token in tokens(kept)? {
        *counts.entry(token).or_default() += 1;
    }
    // A field's name precedes its value, so the first missing token is a name if a field was skipped.
    for token in tokens(original)? {
        match (counts.get_mut(&token), token) {
            (Some(count @ 1..), _) => *count -= 1,
            (_, Token::Key(name)) => return Err(format!("decoding it would drop the field `{name}`")),
            _ => return Err("decoding it would drop or change a value".to_owned()),
        }
    }
    Ok(())
}

#[expect(clippy::indexing_slicing, reason = "each byte has a counter")]
fn byte_counts(bytes: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    for byte in bytes {
        counts[usize::from(*byte)] += 1;
    }
    counts
}

fn tokens(bytes: &[u8]) -> Result<Vec<Token<'_>>, String> {
    let mut tokens = Vec::new();
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    let collector = Collector { tokens: &mut tokens, is_key: false };
    collector.deserialize(&mut deserializer).map_err(|error| error.to_string())?;
    Ok(tokens)
}

/// Appends the tokens of one value.
struct Collector<'a, 'de> {
    tokens: &'a mut Vec<Token<'de>>,
    is_key: bool,
}

/// Whether a value was anything but nil.
type IsPresent = bool;

impl<'de> Collector<'_, 'de> {
    fn push<E>(self, token: Token<'de>) -> Result<IsPresent, E> {
        self.tokens.push(token);
        Ok(true)
    }

    const fn nested(&mut self, is_key: bool) -> Collector<'_, 'de> {
        Collector { tokens: self.tokens, is_key }
    }
}

impl<'de> DeserializeSeed<'de> for Collector<'_, 'de> {
    type Value = IsPresent;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<IsPresent, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Collector<'_, 'de> {
    type Value = IsPresent;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<IsPresent, E> {
        Ok(false)
    }

    fn visit_bool<E>(self, value: bool) -> Result<IsPresent, E> {
        self.push(Token::Bool(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<IsPresent, E> {
        self.push(Token::Unsigned(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<IsPresent, E> {
        self.push(Token::Signed(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<IsPresent, E> {
        self.push(Token::Float(value.to_bits()))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<IsPresent, E> {
        let token = if self.is_key { Token::Key(text) } else { Token::Text(text) };
        self.push(token)
    }

    fn visit_borrowed_bytes<E>(self, bytes: &'de [u8]) -> Result<IsPresent, E> {
        self.push(Token::Bytes(bytes))
    }

    /// An extension, such as a mark.
    fn visit_newtype_struct<D: de::Deserializer<'de>>(self, parts: D) -> Result<IsPresent, D::Error> {
        self.deserialize(parts)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<IsPresent, A::Error> {
        while items.next_element_seed(self.nested(false))?.is_some() {}
        Ok(true)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<IsPresent, A::Error> {
        loop {
            let before = self.tokens.len();
            if fields.next_key_seed(self.nested(true))?.is_none() {
                return Ok(true);
            }
            if !fields.next_value_seed(self.nested(false))? {
                self.tokens.truncate(before);
            }
        }
    }
}
