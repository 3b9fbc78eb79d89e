//! Tests the send queue's limits and overflow policies.

use super::*;
use proptest::prelude::*;

fn limits(when_full: WhenFull) -> SendQueue {
    SendQueue { bytes_max: 10, packets_max: 3, when_full }
}

fn packet(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn drain(outbox: &mut Outbox) -> Vec<String> {
    std::iter::from_fn(|| outbox.pop()).map(|q| String::from_utf8(q.packet.to_vec()).unwrap()).collect()
}

#[test]
fn full_by_count_or_by_bytes_rejects_and_disconnects_by_default() {
    let limits = limits(WhenFull::Disconnect);
    let mut outbox = Outbox::default();
    for text in ["a", "b", "c"] {
        assert_eq!(outbox.push(packet(text), None, &limits), Ok(Pushed::Queued));
    }
    assert_eq!(outbox.push(packet("d"), None, &limits), Err(Rejected::Disconnect));
    let mut outbox = Outbox::default();
    outbox.push(packet("01234"), None, &limits).unwrap();
    outbox.push(packet("56789"), None, &limits).unwrap();
    assert_eq!(outbox.push(packet("d"), None, &limits), Err(Rejected::Disconnect));
}

#[test]
fn bytes_that_the_socket_has_not_accepted_count_for_up_to_half_the_limit() {
    let limits = limits(WhenFull::DropNewest);
    let mut outbox = Outbox::default();
    outbox.set_unsent(1_000, &limits);
    assert_eq!(outbox.push(packet("too large"), None, &limits), Err(Rejected::Full));
    outbox.push(packet("01234"), None, &limits).unwrap();
    assert_eq!(outbox.push(packet("d"), None, &limits), Err(Rejected::Full));
}

#[test]
fn drop_oldest_keeps_responses() {
    let limits = limits(WhenFull::DropOldest);
    let mut outbox = Outbox::default();
    outbox.queue_response(packet("answer"), &limits).unwrap();
    outbox.push(packet("b"), None, &limits).unwrap();
    outbox.push(packet("c"), None, &limits).unwrap();
    assert_eq!(outbox.push(packet("d"), None, &limits), Ok(Pushed::Displaced { dropped: 1 }));
    assert_eq!(drain(&mut outbox), ["answer", "c", "d"]);
}

#[test]
fn coalescing_replaces_the_same_key_in_place_and_rejects_other_keys() {
    let limits = limits(WhenFull::Coalesce);
    let mut outbox = Outbox::default();
    outbox.push(packet("x1"), Some(1), &limits).unwrap();
    outbox.push(packet("y1"), Some(2), &limits).unwrap();
    outbox.push(packet("z"), None, &limits).unwrap();
    assert_eq!(outbox.push(packet("x2"), Some(1), &limits), Ok(Pushed::Coalesced));
    assert_eq!(outbox.push(packet("w"), Some(3), &limits), Err(Rejected::Full));
    assert_eq!(drain(&mut outbox), ["x2", "y1", "z"]);
}

#[test]
fn push_newest_replaces_the_same_key_before_the_queue_is_full() {
    let limits = SendQueue { bytes_max: 100, packets_max: 10, when_full: WhenFull::Coalesce };
    let mut outbox = Outbox::default();
    for (text, key) in [("x1", Some(1)), ("y1", Some(2)), ("a", None), ("x2", Some(1)), ("b", None)] {
        outbox.push_newest(packet(text), key, &limits).unwrap();
    }
    assert_eq!(drain(&mut outbox), ["x2", "y1", "a", "b"]);
}

#[test]
fn dropping_pushes_or_responses_keeps_the_order_and_the_bytes_of_the_rest() {
    let limits = SendQueue::default();
    let mut outbox = Outbox::default();
    for text in ["1", "2", "3"] {
        outbox.push(packet(text), None, &limits).unwrap();
        outbox.queue_response(packet("answer"), &limits).unwrap();
    }
    assert_eq!((outbox.drop_pushes(), outbox.len(), outbox.total_bytes()), (3, 3, 18));
    outbox.push(packet("4"), None, &limits).unwrap();
    outbox.drop_responses();
    assert_eq!((outbox.total_bytes(), drain(&mut outbox)), (1, vec!["4".to_owned()]));
}

#[test]
fn pushes_dropped_for_one_that_does_not_fit_beside_responses_are_counted() {
    let limits = limits(WhenFull::DropOldest);
    let mut outbox = Outbox::default();
    outbox.queue_response(packet("1234"), &limits).unwrap();
    outbox.queue_response(packet("567"), &limits).unwrap();
    outbox.push(packet("a"), None, &limits).unwrap();
    assert_eq!(outbox.push(packet("cdef"), None, &limits), Err(Rejected::FullAfterDrops { dropped: 1 }));
    assert_eq!(drain(&mut outbox), ["1234", "567"]);
}

#[test]
fn a_second_response_over_the_byte_limit_disconnects_the_client_under_every_policy() {
    for policy in [WhenFull::DropNewest, WhenFull::DropOldest, WhenFull::Coalesce, WhenFull::Disconnect] {
        let mut outbox = Outbox::default();
        outbox.queue_response(packet("0123456789x"), &limits(policy)).unwrap();
        assert_eq!(outbox.queue_response(packet("0123456789x"), &limits(policy)), Err(Rejected::Disconnect));
    }
}

#[test]
fn one_large_packet_waits_among_small_ones() {
    let limits = SendQueue { packets_max: 10, ..limits(WhenFull::Disconnect) };
    let mut outbox = Outbox::default();
    for text in ["12345", "a packet over the limit", "67890"] {
        assert_eq!(outbox.push(packet(text), None, &limits), Ok(Pushed::Queued));
    }
    assert_eq!(outbox.push(packet("x"), None, &limits), Err(Rejected::Disconnect));
    assert_eq!(outbox.follower(&limits).push(packet("x"), None, &limits), Err(Rejected::Disconnect));

    outbox.pop();
    assert_eq!(outbox.push(packet("x"), None, &limits), Ok(Pushed::Queued));
}

proptest! {
    #[test]
    fn no_sequence_of_pushes_exceeds_the_limits(
        policy in prop_oneof![
            Just(WhenFull::Disconnect), Just(WhenFull::DropOldest),
            Just(WhenFull::DropNewest), Just(WhenFull::Coalesce)
        ],
        steps in proptest::collection::vec((0_usize..14, 0_u64..3, any::<bool>()), 0..60),
    ) {
        let limits = limits(policy);
        let mut outbox = Outbox::default();
        for (len, key, pop) in steps {
            if pop {
                outbox.pop();
            }
            outbox.push(Bytes::from(vec![0; len]), Some(key), &limits).ok();
            let longest = outbox.iter().map(|queued| packet_len(&queued.packet)).max().unwrap_or(0);
            let uncounted = if longest > limits.bytes_max / 2 { longest } else { 0 };
            prop_assert!(outbox.total_bytes() <= u64::from(limits.bytes_max + uncounted));
            prop_assert!(outbox.len() <= limits.packets_max as usize);
        }
        while outbox.pop().is_some() {}
        prop_assert_eq!(outbox.total_bytes(), 0);
    }
}
