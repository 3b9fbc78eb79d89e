//! When a replica acknowledges, and when it asks for a snapshot.

use dunlin_wire::Millis;
use dunlin_wire::sync::{ACK_LEN, AckBody, Call, Outcome, Replica, SyncBody};
use serde_json::json;

use super::{Pair, head, json_of, replica};

fn ack(time: u64) -> Option<Call> {
    Some(Call::Ack { route: "Table.$ack".to_owned(), body: AckBody { room: Some("pond".to_owned()), time } })
}

fn sync() -> Option<Call> {
    Some(Call::Sync { route: "Table.$sync".to_owned(), body: SyncBody { room: Some("pond".to_owned()) } })
}

#[test]
fn the_last_push_is_acknowledged_at_most_every_500_ms() {
    let mut replica = replica();
    replica.handle_push(Millis(0), &head(0)).unwrap();
    assert_eq!(replica.poll_call(Millis(0)), ack(0));
    assert_eq!(replica.deadline(), None);
    for number in 1..4 {
        assert_eq!(replica.handle_push(Millis(number * 50), &head(number)), Ok(Outcome::Unchanged));
    }
    assert_eq!(replica.deadline(), Some(Millis(500)));
    assert_eq!(replica.poll_call(Millis(499)), None);
    assert_eq!(replica.poll_call(Millis(500)), ack(150));
    assert_eq!(replica.poll_call(Millis::MAX), None);
}

#[test]
fn many_bytes_are_acknowledged_at_once() {
    let mut pair = Pair::new();
    pair.send("");
    assert_eq!(pair.replica.poll_call(Millis(0)), ack(0));
    pair.send(&"a".repeat(ACK_LEN / 2));
    assert_eq!(pair.replica.poll_call(Millis(1)), None);
    pair.send(&"a".repeat(ACK_LEN));
    assert_eq!(pair.replica.poll_call(Millis(2)), ack(100));
}

#[test]
fn sync_is_repeated_with_growing_pauses_until_a_snapshot_arrives() {
    let mut replica = replica();
    for now in [0, 3000, 9000, 21_000, 45_000, 75_000] {
        assert_eq!(replica.deadline(), Some(Millis(now)));
        assert_eq!(replica.poll_call(Millis(now)), sync());
        assert!(replica.handle_push(Millis(now), b"bad").is_err());
    }
    replica.handle_push(Millis(76_000), &head(0)).unwrap();
    assert!(replica.is_live());
    assert_eq!((replica.poll_call(Millis(76_000)), replica.deadline()), (ack(0), None));
}

#[test]
fn a_missing_push_causes_sync_at_once_but_a_second_after_the_last_one() {
    let mut replica = replica();
    assert_eq!(replica.poll_call(Millis(0)), sync());
    for (now, due) in [(200, 1000), (2500, 2500)] {
        replica.handle_push(Millis(now), &head(0)).unwrap();
        assert_eq!(replica.handle_push(Millis(now), &head(2)), Ok(Outcome::Missing));
        assert_eq!((replica.is_live(), replica.deadline()), (false, Some(Millis(due))));
        assert_eq!(replica.poll_call(Millis(due)), sync());
    }
}

#[test]
fn an_unasked_snapshot_of_another_stream_causes_sync() {
    let mut replica = replica();
    replica.handle_push(Millis(0), &head(0)).unwrap();
    replica.handle_push(Millis(0), &[b"late", &head(0)[4..]].concat()).unwrap();
    assert_eq!(replica.poll_call(Millis(0)), sync());
    replica.handle_push(Millis(0), &head(0)).unwrap();
    assert_eq!(replica.handle_push(Millis(0), &head(1)), Ok(Outcome::Unchanged));
}

#[test]
fn a_stopped_replica_keeps_its_state_and_an_equal_snapshot_is_no_change() {
    let mut pair = Pair::new();
    pair.send(&f32::NAN);
    pair.replica.stop();
    assert_eq!(pair.replica.handle_push(Millis(0), &head(0)), Ok(Outcome::Ignored));
    assert_eq!((pair.replica.is_live(), pair.replica.deadline()), (false, None));
    pair.replica.start();
    let snapshot = [&head(0)[..], b"\x01v\x08\x04", &f32::NAN.to_le_bytes()].concat();
    assert_eq!(pair.replica.handle_push(Millis(0), &snapshot), Ok(Outcome::Unchanged));
}

#[test]
fn without_a_room_any_key_of_the_service_is_taken_and_none_is_sent() {
    let mut replica = Replica::new("Table", None);
    replica.start();
    let Some(Call::Sync { body, .. }) = replica.poll_call(Millis(0)) else { panic!("no $sync") };
    assert_eq!(json_of(&body), json!({}));
    assert_eq!(replica.handle_push(Millis(0), &head(0)), Ok(Outcome::Changed));
    let Some(Call::Ack { body, .. }) = replica.poll_call(Millis(0)) else { panic!("no $ack") };
    assert_eq!(json_of(&body), json!({"time": 0}));
}
