//! Tests each fault, and events that only resemble one.

use super::*;

const A: Incarnation = 1;
const B: Incarnation = 2;

/// Returns a checker with one pending request: number 1 of session 7.
fn asked() -> (Checker, Instant) {
    let (mut checker, now) = (Checker::default(), Instant::now());
    checker.handle_sent(now, 7, 1);
    (checker, now)
}

/// The counters after two checks.
fn counted(mut checker: Checker, now: Instant) -> Counters {
    checker.handle_time(now);
    checker.handle_time(now);
    checker.counters()
}

#[test]
fn a_request_without_a_result_is_lost_when_its_time_is_over() {
    let (checker, now) = asked();
    assert_eq!(counted(checker, now + RESPONSE_TIMEOUT).lost, 0);
    let (checker, now) = asked();
    assert_eq!(counted(checker, now + RESPONSE_TIMEOUT * 2).lost, 1);
}

#[test]
fn a_response_an_error_and_the_end_of_the_connection_are_results() {
    let outcomes = [Outcome::Responded(1), Outcome::Failed, Outcome::Ended];
    let counters = outcomes.map(|outcome| {
        let (mut checker, now) = asked();
        checker.handle_outcome(7, 1, outcome);
        counted(checker, now + RESPONSE_TIMEOUT * 2)
    });
    assert_eq!(counters.map(|counters| counters.is_clean()), [true; 3]);
    assert_eq!(counters.map(|counters| counters.answered), [1, 0, 0]);
    assert_eq!(counters.map(|counters| counters.failed), [0, 1, 0]);
    assert_eq!(counters.map(|counters| counters.ended), [0, 0, 1]);
}

#[test]
fn a_second_response_and_that_of_another_request_are_duplicates() {
    let (mut checker, now) = asked();
    checker.handle_outcome(7, 1, Outcome::Responded(1));
    checker.handle_outcome(7, 1, Outcome::Responded(1));
    checker.handle_sent(now, 7, 2);
    checker.handle_outcome(7, 2, Outcome::Responded(1));
    assert_eq!(counted(checker, now), Counters { duplicated: 2, answered: 1, ..Counters::default() });
}

#[test]
fn a_request_that_two_nodes_handle_is_a_duplicate() {
    let (mut checker, now) = asked();
    checker.handle_handled(A, 7, 1);
    checker.handle_handled(B, 7, 1);
    assert_eq!(counted(checker, now), Counters { duplicated: 1, ..Counters::default() });
}

#[test]
fn numbers_that_decrease_at_one_node_are_reordered() {
    let (mut checker, now) = asked();
    for (incarnation, number) in [(A, 2), (B, 1), (A, 3), (B, 5), (B, 4)] {
        checker.handle_handled(incarnation, 7, number);
    }
    assert_eq!(counted(checker, now), Counters { reordered: 1, ..Counters::default() });
}

#[test]
fn a_session_that_nodes_keep_after_its_client_left_is_leaked_once_per_node() {
    let (mut checker, now) = (Checker::default(), Instant::now());
    checker.handle_opened(A, 7);
    checker.handle_known(B, 7);
    checker.handle_gone(now, 7);
    checker.handle_gone(now + LEAVE_TIMEOUT, 7);
    checker.handle_time(now + LEAVE_TIMEOUT);
    assert_eq!(checker.counters().leaked, 0);
    assert_eq!(counted(checker, now + LEAVE_TIMEOUT * 2).leaked, 2);
}

#[test]
fn a_client_has_left_when_its_gate_removes_the_session_or_ends() {
    for is_killed in [false, true] {
        let (mut checker, now) = (Checker::default(), Instant::now());
        checker.handle_opened(A, 7);
        checker.handle_known(B, 7);
        if is_killed {
            checker.handle_node_gone(now, A);
        } else {
            checker.handle_forgotten(now, A, 7);
        }
        assert_eq!(counted(checker, now + LEAVE_TIMEOUT * 2).leaked, 1);
    }
}

#[test]
fn a_session_that_is_resumed_after_its_gate_removed_it_or_ended_is_no_leak() {
    for is_ended in [false, true] {
        let (mut checker, now) = (Checker::default(), Instant::now());
        checker.handle_opened(A, 7);
        if is_ended {
            checker.handle_node_gone(now, A);
        } else {
            checker.handle_forgotten(now, A, 7);
        }
        checker.handle_resumed(B, 7);
        assert!(counted(checker, now + LEAVE_TIMEOUT * 2).is_clean());
    }
}

#[test]
fn a_request_that_runs_after_the_end_of_its_session_is_no_leak() {
    let (mut checker, now) = (Checker::default(), Instant::now());
    checker.handle_opened(A, 7);
    checker.handle_forgotten(now, A, 7);
    checker.handle_known(A, 7);
    assert!(counted(checker, now + LEAVE_TIMEOUT * 2).is_clean());
}

#[test]
fn sessions_that_are_removed_in_time_or_still_connected_are_no_leak() {
    let (mut checker, now) = (Checker::default(), Instant::now());
    checker.handle_opened(A, 7);
    checker.handle_known(B, 7);
    checker.handle_opened(A, 8);
    checker.handle_known(B, 8);
    checker.handle_gone(now, 7);
    checker.handle_forgotten(now, A, 7);
    checker.handle_forgotten(now, B, 7);
    checker.handle_forgotten(now, B, 8);
    assert!(counted(checker, now + LEAVE_TIMEOUT * 2).is_clean());
}

#[test]
fn sessions_that_a_node_counts_and_no_event_reported_are_leaked() {
    let counted = |(sessions, visitors): (u64, u64), looks: u32| {
        let (mut checker, now) = (Checker::default(), Instant::now());
        checker.handle_opened(A, 7);
        checker.handle_opened(B, 8);
        checker.handle_opened(B, 9);
        for look in 0..looks {
            checker.handle_counted(now + LEAVE_TIMEOUT * look, A, sessions, visitors);
        }
        checker.counters().leaked
    };
    assert_eq!(counted((1, 2), 9), 0, "one of its own, and two of other nodes");
    assert_eq!(counted((2, 4), 2), 0, "the counters may be late for a moment");
    assert_eq!(counted((2, 4), 9), 3);
}

#[test]
fn ended_sessions_use_no_memory() {
    let (mut checker, now) = asked();
    checker.handle_opened(A, 7);
    checker.handle_gone(now, 7);
    checker.handle_time(now + LEAVE_TIMEOUT * 4);
    let Checker { sessions, known, gates, gone, .. } = checker;
    assert_eq!((sessions.len(), known.len(), gates.len(), gone.len()), (0, 0, 0, 0));
}

#[test]
fn requests_of_other_clients_are_ignored() {
    let mut checker = Checker::default();
    checker.handle_handled(A, 9, 1);
    checker.handle_handled(A, 9, 1);
    assert!(counted(checker, Instant::now()).is_clean());
}
