//! A 64-bit ID that clients receive as a string.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A 64-bit ID that clients receive as a decimal string, because JavaScript rounds numbers above 2⁵³.
///
/// It also deserializes from a number, so it can replace a `u64` in stored rooms and in payloads.
///
/// ```
/// use dunlin::Id64;
///
/// assert_eq!(serde_json::to_string(&Id64(u64::MAX)).unwrap(), r#""18446744073709551615""#);
/// assert_eq!(serde_json::from_str::<[Id64; 2]>(r#"["7", 7]"#).unwrap(), [Id64(7); 2]);
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id64(pub u64);

impl From<u64> for Id64 {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl fmt::Display for Id64 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Id64 {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

impl Serialize for Id64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Id64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // A binary format may not be able to tell the type of a value.
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(IdVisitor)
        } else {
            deserializer.deserialize_u64(IdVisitor)
        }
    }
}

struct IdVisitor;

impl Visitor<'_> for IdVisitor {
    type Value = Id64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a 64-bit ID as a decimal string")
    }

    fn visit_u64<E>(self, number: u64) -> Result<Id64, E> {
        Ok(Id64(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Id64, E> {
        text.parse().ok().ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for Id64 {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Id64".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "pattern": r"^\d+$", "examples": ["1"] })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::serializer::exact;

    #[test]
    fn a_stored_u64_is_read_as_an_id_and_stays_exact() {
        let stored = exact::write(&BTreeMap::from([(u64::MAX, u64::MAX - 1)])).unwrap();
        let ids: BTreeMap<Id64, Id64> = exact::read(stored.as_bytes()).unwrap();
        assert_eq!(ids, BTreeMap::from([(Id64(u64::MAX), Id64(u64::MAX - 1))]));
        assert_eq!(exact::read::<BTreeMap<Id64, Id64>>(exact::write(&ids).unwrap().as_bytes()).unwrap(), ids);
    }
}
