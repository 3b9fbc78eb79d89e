//! Explores every short sequence of events in a room's life, for every combination of options.
//!
//! In a [`World`] that is left alone, every effect succeeds, the member leaves, and time passes until the
//! room is gone. The search disturbs that course a few times, in every way and during every effect.

mod world;

use std::collections::HashMap;

use self::world::World;
use super::*;

/// Far more steps than any life with a few disturbances takes.
const STEPS_MAX: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Input {
    /// The current effect succeeds. Every other input is a disturbance.
    Proceed,
    /// The current effect fails or times out, or the caller of a queued call gives up.
    Fail,
    FailEarly,
    FailSave,
    Call,
    Leave,
    LoseGate,
    /// The member's gate is unreachable for longer than a turn, but isn't lost.
    CutGate,
    Freeze,
    Close,
    Abort,
    Save,
    SetDeadline,
    Stop,
    Supersede,
    /// A newer room takes the key in the store, and the directory doesn't know.
    Fence,
    LoseLease,
    ResetStore,
    Move,
    Evict,
}

const DISTURBANCES: [Input; 19] = {
    use Input::*;
    [
        Fail,
        FailEarly,
        FailSave,
        Call,
        Leave,
        LoseGate,
        CutGate,
        Freeze,
        Close,
        Abort,
        Save,
        SetDeadline,
        Stop,
        Supersede,
        Fence,
        LoseLease,
        ResetStore,
        Move,
        Evict,
    ]
};

#[derive(Debug, Clone, Copy)]
struct Setup {
    rules: Rules,
    is_saved: bool,
    has_turn: bool,
    beginning: Beginning,
    is_finished: bool,
}

/// A depth-first search, which prints its path if a check fails.
struct Search {
    setup: Setup,
    path: Vec<(Option<Effect>, Input)>,
    /// The fully explored states, each with the number of disturbances that it had left.
    explored: HashMap<u64, u8>,
}

impl Search {
    fn explore(&mut self, world: &World, disturbances: u8) {
        if matches!(world.effect(), Some(Effect::Exit { .. })) {
            return;
        }
        let key = world.fingerprint();
        if self.explored.get(&key).is_some_and(|done| *done >= disturbances) {
            return;
        }
        assert!(self.path.len() < STEPS_MAX, "the room stays forever");
        self.follow(world, Input::Proceed, disturbances);
        if disturbances > 0 {
            for input in DISTURBANCES.into_iter().filter(|input| world.allows(*input)) {
                self.follow(world, input, disturbances - 1);
            }
        }
        // Mark the state last, so that a cycle exceeds `STEPS_MAX` instead of counting as explored.
        self.explored.insert(key, disturbances);
    }

    fn follow(&mut self, world: &World, input: Input, disturbances: u8) {
        let mut next = world.clone();
        self.path.push((world.effect(), input));
        next.apply(input);
        self.explore(&next, disturbances);
        self.path.pop();
    }
}

impl Drop for Search {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:?}", self.setup);
            self.path.iter().for_each(|(effect, input)| eprintln!("{input:?} during {effect:?}"));
        }
    }
}

/// Explores each setup with its number of `disturbances`, and returns the number of distinct states.
fn explore_all(disturbances: impl Fn(Setup) -> u8) -> usize {
    let mut states = 0;
    for bits in (0..1_u16 << 10).rev() {
        let [is_saved, is_finished, has_turn, options @ ..]: [bool; 10] =
            std::array::from_fn(|bit| (bits >> bit) & 1 == 1);
        let [is_strict, lingers, expires, outlives_members, can_wake, rejoins, is_built_in] = options;
        let is_impossible = !outlives_members && (expires || can_wake);
        if is_impossible
            || (is_built_in && (has_turn || lingers || rejoins))
            || (outlives_members && !is_saved)
        {
            continue;
        }

        for beginning in [Beginning::New, Beginning::Loaded, Beginning::Moved] {
            let needs_store = can_wake || beginning == Beginning::Loaded;
            if (needs_store && !is_saved) || (is_finished && beginning == Beginning::New) {
                continue;
            }
            let rules =
                Rules { is_strict, lingers, expires, outlives_members, can_wake, rejoins, is_built_in };
            let setup = Setup { rules, is_saved, has_turn, beginning, is_finished };
            let mut search = Search { setup, path: Vec::new(), explored: HashMap::new() };
            search.explore(&World::new(setup), disturbances(setup));
            states += search.explored.len();
        }
    }
    states
}

#[test]
fn no_single_disturbance_breaks_a_rooms_life() {
    assert!(explore_all(|_| 1) > 10_000);
}

#[test]
#[ignore = "slow: runs in CI"]
fn no_short_sequence_of_disturbances_breaks_a_rooms_life() {
    // Each further disturbance costs about ten times as much, so only the richest life gets a third.
    let is_richest = |Setup { rules, has_turn, .. }| {
        rules.is_strict && rules.lingers && rules.can_wake && rules.rejoins && !rules.expires && !has_turn
    };
    assert!(explore_all(|setup| if is_richest(setup) { 3 } else { 2 }) > 100_000);
}
