//! What survives a round trip, and which changes to a type a version can read.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::fmt::Debug;
use std::net::IpAddr;

use serde::Deserialize;

use super::*;

fn convert<T: Serialize + DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    decode(&encode(value, Format::Plain, usize::MAX).unwrap(), Format::Plain)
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
        let rejected = convert::<Old>(&New::Pay { fee: Some(fee), amount: 3 });
        assert_eq!(rejected.unwrap_err(), "decoding it would drop the field `fee`");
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

    let rejected = convert::<Renamed>(&BTreeMap::from([("count", 0)]));
    assert_eq!(rejected.unwrap_err(), "decoding it would drop the field `count`");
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
    let valid = encode(&New::Pay { fee: Some(1), amount: 300 }, Format::Plain, usize::MAX).unwrap();
    let mut decoded = 0;
    for _ in 0..5_000 {
        let mut bytes = valid.clone();
        bytes[rng.usize(..valid.len())] = rng.u8(..);
        decoded += usize::from(decode::<New>(&bytes, Format::Plain).is_ok());
    }
    assert!((1..2_500).contains(&decoded), "{decoded}");
}

#[test]
fn a_value_over_the_limit_is_not_encoded() {
    assert_eq!(encode(&"abc", Format::Plain, 4).unwrap().len(), 4);
    assert_eq!(encode(&"abcd", Format::Plain, 4).unwrap_err(), "it is over the limit of 4 bytes");
}

fn exactly<T: Serialize + DeserializeOwned>(value: &T) -> Result<(usize, Format), String> {
    let RoundTrip { bytes, format, .. } =
        encode_exactly(value, &Digest::of_command(value)?, Format::Binary, usize::MAX)?;
    Ok((bytes.len(), format))
}

#[test]
fn bytes_are_stored_as_bytes_where_serde_can_read_them() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Bytes(Vec<u8>),
    }

    assert_eq!(exactly(&vec![200_u8; 1_000]), Ok((1_003, Format::Binary)));
    assert_eq!(exactly(&Untagged::Bytes(vec![200; 1_000])), Ok((2_003, Format::Plain)));
    assert_eq!(exactly(&"no bytes".to_owned()), Ok((9, Format::Plain)));
    assert_eq!(convert(&vec![200_u8; 3]), Ok(vec![200_u8; 3]), "format 1");
}

#[test]
fn a_value_that_would_decode_as_another_is_not_encoded() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Ambiguous {
        Small(u8),
        Large(u64),
    }

    assert_eq!(exactly(&Some(None::<u8>)), Err(CHANGED.to_owned()));
    assert_eq!(exactly(&[Some(())]), Err(CHANGED.to_owned()));
    assert_eq!(exactly(&Ambiguous::Large(1)), Err(CHANGED.to_owned()));
    assert!(exactly(&(Some(Some(0_u8)), Ambiguous::Large(300), f64::NAN)).is_ok());
}

type Nested<T> = Option<Option<T>>;

fn assert_state_survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(state: &T, expected: Format) {
    let digest = Digest::of_state(state).unwrap();
    let RoundTrip { bytes, format, .. } = encode_exactly(state, &digest, Format::Binary, usize::MAX).unwrap();
    assert_eq!((&decode::<T>(&bytes, format).unwrap(), format), (state, expected));
}

#[test]
fn a_state_keeps_an_empty_some_wherever_it_is() {
    #[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Wrapper(Option<u8>);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum External {
        Unit,
        Newtype(Option<()>),
        Tuple(Nested<u8>, u128),
        Struct { field: Nested<String> },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Set { field: Nested<u8>, address: IpAddr, list: Vec<u8> },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        fields: BTreeMap<String, Nested<u8>>,
    }

    // The last two numbers are the first bytes of a nil and of a mark.
    let options = [None, Some(None), Some(Some(0_u8)), Some(Some(0xc0)), Some(Some(0xd6))];
    assert_state_survives(&options, Format::MarkedPlain);
    assert_state_survives(&options.map(Some), Format::MarkedPlain);
    assert_state_survives(&BTreeMap::from([(Some(Wrapper(None)), Some(()))]), Format::MarkedPlain);
    assert_state_survives(&Flat { fields: [("a".to_owned(), Some(None))].into() }, Format::MarkedPlain);
    assert_state_survives(&(Some(()), vec![200_u8; 9]), Format::MarkedBinary);

    let variants = [
        External::Unit,
        External::Newtype(Some(())),
        External::Tuple(Some(None), u128::MAX),
        External::Struct { field: Some(None) },
    ];
    assert_state_survives(&variants.map(Some), Format::MarkedPlain);
    let tagged = Tagged::Set { field: Some(None), address: [127, 0, 0, 1].into(), list: vec![1] };
    assert_state_survives(&tagged, Format::MarkedPlain);
    assert_state_survives(&(None::<()>, Some(Some(1))), Format::Plain);
}

