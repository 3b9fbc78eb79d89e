//! Generates histories of key reads and writes from a seed, in the format of `cargo xtask faults`. Pure.
//!
//! Each operation takes effect at one moment between its call and its response, so a history is
//! linearizable until a value is changed.

use std::fmt::Write as _;

use fastrand::Rng;

/// Numbers of clients, of operations for each, and of keys: few keys, so that many operations overlap.
const CLIENTS: u64 = 6;
const OPERATIONS: u64 = 15;
const KEYS: u64 = 2;

/// One of this many puts has no response. Half of those never take effect.
const ONE_LOST_IN: u64 = 6;

/// The change to a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// No change.
    Correct,
    /// At the end a value is read after a later one was written and acknowledged.
    StaleRead,
    /// One read has another value. The history may still be linearizable.
    ChangedRead,
}

/// An operation of a client.
#[derive(Debug, Clone, Copy)]
struct Operation {
    key: u64,
    client: u64,
    called: u64,
    returned: Option<u64>,
    /// Time at which it takes effect, if it does.
    done: Option<u64>,
    is_put: bool,
    value: Option<u64>,
}

/// Generates a history.
pub(super) fn generate(kind: Kind, seed: u64) -> String {
    let mut rng = Rng::with_seed(seed);
    let mut operations = requests(&mut rng);
    set_read_values(&mut operations);
    match kind {
        Kind::Correct => {}
        Kind::StaleRead => read_stale(&mut operations),
        Kind::ChangedRead => change_read(&mut operations, &mut rng),
    }
    let mut text = String::new();
    let or_none = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    for Operation { key, client, called, returned, is_put, value, .. } in operations {
        let name = if is_put { "put" } else { "got" };
        let (returned, value) = (or_none(returned), or_none(value));
        writeln!(text, "{key} {client} {called} {returned} {name} {value}").ok();
    }
    text
}

/// The operations of all clients, without the values of reads. Each client has one at a time.
fn requests(rng: &mut Rng) -> Vec<Operation> {
    let mut operations = Vec::new();
    for client in 0..CLIENTS {
        let mut now = rng.u64(..20);
        for number in 0..OPERATIONS {
            let (called, is_put) = (now, rng.bool());
            let done = called + rng.u64(..20);
            let returned = done + rng.u64(..20);
            let has_response = !is_put || rng.u64(..ONE_LOST_IN) != 0;
            operations.push(Operation {
                key: rng.u64(..KEYS),
                client,
                called,
                returned: has_response.then_some(returned),
                // Without a response it may take effect much later.
                done: match has_response {
                    true => Some(done),
                    false => rng.bool().then(|| done + rng.u64(..200)),
                },
                is_put,
                value: is_put.then_some(1 + client * OPERATIONS + number),
            });
            now = returned + rng.u64(..10);
        }
    }
    operations
}

/// Sets the value of each read to that of its key at the moment of the read.
fn set_read_values(operations: &mut [Operation]) {
    let mut order: Vec<usize> = (0..operations.len()).filter(|at| operations[*at].done.is_some()).collect();
    order.sort_by_key(|at| operations[*at].done);
    let mut values = [None; KEYS as usize];
    for at in order {
        let operation = &mut operations[at];
        let value = &mut values[operation.key as usize];
        if operation.is_put { *value = operation.value } else { operation.value = *value }
    }
}

fn read_stale(operations: &mut Vec<Operation>) {
    let last = operations.iter().filter_map(|operation| operation.returned).max().unwrap_or_default();
    let old = 1 + CLIENTS * OPERATIONS;
    for (index, is_put, value) in [(0, true, old), (1, true, old + 1), (2, false, old)] {
        let called = last + 1 + 2 * index;
        let (returned, value) = (Some(called + 1), Some(value));
        operations.push(Operation { key: 0, client: 0, called, returned, done: None, is_put, value });
    }
}

fn change_read(operations: &mut [Operation], rng: &mut Rng) {
    let reads: Vec<usize> = (0..operations.len()).filter(|at| !operations[*at].is_put).collect();
    let Some(changed) = rng.choice(reads) else { return };
    let key = operations[changed].key;
    let values = operations.iter().filter(|other| other.is_put && other.key == key).map(|other| other.value);
    let value = rng.choice(values.collect::<Vec<_>>()).flatten();
    operations[changed].value = value;
}
