//! [`Position`]: an item's place in its channel.

use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Two numbers of up to 20 digits, and the hyphen.
const TEXT_LEN_MAX: usize = 41;

/// An item's sequence number and timestamp, written as `77-1798223400123456`.
///
/// Items are numbered consecutively from 1, after an empty item 0. After a crash or a restore from backup, a
/// number can be reused, but not with the same timestamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Position {
    /// The item's sequence number.
    pub number: u64,
    /// Unix time in microseconds. Always greater than the previous item's.
    pub time_us: u64,
}

/// The error for a string that isn't a valid [`Position`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a position must be two numbers joined by a hyphen, such as \"77-1798223400123456\"")]
#[non_exhaustive]
pub struct PositionError;

impl Position {
    /// Returns the position of the next item, if it's published at `now_us`.
    #[must_use]
    pub fn next(self, now_us: u64) -> Self {
        Self { number: self.number + 1, time_us: now_us.max(self.time_us + 1) }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.number, self.time_us)
    }
}

impl FromStr for Position {
    type Err = PositionError;

    fn from_str(text: &str) -> Result<Self, PositionError> {
        // Databases store signed 64-bit integers.
        let parse = |digits: &str| match digits.parse::<u64>() {
            Ok(number) if i64::try_from(number).is_ok() => Ok(number),
            _ => Err(PositionError),
        };
        let (number, time_us) = text.split_once('-').ok_or(PositionError)?;
        Ok(Self { number: parse(number)?, time_us: parse(time_us)? })
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for Position {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Position".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        generator.subschema_for::<String>()
    }
}

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A saved history has thousands of positions, and `collect_str` may allocate twice for each.
        let mut text = [0; TEXT_LEN_MAX];
        let mut len = 0;
        for part in [itoa::Buffer::new().format(self.number), "-", itoa::Buffer::new().format(self.time_us)] {
            text[len..len + part.len()].copy_from_slice(part.as_bytes());
            len += part.len();
        }
        serializer.serialize_str(str::from_utf8(&text[..len]).expect("digits and a hyphen are UTF-8"))
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::Position;

    #[test]
    fn a_position_of_any_length_serializes_as_it_displays() {
        let values = [0, 9, 10, 1_798_223_400_123_456, u64::MAX];
        for number in values {
            for time_us in values {
                let position = Position { number, time_us };
                assert_eq!(serde_json::to_string(&position).unwrap(), format!("\"{position}\""));
            }
        }
    }
}
