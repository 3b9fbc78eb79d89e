//! A 64-bit ID that clients receive as a string.

use std::cell::RefCell;
use std::collections::HashSet;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::DeserializeError;

/// JavaScript's `Number.MAX_SAFE_INTEGER`. Any greater number may be the result of rounding.
const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

thread_local! {
    /// The greater numbers that were read as IDs during a [`RoundingCheck`]. Serde doesn't tell a type whose
    /// data it is reading.
    static UNSAFE_NUMBERS: RefCell<Option<Vec<u64>>> = const { RefCell::new(None) };
}

/// A 64-bit ID that clients receive as a decimal string, because JavaScript rounds numbers above 2⁵³.
///
/// It also deserializes from a number, so it can replace a `u64` in stored rooms and in payloads. Only a
/// client's JSON payload is rejected if it has a number from 2⁵³ on, which may already be rounded.
///
/// ```
/// use dunlin::Id64;
///
/// assert_eq!(serde_json::to_string(&Id64(u64::MAX)).unwrap(), r#""18446744073709551615""#);
/// assert_eq!(serde_json::from_str::<[Id64; 2]>(r#"["7", 7]"#).unwrap(), [Id64(7); 2]);
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id64(pub u64);

impl From<u64> for Id64 {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl fmt::Display for Id64 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Id64 {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

impl Serialize for Id64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Id64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // A binary format may not be able to tell the type of a value.
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(IdVisitor)
        } else {
            deserializer.deserialize_u64(IdVisitor)
        }
    }
}

struct IdVisitor;

impl Visitor<'_> for IdVisitor {
    type Value = Id64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a 64-bit ID as a decimal string")
    }

    fn visit_u64<E>(self, number: u64) -> Result<Id64, E> {
        if number > SAFE_INTEGER_MAX {
            UNSAFE_NUMBERS.with_borrow_mut(|numbers| numbers.iter_mut().for_each(|list| list.push(number)));
        }
        Ok(Id64(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Id64, E> {
        text.parse().ok().ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}

/// Detects an [`Id64`] that a client may have rounded. Deserialize its payload between the two methods.
pub(crate) struct RoundingCheck(());

impl RoundingCheck {
    pub(crate) fn begin() -> Self {
        UNSAFE_NUMBERS.set(Some(Vec::new()));
        Self(())
    }

    #[expect(clippy::unused_self, reason = "the value proves that the check has begun")]
    pub(crate) fn finish(self, json: &[u8]) -> Result<(), DeserializeError> {
        let numbers = UNSAFE_NUMBERS.take().unwrap_or_default();
        if numbers.is_empty() {
            return Ok(());
        }

        // A map's key is a string, even if it is read as a number.
        let text = String::from_utf8_lossy(json);
        let quoted: HashSet<u64> = text.split('"').skip(1).filter_map(|piece| piece.parse().ok()).collect();
        let Some(number) = numbers.into_iter().find(|number| !quoted.contains(number)) else { return Ok(()) };

        let detail = format!("the ID {number} may have been rounded; send it as a string");
        Err(DeserializeError::malformed("json", detail))
    }
}

impl Drop for RoundingCheck {
    fn drop(&mut self) {
        UNSAFE_NUMBERS.set(None);
    }
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for Id64 {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Id64".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "pattern": r"^\d+$", "examples": ["1"] })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::serializer::exact;
    use crate::{App, Error, Msg};

    #[tokio::test(start_paused = true)]
    async fn only_a_client_may_not_send_a_number_that_javascript_rounds() {
        let app = App::for_tests().route("Card.echo", |Msg(id): Msg<Id64>| async move { Ok::<_, Error>(id) });
        let client = app.connect().await.unwrap();
        let rounded = SAFE_INTEGER_MAX + 1;

        let error = client.request::<Id64>("Card.echo", rounded).await.unwrap_err();
        assert!(error.to_string().contains("may have been rounded"), "{error}");
        assert_eq!(client.request::<Id64>("Card.echo", SAFE_INTEGER_MAX).await.unwrap().0, SAFE_INTEGER_MAX);

        let node = app.local().await.unwrap();
        assert_eq!(node.rooms().call::<Id64>("Card.echo", &rounded).await.unwrap().0, rounded);
        assert_eq!(client.request::<Id64>("Card.echo", Id64(rounded)).await.unwrap().0, rounded);
    }

    #[test]
    fn a_large_key_does_not_excuse_a_rounded_id() {
        let check = |json: &str| {
            let check = RoundingCheck::begin();
            serde_json::from_str::<(Id64, std::collections::HashMap<Id64, bool>)>(json).unwrap();
            check.finish(json.as_bytes())
        };

        assert!(check(r#"["9007199254740992", {"9007199254740995" : true}]"#).is_ok());
        assert!(check(r#"[9007199254740992, {"9007199254740995": true}]"#).is_err());
    }

    #[test]
    fn a_stored_u64_is_read_as_an_id_and_stays_exact() {
        let stored = exact::write(&BTreeMap::from([(u64::MAX, u64::MAX - 1)])).unwrap();
        let ids: BTreeMap<Id64, Id64> = exact::read(stored.as_bytes()).unwrap();
        assert_eq!(ids, BTreeMap::from([(Id64(u64::MAX), Id64(u64::MAX - 1))]));
        assert_eq!(exact::read::<BTreeMap<Id64, Id64>>(exact::write(&ids).unwrap().as_bytes()).unwrap(), ids);
    }
}
