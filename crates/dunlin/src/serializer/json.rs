//! The JSON serializer, which most clients use.

use std::any::type_name;

use dunlin_wire::sync::{Tree, reread_json, to_json, to_json_value};
use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};

use super::finite::{self, NullWatch};
use super::{DeserializeError, SerializeError};

pub(super) fn serialize<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), SerializeError> {
    let start = out.len();
    let mut has_null = false;
    let mut writer = serde_json::Serializer::with_formatter(&mut *out, NullWatch(&mut has_null));
    let written = match value.serialize(&mut writer) {
        Ok(()) if has_null => finite::check(&value),
        Ok(()) => Ok(()),
        Err(_) => write_with_keys(&value, out, start),
    };
    written.map_err(|error| SerializeError::Value {
        serializer: "json",
        type_name: type_name::<T>(),
        detail: error.to_string(),
    })?;

    // A zero-sized type such as `()` would be `null`. Clients access fields on what they receive, so send an
    // empty object instead.
    if size_of_val(value) == 0 && out.get(start..) == Some(b"null".as_slice()) {
        out.truncate(start);
        out.extend_from_slice(b"{}");
    }
    Ok(())
}

/// Rewrites a value from offset `start`, for maps with keys such as tuples. The type is erased here and in
/// [`deserialize`], so that this rare path isn't compiled for each type.
#[cold]
fn write_with_keys(
    value: &dyn erased_serde::Serialize,
    out: &mut Vec<u8>,
    start: usize,
) -> serde_json::Result<()> {
    out.truncate(start);
    out.extend(to_json(value)?);
    finite::check(value)
}

/// Converts a value to JSON, if possible.
pub(crate) fn to_value(value: &dyn erased_serde::Serialize) -> Option<serde_json::Value> {
    to_json_value(value).ok()
}

pub(super) fn deserialize<T: DeserializeOwned>(payload: &[u8]) -> Result<T, DeserializeError> {
    // A client may send an empty payload instead of `null`.
    let payload = if payload.is_empty() { b"null".as_slice() } else { payload };
    // `serialize` writes such a zero-sized type as an empty object, so accept that too.
    if size_of::<T>() == 0
        && payload == b"{}"
        && let Ok(unit) = dunlin_wire::parse_json(b"null")
    {
        return Ok(unit);
    }
    let read_erased = |tree: Tree<'_>| {
        erased_serde::deserialize::<T>(&mut <dyn erased_serde::Deserializer<'_>>::erase(tree))
            .map_err(serde_json::Error::custom)
    };
    dunlin_wire::parse_json(payload)
        .or_else(|error| reread_json(payload, error, read_erased))
        .map_err(|error| DeserializeError::malformed("json", error))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;
    use crate::Id64;

    fn json<T: Serialize + ?Sized>(value: &T) -> String {
        let mut out = Vec::new();
        serialize(value, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn surrogate_pairs_of_old_javascript_clients_are_decoded() {
        let payload = b"\"hi \xed\xa0\xbd\xed\xb8\x80\"";
        assert_eq!(deserialize::<String>(payload).unwrap(), "hi 😀");
    }

    #[test]
    fn a_missing_field_is_named() {
        #[derive(serde::Deserialize, Debug)]
        struct Join {
            #[expect(dead_code, reason = "only its name matters here")]
            room: String,
        }
        let error = deserialize::<Join>(b"{}").unwrap_err();
        assert!(error.to_string().contains("missing field `room`"), "{error}");
    }

    #[test]
    fn the_unit_value_is_an_empty_object_and_none_is_null() {
        assert_eq!(json(&()), "{}");
        assert_eq!(json(&None::<u8>), "null");
    }

    #[test]
    fn an_empty_object_reads_as_any_type_without_fields() {
        #[derive(serde::Deserialize)]
        struct Unit;
        #[derive(serde::Deserialize)]
        struct Braces {}
        deserialize::<()>(b"{}").unwrap();
        deserialize::<Unit>(b"{}").unwrap();
        deserialize::<Braces>(b"{}").unwrap();
    }

    #[test]
    fn an_empty_payload_reads_as_null() {
        assert_eq!(deserialize::<Option<u8>>(b"").unwrap(), None);
        assert!(deserialize::<u8>(b"").is_err());
    }

    #[test]
    fn tuple_keys_and_numbers_as_keys_in_a_tagged_enum_travel_both_ways() {
        #[derive(Serialize, serde::Deserialize, Debug, PartialEq)]
        #[serde(tag = "t")]
        enum Command {
            Orders { units: HashMap<u32, u8>, tiles: HashMap<(i32, i32), Id64> },
        }
        let command = Command::Orders { units: [(7, 1)].into(), tiles: [((1, -2), Id64(u64::MAX))].into() };
        let text = r#"{"t":"Orders","units":{"7":1},"tiles":{"[1,-2]":"18446744073709551615"}}"#;
        assert_eq!(json(&command), text);
        assert_eq!(deserialize::<Command>(text.as_bytes()).unwrap(), command);
    }

    #[test]
    fn a_float_that_json_lacks_is_an_error_that_names_its_field() {
        #[derive(Serialize)]
        struct Race {
            winner: Option<String>,
            laps: Vec<Option<f32>>,
        }
        fn error(value: &impl Serialize) -> String {
            serialize(value, &mut Vec::new()).unwrap_err().to_string()
        }

        let race = Race { winner: None, laps: vec![None, Some(1.5)] };
        assert_eq!(json(&race), r#"{"winner":null,"laps":[null,1.5]}"#);

        let spoiled = Race { winner: None, laps: vec![None, Some(f32::NAN)] };
        assert!(error(&spoiled).contains("its field `laps` has the float NaN"), "{}", error(&spoiled));
        assert!(error(&(race, f64::INFINITY)).contains("it contains the float inf"));
        assert!(error(&HashMap::from([((1, 2), f64::NEG_INFINITY)])).contains("the float -inf"));
    }

    #[test]
    fn writing_appends() {
        let mut out = b"x".to_vec();
        serialize("😀", &mut out).unwrap();
        assert_eq!(out, "x\"😀\"".as_bytes());
    }
}
