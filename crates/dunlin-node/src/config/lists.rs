//! Optional lists, and tables of lists.

use std::collections::BTreeMap;

use dunlin_api::values::list;
use serde::Deserialize as _;
use serde::de::{Deserializer, Error as _};
use toml::{Table, Value};

/// Deserializes an optional list that is set.
pub(super) fn some_list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    list(deserializer).map(Some)
}

/// Deserializes a table of lists, converting integers and booleans to strings.
pub(super) fn lists_by_name<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, Vec<String>>, D::Error> {
    fn as_text(value: Value) -> Value {
        match value {
            Value::Integer(_) | Value::Boolean(_) => Value::String(value.to_string()),
            Value::Array(items) => Value::Array(items.into_iter().map(as_text).collect()),
            value => value,
        }
    }
    let named = Table::deserialize(deserializer)?.into_iter().map(|(name, value)| {
        Ok((name, list(as_text(value)).map_err(|error| D::Error::custom(error.message()))?))
    });
    named.collect()
}
