//! Serde's data model has the shape that `serde_json` gives it, in both directions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::CString;
use std::fmt::Debug;
use std::net::Ipv4Addr;

use dunlin_wire::sync::{Encoded, SerializeError, from_json, to_json, to_json_value};
use serde::de::DeserializeOwned;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::Pair;

#[track_caller]
fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let mut pair = Pair::new();
    pair.check(value);
    assert_eq!(&pair.read::<T>(), value);
}

/// A map with these entries, in this order.
struct Entries<K>(Vec<(K, u8)>);

impl<K: Serialize> Serialize for Entries<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Team {
    Red,
    #[serde(rename = "2")]
    Second,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Id(u16);

#[test]
fn structs_tuples_bytes_and_tagged_enums_are_as_in_json() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Marker;
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Point(i8, u32);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "t", content = "c")]
    enum Adjacent {
        A,
        B(Point),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(f32),
        Fields { id: Id },
    }
    round_trip(&((), Marker, Point(i8::MIN, u32::MAX), Id(7), Team::Second, '😀', [Some(true), None]));
    round_trip(&(CString::new("bytes").unwrap(), Ipv4Addr::LOCALHOST));
    round_trip(&[Adjacent::A, Adjacent::B(Point(1, 2))]);
    round_trip(&[Untagged::Number(0.1), Untagged::Fields { id: Id(1) }]);
}

#[test]
fn integers_are_exact_up_to_64_bits_and_rejected_beyond() {
    round_trip(&(i64::MIN, u64::MAX, i128::from(i64::MIN), i128::from(u64::MAX), u128::from(u64::MAX)));
    for wide in [i128::from(i64::MIN) - 1, i128::from(u64::MAX) + 1] {
        assert_eq!(Encoded::new(&wide, None), Err(SerializeError::WideInteger));
    }
    assert_eq!(Encoded::new(&u128::MAX, None), Err(SerializeError::WideInteger));
}

#[test]
fn nan_and_infinity_stay_floats_and_an_unchanged_nan_is_not_sent() {
    let mut pair = Pair::new();
    let floats = (f32::NAN, f64::INFINITY, f32::NEG_INFINITY);
    pair.send(&floats);
    let (nan, high, low) = pair.read::<(f32, f64, f64)>();
    assert!(nan.is_nan() && high == f64::INFINITY && low == f64::NEG_INFINITY);
    assert!(pair.send(&floats).is_empty());
}

#[test]
fn maps_take_the_keys_that_json_takes() {
    fn keys<K: Ord + Serialize + DeserializeOwned + Debug>(keys: impl IntoIterator<Item = K>) {
        round_trip(&keys.into_iter().zip(0..).collect::<BTreeMap<K, u8>>());
    }
    keys([i64::MIN, -1, 0, 9, 10, (1 << 50) - 1, 1 << 50]);
    keys([0, u64::MAX]);
    keys([i128::MIN, 3, i128::MAX]);
    keys([3, u128::MAX]);
    keys([false, true]);
    keys(['7', 'é']);
    keys([Team::Red, Team::Second]);
    keys([Some(Id(1))]);
    keys([Ipv4Addr::LOCALHOST]);
    keys(
        ["", "0", "00", "1", "10", "2", "+2", "2a", "1125899906842624", "99999999999999999999"]
            .map(String::from),
    );
    Pair::new().check(&(Entries(vec![(0.1_f32, 0), (1.0, 1)]), Entries(vec![(1e300, 0), (-0.0, 1)])));
}

