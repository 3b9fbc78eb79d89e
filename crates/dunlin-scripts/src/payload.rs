//! Reads a call's payload.

use dunlin::bytes::Bytes;
use dunlin::service::Call;
use dunlin::{Error, Result};
use dunlin_wire::{parse_json, repair_json};
use serde::de::DeserializeOwned;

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
