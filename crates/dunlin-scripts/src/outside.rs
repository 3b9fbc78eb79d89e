//! What a script can ask of the cluster: calls to other services, and room lists.

use dunlin::bytes::Bytes;
use dunlin::serializer::{DeserializeError, FromPayload, SerializeError, SerializerKind, ToPayload};
use dunlin::{Error, Rooms};
use dunlin_wire::{parse_json, repair_json};
use serde_json::{Value, json};

use crate::fault::Rejection;
use crate::limits::LISTED_MAX;
use crate::payload::{AnyJson, check_integers, check_keys};

/// JSON that a JSON route sends and receives as it is. A `Value` would sort its keys, and misread one.
struct JsonText(String);

impl ToPayload for JsonText {
    fn to_payload(&self, serializer: &SerializerKind) -> Result<Bytes, SerializeError> {
        if matches!(serializer, SerializerKind::Json) {
            return Ok(Bytes::copy_from_slice(self.0.as_bytes()));
        }

        let unreadable =
            |detail| SerializeError::Value { serializer: serializer.name(), type_name: "JSON", detail };
        check_keys(&self.0).map_err(unreadable)?;
        let value: Value = parse_json(self.0.as_bytes()).map_err(|error| unreadable(error.to_string()))?;
        value.to_payload(serializer)
    }
}

impl FromPayload for JsonText {
    fn from_payload(body: &Bytes, serializer: &SerializerKind) -> Result<Self, DeserializeError> {
        if !matches!(serializer, SerializerKind::Json) || body.is_empty() {
            return Value::from_payload(body, serializer).map(|value| Self(value.to_string()));
        }

        AnyJson::from_payload(body, serializer)?;
        let repaired = repair_json(body);
        Ok(Self(String::from_utf8_lossy(repaired.as_deref().unwrap_or(body)).into_owned()))
    }
}

/// `payload` and the result are JSON.
pub(crate) async fn call(
    rooms: Rooms,
    route: String,
    payload: String,
    key: Option<String>,
) -> Result<String, Rejection> {
    let payload = JsonText(payload);
    let JsonText(response) = match key {
        Some(key) => rooms.room(key).call(&route, &payload).await?,
        None => rooms.call(&route, &payload).await?,
    };
    checked(response, &route)
}

/// Returns JSON.
pub(crate) async fn list_all(rooms: Rooms, service: String) -> Result<String, Rejection> {
    let listed = list(&rooms, &service, None, LISTED_MAX).await?;
    checked(listed.to_string(), &service)
}

fn checked(json: String, source: &str) -> Result<String, Rejection> {
    if let Err(problem) = check_integers(json.as_bytes()) {
        let message = format!("cannot read the response of `{source}`: {problem}");
        return Err(Rejection { code: 0, message, reason: None });
    }
    Ok(json)
}

/// Returns a page of `ListedRoom`s of `js/dunlin.d.ts`.
pub(crate) async fn list(
    rooms: &Rooms,
    service: &str,
    after: Option<&str>,
    len: usize,
) -> Result<Value, Error> {
    let listed = rooms.list::<Value>(service).page(after, len).await?.into_iter().map(|room| {
        json!({ "key": room.key, "clients": room.members, "maxClients": room.members_max, "info": room.info })
    });
    Ok(listed.collect())
}
