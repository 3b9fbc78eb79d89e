//! Synchronized state. The input as pushes: each is applied whole or not at all. The input as lines of JSON: a client gets each value by a patch.
#![no_main]

use std::num::NonZeroU64;

use dunlin_wire::Millis;
use dunlin_wire::sync::{Encoded, Head, Outcome, PushKind, Replica, encode_part};
use libfuzzer_sys::fuzz_target;
use serde_json::{Value, json};

fuzz_target!(|data: &[u8]| {
    pushes(data);
    values(data);
});

/// Each push is behind its length in two bytes, low byte first.
fn pushes(mut data: &[u8]) {
    let mut replica = Replica::new("Table", None);
    replica.start();
    while let Some((len, rest)) = data.split_first_chunk() {
        let push;
        (push, data) = rest.split_at(usize::from(u16::from_le_bytes(*len)).min(rest.len()));
        let before = replica.state().cloned();
        let outcome = replica.handle_push(Millis::ZERO, push);
        assert_eq!(replica.state() != before.as_ref(), outcome == Ok(Outcome::Changed));
        assert!(outcome.is_ok() || !replica.is_live());
        replica.poll_call(Millis::ZERO);
        assert!(replica.deadline().is_none_or(|deadline| deadline > Millis::ZERO));
    }
    if let Some(state) = replica.state() {
        state.read::<Value>().expect("every state is a JSON value");
    }
}

fn values(data: &[u8]) {
    let mut replica = Replica::new("Table", None);
    replica.start();

    let (mut base, mut time) = (None, 0);
    for value in
        data.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice::<Value>(line).ok())
    {
        let Ok(current) = Encoded::new(&value, base.as_ref()) else { continue };

        let kind = match base {
            Some(_) => PushKind::Patch { distance: NonZeroU64::MIN },
            None => PushKind::Snapshot { service: "Table", key: "" },
        };
        let mut push = Vec::new();
        Head { stream: [0; 4], time, kind }.encode(&mut push);
        encode_part("v", base.as_ref(), &current, &mut push);

        replica.handle_push(Millis::ZERO, &push).expect("a client takes what the encoder makes");
        assert_eq!(replica.state().and_then(|state| state.read().ok()), Some(json!({"v": value})));
        (base, time) = (Some(current), time + 1);
    }
}
