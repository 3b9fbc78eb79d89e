//! The format of log entries and snapshots: MessagePack, with the names of fields and variants.
//!
//! Unlike JSON, it stores any map key and any float. The names let a later version add or reorder fields.

use anyhow::{Context, Result};
use bytes::Bytes;
use rmp_serde::{Deserializer, Serializer};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes `value`, and checks that it decodes as a `T`. Attributes such as `skip_serializing` can prevent
/// that, and a member that stored the result could never restart.
pub(super) fn encode<T: DeserializeOwned>(value: &impl Serialize) -> Result<Bytes> {
    let mut bytes = Vec::new();
    // In tagged enums and flattened fields, serde reads only the human-readable form of types like `IpAddr`.
    value.serialize(&mut Serializer::new(&mut bytes).with_struct_map().with_human_readable())?;

    decode::<T>(&bytes).context("the encoded value doesn't decode")?;
    Ok(bytes.into())
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    Ok(T::deserialize(&mut Deserializer::from_read_ref(bytes).with_human_readable())?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fmt::Debug;
    use std::net::IpAddr;

    use serde::Deserialize;

    use super::super::request::Proposal;
    use super::*;

    fn assert_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
        assert_eq!(decode::<T>(&encode::<T>(value).unwrap()).unwrap(), *value);
    }

    #[test]
    fn tuple_keys_extreme_numbers_and_tagged_enums_survive() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "type")]
        enum Tagged {
            Ban { address: IpAddr },
        }

        assert_round_trip(&BTreeMap::from([((1_u8, 2_u8), 3_u8)]));
        assert_round_trip(&[f64::INFINITY, f64::NEG_INFINITY]);
        assert_round_trip(&(u128::MAX, i128::MIN));
        assert_round_trip(&Tagged::Ban { address: [127, 0, 0, 1].into() });
    }

    #[test]
    fn a_later_version_can_insert_variants_and_fields() {
        #[derive(Serialize, Deserialize)]
        enum Old {
            Pay { amount: u64 },
        }
        #[derive(Debug, PartialEq, Deserialize)]
        enum New {
            Close,
            Pay { fee: Option<u64>, amount: u64 },
        }

        let stored = encode::<Old>(&Old::Pay { amount: 3 }).unwrap();
        assert_eq!(decode::<New>(&stored).unwrap(), New::Pay { fee: None, amount: 3 });
    }

    #[test]
    fn a_value_that_would_not_decode_is_not_encoded() {
        #[derive(Serialize, Deserialize)]
        struct Lossy {
            #[serde(skip_serializing_if = "String::is_empty")]
            note: String,
        }

        let body = &Lossy { note: String::new() };
        for encoded in [encode::<Lossy>(body), Proposal { request_id: 1, body }.encode()] {
            assert_eq!(encoded.unwrap_err().root_cause().to_string(), "missing field `note`");
        }
    }
}
