//! The session ID type.

use std::fmt;

/// Width of the counter, which occupies the bits below the node number.
const COUNTER_BITS: u32 = 54;

/// ID of a session: 10 bits for the node, then a 54-bit counter that begins at the node's start time.
///
/// It is a decimal string in JSON, because JavaScript numbers can't represent integers this large exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(u64);

number!(SessionId);

impl SessionId {
    /// The session ID for calls that originate from a node rather than a client.
    pub const NONE: Self = Self(0);

    /// Creates an ID from its raw number.
    #[must_use]
    pub const fn of(number: u64) -> Self {
        Self(number)
    }

    /// Creates an ID from the low 10 bits of `node` and the low 54 bits of `counter`.
    #[must_use]
    pub const fn new(node: u16, counter: u64) -> Self {
        Self(((node as u64) << COUNTER_BITS) | (counter & ((1 << COUNTER_BITS) - 1)))
    }

    /// Returns the raw number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the number of the node that created the session, from 0 to 1023.
    #[must_use]
    pub const fn node(self) -> u16 {
        (self.0 >> COUNTER_BITS) as u16
    }

    /// Whether the session's gate runs another framework. Dunlin gates have node numbers below 512.
    #[doc(hidden)] // Hidden because only dunlin's cluster needs it.
    #[must_use]
    pub const fn is_bridged(self) -> bool {
        self.node() >= 512
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for SessionId {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "SessionId".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        generator.subschema_for::<String>()
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for SessionId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Most serializers allocate in `collect_str`, and rooms serialize their members' IDs on every tick.
        serializer.serialize_str(itoa::Buffer::new().format(self.0))
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for SessionId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map(Self).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_and_counter_do_not_overlap() {
        let id = SessionId::new(1_023, u64::MAX);
        assert_eq!((id, id.node()), (SessionId::of(u64::MAX), 1_023));
        assert_eq!(SessionId::new(7, 1 << 54).node(), 7);
        assert_eq!(SessionId::new(1_024 + 7, 5), SessionId::new(7, 5));
    }

    #[test]
    #[cfg(feature = "serde")]
    fn an_id_of_any_length_is_serialized_as_its_decimal_text() {
        struct Serialized(SessionId);

        impl fmt::Display for Serialized {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                serde::Serialize::serialize(&self.0, f)
            }
        }

        for number in [0, 9, 10, 1 << COUNTER_BITS, u64::MAX] {
            assert_eq!(Serialized(SessionId::of(number)).to_string(), number.to_string());
        }
    }
}
