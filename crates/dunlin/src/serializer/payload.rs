//! The values that calls and timers carry. `service/` implements these traits for `Proto` and `Raw`.
//!
//! Invariant: a stored timer's payload is either JSON in format 2, or in its service's format. Under
//! protobuf, which can't encode serde types, that format is JSON.

use std::any::type_name;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::exact::{self, DEPTH_MAX, ExactError, Format};
use super::{DeserializeError, SerializeError, SerializerKind};

/// A value that you can send to a route: any `serde::Serialize` type, `Proto<T>` or [`Raw`](crate::Raw).
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the payload of a call",
    note = "derive `serde::Serialize` for it, or wrap it in `Proto` or `Raw`"
)]
pub trait ToPayload {
    /// Encodes the value for a route that uses `serializer`. Under protobuf, `()` is the empty message, and
    /// other serde types are JSON.
    ///
    /// # Errors
    ///
    /// [`SerializeError`] if the serializer rejects the value.
    fn to_payload(&self, serializer: &SerializerKind) -> Result<Bytes, SerializeError>;

    #[doc(hidden)] // Hidden because the stored format of timers is internal.
    fn to_timer_payload(&self, serializer: &SerializerKind) -> Result<Bytes, SerializeError> {
        self.to_payload(serializer)
    }
}

/// A value that you can read from a response: any `serde::Deserialize` type, `Proto<T>` or
/// [`Raw`](crate::Raw).
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be read from a response",
    note = "derive `serde::Deserialize` for it, or ask for `Proto<T>` or `Raw`"
)]
pub trait FromPayload: Sized {
    /// Decodes a body from a route that uses `serializer`.
    ///
    /// # Errors
    ///
    /// [`DeserializeError`] if the body doesn't match the type.
    fn from_payload(body: &Bytes, serializer: &SerializerKind) -> Result<Self, DeserializeError>;
}

impl<T: Serialize + ?Sized> ToPayload for T {
    fn to_payload(&self, serializer: &SerializerKind) -> Result<Bytes, SerializeError> {
        let mut body = Vec::new();
        serializer.for_serde().serialize(self, &mut body)?;

        if serializer.is_protobuf() && size_of_val(self) == 0 && body == b"{}" {
            return Ok(Bytes::new());
        }
        Ok(body.into())
    }

    fn to_timer_payload(&self, serializer: &SerializerKind) -> Result<Bytes, SerializeError> {
        let written = match serializer {
            SerializerKind::Custom(custom) if custom.is_self_describing() => {
                return self.to_payload(serializer);
            }
            // The tag tells this JSON from timers that were stored in the custom format.
            SerializerKind::Custom(_) => exact::write_as(self, Format::Tagged, DEPTH_MAX),
            SerializerKind::Json | SerializerKind::Protobuf => exact::write(self),
        };
        let text = written.map_err(|error| rejected(type_name::<T>(), &error))?;

        if exact::is_tagged(text.as_bytes()) { Ok(text.into()) } else { self.to_payload(serializer) }
    }
}

impl<T: DeserializeOwned> FromPayload for T {
    fn from_payload(body: &Bytes, serializer: &SerializerKind) -> Result<Self, DeserializeError> {
        serializer.read(body)
    }
}

impl SerializerKind {
    /// Decodes a serde type as [`ToPayload::to_payload`] encodes it.
    pub(crate) fn read<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, DeserializeError> {
        let is_empty_message = self.is_protobuf() && body.is_empty();
        self.for_serde().deserialize(if is_empty_message { b"{}" } else { body })
    }

    /// Returns the serializer for serde types: JSON in place of protobuf.
    pub(crate) const fn for_serde(&self) -> &Self {
        if self.is_protobuf() { &Self::Json } else { self }
    }

    /// Returns the serializer for internal routes, whose payloads may need a self-describing format.
    pub(crate) fn for_internal_routes(&self) -> &Self {
        match self {
            Self::Custom(custom) if !custom.is_self_describing() => &Self::Json,
            _ => self,
        }
    }

    pub(crate) const fn is_protobuf(&self) -> bool {
        matches!(self, Self::Protobuf)
    }
}

fn rejected(type_name: &'static str, error: &ExactError) -> SerializeError {
    SerializeError::Value { serializer: "json", type_name, detail: error.to_string() }
}
