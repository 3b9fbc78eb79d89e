//! Values round-trip exactly, and format 1 is used for everything that it can represent.

use std::collections::BTreeMap;

use fastrand::Rng;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::*;

/// A value with each form that serde has. Values are compared by their `Debug` text, in which NaN equals NaN.
#[derive(Debug, Serialize, Deserialize)]
enum Any {
    Unit,
    Numbers(f32, f64, i128, u64),
    Text(String, char),
    List(Vec<Self>),
    Texts(Vec<String>),
    Maybe(Option<Option<Option<f32>>>),
    Names(BTreeMap<String, Self>),
    Counts(BTreeMap<i32, Self>, BTreeMap<bool, ()>),
    Grid(BTreeMap<(i8, String), Self>, BTreeMap<Option<u8>, u8>),
    Fields { first: Box<Self>, second: Option<Box<Self>> },
    Raw(Box<RawValue>),
    Buffered(Buffered),
}

/// serde reads these forms without their types first.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Buffered {
    Score {
        best: Option<f64>,
        #[serde(flatten)]
        others: BTreeMap<String, Vec<String>>,
    },
}

fn text(rng: &mut Rng) -> String {
    let parts = ["$", "$map", "$some", "$dunlin/2", "null", "\"", "\\", "\0", "é🐸", "7", "]", ""];
    (0..rng.usize(1..3)).map(|_| parts[rng.usize(..parts.len())]).collect()
}

fn float(rng: &mut Rng) -> f64 {
    let special = [f64::INFINITY, f64::NEG_INFINITY, f64::NAN, -0.0, 1e39];
    special.get(rng.usize(..20)).copied().unwrap_or_else(|| f64::from_bits(rng.u64(..)))
}

fn some<C: FromIterator<T>, T>(rng: &mut Rng, mut item: impl FnMut(&mut Rng) -> T) -> C {
    (0..rng.usize(..3)).map(|_| item(rng)).collect()
}

fn any(rng: &mut Rng, depth: usize) -> Any {
    let inner = |rng: &mut Rng| if depth == 0 { Any::Unit } else { any(rng, depth - 1) };
    match rng.u8(..11) {
        0 => Any::Numbers(f32::from_bits(rng.u32(..)), float(rng), rng.i128(..), rng.u64(..)),
        1 => Any::Text(text(rng), rng.char(..)),
        2 => Any::List(some(rng, inner)),
        3 => Any::Texts(some(rng, text)),
        4 => {
            Any::Maybe([None, Some(None), Some(Some(None)), Some(Some(Some(f32::INFINITY)))][rng.usize(..4)])
        }
        5 => Any::Names(some(rng, |rng| (text(rng), inner(rng)))),
        6 => Any::Counts(some(rng, |rng| (rng.i32(..), inner(rng))), some(rng, |rng| (rng.bool(), ()))),
        7 => Any::Grid(
            some(rng, |rng| ((rng.i8(..), text(rng)), inner(rng))),
            some(rng, |rng| (rng.bool().then_some(7), 1)),
        ),
        8 => Any::Fields { first: inner(rng).into(), second: rng.bool().then(|| inner(rng).into()) },
        9 => Any::Raw(RawValue::from_string(json!([text(rng), { "a": null }]).to_string()).unwrap()),
        _ => {
            let others = some(rng, |rng| (text(rng), some(rng, text)));
            Any::Buffered(Buffered::Score { best: Some(float(rng)), others })
        }
    }
}

fn read_whole<T: DeserializeOwned>(text: &str) -> Result<(T, Unread)> {
    let mut unread = Unread::default();
    Ok((Document::new(text.as_bytes(), DEPTH_MAX)?.read(&mut unread)?, unread))
}

