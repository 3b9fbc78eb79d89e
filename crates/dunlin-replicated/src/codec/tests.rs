//! What survives a round trip, and which changes to a type a version can read.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::IpAddr;

use serde::Deserialize;

use super::*;

fn convert<T: Serialize + DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    decode(&encode(value, usize::MAX).unwrap())
}

fn assert_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    assert_eq!(convert::<T>(value).unwrap(), *value);
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Old {
    Pay { amount: u64 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum New {
    Close,
    Pay { fee: Option<u64>, amount: u64 },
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
    assert_eq!(convert(&Old::Pay { amount: 3 }), Ok(New::Pay { fee: None, amount: 3 }));
}

#[test]
fn an_earlier_version_reads_a_new_field_only_while_it_is_none() {
    assert_eq!(convert(&New::Pay { fee: None, amount: 3 }), Ok(Old::Pay { amount: 3 }));
    for fee in [0, 3] {
        let refused = convert::<Old>(&New::Pay { fee: Some(fee), amount: 3 });
        assert_eq!(refused.unwrap_err(), "decoding it would drop the field `fee`");
    }
    assert!(convert::<Old>(&New::Close).unwrap_err().starts_with("unknown variant `Close`"));
}

#[test]
fn a_skipped_field_is_found_where_serde_buffers_its_input() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Pay {
            to: String,
        },
        #[serde(other)]
        Unknown,
    }
    #[derive(Debug, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        inner: Tagged,
    }

    let newer = BTreeMap::from([("type", "Pay"), ("to", "ann"), ("note", "secret")]);
    assert_eq!(convert::<Tagged>(&newer).unwrap_err(), "decoding it would drop the field `note`");
    assert_eq!(convert::<Flat>(&newer).unwrap_err(), "decoding it would drop the field `note`");
    let unknown = BTreeMap::from([("type", "Refund")]);
    assert_eq!(convert::<Tagged>(&unknown).unwrap_err(), "decoding it would drop or change a value");
}

#[test]
fn a_renamed_field_is_not_replaced_by_its_default() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Renamed {
        #[serde(default)]
        total: u64,
    }

    let refused = convert::<Renamed>(&BTreeMap::from([("count", 0)]));
    assert_eq!(refused.unwrap_err(), "decoding it would drop the field `count`");
}

#[test]
fn hash_maps_in_any_order_load_in_a_version_with_a_new_field() {
    type Sets = HashMap<String, HashSet<i64>>;
    #[derive(Serialize)]
    struct Before<'a> {
        sets: &'a Sets,
    }
    #[derive(Serialize, Deserialize)]
    struct After {
        #[serde(default)]
        count: u64,
        sets: Sets,
    }

    for seed in 0..50 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut set = |key: u32| (key.to_string(), (0..rng.u8(..20)).map(|_| rng.i64(-300..300)).collect());
        let sets: Sets = (0..30).map(&mut set).collect();
        assert_round_trip(&sets);
        assert_eq!(convert::<After>(&Before { sets: &sets }).unwrap().sets, sets, "seed {seed}");
    }
}

#[test]
fn random_bytes_never_panic() {
    let mut rng = fastrand::Rng::with_seed(1);
    let valid = encode(&New::Pay { fee: Some(1), amount: 300 }, usize::MAX).unwrap();
    let mut decoded = 0;
    for _ in 0..5_000 {
        let mut bytes = valid.clone();
        bytes[rng.usize(..valid.len())] = rng.u8(..);
        decoded += usize::from(decode::<New>(&bytes).is_ok());
    }
    assert!((1..2_500).contains(&decoded), "{decoded}");
}

#[test]
fn a_value_over_the_limit_is_not_encoded() {
    assert_eq!(encode(&"abc", 4).unwrap().len(), 4);
    assert_eq!(encode(&"abcd", 4).unwrap_err(), "it is over the limit of 4 bytes");
}
