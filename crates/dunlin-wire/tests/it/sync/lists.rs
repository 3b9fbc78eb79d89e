//! Seeded edits of lists: a patch is about as long as the edits that were made. The crate's unit tests
//! bound the work.

use dunlin_wire::sync::{Encoded, encode_part};
use serde_json::{Value, json};

use super::Pair;
use super::world::Dice;

/// What a list holds.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Lines,
    /// Entities with an ID, which all move in each step.
    Movers,
    /// Moving entities in which no field is unique.
    Particles,
    /// Moving entities whose ID is nested, and whose other fields repeat in short cycles.
    Units,
    Names,
    Numbers,
    Bits,
    /// Zeros, with a few other numbers.
    Sparse,
    Periodic,
    Rows,
}

const KINDS: [Kind; 10] = [
    Kind::Lines,
    Kind::Movers,
    Kind::Particles,
    Kind::Units,
    Kind::Names,
    Kind::Numbers,
    Kind::Bits,
    Kind::Sparse,
    Kind::Periodic,
    Kind::Rows,
];

impl Kind {
    fn item(self, index: usize, dice: &mut Dice) -> Value {
        match self {
            Self::Lines => {
                json!({ "id": index, "user": format!("user{}", index % 50), "text": dice.bits().to_string() })
            }
            Self::Movers => {
                json!({ "id": index, "owner": format!("user{}", dice.below(50)), "x": dice.below(5000) })
            }
            Self::Particles => {
                json!({ "color": (["red", "green", "blue"][dice.below(3)]), "x": dice.below(5000) })
            }
            Self::Units => json!({
                "card": { "id": dice.below(1 << 20), "kind": format!("kind{}", index % 9) },
                "team": format!("team{}", index % 2),
                "x": dice.below(5000),
            }),
            Self::Names => json!(format!("name {}", dice.below(1 << 30))),
            Self::Numbers => json!(dice.below(1 << 20)),
            Self::Bits => json!(dice.below(2)),
            Self::Sparse => json!(if dice.below(20) == 0 { 1 + dice.below(9) } else { 0 }),
            Self::Periodic => json!(["north", "east", "south", "west", "up"][index % 5]),
            Self::Rows => (0..8).map(|_| dice.below(100)).collect(),
        }
    }

    fn list(self, len: usize, dice: &mut Dice) -> Vec<Value> {
        (0..len).map(|index| self.item(index, dice)).collect()
    }

    /// Changes the items as each step does, and returns the length of those ops.
    fn advance(self, items: &mut [Value]) -> usize {
        if !matches!(self, Self::Movers | Self::Particles | Self::Units) {
            return 0;
        }
        items.iter_mut().for_each(|item| item["x"] = json!(item["x"].as_u64().unwrap() + 1));
        3 * items.len()
    }
}

fn part(old: Option<&Encoded>, new: &Encoded) -> Vec<u8> {
    let mut part = Vec::new();
    encode_part("v", old, new, &mut part);
    part
}

fn snapshot_len(items: &[Value]) -> usize {
    items.len() + part(None, &Encoded::new(items, None).unwrap()).len()
}

/// Makes one edit of at most `len_max` items. Returns the length of the ops that say just that.
fn edit(kind: Kind, items: &mut Vec<Value>, len_max: usize, dice: &mut Dice) -> usize {
    let len = 1 + dice.below(len_max.min(items.len() / 4));
    let start =
        [0, items.len() - len, dice.below(items.len() - len), dice.below(items.len() - len)][dice.below(4)];
    let range = start..start + len;
    match dice.below(6) {
        0 => items.drain(range).count(),
        1 => {
            items.splice(start..start, (0..len).map(|index| kind.item(100_000 + index, dice)));
            snapshot_len(&items[range])
        }
        2 => {
            let moved: Vec<_> = items.drain(range).collect();
            let to = dice.below(items.len() + 1);
            items.splice(to..to, moved);
            len + snapshot_len(&items[to..to + len])
        }
        3 => {
            items.drain(..len);
            items.extend((0..len).map(|index| kind.item(200_000 + index, dice)));
            len + snapshot_len(&items[items.len() - len..])
        }
        4 => {
            let other = dice.below(items.len());
            items.swap(start, other);
            snapshot_len(&items[start..=start]) + snapshot_len(&items[other..=other])
        }
        _ => {
            items[range.clone()].reverse();
            len + snapshot_len(&items[range])
        }
    }
}

/// A list after some edits.
struct Round {
    value: Value,
    /// What its op may take: the items' own changes, and twice the edits with some bytes for each.
    op_len_max: usize,
}

fn rounds(kind: Kind, seed: u64) -> impl Iterator<Item = Round> {
    let mut dice = Dice(seed);
    let mut items = kind.list(1000, &mut dice);
    let plan = [(0, 0), (1, 1), (1, 20), (1, 250), (3, 1), (3, 100), (10, 5), (40, 1)];
    plan.into_iter().map(move |(edit_count, len_max)| {
        let edits_len: usize = (0..edit_count).map(|_| edit(kind, &mut items, len_max, &mut dice)).sum();
        let op_len_max = kind.advance(&mut items) + 2 * edits_len + 32 * edit_count + 64;
        Round { value: json!({ "nested": [[], items] }), op_len_max }
    })
}

/// The values of one run for each kind of list.
pub(super) fn runs() -> impl Iterator<Item = (String, Vec<Value>)> {
    KINDS.into_iter().map(|kind| (format!("{kind:?}"), rounds(kind, 0).map(|round| round.value).collect()))
}