#[test]
fn keys_that_are_null_in_json_are_rejected() {
    fn rejects(key: impl Serialize) {
        let map = Entries(vec![(key, 0)]);
        assert!(to_json(&map).is_err());
        assert_eq!(Encoded::new(&map, None), Err(SerializeError::InvalidKey));
    }
    rejects(());
    rejects(None::<u8>);
    rejects(f32::NAN);
    rejects(f64::INFINITY);
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Cell {
    y: i32,
    x: i32,
}

/// Checks the value's JSON, and that it round-trips through both JSON and state.
#[track_caller]
fn keyed<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, expected: &Value) {
    let (json, mut pair) = (to_json(value).unwrap(), Pair::new());
    pair.send(value);
    assert_eq!(&serde_json::from_slice::<Value>(&json).unwrap(), expected);
    assert_eq!((&pair.read::<Value>(), &to_json_value(value).unwrap()), (expected, expected));
    assert_eq!((&from_json::<T>(&json).unwrap(), &pair.read::<T>()), (value, value));
}

#[test]
fn a_tuple_a_struct_or_a_variant_with_fields_is_a_key_as_its_json() {
    keyed(&BTreeMap::from([((1, -2), 0.1_f64), ((0, 0), 2.5)]), &json!({ "[1,-2]": 0.1, "[0,0]": 2.5 }));
    keyed(&BTreeMap::from([(Cell { y: 1, x: 2 }, u64::MAX)]), &json!({ r#"{"y":1,"x":2}"#: u64::MAX }));
    keyed(&BTreeMap::from([(Ok::<u8, u8>(1), [true, false])]), &json!({ r#"{"Ok":1}"#: [true, false] }));
    keyed(
        &BTreeMap::from([((Team::Red, "a\"".to_owned()), BTreeMap::from([(7, None::<u8>)]))]),
        &json!({ r#"["Red","a\""]"#: { "7": null } }),
    );
}

#[test]
fn a_map_in_a_tagged_enum_has_its_keys() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "t")]
    enum Command {
        Orders { units: BTreeMap<i32, u8>, cells: BTreeMap<Cell, u8> },
        Names { names: BTreeMap<String, u8> },
    }
    keyed(
        &Command::Orders { units: [(7, 1), (-1, 2)].into(), cells: [(Cell { y: 1, x: 2 }, 3)].into() },
        &json!({ "t": "Orders", "units": { "7": 1, "-1": 2 }, "cells": { r#"{"y":1,"x":2}"#: 3 } }),
    );
    keyed(
        &Command::Names { names: [("7".to_owned(), 1)].into() },
        &json!({ "t": "Names", "names": { "7": 1 } }),
    );
}

#[test]
fn json_with_such_keys_is_rejected_for_its_real_mistake() {
    let error = |json: &str| from_json::<BTreeMap<(u8, u8), Cell>>(json.as_bytes()).unwrap_err().to_string();
    assert_eq!(error(r#"{"[1,2]":{"x":1}}"#), "missing field `y`");
    assert_eq!(error(r#"{"[1,2]":{"x":1,"x":2,"y":3}}"#), "duplicate field `x`");
    assert!(error(r#"{"[1]":{"x":1,"y":2}}"#).starts_with("invalid length 1"));
}

#[test]
fn an_unchanged_hash_set_is_not_sent_and_a_new_element_costs_its_own_bytes() {
    let cells = || (0..400).map(|number| (number / 20, number % 20));
    let mut pair = Pair::new();
    pair.send(&cells().collect::<HashSet<_>>());
    assert!(pair.send(&cells().collect::<HashSet<_>>()).is_empty());
    let more: HashSet<_> = cells().chain([(7, 99)]).collect();
    assert!(pair.send(&more).len() < 32);
    assert_eq!(pair.read::<HashSet<(i32, i32)>>(), more);
    // Their numeric order differs from their byte order.
    round_trip(&vec![256, 1]);
    pair.check(&BTreeSet::from([256, 1]));
}

#[test]
fn the_order_of_a_map_does_not_change_its_bytes() {
    let sorted: BTreeMap<_, _> = (0..300).map(|number| (format!("player_{number}"), number)).collect();
    let hashed: HashMap<_, _> = sorted.clone().into_iter().collect();
    let previous = Encoded::new(&sorted, None).unwrap();
    assert_eq!(Encoded::new(&hashed, Some(&previous)).unwrap().id(), previous.id());
}

#[test]
fn keys_that_look_alike_are_rejected() {
    #[derive(Serialize)]
    struct Flat {
        #[serde(rename = "1")]
        one: u8,
        #[serde(flatten)]
        rest: BTreeMap<u8, u8>,
    }
    #[derive(Serialize)]
    struct Card {
        kind: u8,
        value: u8,
    }
    #[derive(Serialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Card(Card),
    }
    #[track_caller]
    fn rejects(value: &impl Serialize, key: &str) {
        assert_eq!(Encoded::new(value, None), Err(SerializeError::RepeatedKey(key.to_owned())));
    }

    rejects(&Entries(vec![("a", 1), ("a", 1)]), "a");
    rejects(&Entries(vec![("a long name", 1), ("b", 2), ("a long name", 3)]), "a long name");
    rejects(&Entries(vec![(json!(1), 1), (json!(2), 2), (json!("1"), 3)]), "1");
    rejects(&Entries(vec![(json!(true), 1), (json!("true"), 2)]), "true");
    rejects(&Flat { one: 1, rest: BTreeMap::from([(1, 2)]) }, "1");

    // The second round finds the valid shape in the cache.
    for value in 0..2 {
        Pair::new().check(&Card { kind: 1, value });
        rejects(&Tagged::Card(Card { kind: 1, value }), "kind");
    }
}

#[test]
fn a_raw_value_is_the_value_of_its_text() {
    let raw = RawValue::from_string(r#"{"b": [1, 2.50, "\u00e9"], "a": null, "b": [3]}"#.to_owned()).unwrap();
    let mut pair = Pair::new();
    pair.check(&[raw]);
    assert_eq!(pair.read::<[Box<RawValue>; 1]>()[0].get(), r#"{"a":null,"b":[3]}"#);
}

#[test]
fn a_number_of_arbitrary_precision_is_a_number() {
    /// What `serde_json::Number` does with that feature.
    struct Number(&'static str);
    impl Serialize for Number {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            let mut fields = serializer.serialize_struct("$serde_json::private::Number", 1)?;
            fields.serialize_field("$serde_json::private::Number", self.0)?;
            fields.end()
        }
    }
    let mut pair = Pair::new();
    pair.send(&["-7", "18446744073709551615", "0.10", "1e3"].map(Number));
    assert_eq!(pair.read::<Value>(), json!([-7, u64::MAX, 0.1, 1000.0]));
}

#[test]
fn a_value_can_be_encoded_while_another_one_is() {
    struct Nested;
    impl Serialize for Nested {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            Encoded::new("inner", None).unwrap().byte_len().serialize(serializer)
        }
    }
    Pair::new().check(&("before", Nested, "after"));
}

#[test]
fn texts_and_integers_of_every_length_are_exact() {
    let alphabet: String = ('!'..='~').cycle().take(140).collect();
    round_trip(
        &(0..140)
            .map(|len| (alphabet[..len].to_owned(), alphabet[140 - len..].to_owned()))
            .collect::<BTreeMap<_, _>>(),
    );
    let mut pair = Pair::new();
    for offset in -1..=1 {
        let ints = (0..63).flat_map(|bits| [(1_i64 << bits) + offset, offset - (1 << bits)]);
        pair.check(&(ints.clone().collect::<Vec<_>>(), ints.zip(0..).collect::<BTreeMap<_, u8>>()));
    }
}

#[test]
fn an_error_of_serialize_keeps_its_message() {
    let cell = std::cell::RefCell::new(1);
    let _borrowed = cell.borrow_mut();
    assert_eq!(Encoded::new(&[&cell], None).unwrap_err().to_string(), "already mutably borrowed");
}

#[test]
fn a_state_of_another_shape_is_an_error() {
    let mut pair = Pair::new();
    pair.send(&[1, 2, 3]);
    let state = pair.replica.state().unwrap();
    assert!(state.read::<BTreeMap<String, (u8, u8)>>().is_err());
    assert!(state.read::<BTreeMap<u8, Value>>().is_err());
    assert!(state.read::<BTreeMap<String, Team>>().is_err());
}
