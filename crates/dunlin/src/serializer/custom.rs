//! Custom serializers, as trait objects.

use std::any::type_name;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{DeserializeError, SerializeError};

/// A custom payload format. Values are passed through `erased_serde`, so you can plug in any serde format:
///
/// ```
/// use dunlin::serializer::{DeserializeError, SerializeError, Serializer};
///
/// /// JSON with white space, for debugging.
/// struct PrettyJson;
///
/// impl Serializer for PrettyJson {
///     fn name(&self) -> &'static str {
///         "pretty-json"
///     }
///
///     fn serialize(&self, value: &dyn erased_serde::Serialize, out: &mut Vec<u8>) -> Result<(), erased_serde::Error> {
///         let mut json = serde_json::Serializer::pretty(out);
///         value.erased_serialize(&mut <dyn erased_serde::Serializer>::erase(&mut json))
///     }
///
///     fn deserialize(
///         &self,
///         payload: &[u8],
///         read: &mut dyn FnMut(&mut dyn erased_serde::Deserializer<'_>) -> Result<(), erased_serde::Error>,
///     ) -> Result<(), erased_serde::Error> {
///         let mut json = serde_json::Deserializer::from_slice(payload);
///         read(&mut <dyn erased_serde::Deserializer<'_>>::erase(&mut json))
///     }
/// }
/// ```
pub trait Serializer: Send + Sync + 'static {
    /// Returns the name that the handshake announces to clients.
    fn name(&self) -> &'static str;

    /// Whether the output is JSON text, which is escaped for clients that cannot read all of UTF-8.
    fn is_text(&self) -> bool {
        false
    }

    /// Whether a payload can be decoded without knowing its type, as in JSON or MessagePack. Return `false`
    /// for formats such as bincode. Internal routes and timers then use JSON, which matchmaking needs. Timers
    /// that were stored in your format still run. All nodes of a cluster must return the same value.
    fn is_self_describing(&self) -> bool {
        true
    }

    /// Appends a value to `out`. After an error, `out` may end with partial output.
    ///
    /// # Errors
    ///
    /// Returns the format's error if it can't encode the value.
    fn serialize(
        &self,
        value: &dyn erased_serde::Serialize,
        out: &mut Vec<u8>,
    ) -> Result<(), erased_serde::Error>;

    /// Calls `read` once with a deserializer for `payload`. The payload is untrusted client input, so your
    /// format must limit nesting depth and lengths.
    ///
    /// # Errors
    ///
    /// Returns the error from the format or from `read` if the payload doesn't match the type.
    fn deserialize(
        &self,
        payload: &[u8],
        read: &mut dyn FnMut(&mut dyn erased_serde::Deserializer<'_>) -> Result<(), erased_serde::Error>,
    ) -> Result<(), erased_serde::Error>;
}

pub(super) fn serialize<T: Serialize + ?Sized>(
    serializer: &dyn Serializer,
    value: &T,
    out: &mut Vec<u8>,
) -> Result<(), SerializeError> {
    serializer.serialize(&value, out).map_err(|error| SerializeError::Value {
        serializer: serializer.name(),
        type_name: type_name::<T>(),
        detail: error.to_string(),
    })
}

pub(super) fn deserialize<T: DeserializeOwned>(
    serializer: &dyn Serializer,
    payload: &[u8],
) -> Result<T, DeserializeError> {
    let mut value = None;
    let read = serializer.deserialize(payload, &mut |deserializer| {
        value = Some(erased_serde::deserialize(deserializer)?);
        Ok(())
    });
    match (read, value) {
        (Ok(()), Some(value)) => Ok(value),
        (Ok(()), None) => Err(DeserializeError::malformed(serializer.name(), "the serializer read nothing")),
        (Err(error), _) => Err(DeserializeError::malformed(serializer.name(), error)),
    }
}
