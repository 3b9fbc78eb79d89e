//! Players who keep searching for maps whose rooms fail.

use super::Verdict::{Open, Parked, Trial};
use super::*;

/// What becomes of a room.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Runs,
    /// It fails while it opens.
    Loops,
    /// It fails without any input, but only a trial waits for that.
    LoopsInTick,
    /// A player makes it fail.
    IsAttacked,
    /// A player finds it in a list, and makes it fail before it is offered.
    IsAttackedAtOnce,
}

#[derive(Default)]
struct Game {
    breaker: Breaker,
    failures: Failures,
    now: Duration,
    opened: usize,
}

impl Game {
    fn find(&mut self, user: u64, map: u64, fate: Fate) -> Verdict {
        self.now += Duration::from_secs(1);
        let origin = Origin { filter: map, users: user };
        let verdict = self.breaker.decide(self.now, origin, &self.failures);
        if verdict == Parked {
            return verdict;
        }

        self.opened += 1;
        let key = self.opened.to_string();
        let is_offered = match fate {
            Fate::Runs | Fate::IsAttacked => true,
            Fate::LoopsInTick => verdict == Open,
            Fate::Loops | Fate::IsAttackedAtOnce => false,
        };
        self.breaker.handle_opening(self.now, key.clone(), origin, verdict == Trial);
        self.breaker.handle_outcome(&key, is_offered);

        if fate != Fate::Runs {
            let cause = format!("rooms.ts:{}: a loop", self.opened);
            let was_untouched = !is_offered && fate != Fate::IsAttackedAtOnce;
            self.failures.insert(key, Failure::new(&cause, 1, was_untouched));
        }
        verdict
    }
}

#[test]
fn a_bad_map_gets_three_rooms_and_costs_its_players_no_other_map() {
    for fate in [Fate::Loops, Fate::LoopsInTick] {
        let mut game = Game::default();
        let verdicts = [1, 1, 1, 1, 2].map(|user| game.find(user, 7, fate));
        assert_eq!(verdicts, [Open, Open, Trial, Parked, Parked]);

        assert_eq!(game.find(2, 8, Fate::Runs), Open);
        assert_eq!(game.find(1, 8, Fate::Runs), Open);
        assert_eq!(game.find(1, 9, Fate::Runs), Trial);
    }
}

#[test]
fn a_parked_map_gets_one_trial_after_a_while_and_is_free_once_released() {
    let mut game = Game::default();
    for _ in 0..3 {
        game.find(1, 7, Fate::Loops);
    }

    game.now += FILTER_PARK_TIME;
    assert_eq!([2, 3].map(|user| game.find(user, 7, Fate::Loops)), [Trial, Parked]);
    game.now += FILTER_PARK_TIME;
    assert_eq!([2, 3].map(|user| game.find(user, 7, Fate::Runs)), [Trial, Open]);

    for _ in 0..3 {
        game.find(1, 7, Fate::Loops);
    }
    assert_eq!(game.find(1, 7, Fate::Runs), Parked);
    game.failures.clear();
    assert_eq!(game.find(1, 7, Fate::Runs), Open);
}

#[test]
fn failures_with_different_causes_count_separately() {
    let mut game = Game::default();
    for cause in ["a loop", "a full heap"] {
        game.find(1, 7, Fate::Runs);
        game.failures.insert(game.opened.to_string(), Failure::new(cause, 1, false));
    }
    assert_eq!(game.find(1, 7, Fate::Runs), Open);
}

#[test]
fn a_user_who_varies_a_bad_filter_is_stopped_but_keeps_the_maps_that_work() {
    let mut game = Game::default();
    game.find(2, 0, Fate::Runs);
    for map in 1..20 {
        game.find(1, map, Fate::Loops);
    }
    assert_eq!(game.failures.len(), SUSPECT_STRIKES as usize + FAILED_TRIALS_MAX);

    assert_eq!(game.find(1, 0, Fate::Runs), Open);
    assert_eq!(game.find(2, 20, Fate::Runs), Open);
    game.now += USER_PARK_TIME;
    assert_eq!(game.find(1, 21, Fate::Runs), Trial);
}

#[test]
fn hostile_players_never_park_a_healthy_map_for_another_player() {
    const PLAYER: u64 = 0;
    const HEALTHY_MAPS: u64 = 3;

    for seed in 0..200 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut game = Game::default();
        for _ in 0..100 {
            let user = rng.u64(..4);
            let map = if user == PLAYER { rng.u64(..HEALTHY_MAPS) } else { rng.u64(..4 * HEALTHY_MAPS) };
            let fate = rng.choice([Fate::Runs, Fate::IsAttacked, Fate::IsAttackedAtOnce]).unwrap();

            let verdict = game.find(user, map, if map < HEALTHY_MAPS { fate } else { Fate::Loops });
            assert!(user != PLAYER || verdict != Parked, "seed {seed}");
        }
    }
}

#[test]
fn it_remembers_a_bounded_number_of_rooms_for_a_bounded_time() {
    let mut breaker = Breaker::default();
    let origin = Origin { filter: 7, users: 1 };
    for number in 0..RECENT_ROOMS_MAX + 5 {
        breaker.handle_opening(Duration::ZERO, number.to_string(), origin, false);
    }
    assert_eq!(breaker.rooms.len(), RECENT_ROOMS_MAX);

    breaker.handle_opening(RECENT_ROOM_TIME, "late".to_owned(), origin, false);
    assert_eq!(breaker.rooms.len(), 1);
}
