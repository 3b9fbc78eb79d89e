//! Checks how many read index requests reads need, and that reads don't wait for the disk.

use super::*;
use crate::limits::{BEHIND_TICKS, READ_OF_OTHERS_LEN_MAX, READS_OF_OTHERS_MAX};

const NOT_APPLIED: u64 = 0;

fn question_of(from: u64, len: usize) -> Message {
    let entry = Entry { data: vec![from as u8; len].into(), ..Entry::default() };
    Message { msg_type: MessageType::ReadIndex.into(), from, entries: vec![entry], ..Message::default() }
}

/// Queues all reads but the first behind an in-flight request, and also returns that request.
fn asked_by(requests: std::ops::Range<RequestId>) -> (Reads, u64) {
    let mut reads = Reads::new(READS_MAX, 0);
    let mut asked = None;
    for request in requests {
        asked = asked.or(reads.insert(request).unwrap());
    }
    (reads, asked.unwrap())
}

/// One of nine clients has sent its next read, which waits for the other eight.
fn one_of_nine_waits() -> Reads {
    let (mut reads, first) = asked_by(0..10);
    let second = reads.handle_confirmed(first, 1, 1).ask.unwrap();
    assert_eq!(reads.handle_confirmed(second, 1, 1).ask, None);
    assert_eq!(reads.insert(10), Ok(None));
    reads
}

#[test]
fn an_index_is_overdue_until_it_is_applied_even_if_its_read_has_timed_out() {
    let (mut reads, question) = asked_by(0..1);
    reads.handle_confirmed(question, 9, 3);
    for _ in 0..BEHIND_TICKS {
        assert_eq!(reads.overdue(), None);
        reads.handle_tick();
    }
    reads.remove(0);
    reads.handle_applied(8);
    assert_eq!(reads.overdue(), Some(9));
    reads.handle_applied(9);
    assert_eq!(reads.overdue(), None);
}

#[test]
fn requests_for_a_read_index_during_a_round_share_the_next_round() {
    let (mut group, leader) = Group::led(5);
    let followers = group.others(leader);
    for id in &followers {
        group.driver(*id).handle_read(10).unwrap();
    }

    let mut heartbeats = 0;
    while heartbeats == 0 || !group.in_flight.is_empty() {
        for message in std::mem::take(&mut group.in_flight) {
            heartbeats += usize::from(message.is(MessageType::Heartbeat));
            group.member(message.to).receive(message);
        }
        for member in group.members.values_mut() {
            group.in_flight.extend(member.perform_steps());
        }
    }

    assert!(followers.iter().all(|id| group.members[id].reads == [10]));
    assert_eq!(
        heartbeats,
        2 * followers.len(),
        "one round for the first request and one for the three others"
    );
}

#[test]
fn the_next_request_is_sent_when_half_of_the_clients_have_asked_again() {
    // One read goes to the leader immediately. Nine more arrive in the meantime and are sent as a batch.
    let (mut reads, first) = asked_by(0..10);
    let confirmed = reads.handle_confirmed(first, 1, 1);
    assert_eq!(confirmed.ready, [0]);
    let second = confirmed.ask.expect("nine of ten wait");
    let confirmed = reads.handle_confirmed(second, 1, 1);
    assert_eq!((confirmed.ready.len(), confirmed.ask), (9, None));
    for request in 10..13 {
        assert_eq!(reads.insert(request), Ok(None), "{request} waits for the other reads");
    }
    assert!(reads.is_gathering());
    assert!(reads.insert(13).unwrap().is_some(), "four of nine have arrived");
    assert!(!reads.is_gathering());
}

#[test]
fn one_or_two_concurrent_readers_do_not_wait() {
    let (mut reads, first) = asked_by(0..2);
    let second = reads.handle_confirmed(first, 1, 1).ask.expect("the other read waits");
    assert!(reads.insert(2).unwrap().is_none(), "a request is on its way");
    let third = reads.handle_confirmed(second, 1, 1).ask.expect("one read is half of both");
    assert_eq!(reads.handle_confirmed(third, 1, 1).ready, [2]);
    assert!(reads.insert(3).unwrap().is_some());
}

#[test]
fn waiting_for_further_reads_ends_after_a_time() {
    let mut reads = one_of_nine_waits();
    let third = reads.handle_gathered().expect("the time is over");
    assert_eq!(reads.handle_gathered(), None, "one request at a time");
    assert_eq!(reads.handle_confirmed(third, 1, 1).ready, [10]);
    assert!(reads.insert(11).unwrap().is_some(), "no other read was there");
}