#[test]
fn a_list_of_optional_or_wrapped_bytes_beside_a_mark_is_not_stored_as_bytes() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Level(u8);

    let state = (Some(()), vec![200_u8; 9], vec![Some(1_u8), None], vec![Level(1)]);
    let bytes = encode(&state, Format::MarkedBinary, usize::MAX).unwrap();
    assert_eq!(decode(&bytes, Format::MarkedBinary), Ok(state));
}

#[test]
fn a_type_that_borrows_its_text_loads_beside_a_mark() {
    #[derive(Debug, PartialEq, Serialize)]
    struct Name(String);

    impl<'de> Deserialize<'de> for Name {
        fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            <&str>::deserialize(deserializer).map(|name| Self(name.to_owned()))
        }
    }

    assert_state_survives(&(Name("Zoë".to_owned()), Some(())), Format::MarkedPlain);
}

#[test]
fn an_older_version_does_not_drop_a_field_with_a_mark() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Older {}

    let newer = encode(&BTreeMap::from([("note", Some(()))]), Format::MarkedPlain, usize::MAX).unwrap();
    let error = decode::<Older>(&newer, Format::MarkedPlain).unwrap_err();
    assert_eq!(error, "decoding it would drop the field `note`");
}

/// Every later version must read these bytes. Never change them.
#[test]
fn formats_3_and_4_of_a_state_are_read() {
    let plain = &b"\x93\xd6\x01Some\xd6\x02Some\x91\xcc\xc8"[..];
    let binary = &b"\x93\xd6\x01Some\xd6\x02Some\xc4\x01\xc8"[..];
    for (number, bytes) in [(3, plain), (4, binary)] {
        let state = decode(bytes, Format::of_number(Some(number)).unwrap());
        assert_eq!(state, Ok((Some(None::<u8>), Some(Some(())), vec![200_u8])));
    }
}

fn sums(state: &impl Serialize) -> (u64, u64) {
    let digest = Digest::of_state(state).unwrap();
    (digest.content(), digest.order())
}

#[test]
fn a_checksum_ignores_the_order_of_hashed_collections_and_notices_any_other_change() {
    let sets = || (0..30_u8).map(|key| (key, (0..key).collect())).collect::<HashMap<u8, HashSet<u8>>>();
    assert_eq!(sums(&sets()), sums(&sets()));
    assert_eq!(sums(&sets().iter().collect::<Vec<_>>()), sums(&sets().iter().collect::<Vec<_>>()));

    for (one, other) in
        [(sums(&vec![1, 2]), sums(&vec![2, 1])), (sums(&VecDeque::from([1, 2])), sums(&vec![2, 1]))]
    {
        assert!(one.0 == other.0 && one.1 != other.1);
    }

    let different = [
        sums(&BTreeMap::from([(1, 2), (3, 4)])),
        sums(&BTreeMap::from([(1, 4), (3, 2)])),
        sums(&BTreeMap::from([(1, 0)])),
        sums(&BTreeMap::<u8, u8>::new()),
        sums(&(0, 1)),
        sums(&(1, 0)),
        sums(&(-1, 0)),
        sums(&(Some(0), 0, 1)),
        sums(&(None::<u8>, 0, 1)),
        sums(&vec![0, 0]),
        sums(&vec![0]),
        sums(&vec![1_u8, 2]),
        sums(&vec![2_u8, 1]),
        sums(&[vec!["a"], vec!["b", "c"]]),
        sums(&[vec!["a", "b"], vec!["c"]]),
    ];
    assert_eq!(different.iter().map(|sums| sums.0).collect::<HashSet<_>>().len(), different.len());
}

/// Members of different releases compare these numbers. Never change them.
#[test]
fn a_checksum_is_the_same_in_every_release() {
    let state =
        (BTreeMap::from([("a", vec![New::Close, New::Pay { fee: Some(0), amount: 300 }])]), -1.5, vec![7_u8]);
    let command = Digest::of_command(&state).unwrap();
    assert_eq!(
        (sums(&state), Digest::key_of(command.shape())),
        ((6_243_682_138_562_803_795, 464_950_223_072_395_535), 9_934_412_299_245_938_411)
    );
}

