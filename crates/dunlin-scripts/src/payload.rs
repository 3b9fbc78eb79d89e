//! Reads a call's payload, and rejects what would change on its way to the script.

use std::fmt;

use dunlin::bytes::Bytes;
use dunlin::service::Call;
use dunlin::{Claims, Error, Result};
use dunlin_wire::{parse_json, repair_json};
use serde::de::{Deserialize, DeserializeOwned, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, json};

use crate::embedder::is_server;
use crate::prototypes::{may_have_prototype_key, prototype_key};

/// `serde_json` replaces an object that starts with this key by the JSON in its value.
const RESERVED_KEY: &str = "\"$serde_json::private::RawValue\":";
/// JavaScript's numbers hold all integers with fewer digits.
const INEXACT_DIGITS_MIN: usize = 16;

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

/// Rejects a payload that the script wouldn't receive as it is. This also limits the nesting, so that a
/// payload in the state can be saved.
pub(crate) fn check(call: &Call) -> Result<()> {
    let form = r#"send JSON, with bytes as {"$bytes":"BASE64"}"#;
    parse::<AnyJson>(call).map_err(|error| Error::bad_request(format!("{}; {form}", error.message())))?;
    check_integers(call.body())
        .map_err(|problem| Error::bad_request(format!("invalid payload: {problem}")))?;
    check_prototypes(call)
}

/// Rejects a client's payload that could change a prototype. The server's own calls are exempt, so that a
/// player's name can't make one fail.
fn check_prototypes(call: &Call) -> Result<()> {
    if !may_have_prototype_key(call.body()) || is_server(call.session()) {
        return Ok(());
    }

    if let Some(key) = prototype_key(&parse::<Value>(call)?) {
        return Err(Error::bad_request(format!("invalid payload: the key `{key}` is reserved: rename it")));
    }
    Ok(())
}

/// Same as [`check_keys`], for a payload that reaches the script through a `Value`.
pub(crate) fn check_as_value(call: &Call) -> Result<()> {
    check_keys(&String::from_utf8_lossy(call.body()))
        .map_err(|problem| Error::bad_request(format!("invalid payload: {problem}")))
}

/// Rejects JSON that a `Value` would misread.
pub(crate) fn check_keys(json: &str) -> Result<(), String> {
    let is_key = |(at, _): (usize, &str)| !json[..at].ends_with('\\');
    if json.match_indices(RESERVED_KEY).any(is_key) {
        return Err(format!("the key {} is reserved: rename it", RESERVED_KEY.trim_end_matches(':')));
    }
    Ok(())
}

/// Returns a client's claims for `js/embedder.js`. A claim that JavaScript would round moves to `$inexact`,
/// with its problem, so that it fails only the code that reads it.
pub(crate) fn claims_json(claims: Option<&Claims>) -> Value {
    let Value::Object(all) = json!(claims) else { return Value::Null };

    let mut exact = Map::new();
    let mut problems = Map::new();
    for (name, claim) in all {
        match check_integers(claim.to_string().as_bytes()) {
            Ok(()) => exact.insert(name, claim),
            Err(problem) => problems.insert(name, problem.into()),
        };
    }

    if !problems.is_empty() {
        exact.insert("$inexact".to_owned(), problems.into());
    }
    exact.into()
}

/// Rejects JSON with an integer that JavaScript would round, such as a 64-bit ID from another language.
pub(crate) fn check_integers(json: &[u8]) -> Result<(), String> {
    let is_in_number = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    let mut rest = json;
    while let Some(first) = rest.first() {
        let len = match first {
            b'"' => string_len(rest),
            b'0'..=b'9' => rest.iter().take_while(|byte| is_in_number(byte)).count(),
            _ => 1,
        };
        let (token, after) = rest.split_at(len);

        if len >= INEXACT_DIGITS_MIN && token.iter().all(u8::is_ascii_digit) {
            let digits = String::from_utf8_lossy(token);
            if !is_exact(&digits) {
                return Err(format!("JavaScript would round the integer {digits:.40}: send it as a string"));
            }
        }
        rest = after;
    }
    Ok(())
}

/// Returns the length of the string at the start, with its quotes.
fn string_len(json: &[u8]) -> usize {
    let mut at = 1;
    while let Some(&byte) = json.get(at) {
        if byte == b'"' {
            return at + 1;
        }
        at += if byte == b'\\' { 2 } else { 1 };
    }
    json.len()
}

/// Whether JavaScript writes the number back with these digits. It uses the shortest ones, followed by zeros,
/// so even an ID that a float holds exactly would return as another.
fn is_exact(digits: &str) -> bool {
    digits.parse::<f64>().is_ok_and(|number| number.to_string() == digits)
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
