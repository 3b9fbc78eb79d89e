//! Quantities that only the node's own sections have: cores, and those that `none` unsets.

use std::borrow::Cow;

use dunlin_api::values::{NONE, Size};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize, Serializer};

/// A number of cores, such as `2` or `0.5`. Kubernetes writes thousandths, such as `500m`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Cores(pub(crate) f64);

impl JsonSchema for Cores {
    fn schema_name() -> Cow<'static, str> {
        "cores".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["number", "string"], "format": "cores" })
    }
}

impl<'de> Deserialize<'de> for Cores {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parse = |text: &str| match text.strip_suffix('m') {
            Some(thousandths) => thousandths.parse::<f64>().ok().map(|thousandths| thousandths / 1000.0),
            None => text.parse().ok(),
        };

        let value = serde_json::Value::deserialize(deserializer)?;
        match value.as_f64().or_else(|| parse(value.as_str()?)) {
            Some(cores) if cores > 0.0 && cores.is_finite() => Ok(Self(cores)),
            _ => Err(D::Error::custom("expected a positive number of cores, such as 2, 0.5 or \"500m\"")),
        }
    }
}

/// Serializes an unset quantity as `none`. Omitting it would select its default.
pub(super) fn or_none<S: Serializer, T: Serialize>(
    value: &Option<T>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match value {
        Some(value) => value.serialize(serializer),
        None => serializer.serialize_str(NONE),
    }
}

/// Deserializes a quantity that `none` or an empty variable unsets.
pub(super) fn unless_none<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?;
    if value.as_str().is_some_and(|text| text.is_empty() || text.eq_ignore_ascii_case(NONE)) {
        return Ok(None);
    }
    T::deserialize(value).map(Some).map_err(D::Error::custom)
}

/// Serializes a size as a number of bytes, which programs that read the output of `check-config --show` may
/// expect.
pub(super) fn bytes<S: Serializer>(size: &Size, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(size.0)
}

#[cfg(test)]
mod tests {
    use dunlin_api::values::Time;

    use super::*;

    #[test]
    fn durations_and_sizes_are_unset_in_the_same_ways() {
        for text in ["none", "None", ""] {
            assert_eq!(unless_none::<_, Time>(toml::Value::from(text)).unwrap(), None);
            assert_eq!(unless_none::<_, Size>(toml::Value::from(text)).unwrap(), None);
        }
        assert_eq!(unless_none::<_, Size>(toml::Value::Integer(512)).unwrap(), Some(Size(512)));
        unless_none::<_, Size>(toml::Value::Integer(-1)).unwrap_err();
    }

    #[test]
    fn cores_are_a_positive_number_or_its_thousandths() {
        let parse = |text: &str| unless_none::<_, Cores>(text.parse::<toml::Value>().unwrap());
        for (text, cores) in [("2", 2.0), ("0.5", 0.5), ("'1.5'", 1.5), ("'250m'", 0.25)] {
            assert_eq!(parse(text).unwrap(), Some(Cores(cores)));
        }
        for wrong in ["0", "-1", "'0m'", "'inf'", "'two'", "true"] {
            assert!(parse(wrong).unwrap_err().message().contains("such as 2"), "{wrong}");
        }
    }
}
