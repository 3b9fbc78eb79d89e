//! The order in which rooms leave a retired process: smaller states first. It uses no clock or I/O.
//!
//! Packing a state takes several times its memory, and a leaking process has little left. A room whose own
//! state is the leak must therefore wait until the healthy ones are safe. A state's length is only known once
//! it has been packed, so a room tries with growing limits, and waits before each attempt.

use super::limits::{SMALL_STATE_LEN_MAX, STATE_LEN_MAX};

/// Each attempt may pack this many times the known length, so that few of them fail.
const GROWTH: usize = 8;

/// Returns the limit for the next attempt of a room whose state has at least `len` bytes.
pub(super) fn next_len_max(len: usize) -> usize {
    len.saturating_mul(GROWTH).clamp(SMALL_STATE_LEN_MAX, STATE_LEN_MAX)
}

/// Whether a room must wait for another one, by what is known of their lengths. Similar rooms leave together.
pub(super) const fn must_wait(len: usize, other_len: usize) -> bool {
    len > SMALL_STATE_LEN_MAX && other_len < len / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lengths in the order in which their rooms leave, and all bytes that were packed.
    fn leave(lens: &[usize]) -> (Vec<usize>, usize) {
        let mut rooms: Vec<_> = lens.iter().map(|&len| (len, 0)).collect();
        let mut order = Vec::new();
        let mut packed = 0;

        // The first room that may proceed always does, so only the rule can hold it back.
        while let Some(index) =
            rooms.iter().position(|&(_, known)| !rooms.iter().any(|&(_, other)| must_wait(known, other)))
        {
            let (len, known) = rooms[index];
            let len_max = next_len_max(known);
            packed += len.min(len_max);
            if len <= len_max {
                order.push(rooms.remove(index).0);
            } else {
                rooms[index].1 = len_max + 1;
            }
        }
        (order, packed)
    }

    #[test]
    fn a_huge_room_leaves_last_even_if_it_tries_first() {
        let (order, _) = leave(&[40 << 20, 1 << 20, 100, 5 << 20, 3000]);
        assert_eq!(order, [100, 3000, 1 << 20, 5 << 20, 40 << 20]);
    }

    #[test]
    fn small_and_similar_rooms_do_not_wait_for_each_other() {
        assert!(!must_wait(SMALL_STATE_LEN_MAX, 0));
        assert!(!must_wait(10 << 20, 6 << 20));
        assert!(must_wait(10 << 20, 4 << 20));
    }

    #[test]
    fn the_failed_attempts_pack_little_more_than_the_last_one_does() {
        for len in [1, SMALL_STATE_LEN_MAX + 1, 3 << 20, 17 << 20, STATE_LEN_MAX] {
            let (order, packed) = leave(&[len]);
            assert_eq!(order, [len]);
            assert!(packed < len * 5 / 2, "{packed} bytes for {len}");
        }
    }
}
