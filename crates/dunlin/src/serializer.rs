//! Encodes and decodes payloads as JSON, as protobuf, or with a custom serializer.
//!
//! JSON is an enum variant rather than a trait object, so the common case is compiled for each payload type.
//! Old JavaScript clients may send CESU-8. Output is plain UTF-8, and is escaped later for clients that need
//! it.

mod custom;
pub(crate) mod exact;
mod finite;
mod id;
mod json;
pub(crate) mod outline;
mod payload;
pub(crate) mod shape;

use std::any::type_name;
use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use custom::Serializer;
pub use id::Id64;
pub(crate) use id::RoundingCheck;
pub(crate) use json::to_value;
pub use payload::{FromPayload, ToPayload};

/// The initial buffer size for a response or event body. Most fit, and growing costs more than serializing.
pub(crate) const BODY_CAPACITY: usize = 256;

/// Why a value could not be encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SerializeError {
    /// The serializer rejected the value.
    #[error("`{type_name}` cannot be written as {serializer}: {detail}")]
    Value {
        /// The serializer's name.
        serializer: &'static str,
        /// The Rust type of the value.
        type_name: &'static str,
        /// The serializer's error message.
        detail: String,
    },
    /// The application uses protobuf, but the value isn't a protobuf message.
    #[error(
        "`{type_name}` is not a protobuf message; respond with `Proto<T>`, or derive the event with \
         `protobuf`"
    )]
    NotProtobuf {
        /// The Rust type of the value.
        type_name: &'static str,
    },
}

/// Why a payload could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeserializeError {
    /// The payload does not match the type.
    #[error("the payload cannot be read as {serializer}: {detail}")]
    Malformed {
        /// The serializer's name.
        serializer: &'static str,
        /// The serializer's error message, truncated if it's long.
        detail: String,
    },
    /// The application uses protobuf, but the type isn't a protobuf message.
    #[error("`{type_name}` is not a protobuf message; take the payload as `Proto<T>`")]
    NotProtobuf {
        /// The requested Rust type.
        type_name: &'static str,
    },
}

/// The length limit for a [`DeserializeError`]'s detail, which may quote the client's bytes and is sent back
/// to that client.
const DETAIL_LEN_MAX: usize = 200;

impl DeserializeError {
    /// Creates an error for a malformed payload. A long `detail` is truncated.
    #[must_use]
    pub fn malformed(serializer: &'static str, detail: impl fmt::Display) -> Self {
        let mut detail = detail.to_string();
        if detail.len() > DETAIL_LEN_MAX {
            detail.truncate(floor_char_boundary(&detail, DETAIL_LEN_MAX));
            detail.push('…');
        }
        Self::Malformed { serializer, detail }
    }
}

/// The last character boundary at or before `len`.
fn floor_char_boundary(text: &str, len: usize) -> usize {
    (0..=len.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0)
}

/// Selects JSON payloads, which is the default.
#[derive(Debug, Clone, Copy, Default)]
pub struct Json;

/// Selects protobuf payloads. Handlers take and return [`Proto<T>`](crate::service::Proto), and you derive
/// events with `#[event("route", protobuf)]`. The handshake announces `protobuf`.
///
/// Internal routes, such as those of timers, may also use serde types, which travel as JSON.
#[derive(Debug, Clone, Copy, Default)]
pub struct Protobuf;

/// The serializer that an application or service uses.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum SerializerKind {
    /// See [`Json`].
    #[default]
    Json,
    /// See [`Protobuf`].
    Protobuf,
    /// Your own [`Serializer`].
    Custom(Arc<dyn Serializer>),
}

impl SerializerKind {
    /// Returns the name that the handshake announces to clients.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Protobuf => "protobuf",
            Self::Custom(custom) => custom.name(),
        }
    }

    /// Whether the output is JSON text, which is escaped for clients that cannot read all of UTF-8.
    #[must_use]
    pub fn is_text(&self) -> bool {
        match self {
            Self::Json => true,
            Self::Protobuf => false,
            Self::Custom(custom) => custom.is_text(),
        }
    }

    /// Appends `value` to `out`. After an error, `out` may end with partial output.
    ///
    /// # Errors
    ///
    /// Returns a [`SerializeError`] if the value can't be encoded. Protobuf always fails here.
    pub fn serialize<T: Serialize + ?Sized>(
        &self,
        value: &T,
        out: &mut Vec<u8>,
    ) -> Result<(), SerializeError> {
        match self {
            Self::Json => json::serialize(value, out),
            Self::Protobuf => Err(SerializeError::NotProtobuf { type_name: type_name::<T>() }),
            Self::Custom(custom) => custom::serialize(&**custom, value, out),
        }
    }

    /// Decodes a payload.
    ///
    /// # Errors
    ///
    /// Returns a [`DeserializeError`] if the payload doesn't match the type. Protobuf always fails here.
    pub fn deserialize<T: DeserializeOwned>(&self, payload: &[u8]) -> Result<T, DeserializeError> {
        match self {
            Self::Json => json::deserialize(payload),
            Self::Protobuf => Err(DeserializeError::NotProtobuf { type_name: type_name::<T>() }),
            Self::Custom(custom) => custom::deserialize(&**custom, payload),
        }
    }
}

impl From<Json> for SerializerKind {
    fn from(_: Json) -> Self {
        Self::Json
    }
}

impl From<Protobuf> for SerializerKind {
    fn from(_: Protobuf) -> Self {
        Self::Protobuf
    }
}

impl<S: Serializer> From<S> for SerializerKind {
    fn from(serializer: S) -> Self {
        Self::Custom(Arc::new(serializer))
    }
}

impl fmt::Debug for SerializerKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SerializerKind({})", self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_detail_is_truncated_between_characters() {
        let DeserializeError::Malformed { detail, .. } = DeserializeError::malformed("json", "é".repeat(500))
        else {
            unreachable!("malformed makes a malformed error")
        };
        assert_eq!(detail, format!("{}…", "é".repeat(100)));
    }

    #[test]
    fn protobuf_rejects_serde_types_in_both_directions() {
        let rejected = SerializerKind::Protobuf.serialize(&1, &mut Vec::new());
        assert!(matches!(rejected, Err(SerializeError::NotProtobuf { type_name: "i32" })));
        let rejected = SerializerKind::Protobuf.deserialize::<u8>(b"1");
        assert!(matches!(rejected, Err(DeserializeError::NotProtobuf { type_name: "u8" })));
    }
}
