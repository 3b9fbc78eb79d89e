//! The payload formats that tests take as a parameter. No JSON parser can read the custom ones.

use dunlin::serializer::SerializerKind;
use dunlin::{Json, Protobuf, Serializer};
use erased_serde::{Deserializer, Error, Serialize};
use serde::ser::Error as _;

type Read<'a> = &'a mut dyn FnMut(&mut dyn Deserializer<'_>) -> Result<(), Error>;

pub(crate) fn all() -> [SerializerKind; 4] {
    [Json.into(), Protobuf.into(), Inverted.into(), Postcard { is_self_describing: false }.into()]
}

/// JSON with all bits flipped.
pub(crate) struct Inverted;

impl Serializer for Inverted {
    fn name(&self) -> &'static str {
        "inverted"
    }

    fn serialize(&self, value: &dyn Serialize, out: &mut Vec<u8>) -> Result<(), Error> {
        out.extend(serde_json::to_vec(value).map_err(Error::custom)?.iter().map(|byte| !byte));
        Ok(())
    }

    fn deserialize(&self, payload: &[u8], read: Read<'_>) -> Result<(), Error> {
        let json: Vec<u8> = payload.iter().map(|byte| !byte).collect();
        read(&mut <dyn Deserializer<'_>>::erase(&mut serde_json::Deserializer::from_slice(&json)))
    }
}

/// A format without field names or types.
pub(crate) struct Postcard {
    /// `true` is what a serializer reports by default.
    pub(crate) is_self_describing: bool,
}

impl Serializer for Postcard {
    fn name(&self) -> &'static str {
        "postcard"
    }

    fn is_self_describing(&self) -> bool {
        self.is_self_describing
    }

    fn serialize(&self, value: &dyn Serialize, out: &mut Vec<u8>) -> Result<(), Error> {
        postcard::to_extend(value, out).map_err(Error::custom)?;
        Ok(())
    }

    fn deserialize(&self, payload: &[u8], read: Read<'_>) -> Result<(), Error> {
        read(&mut <dyn Deserializer<'_>>::erase(&mut postcard::Deserializer::from_bytes(payload)))
    }
}