#[test]
fn a_tick_sends_the_request_for_waiting_reads() {
    assert!(one_of_nine_waits().handle_tick().is_some());
}

#[test]
fn a_response_after_the_timeout_confirms_the_reads_before_its_request_and_no_others() {
    let mut reads = Reads::new(READS_MAX, u64::MAX - 1);
    let first = reads.insert(0).unwrap().unwrap();
    assert_eq!(reads.insert(1), Ok(None));
    let repeated: Vec<u64> = (0..4).filter_map(|_| reads.handle_tick()).collect();
    let [second, third] = repeated[..] else { panic!("{repeated:?}") };
    assert_eq!(reads.insert(2), Ok(None));
    for unknown in [first - 1, third + 1] {
        assert!(
            reads.handle_confirmed(unknown, 1, 1).ready.is_empty(),
            "this process has not sent {unknown}"
        );
    }
    assert_eq!(reads.handle_confirmed(first, 1, 1).ready, [0]);
    assert_eq!(reads.handle_confirmed(second, 1, 1).ready, [1]);
    assert!(reads.handle_confirmed(third, 1, 1).ready.is_empty(), "the last read came after it");
}

#[test]
fn the_response_to_another_member_has_its_context_and_waits_for_no_apply() {
    let mut reads = Reads::new(READS_MAX, 0);
    let question = reads.insert_forwarded(question_of(2, 8)).unwrap();
    let confirmed = reads.handle_confirmed(question, 9, NOT_APPLIED);
    let [response] = &confirmed.messages[..] else { panic!("{confirmed:?}") };
    assert!(response.is(MessageType::ReadIndexResp));
    assert_eq!((response.to, response.index, &response.entries[0].data[..]), (2, 9, &[2; 8][..]));
}

#[test]
fn requests_of_other_members_from_another_term_get_no_response() {
    let mut reads = Reads::new(READS_MAX, 0);
    let question = reads.insert_forwarded(question_of(2, 8)).unwrap();
    assert_eq!(reads.insert_forwarded(question_of(3, 8)), None);
    reads.forget_forwarded();
    let confirmed = reads.handle_confirmed(question, 9, 9);
    assert!(confirmed.messages.is_empty());
    assert_eq!(confirmed.ask, None);
}

#[test]
fn requests_of_other_members_are_limited_in_number_and_length() {
    let mut reads = Reads::new(READS_MAX, 0);
    assert_eq!(reads.insert_forwarded(question_of(2, READ_OF_OTHERS_LEN_MAX + 1)), None, "too long");
    let question = reads.insert_forwarded(question_of(2, READ_OF_OTHERS_LEN_MAX)).unwrap();
    for _ in 0..2 * READS_OF_OTHERS_MAX {
        reads.insert_forwarded(question_of(3, 8));
    }
    let first = reads.handle_confirmed(question, 1, 1);
    let second = reads.handle_confirmed(first.ask.unwrap(), 1, 1);
    assert_eq!(first.messages.len() + second.messages.len(), READS_OF_OTHERS_MAX);
}

#[test]
fn heartbeats_and_reads_do_not_wait_for_a_disk_that_is_writing() {
    let (mut group, leader) = Group::led(3);
    let driver = group.driver(leader);
    driver.handle_read(1).unwrap();
    let asks = driver.poll().unwrap();
    assert_eq!((asks.number, asks.messages.len()), (0, 2), "there is nothing to write");

    driver.handle_proposal(2, proposal("x")).unwrap();
    let writes = driver.poll().unwrap();
    assert!(writes.number > 0);
    for _ in 0..5 {
        driver.handle_tick();
        let beats = driver.poll().unwrap();
        assert_eq!((beats.number, beats.persist.is_empty()), (0, true), "{beats:?}");
        assert!(beats.messages.len() >= 2);
    }

    let follower = group.others(leader)[0];
    let append = writes.messages.into_iter().find(|message| message.to == follower).unwrap();
    group.member(follower).receive(append);
    let driver = group.driver(follower);
    let writes = driver.poll().unwrap();
    assert_eq!((writes.messages.len(), writes.messages_after.len()), (0, 1));
    let (term, commit) = (driver.status().term, driver.status().committed);
    let beat = MessageType::Heartbeat.into();
    let beat = Message { msg_type: beat, from: leader, to: follower, term, commit, ..Message::default() };
    driver.handle_message(beat, |_| Ok(())).unwrap();
    let responses = driver.poll().unwrap();
    assert!(responses.messages[0].is(MessageType::HeartbeatResp), "{responses:?}");
}