#[test]
fn each_value_comes_back_and_has_format_1_if_serde_json_keeps_it() {
    let mut plain = 0;
    for seed in 0..3_000 {
        let value = any(&mut Rng::with_seed(seed), 3);
        let (shown, written) = (format!("{value:?}"), write(&value).unwrap());
        for text in [&written, &write_as(&value, Format::Tagged, DEPTH_MAX).unwrap()] {
            let (back, unread) = read_whole::<Any>(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!((format!("{back:?}"), unread), (shown.clone(), Unread::default()), "seed {seed}");
            serde_json::from_str::<Value>(text).unwrap();
        }
        let is_kept =
            |text: &String| serde_json::from_str(text).is_ok_and(|back: Any| format!("{back:?}") == shown);
        let expected = serde_json::to_string(&value).ok().filter(is_kept);
        assert_eq!(
            expected.as_ref(),
            Some(&written).filter(|text| !is_tagged(text.as_bytes())),
            "seed {seed}"
        );
        plain += usize::from(expected.is_some());
    }
    assert!((1_000..2_700).contains(&plain), "{plain} values in format 1");
}

#[test]
fn a_damaged_text_causes_no_panic_and_an_incomplete_one_is_rejected() {
    for seed in 0..3_000 {
        let rng = &mut Rng::with_seed(seed);
        let mut text = write(&any(rng, 3)).unwrap().into_bytes();
        let at = rng.usize(..text.len());
        assert!(read_whole::<Any>(&String::from_utf8_lossy(&text[..at])).is_err(), "seed {seed}");
        text[at] = rng.choice(*b"[]{},:\"$\\n0 ").unwrap();
        read_whole::<Any>(&String::from_utf8_lossy(&text)).ok();
    }
}

#[test]
fn a_string_is_read_or_rejected_as_by_serde_json() {
    let parts = [r#"\""#, r"\\", r"\n", r"\u00e9", r"\x", "\\", "\"", "\n", "é🐸", "a"];
    for seed in 0..3_000 {
        let rng = &mut Rng::with_seed(seed);
        let content: String = (0..rng.usize(..6)).map(|_| parts[rng.usize(..parts.len())]).collect();
        let text = format!(r#"["{content}","next"]"#);
        let strings = read_whole::<Vec<String>>(&text).ok().map(|(strings, _)| strings);
        assert_eq!(strings, serde_json::from_str(&text).ok(), "{text}");
    }
}

#[test]
fn values_are_read_as_deep_as_they_are_written() {
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!([inner]));
    for depth in [127, 128, DEPTH_MAX] {
        let text = write(&nested(depth)).unwrap();
        assert_eq!(is_tagged(text.as_bytes()), depth > 127);
        assert_eq!(read::<Value>(text.as_bytes()).unwrap(), nested(depth));
    }
    assert!(matches!(write(&nested(DEPTH_MAX + 1)), Err(ExactError::TooDeep(_))));
    assert!(matches!(read_whole::<Value>(&"[".repeat(100_000)), Err(ExactError::TooDeep(_))));
}

#[test]
fn a_value_that_looks_like_format_2_comes_back_as_it_was() {
    let value = json!(["$dunlin/2", ["$float", "inf"]]);
    assert_eq!(read::<Value>(write(&value).unwrap().as_bytes()).unwrap(), value);
}

#[test]
fn format_2_can_be_read_as_plain_json_and_with_spaces() {
    let text = br#"["$dunlin/2", {"grid": ["$map", [1,2], ["$float", "NaN"], 7, ["$some", null]]}]"#;
    assert_eq!(read::<Value>(text).unwrap(), json!({ "grid": { "[1,2]": null, "7": null } }));
}

#[test]
fn unread_values_and_errors_name_their_fields_without_keys_of_maps() {
    #[derive(Debug, Deserialize)]
    struct Player {
        best: f32,
    }
    #[derive(Debug, Deserialize)]
    struct Race {
        players: BTreeMap<String, Player>,
    }
    let (race, unread) =
        read_whole::<Race>(r#"{"laps":3,"players":{"ann":{"best":null,"car":[1]}}}"#).unwrap();
    assert!(race.players["ann"].best.is_nan());
    assert_eq!(Vec::from_iter(unread.unknown), ["laps", "players.car"]);
    assert_eq!(Vec::from_iter(unread.null_floats), ["players.best"]);
    let error = read_whole::<Race>(r#"{"players":{"ann":{"best":true}}}"#).unwrap_err();
    assert_eq!(error.to_string(), "field `players.best`: invalid type: boolean `true`, expected f32");
}
