//! [`Info`]: a user's presence info. It's validated here, because one bad value would break everyone's list.

use dunlin::{Error, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::limits::{INFO_DEPTH_MAX, INFO_LEN_MAX};
use crate::rejection;

/// JSON text within the limits, normalized so that equal values have equal text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Info(Box<str>);

impl Info {
    pub(crate) fn empty() -> Self {
        Self("{}".into())
    }

    pub(crate) fn new(value: &Value) -> Result<Self> {
        Self::within(value, INFO_LEN_MAX)
    }

    pub(crate) fn within(value: &Value, len_max: usize) -> Result<Self> {
        let text = value.to_string();
        if text.len() > len_max {
            return Err(rejection::too_large("info", text.len(), len_max));
        }
        if depth(value) > INFO_DEPTH_MAX {
            return Err(Error::bad_request(format!(
                "presence info is nested deeper than {INFO_DEPTH_MAX} levels"
            )));
        }
        // `serde_json` treats keys with this prefix specially.
        if text.contains("\"$serde_json::") {
            return Err(Error::bad_request("presence info contains a reserved key"));
        }
        Ok(Self(text.into()))
    }

    /// Merges the objects from a user's clients, where later ones win, with the fields that the application
    /// granted, which clients can't override.
    pub(crate) fn merged<'a>(own: impl Iterator<Item = &'a Self>, granted: Option<&Self>) -> Result<Self> {
        let mut merged = None;
        for info in own {
            merged = Some(match (merged, info.value()?) {
                (Some(Value::Object(mut fields)), Value::Object(later)) => {
                    fields.extend(later);
                    fields.into()
                }
                (_, later) => later,
            });
        }

        let Some(own) = merged else { return Ok(granted.cloned().unwrap_or_else(Self::empty)) };
        let Some(granted) = granted else { return Self::new(&own) };
        match (own, granted.value()?) {
            (Value::Object(mut own), Value::Object(granted)) => {
                own.extend(granted);
                Self::new(&own.into())
            }
            _ => Err(Error::forbidden(
                "the application set this presence info; a client can only add fields, and only to an object",
            )),
        }
    }

    fn value(&self) -> Result<Value> {
        serde_json::from_str(&self.0).map_err(rejection::internal)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn json(&self) -> &RawValue {
        serde_json::from_str(&self.0).unwrap_or(RawValue::NULL)
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(values) => 1 + values.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