/// Two versions of one command, with every way in which the later one can outgrow the earlier.
mod generations {
    use super::*;

    #[derive(Serialize, Deserialize)]
    pub(super) enum Before {
        Plain { count: u16, items: Vec<Old>, note: Option<String> },
        Internal(InternalBefore),
        Adjacent(AdjacentBefore),
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    pub(super) enum InternalBefore {
        A { fee: Option<u8> },
        B {},
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t", content = "c")]
    pub(super) enum AdjacentBefore {
        A { fee: Option<u8> },
        B {},
    }

    #[derive(Debug, Serialize)]
    pub(super) enum After {
        Plain { count: i64, items: Vec<New>, note: Option<String>, extra: Option<bool> },
        Internal(InternalAfter),
        Adjacent(AdjacentAfter),
        Added,
    }

    #[derive(Debug, Serialize)]
    #[serde(tag = "type")]
    pub(super) enum InternalAfter {
        A { fee: Option<u8> },
        B { fee: Option<u8> },
        C,
    }

    #[derive(Debug, Serialize)]
    #[serde(tag = "t", content = "c")]
    pub(super) enum AdjacentAfter {
        A { fee: Option<u8> },
        B { fee: Option<u8> },
    }

    pub(super) fn draw(rng: &mut fastrand::Rng) -> After {
        let fee = rng.bool().then(|| rng.u8(..2));

        match rng.u8(..12) {
            0 => After::Added,
            1 => After::Internal(InternalAfter::A { fee }),
            2 => After::Internal(InternalAfter::B { fee }),
            3 => After::Internal(InternalAfter::C),
            4 => After::Adjacent(AdjacentAfter::A { fee }),
            5 => After::Adjacent(AdjacentAfter::B { fee }),
            _ => {
                let item = |kind| match kind {
                    0 => New::Close,
                    1 => New::Pay { fee: Some(0), amount: 1 },
                    _ => New::Pay { fee: None, amount: 1 },
                };
                After::Plain {
                    count: [0, 5, 60_000, 70_000, -1][rng.usize(..5)],
                    items: (0..rng.u8(..3)).map(|_| item(rng.u8(..8))).collect(),
                    note: rng.bool().then(|| "x".repeat(rng.usize(..3))),
                    extra: (rng.u8(..5) == 0).then_some(false),
                }
            }
        }
    }
}

#[test]
fn an_older_version_reads_every_command_whose_features_it_has_read_before() {
    for seed in 0..20 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut readable = Shape::new();
        let mut unprobed = 0;
        for _ in 0..300 {
            let command = generations::draw(&mut rng);
            let shape = Digest::of_command(&command).unwrap().into_shape();
            let is_readable = convert::<generations::Before>(&command).is_ok();
            if shape.is_subset(&readable) {
                assert!(is_readable, "seed {seed}: {command:?}");
                unprobed += 1;
            } else if is_readable {
                readable.extend(shape);
            }
        }
        assert!(unprobed > 50, "seed {seed}: {unprobed}");
    }
}

#[test]
fn types_that_store_the_same_value_have_equal_checksums_or_different_shapes() {
    struct Raw(Vec<u8>);

    impl Serialize for Raw {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_bytes(&self.0)
        }
    }

    for len in [0, 1, 255, 256, 70_000] {
        assert_eq!(sums(&vec![7_u8; len]), sums(&Raw(vec![7; len])), "{len}");
    }
    assert_eq!(sums(&f64::NAN), sums(&-f64::NAN));
    assert_ne!(Digest::of_state(&"a").unwrap().shape(), Digest::of_state(&Some("a")).unwrap().shape());
}

#[test]
fn blocks_have_the_bytes_that_rmp_serde_writes_one_by_one() {
    for len in [0, 1, 255, 256, 70_000] {
        let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(len).collect();
        let deque = VecDeque::from(bytes.clone());
        let set: std::collections::BTreeSet<u8> = bytes.iter().copied().collect();
        let options: Vec<_> = bytes.iter().copied().map(Some).collect();
        let value = (Some(&bytes), vec![bytes.clone()], deque, set, options, Some(None::<u8>), [7_u8; 3]);

        let mut expected = Vec::new();
        let mut serializer = Serializer::new(&mut expected).with_bytes(BytesMode::ForceIterables);
        value.serialize(&mut serializer).unwrap();
        assert!(encode(&value, Format::Binary, usize::MAX).unwrap() == expected, "{len} bytes");
    }
}
