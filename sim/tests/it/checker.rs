//! Our linearizability checker gives the same verdicts as Go's porcupine on generated histories.
//!
//! The expected verdicts were recorded with porcupine 1.3.1 and a plain register model, in which a put
//! without a response stays pending forever. So they also test our model's shortcut for such puts.

mod histories;

use dunlin_sim::check_registers;

use self::histories::{Kind, generate};

/// Number of histories of each kind.
const SEEDS: u64 = 100;

/// The seeds whose history the checker accepts.
fn accepted(kind: Kind) -> Vec<u64> {
    let is_accepted = |seed: &u64| match check_registers(&generate(kind, *seed)) {
        Ok(_) => true,
        Err(error) => {
            // A timeout or a malformed history is not a verdict.
            assert!(error.to_string().starts_with("no order explains"), "seed {seed}: {error:#}");
            false
        }
    };
    (0..SEEDS).filter(is_accepted).collect()
}

#[test]
fn correct_histories_are_accepted() {
    assert_eq!(accepted(Kind::Correct), Vec::from_iter(0..SEEDS));
}

#[test]
fn histories_with_a_stale_read_are_rejected() {
    assert_eq!(accepted(Kind::StaleRead), [0_u64; 0]);
}

#[test]
fn histories_with_a_changed_read_get_the_verdict_of_porcupine() {
    let linearizable =
        [2, 6, 7, 16, 17, 27, 28, 31, 34, 40, 41, 51, 57, 66, 70, 71, 73, 74, 78, 81, 86, 88, 90, 92];
    assert_eq!(accepted(Kind::ChangedRead), linearizable);
}

/// If this fails, the generator or `fastrand` has changed, and the recorded verdicts no longer apply.
#[test]
fn seeds_yield_the_histories_that_porcupine_checked() {
    let checksums = [Kind::Correct, Kind::StaleRead, Kind::ChangedRead].map(|kind| {
        let histories: String = (0..SEEDS).map(|seed| generate(kind, seed)).collect();
        crc32fast::hash(histories.as_bytes())
    });
    assert_eq!(checksums, [0xbb4c_b6b2, 0x859f_57fb, 0xb9bd_cbcd]);
}

#[test]
fn a_stale_read_is_appended_to_a_correct_history() {
    let (correct, stale) = (generate(Kind::Correct, 7), generate(Kind::StaleRead, 7));
    assert_ne!(correct, generate(Kind::Correct, 8));
    let end = stale.strip_prefix(&correct).unwrap();
    let values: Vec<&str> = end.lines().filter_map(|line| line.rsplit(' ').next()).collect();
    assert!(values.len() == 3 && values[0] == values[2] && values[1] != values[0], "{end}");
    assert!(correct.contains(" - put "), "no put without a response");
}
