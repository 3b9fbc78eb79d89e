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
    /// With the ended rooms that the share may still include. `None` for resident memory, which may stay.
    rooms_max: Option<usize>,
    /// Whether rooms from the previous process have just arrived. All that they bring is needed.
    has_arrivals: bool,
}

impl Need {
    /// The share that this need explains for a number of rooms. Fewer rooms may need just as much.
    fn scaled_to(self, rooms: usize) -> f64 {
        self.share * (rooms as f64 / self.rooms.max(1) as f64).max(1.0)
    }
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
    /// The last need that can't include a leak. The first one is that of the project without rooms.
    trusted: Option<Need>,
    /// The same, or a later need that further rooms have explained.
    baseline: Need,
    /// The share that one room needs, without what may have leaked.
    room_share: f64,
    has_had_rooms: bool,
}

impl LeakRule {
    pub(super) fn handle_need(&mut self, need: Need) -> Verdict {
        // A project may continue to load its data after the import.
        self.has_had_rooms |= need.rooms > 0;
        let is_loading = self.trusted.is_none() || (!self.has_had_rooms && need.share < CRITICAL);

        if need.share <= PLENTY || need.has_arrivals || is_loading {
            self.trusted = Some(need);
            self.baseline = need;
        }

        let mut explained = need.share.min(self.baseline.scaled_to(need.rooms));
        // After a peak, a leak could take the place of the rooms that have ended. If only light ones end,
        // this causes one needless move.
        if let Some((trusted, rooms_max)) = self.trusted.zip(need.rooms_max) {
            explained = explained.min(trusted.scaled_to(rooms_max));
        }
        self.room_share = explained / need.rooms.max(1) as f64;

        let unexplained = need.share - explained;
        if need.share >= CRITICAL && unexplained >= CRITICAL_GROWTH_MIN {
            return Verdict::LeaveNow;
        }
        if need.share >= SCARCE && unexplained >= LEAK_MIN {
            return Verdict::Move;
        }

        // The further rooms are smaller than the baseline suggests. Keeping it would hide a later leak.
        if need.rooms > self.baseline.rooms.max(1) && need.share <= explained {
            self.baseline = need;
        }
        Verdict::Stay
    }

    pub(super) const fn room_share(&self) -> f64 {
        self.room_share
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{LeaveNow, Move, Stay};
    use super::*;

    fn verdicts<const N: usize>(rule: &mut LeakRule, needs: [(f64, usize); N]) -> [Verdict; N] {
        needs.map(|(share, rooms)| {
            rule.handle_need(Need { share, rooms, rooms_max: Some(rooms), has_arrivals: false })
        })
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
    fn a_burst_of_rooms_may_fill_the_process_but_hides_no_later_leak() {
        let needs = [(0.1, 2), (0.91, 80), (0.94, 80), (0.97, 80)];
        assert_eq!(verdicts(&mut LeakRule::default(), needs), [Stay, Stay, Stay, LeaveNow]);
    }

    #[test]
    fn an_empty_room_hides_no_leak() {
        let needs = [(0.5, 1), (0.51, 2), (0.69, 2), (0.72, 2)];
        assert_eq!(verdicts(&mut LeakRule::default(), needs), [Stay, Stay, Stay, Move]);
    }

    #[test]
    fn a_projects_own_data_is_no_leak() {
        let needs = [(0.1, 0), (0.72, 0), (0.75, 3), (0.8, 3), (0.91, 3)];
        assert_eq!(verdicts(&mut LeakRule::default(), needs), [Stay, Stay, Stay, Stay, LeaveNow]);
    }

    #[test]
    fn a_process_without_rooms_is_replaced_only_just_before_it_fails() {
        let needs = [(0.1, 0), (0.7, 0), (0.88, 0), (0.94, 0)];
        assert_eq!(verdicts(&mut LeakRule::default(), needs), [Stay, Stay, Stay, LeaveNow]);
    }

    #[test]
    fn a_leak_cannot_take_the_place_of_the_rooms_of_a_peak() {
        let needs = [(0.5, 40), (0.88, 80), (0.88, 70), (0.88, 55)];
        assert_eq!(verdicts(&mut LeakRule::default(), needs), [Stay, Stay, Stay, Move]);
    }

    #[test]
    fn memory_that_ended_rooms_may_still_have_is_no_leak() {
        for rooms_max in [None, Some(80)] {
            let mut rule = LeakRule::default();
            verdicts(&mut rule, [(0.5, 40), (0.88, 80)]);
            assert_eq!(
                rule.handle_need(Need { share: 0.88, rooms: 10, rooms_max, has_arrivals: false }),
                Stay
            );
        }
    }

    #[test]
    fn a_rooms_share_leaves_out_the_leak() {
        let room_share = |needs| {
            let mut rule = LeakRule::default();
            verdicts(&mut rule, needs);
            (rule.room_share() * 100.0).round() as u32
        };
        assert_eq!(room_share([(0.2, 10), (0.95, 10)]), 2);
        assert_eq!(room_share([(0.2, 2), (0.9, 10)]), 9);
    }

    #[test]
    fn rooms_that_fill_a_fresh_process_do_not_keep_moving() {
        let mut rule = LeakRule::default();
        verdicts(&mut rule, [(0.1, 0)]);
        assert_eq!(
            rule.handle_need(Need { share: 0.9, rooms: 10, rooms_max: Some(10), has_arrivals: true }),
            Stay
        );
        assert_eq!(verdicts(&mut rule, [(0.9, 10), (0.94, 10), (0.96, 10)]), [Stay, Stay, LeaveNow]);
    }
}
