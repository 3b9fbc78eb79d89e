//! Reads a call's payload.

use std::fmt;

use dunlin::bytes::Bytes;
use dunlin::service::Call;
use dunlin::{Error, Result};
use dunlin_wire::{parse_json, repair_json};
use serde::de::{Deserialize, DeserializeOwned, Deserializer, MapAccess, SeqAccess, Visitor};

/// Returns the JSON for the script, which thus sees the same text as [`parse`] and as a Rust handler.
pub(crate) fn payload(call: &Call) -> Bytes {
    if call.body().is_empty() {
        return Bytes::from_static(b"null");
    }
    repair_json(call.body()).map_or_else(|| call.body().clone(), Bytes::from)
}

pub(crate) fn parse<T: DeserializeOwned>(call: &Call) -> Result<T> {
    let json: &[u8] = if call.body().is_empty() { b"null" } else { call.body() };
    parse_json(json).map_err(|error| Error::bad_request(format!("invalid payload: {error}")))
}

/// Accepts what a `Value` accepts, without allocating. `IgnoredAny` would skip the limit on nesting.
pub(crate) struct AnyJson;

impl<'de> Deserialize<'de> for AnyJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for AnyJson {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self, A::Error> {
        while entries.next_entry::<Self, Self>()?.is_some() {}
        Ok(self)
    }
}
