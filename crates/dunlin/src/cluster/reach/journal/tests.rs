//! What the journal can still tell about a push.

use smallvec::SmallVec;

use super::*;

fn add(journal: &mut Journal, now: Instant, key: Key, len: usize) {
    let frame =
        Broadcast { number: journal.last_number() + 1, body: vec![0; len].into(), ..Broadcast::default() };
    journal.add(now, SmallVec::from([key]), frame);
}

fn numbers_after(journal: &Journal, number: u64) -> Vec<u64> {
    journal.after(number).map(|entry| entry.frame.number).collect()
}

#[test]
fn an_old_push_is_evicted_and_only_its_key_has_a_gap() {
    let start = Instant::now();
    let mut journal = Journal::default();
    add(&mut journal, start, 7, 1);
    add(&mut journal, start + AGE_MAX, 8, 1);
    add(&mut journal, start + AGE_MAX, 7, 1);
    assert_eq!(numbers_after(&journal, 1), [2, 3]);

    journal.handle_time(start + 2 * AGE_MAX);
    assert_eq!(numbers_after(&journal, 0), [2, 3]);
    assert!(journal.has_evicted(7, 0));
    assert!(!journal.has_evicted(7, 1) && !journal.has_evicted(8, 0));
    assert_eq!(journal.evicted_keys(0), Some(vec![7]));
    assert_eq!(journal.sent_keys(1), Some(vec![7, 8]));
}

#[test]
fn large_pushes_evict_older_ones() {
    let now = Instant::now();
    let mut journal = Journal::default();
    for key in 0..4 {
        add(&mut journal, now, key, LEN_MAX / 3);
    }

    assert_eq!(numbers_after(&journal, 0), [3, 4]);
    assert_eq!(journal.evicted_keys(0), Some(vec![0, 1]));
}

#[test]
fn a_forgotten_key_counts_as_missed_only_for_older_positions() {
    let now = Instant::now();
    let mut journal = Journal::default();
    for key in 0..=KEYS_MAX as u64 {
        add(&mut journal, now, key, 0);
    }

    assert!(journal.by_key.len() <= KEYS_MAX / 2);
    assert!(journal.has_sent(0, 0) && journal.has_evicted(0, 0));
    assert_eq!(journal.sent_keys(0), None);
    assert!(!journal.has_sent(0, journal.forgotten()));
}
