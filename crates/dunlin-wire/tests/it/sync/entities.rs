//! Maps of small structs and objects, for which the encoder has a faster path: it writes the same ops as for
//! entries that are too long for that path.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::Pair;
use super::world::Dice;

/// An entry with a string of this length takes the general path.
const PADDING_LEN: usize = 256;

/// Its fields are in the order of a map's keys.
#[derive(Clone, Default, Serialize)]
struct Entity {
    _padding: String,
    a: f32,
    b_name: String,
    c: i64,
    d: bool,
    e: f64,
    f: Vec<u8>,
    g: u8,
    h: u8,
    i: u8,
    j: f32,
}

#[derive(Clone, Default, Serialize)]
struct Point {
    _padding: String,
    x: f32,
    y: i64,
}

/// An object of a script: its properties come and go, and change their type.
#[derive(Clone, Default, Serialize)]
struct Dynamic {
    _padding: String,
    #[serde(flatten)]
    properties: BTreeMap<String, Value>,
}

trait Padded: Serialize + Default {
    fn with_padding(&self, padding: String) -> Self;
}

impl Padded for Entity {
    fn with_padding(&self, padding: String) -> Self {
        Self { _padding: padding, ..self.clone() }
    }
}

impl Padded for Point {
    fn with_padding(&self, padding: String) -> Self {
        Self { _padding: padding, ..self.clone() }
    }
}

impl Padded for Dynamic {
    fn with_padding(&self, padding: String) -> Self {
        Self { _padding: padding, ..self.clone() }
    }
}

/// serde writes it as a map.
#[derive(Serialize)]
struct Flattened<T> {
    #[serde(flatten)]
    fields: T,
}

fn as_maps<T: Padded>(entities: &BTreeMap<String, T>, padding_len: usize) -> impl Serialize {
    let flatten = |fields: &T| Flattened { fields: fields.with_padding("~".repeat(padding_len)) };
    entities.iter().map(|(key, fields)| (key, flatten(fields))).collect::<BTreeMap<_, _>>()
}

/// Replaces the padding of inserted entries with an empty string.
fn without_padding(mut ops: &[u8]) -> Vec<u8> {
    let padding = [&[0x80, 0x02][..], &[b'~'; PADDING_LEN]].concat();
    let mut stripped = Vec::new();
    while let [byte, rest @ ..] = ops {
        if let Some(rest) = ops.strip_prefix(&*padding) {
            stripped.push(0);
            ops = rest;
        } else {
            stripped.push(*byte);
            ops = rest;
        }
    }
    stripped
}

/// Values on both sides of the largest four-byte integer.
fn int(dice: &mut Dice) -> i64 {
    dice.bits().cast_signed() >> (34 + dice.below(30))
}

fn change_entity(entity: &mut Entity, dice: &mut Dice) {
    match dice.below(16) {
        0 => entity.b_name = "n".repeat(dice.below(200)),
        1 => entity.b_name = entity.b_name.replacen('n', "m", 1),
        2 => entity.d = !entity.d,
        3 => entity.e += 0.1,
        4 => entity.f = vec![dice.below(2) as u8; dice.below(3)],
        5..8 => entity.c = int(dice),
        8 => entity.i = dice.bits() as u8,
        9..12 => entity.j += 0.37,
        _ => entity.a += 0.37,
    }
}

fn compare<T: Padded>(change: impl Fn(&mut T, &mut Dice)) {
    for seed in 0..8 {
        let (mut dice, mut entities) = (Dice(seed), BTreeMap::<String, T>::new());
        let mut of_structs = Pair::new();
        let mut of_maps = Pair::new();
        let mut of_padded = Pair::new();
        for step in 0..100 {
            for _ in 0..dice.below(60) {
                // Integers and names of many lengths.
                let number = dice.below(40);
                let id = (number as u64) << (number + 2 * seed as usize);
                let key = format!("{}{id}", "k".repeat(number % 4 * (number + seed as usize)));
                match dice.below(30) {
                    0 => drop(entities.remove(&key)),
                    _ => change(entities.entry(key).or_default(), &mut dice),
                }
            }

            let general = without_padding(&of_padded.send(&as_maps(&entities, PADDING_LEN)));
            assert_eq!(of_structs.check(&entities), general, "seed {seed}, step {step}");
            assert_eq!(of_maps.send(&as_maps(&entities, 0)), general, "seed {seed}, step {step}");
        }
    }
}

#[test]
#[ignore = "slow: runs in CI"]
fn structs_with_fields_of_all_kinds_get_the_general_ops() {
    compare(change_entity);
}

#[test]
#[ignore = "slow: runs in CI"]
fn structs_of_two_numbers_get_the_general_ops() {
    compare(|point: &mut Point, dice| match dice.below(2) {
        0 => point.x += 0.37,
        _ => point.y = int(dice),
    });
}

#[test]
#[ignore = "slow: runs in CI"]
fn objects_whose_properties_change_their_type_get_the_general_ops() {
    compare(|object: &mut Dynamic, dice| {
        let name = if dice.below(50) == 0 { "7" } else { ["x", "y", "z"][dice.below(3)] };
        let float = dice.below(1000) as f64 * 0.37;
        let value = match dice.below(20) {
            0 => return drop(object.properties.remove(name)),
            1 => json!(int(dice)),
            2 => json!(0.5),
            3 => json!({}),
            4 => json!({ "x": float }),
            _ => json!(float),
        };
        object.properties.insert(name.to_owned(), value);
    });
}
