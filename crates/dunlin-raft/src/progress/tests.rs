//! Tests progress tracking and flow control.

use super::*;

const LIMITS: InFlightLimits = InFlightLimits { count: 3, len: 100 };

/// A replicating member whose next index is 4.
fn replicating() -> Progress {
    let mut progress = Progress::new(0, 1, LIMITS);
    progress.acknowledge(3);
    progress.replicate();
    progress
}

#[test]
fn a_probed_member_gets_one_append_with_entries_until_it_responds() {
    let mut progress = Progress::new(0, 4, LIMITS);
    progress.handle_sent(0, 0, 0);
    assert!(!progress.is_paused(), "an append without entries is cheap");
    progress.handle_sent(1, 10, 0);
    assert!(progress.is_paused());
    assert_eq!(progress.next, 4, "it is sent again if it is lost");
    progress.handle_heartbeat();
    assert!(!progress.is_paused());
}

#[test]
fn a_replicating_member_gets_appends_until_as_many_are_in_flight_as_may_be() {
    let mut progress = replicating();
    for next in [5, 6, 7] {
        assert!(!progress.is_paused() && progress.has_room());
        progress.handle_sent(1, 10, 0);
        assert_eq!(progress.next, next);
    }
    assert!(progress.is_paused() && !progress.has_room());
    progress.acknowledge(5);
    progress.in_flight.acknowledge(5);
    assert_eq!((progress.is_paused(), progress.in_flight.count()), (false, 1));
}

#[test]
fn bytes_in_flight_are_limited_and_the_last_append_may_go_over_the_limit() {
    let mut in_flight = InFlight::new(LIMITS);
    in_flight.add(1, 99);
    assert!(!in_flight.is_full());
    in_flight.add(2, 1000);
    assert!(in_flight.is_full());
    in_flight.acknowledge(1);
    assert!(in_flight.is_full());
    in_flight.acknowledge(2);
    assert_eq!((in_flight.is_full(), in_flight.count()), (false, 0));
}

#[test]
fn after_a_snapshot_the_leader_probes_behind_it_and_waits_for_a_sign_of_life() {
    for (has_arrived, next) in [(true, 11), (false, 4)] {
        let mut progress = replicating();
        progress.await_snapshot(10);
        assert!(progress.is_paused());
        progress.handle_heartbeat();
        assert!(progress.is_paused(), "only the outcome ends it");
        progress.handle_snapshot_sent(has_arrived);
        assert_eq!((progress.state, progress.next), (ProgressState::Probe, next));
        assert!(progress.is_paused());
        progress.handle_heartbeat();
        assert!(!progress.is_paused());
    }
}

#[test]
fn an_acknowledgement_is_news_once() {
    let mut progress = replicating();
    assert!(!progress.acknowledge(2) && !progress.acknowledge(3));
    assert!(progress.acknowledge(4));
    assert_eq!((progress.matched, progress.next), (4, 5));
}

#[test]
fn a_rejection_moves_a_probe_back_to_the_hint_but_not_behind_what_is_known() {
    // (matched, next, rejected, hint, is fresh, resulting next)
    let cases = [
        (0, 10, 9, 9, true, 9),
        (0, 10, 9, 2, true, 3),
        (0, 10, 9, 0, true, 1),
        (0, 10, 5, 5, false, 10),
        (5, 10, 9, 2, true, 6),
    ];
    for (matched, next, rejected, hint, is_news, expected) in cases {
        let mut progress = Progress::new(matched, next, LIMITS);
        assert_eq!(progress.reject(rejected, hint), is_news);
        assert_eq!(progress.next, expected, "rejected {rejected}, hint {hint}");
    }
}

#[test]
fn a_rejection_of_what_was_acknowledged_since_is_ignored() {
    let mut progress = replicating();
    progress.handle_sent(4, 10, 0);
    assert!(!progress.reject(3, 1));
    assert!(progress.reject(5, 4));
    assert_eq!(progress.next, 4, "everything behind the last match is sent again");
}

#[test]
fn a_commit_is_sent_again_only_where_the_member_can_use_it() {
    let mut progress = replicating();
    progress.handle_sent(2, 10, 3);
    assert!(progress.lacks_commit(4) && !progress.lacks_commit(3));
    progress.handle_commit_sent(5);
    assert!(!progress.lacks_commit(9), "the member has nothing behind index 5 yet");
}
