//! Seeded random changes: after each, the client's state matches the JSON of the room's value.

use dunlin_wire::sync::{Encoded, encode_part};
use serde_json::{Value, json};

use super::world::{Dice, World};
use super::{Pair, head, json_of, lists};

const STEP_COUNT: u64 = 100;

/// One step of a test vector.
fn step(number: u64, op: Vec<u8>, value: &Value) -> Value {
    let part = if op.is_empty() { op } else { [b"\x01v", &op[..]].concat() };
    let push: String = head(number).iter().chain(&part).map(|byte| format!("{byte:02x}")).collect();
    json!({"push": push, "outcome": "applied", "value": {"v": value}})
}

/// With `DUNLIN_STATE_STEPS=file`, this runs 20,000 steps and writes them as test vectors for other clients,
/// followed by edits of long lists.
#[test]
fn random_steps_keep_the_client_equal_to_the_json_of_the_room() {
    let file = std::env::var_os("DUNLIN_STATE_STEPS");
    let mut cases = Vec::new();
    for seed in 0..if file.is_some() { 200 } else { 6 } {
        let (mut dice, mut world, mut pair) = (Dice(seed), World::default(), Pair::new());
        let mut steps = Vec::new();
        for number in 0..STEP_COUNT {
            (0..=dice.below(6)).for_each(|_| world.change(&mut dice));
            let op = pair.send(&world);
            let value = json_of(&world);
            assert_eq!(pair.read::<Value>(), value, "seed {seed}, step {number}");
            assert_eq!(pair.read::<World>(), world, "seed {seed}, step {number}");
            if file.is_some() {
                steps.push(step(number, op, &value));
            }
        }
        cases.push(json!({"name": format!("seed {seed}"), "steps": steps}));
    }

    if let Some(file) = file {
        for (name, values) in lists::runs() {
            let mut pair = Pair::new();
            let steps = (0..).zip(&values).map(|(number, value)| step(number, pair.check(value), value));
            cases.push(json!({"name": name, "steps": steps.collect::<Vec<_>>()}));
        }
        std::fs::write(file, json!({"service": "Table", "key": "pond", "cases": cases}).to_string()).unwrap();
    }
}

#[test]
fn a_merged_patch_gives_the_state_of_a_snapshot_and_leaves_earlier_states_alone() {
    let (mut dice, mut world, mut pair) = (Dice(u64::MAX), World::default(), Pair::new());
    let mut states = Vec::new();
    for _ in 0..STEP_COUNT {
        (0..60).for_each(|_| world.change(&mut dice));
        let mut joiner = Pair::new();
        pair.send(&world);
        joiner.send(&world);
        assert_eq!(pair.replica.state(), joiner.replica.state());
        states.push((pair.replica.state().unwrap().clone(), json_of(&world)));
    }
    for (state, json) in states {
        assert_eq!(json_of(&state)["v"], json);
    }
}

#[test]
fn a_snapshot_is_not_longer_than_the_value_in_memory() {
    let (mut dice, mut world) = (Dice(1), World::default());
    for _ in 0..STEP_COUNT {
        (0..20).for_each(|_| world.change(&mut dice));
        let (encoded, mut part) = (Encoded::new(&world, None).unwrap(), Vec::new());
        encode_part("", None, &encoded, &mut part);
        assert!(part.len() - 2 <= encoded.byte_len());
    }
}
