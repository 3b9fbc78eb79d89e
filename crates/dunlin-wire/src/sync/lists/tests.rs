//! Counts the steps of diffs. `tests/it/sync/lists.rs` checks their results and lengths.

use serde_json::{Value, json};

use crate::sync::layout::STEP_COUNT;
use crate::sync::{Encoded, encode_part};

/// A number without patterns.
const fn scrambled(index: usize) -> usize {
    let mixed = (index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((mixed ^ mixed >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 40) as usize
}

/// Makes the item with an index, after a number of ticks.
type Kind = fn(usize, usize) -> Value;

const LINES: Kind = |index, _| json!({ "id": index, "text": format!("line {}", scrambled(index)) });
const MOVERS: Kind = |index, tick| json!({ "id": index, "x": scrambled(index) % 5000 + tick });
const NUMBERS: Kind = |index, _| json!(scrambled(index));
const BITS: Kind = |index, _| json!(scrambled(index) % 2);

const KINDS: [(&str, Kind); 9] = [
    ("lines", LINES),
    ("movers", MOVERS),
    ("numbers", NUMBERS),
    ("bits", BITS),
    ("particles", |index, tick| {
        json!([scrambled(index).is_multiple_of(3), scrambled(index + 1) % 99 + tick])
    }),
    ("sparse", |index, _| json!(u8::from(scrambled(index).is_multiple_of(50)))),
    ("periodic", |index, _| json!(["north", "east", "south"][index % 3])),
    ("uneven", |index, _| json!(vec![scrambled(index) % 2; if index % 100 == 0 { 100 } else { 1 }])),
    ("nested", |index, tick| json!([[[tick, index % 2], [index % 3, 1]], [[index % 5]]])),
];

/// Lists the indexes of the new items, for a count of old ones.
type Change = fn(usize) -> Vec<usize>;

const CHANGES: [(&str, Change); 9] = [
    ("reversal", |count| (0..count).rev().collect()),
    ("shuffle", |count| (0..count).map(|index| scrambled(index) % count).collect()),
    ("replacement", |count| (count..2 * count).collect()),
    ("rotation", |count| (count / 2..count).chain(0..count / 2).collect()),
    ("filter", |count| (0..count).filter(|index| scrambled(index + count).is_multiple_of(2)).collect()),
    ("doubling", |count| (0..2 * count).map(|index| index / 2).collect()),
    ("interleaving", |count| (0..count).map(|index| index / 2 + index % 2 * count / 2).collect()),
    ("swapped blocks", |count| (0..count).map(|index| index ^ 32).collect()),
    ("spaced insertions", |count| {
        (0..count).map(|index| index - index / 20 + usize::from(index % 20 == 0) * count).collect()
    }),
];

/// The steps for each old item.
fn steps_per_item(kind: Kind, count: usize, indexes: &[usize]) -> usize {
    let old: Vec<_> = (0..count).map(|index| kind(index, 0)).collect();
    let new: Vec<_> = indexes.iter().map(|index| kind(*index, 1)).collect();
    let (old, new) = (Encoded::new(&old, None).unwrap(), Encoded::new(&new, None).unwrap());

    STEP_COUNT.set(0);
    encode_part("", Some(&old), &new, &mut Vec::new());
    STEP_COUNT.get().div_ceil(count)
}

#[test]
fn the_steps_for_each_item_hardly_grow_with_the_list() {
    for (kind_name, kind) in KINDS {
        let worst = [500, 8000].map(|count| {
            let steps = CHANGES.map(|(name, change)| (steps_per_item(kind, count, &change(count)), name));
            steps.into_iter().max().unwrap()
        });
        // A quadratic search would take 16 times as many.
        let [(short, _), (long, _)] = worst;
        assert!(long <= 2 * short && long <= 1000, "{kind_name}: {worst:?}");
    }
}

#[test]
fn common_changes_take_a_few_steps_for_each_item() {
    const COUNT: usize = 4000;
    let in_place: Vec<_> = (0..COUNT).collect();
    let capped: Vec<_> = (17..COUNT + 17).collect();
    let scattered: Vec<_> = (0..COUNT).map(|index| index + usize::from(index % 40 == 0) * COUNT).collect();
    let replaced: Vec<_> = (COUNT..2 * COUNT).collect();

    let cases = [
        ("a capped log", LINES, &capped, 3),
        ("scattered lines", LINES, &scattered, 3),
        ("scattered tiles", BITS, &scattered, 2),
        ("new numbers", NUMBERS, &replaced, 6),
        ("movers", MOVERS, &in_place, 12),
        ("a removal among movers", MOVERS, &capped, 12),
    ];
    for (name, kind, indexes, steps_max) in cases {
        let steps = steps_per_item(kind, COUNT, indexes);
        assert!(steps <= steps_max, "{name}: {steps}");
    }
}

#[test]
fn a_level_of_nested_lists_does_not_double_the_steps() {
    // Each level trusts its second child after the cheap first one, and then finds its op too long.
    let nested = |text: &str| {
        let value = (0..20).fold(json!(text), |inner, _| json!([[text], inner, text]));
        Encoded::new(&value, None).unwrap()
    };
    let old = nested("a");
    let new = nested("b");

    STEP_COUNT.set(0);
    encode_part("", Some(&old), &new, &mut Vec::new());
    assert!(STEP_COUNT.get() < 500_000, "{}", STEP_COUNT.get());
}
