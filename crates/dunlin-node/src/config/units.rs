//! Durations, sizes and limits in settings: `30s`, `64KiB`, `500m`, `none`.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bytesize::ByteSize;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Deserializer, Error, Unexpected, Visitor};
use serde::{Deserialize, Serialize, Serializer};

/// The value that disables a limit.
const NONE: &str = "none";

/// A duration, such as `500ms`, `30s` or `2m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time(pub Duration);

/// A number of bytes, such as `64KiB`, or a plain number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size(pub u64);

/// A number, or `none` for no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit(pub Option<u32>);

/// A number of cores, such as `2` or `0.5`. Kubernetes writes thousandths, such as `500m`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Cores(pub f64);

impl Size {
    /// The size as a length in memory, at most `usize::MAX`.
    pub(crate) fn len(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

impl FromStr for Time {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        humantime::parse_duration(text)
            .map(Self)
            .map_err(|_| format!("`{text}` is not a duration, such as 500ms or 5s"))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", humantime::format_duration(self.0))
    }
}

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let size: Result<ByteSize, _> = text.parse();
        size.map(|size| Self(size.as_u64()))
            .map_err(|_| format!("`{text}` is not a size, such as 64KiB or 65536"))
    }
}

impl fmt::Display for Size {
    /// Uses the largest unit in which the size is a whole number, so that parsing returns the same size.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
        match units.iter().find(|(bits, _)| self.0 > 0 && self.0.trailing_zeros() >= *bits) {
            Some((bits, unit)) => write!(f, "{}{unit}", self.0 >> bits),
            None => write!(f, "{}", self.0),
        }
    }
}

macro_rules! written {
    ($unit:ident, $name:literal) => {
        impl Serialize for $unit {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl JsonSchema for $unit {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }

            fn inline_schema() -> bool {
                true
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "type": "string", "format": $name })
            }
        }
    };
}
written!(Time, "time");
written!(Size, "size");

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Time;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a duration with its unit, such as \"500ms\", \"30s\" or \"2m\"")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Time, E> {
                text.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Text)
    }
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Size;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a size such as \"64KiB\" or 65536")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Size, E> {
                text.parse().map_err(E::custom)
            }

            fn visit_i64<E: Error>(self, bytes: i64) -> Result<Size, E> {
                u64::try_from(bytes).map(Size).map_err(|_| E::custom("a size cannot be negative"))
            }

            fn visit_u64<E: Error>(self, bytes: u64) -> Result<Size, E> {
                Ok(Size(bytes))
            }
        }
        deserializer.deserialize_any(Text)
    }
}

/// Serializes a size as a number of bytes, which programs that read the output of `check-config --show` may
/// expect.
pub(super) fn bytes<S: Serializer>(size: &Size, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(size.0)
}

impl Serialize for Limit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Some(limit) => serializer.serialize_u32(limit),
            None => serializer.serialize_str(NONE),
        }
    }
}

impl JsonSchema for Limit {
    fn schema_name() -> Cow<'static, str> {
        "limit".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["integer", "string"], "format": "limit" })
    }
}

impl<'de> Deserialize<'de> for Limit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Number;
        impl Visitor<'_> for Number {
            type Value = Limit;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a positive integer, or \"none\" for no limit")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Limit, E> {
                if text.eq_ignore_ascii_case(NONE) {
                    Ok(Limit(None))
                } else {
                    Err(E::invalid_value(Unexpected::Str(text), &self))
                }
            }

            fn visit_i64<E: Error>(self, limit: i64) -> Result<Limit, E> {
                let found = u32::try_from(limit).ok().filter(|limit| *limit > 0);
                found
                    .map(|limit| Limit(Some(limit)))
                    .ok_or_else(|| E::invalid_value(Unexpected::Signed(limit), &self))
            }
        }
        deserializer.deserialize_any(Number)
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn displayed_values_are_parsed_as_the_same_values() {
        for text in ["500ms", "30s", "2m", "1h 30m"] {
            let time: Time = text.parse().unwrap();
            assert_eq!(time.to_string().parse::<Time>().unwrap(), time);
        }
        for (text, bytes) in [("64KiB", 65_536), ("1MiB", 1 << 20), ("100", 100), ("16777215", 16_777_215)] {
            let size: Size = text.parse().unwrap();
            assert_eq!(size.0, bytes);
            assert_eq!(size.to_string(), text);
        }
    }

    #[test]
    fn a_limit_is_a_positive_number_or_none() {
        #[derive(Debug, Serialize, Deserialize)]
        struct Section {
            limit: Limit,
        }
        for (text, limit) in [("limit = 5\n", Some(5)), ("limit = \"none\"\n", None)] {
            let section: Section = toml::from_str(text).unwrap();
            assert_eq!(section.limit.0, limit);
            assert_eq!(toml::to_string(&section).unwrap(), text);
        }
        for wrong in ["limit = 0", "limit = -1", "limit = \"all\""] {
            let error = toml::from_str::<Section>(wrong).unwrap_err();
            assert!(error.message().contains("\"none\" for no limit"), "{error}");
        }
    }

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

    #[test]
    fn a_duration_needs_its_unit() {
        assert!("30".parse::<Time>().unwrap_err().contains("such as 500ms"));
        assert!("lots".parse::<Size>().unwrap_err().contains("such as 64KiB"));
    }
}
