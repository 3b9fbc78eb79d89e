//! Synchronized state: a room's encoder against a client's replica.

mod calls;
mod entities;
mod limits;
mod lists;
mod patches;
mod random;
mod shapes;
mod vectors;
mod world;

use std::num::NonZeroU64;

use dunlin_wire::Millis;
use dunlin_wire::sync::{Encoded, Head, Outcome, PushKind, Replica, encode_part};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A started replica of the room that [`head`] names.
fn replica() -> Replica {
    let mut replica = Replica::new("Table", Some("pond"));
    replica.start();
    replica
}

/// The head of push `number` of a member. Push 0 is its snapshot.
fn head(number: u64) -> Vec<u8> {
    let kind = match number {
        0 => PushKind::Snapshot { service: "Table", key: "pond" },
        _ => PushKind::Patch { distance: NonZeroU64::new(50).unwrap() },
    };
    let mut push = Vec::new();
    Head { stream: *b"room", time: number * 50, kind }.encode(&mut push);
    push
}

/// What a JSON client reads for `value`.
fn json_of(value: &(impl Serialize + ?Sized)) -> Value {
    serde_json::from_str(&serde_json::to_string(value).unwrap()).unwrap()
}

/// A room with a single part, `v`, and one member.
struct Pair {
    base: Option<Encoded>,
    push_count: u64,
    replica: Replica,
}

impl Pair {
    fn new() -> Self {
        Self { base: None, push_count: 0, replica: replica() }
    }

    /// Runs a round, and returns the op of the part.
    fn send(&mut self, value: &(impl Serialize + ?Sized)) -> Vec<u8> {
        let current = Encoded::new(value, self.base.as_ref()).unwrap();
        let mut push = head(self.push_count);
        let op_start = push.len() + 2;
        encode_part("v", self.base.as_ref(), &current, &mut push);
        let outcome = self.replica.handle_push(Millis::ZERO, &push);
        assert!(matches!(outcome, Ok(Outcome::Changed | Outcome::Unchanged)), "{outcome:?}");
        (self.base, self.push_count) = (Some(current), self.push_count + 1);
        push.get(op_start..).unwrap_or_default().to_vec()
    }

    /// Like `send`, and checks that the member then has the JSON of `value`.
    #[track_caller]
    fn check(&mut self, value: &(impl Serialize + ?Sized)) -> Vec<u8> {
        let op = self.send(value);
        assert_eq!(self.read::<Value>(), json_of(value));
        op
    }

    fn read<T: DeserializeOwned>(&self) -> T {
        #[derive(serde::Deserialize)]
        struct Parts<T> {
            v: T,
        }
        self.replica.state().unwrap().read::<Parts<T>>().unwrap().v
    }
}

fn hex(digits: &str) -> Vec<u8> {
    let digits = digits.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}