/// `DUNLIN_LIST_SEEDS=N` searches longer.
#[test]
#[ignore = "slow: runs in CI"]
fn a_patch_is_about_as_long_as_the_edits() {
    let seed_count = std::env::var("DUNLIN_LIST_SEEDS").map_or(3, |count| count.parse().unwrap());
    let mut excesses = Vec::new();
    for (kind, seed) in KINDS.into_iter().flat_map(|kind| (0..seed_count).map(move |seed| (kind, seed))) {
        let mut pair = Pair::new();
        for (number, Round { value, op_len_max }) in rounds(kind, seed).enumerate() {
            let len = pair.check(&value).len();
            if number > 0 && len > op_len_max {
                excesses.push(format!("{kind:?}, seed {seed}, round {number}: {len} > {op_len_max}"));
            }
        }
    }
    assert!(excesses.is_empty(), "{excesses:#?}");
}

fn patch_len(old: &[Value], new: &[Value]) -> usize {
    let mut pair = Pair::new();
    pair.send(old);
    pair.check(new).len()
}

#[test]
fn a_long_shift_is_found_among_dense_edits() {
    for kind in [Kind::Lines, Kind::Movers, Kind::Names] {
        let mut dice = Dice(0);
        let old = kind.list(4000, &mut dice);
        let mut new: Vec<_> = old[300..].iter().filter(|_| dice.below(10) > 0).cloned().collect();
        let added: Vec<_> =
            (new.len()..old.len()).map(|index| kind.item(10_000 + index, &mut dice)).collect();
        let edits_len = kind.advance(&mut new) + added.len() + snapshot_len(&added);
        new.extend(added);

        let len = patch_len(&old, &new);
        assert!(len <= edits_len * 3 / 2, "{kind:?}: {len} for {edits_len}");
    }
}

#[test]
fn a_rotation_sends_its_shorter_side() {
    for kind in KINDS {
        let old = kind.list(1000, &mut Dice(0));
        for count in [1, 17, 50, 300, 450, 500, 700, 983, 999] {
            let mut new = old.clone();
            new.rotate_left(count);
            let shorter = if count < 500 { &old[..count] } else { &old[count..] };
            let edits_len = shorter.len() + snapshot_len(shorter) + kind.advance(&mut new);
            let len = patch_len(&old, &new);
            assert!(len <= edits_len + 64, "{kind:?} by {count}: {len} for {edits_len}");
        }
    }
}

#[test]
fn a_removal_of_any_length_costs_about_a_byte_for_each_item() {
    for kind in KINDS {
        let old = kind.list(1000, &mut Dice(0));
        for range in [0..50, 0..450, 0..500, 0..900, 0..990, 100..190, 100..600, 5..995, 500..1000] {
            let mut new = old.clone();
            let edits_len = new.drain(range.clone()).count() + kind.advance(&mut new);
            let len = patch_len(&old, &new);
            assert!(len <= edits_len * 3 / 2 + 64, "{kind:?} without {range:?}: {len} for {edits_len}");
        }
    }
}

#[test]
fn an_op_that_a_shift_replaces_leaves_no_name_behind() {
    let mut new: Vec<_> =
        (0..20).map(|id| json!({ "id": id, "name": format!("ship {id}"), "x": 0 })).collect();
    new[11]["cargo"] = json!({ "rare": 1 });
    let old = new.clone();

    // The removal first looks like an edit that inserts `cargo`.
    new.remove(10);
    Kind::Movers.advance(&mut new);
    new.push(json!({ "other": 1, "rare": 2, "cargo": 3 }));
    assert!(patch_len(&old, &new) < 100);
}

#[test]
fn a_filter_costs_about_a_byte_for_each_removal() {
    for kind in [Kind::Lines, Kind::Movers, Kind::Units, Kind::Names, Kind::Numbers, Kind::Rows] {
        for percent in [1, 10, 50, 90] {
            let mut dice = Dice(percent as u64);
            let old = kind.list(1000, &mut dice);
            let mut new: Vec<_> = old.iter().filter(|_| dice.below(100) >= percent).cloned().collect();
            let edits_len = old.len() - new.len() + kind.advance(&mut new);
            let len = patch_len(&old, &new);
            assert!(len <= edits_len * 3 / 2 + 64, "{kind:?}, {percent}%: {len} for {edits_len}");
        }
    }
}

fn shuffled(mut items: Vec<Value>, dice: &mut Dice) -> Vec<Value> {
    (1..items.len()).for_each(|index| items.swap(index, dice.below(index + 1)));
    items
}

#[test]
fn a_shuffle_or_a_reversal_costs_about_a_snapshot_at_most() {
    for kind in KINDS {
        let old = kind.list(500, &mut Dice(0));
        for new in [shuffled(old.clone(), &mut Dice(1)), old.iter().rev().cloned().collect()] {
            assert!(patch_len(&old, &new) <= snapshot_len(&new) * 5 / 4, "{kind:?}");
        }
    }
}

#[test]
fn any_two_short_lists_are_patched_correctly() {
    fn value(depth: usize, dice: &mut Dice) -> Value {
        match dice.below(if depth == 0 { 3 } else { 5 }) {
            0 => json!(dice.below(3)),
            1 => json!("long enough to pay for a shift".repeat(dice.below(3))),
            2 => Value::Null,
            3 => (0..dice.below(6)).map(|_| value(depth - 1, dice)).collect(),
            _ => {
                (0..dice.below(3)).map(|_| (["a", "b", "7"][dice.below(3)], value(depth - 1, dice))).collect()
            }
        }
    }

    let (mut dice, mut pair) = (Dice(0), Pair::new());
    for _ in 0..3000 {
        pair.check(&(0..dice.below(14)).map(|_| value(2, &mut dice)).collect::<Vec<_>>());
    }
}
