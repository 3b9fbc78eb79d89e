//! [`LeakRule`]: decides when a process's rooms should move to a fresh one, because its memory is filling
//! with something that they don't need. It uses no clock or I/O.
//!
//! Moving doesn't help if the rooms themselves need the memory. So the rule remembers what they have needed,
//! and blames a leak only for the growth that further rooms don't explain.

use serde::Deserialize;

/// Up to this share, all memory counts as needed.
const PLENTY: f64 = 0.5;
/// From this share on, a leak causes a move. That leaves time for the next process to start.
const SCARCE: f64 = 0.7;
/// The least unexplained growth that counts as a leak.
const LEAK_MIN: f64 = 0.15;
/// From this share on, a much smaller growth is enough, because the process is about to fail anyway.
const CRITICAL: f64 = 0.9;
const CRITICAL_GROWTH_MIN: f64 = 0.05;

/// A process's memory, without its garbage.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Need {
    /// Of the limit that is safe to use.
    share: f64,
    rooms: usize,
    /// Whether rooms from the previous process have just arrived. All that they bring is needed.
    has_arrivals: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Stay,
    /// The rooms move once the next process is ready.
    Move,
    /// They can't wait for it.
    LeaveNow,
}

#[derive(Debug, Default)]
pub(super) struct LeakRule {
    /// What the rooms are known to need.
    baseline: Need,
}

impl LeakRule {
    pub(super) fn handle_need(&mut self, need: Need) -> Verdict {
        if need.share <= PLENTY || need.has_arrivals {
            self.baseline = need;
            return Verdict::Stay;
        }

        let more_rooms = (need.rooms.max(1) as f64 / self.baseline.rooms.max(1) as f64).max(1.0);
        let is_leaking = need.share >= SCARCE && need.share - self.baseline.share * more_rooms >= LEAK_MIN;
        let is_critical = need.share >= CRITICAL && need.share - self.baseline.share >= CRITICAL_GROWTH_MIN;
        if is_critical {
            Verdict::LeaveNow
        } else if is_leaking {
            Verdict::Move
        } else {
            Verdict::Stay
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{LeaveNow, Move, Stay};
    use super::*;

    fn verdicts<const N: usize>(rule: &mut LeakRule, needs: [(f64, usize); N]) -> [Verdict; N] {
        needs.map(|(share, rooms)| rule.handle_need(Need { share, rooms, has_arrivals: false }))
    }

    #[test]
    fn growth_without_more_rooms_is_a_leak() {
        let needs = [(0.2, 3), (0.5, 3), (0.69, 2), (0.7, 1), (0.95, 1)];
        assert_eq!(verdicts(&mut LeakRule::default(), needs), [Stay, Stay, Stay, Move, LeaveNow]);
    }

    #[test]
    fn growth_with_the_number_of_rooms_is_no_leak() {
        let needs = [(0.2, 20), (0.5, 50), (0.7, 70), (0.85, 80)];
        assert_eq!(verdicts(&mut LeakRule::default(), needs), [Stay; 4]);
    }

    #[test]
    fn rooms_that_fill_a_fresh_process_do_not_keep_moving() {
        let mut rule = LeakRule::default();
        assert_eq!(rule.handle_need(Need { share: 0.9, rooms: 10, has_arrivals: true }), Stay);
        assert_eq!(verdicts(&mut rule, [(0.9, 10), (0.94, 10), (0.96, 10)]), [Stay, Stay, LeaveNow]);
    }
}
