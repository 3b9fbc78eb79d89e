//! IDs given as strings or integers.

use std::fmt;

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

/// From this value up, distinct integers can map to the same `f64`.
const INEXACT_MIN: f64 = 9_007_199_254_740_992.0;

/// The ID of a user, group, session or command. In JSON it is a string or an integer: `42`, `42.0` and `"42"`
/// are the same ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Id(pub(crate) String);

impl From<Id> for String {
    fn from(Id(text): Id) -> Self {
        text
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(IdVisitor).map(Self)
    }
}

struct IdVisitor;

impl Visitor<'_> for IdVisitor {
    type Value = String;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string or an integer")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<String, E> {
        Ok(number.to_string())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<String, E> {
        // A rounded number would identify a different user.
        if number.fract() == 0.0 && number.abs() < INEXACT_MIN {
            Ok(number.to_string())
        } else {
            Err(E::invalid_value(Unexpected::Float(number), &self))
        }
    }
}
