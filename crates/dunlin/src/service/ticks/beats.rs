//! [`Beats`]: decides which rooms tick together. It reads no clock.
//!
//! A *beat* is an instant within a tick period. Rooms on the same beat share the wake-ups of threads and
//! processes, which cost more than a typical tick. But they also wait for each other. So new rooms fill one
//! beat before they open the next, and rooms leave a beat that has become crowded or slow.
//!
//! Invariant: a running room moves by one beat per tick at most, so its members notice no pause.

use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::remainder;

/// The minimum number of beats per tick period, and the number that a room chooses from.
const BEATS_MIN: u32 = 10;
/// The longest time between two beats.
const GAP_MAX: Duration = Duration::from_millis(5);
/// A beat's *load* is the sum of its rooms' weights, in members. Sending to this many takes about half a
/// millisecond, and a fuller beat would save little.
const FULL_LOAD: usize = 100;
/// Rooms leave a beat with a higher load. The margin lets them grow without moving.
const CROWDED_LOAD: usize = 2 * FULL_LOAD;
/// A new room's members have yet to arrive, and even an empty room's tick takes time.
const WEIGHT_MIN: usize = 10;
/// A room also leaves a beat on which all its ticks end this late. Few members can have a large world, and
/// each of their inputs would wait for the whole beat.
const CROWDED_TIME: Duration = Duration::from_millis(1);
/// A room is *slow* if all its ticks end this late.
const LATE_TIME: Duration = Duration::from_millis(4);
/// A room reviews its beat after this many ticks. Only the earliest of them counts, so a garbage collection
/// or a busy moment moves no room.
const REVIEW_TICKS: u32 = 40;

/// The beats of one node's rooms.
pub(crate) struct Beats {
    /// All periods are counted from here.
    origin: Instant,
    /// Lists only the beats that have rooms.
    loads: Mutex<HashMap<Beat, usize>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Beat {
    period: Duration,
    /// The time since the start of the period.
    phase: Duration,
}

/// A room's share of its beat's load. Dropping it frees that share.
pub(super) struct BeatShare {
    beats: Arc<Beats>,
    beat: Beat,
    weight: usize,
    ticks_until_review: u32,
    /// The least of all ticks since the last review.
    lateness: Duration,
}

/// How far a room's first tick may be delayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BeatChoice {
    /// Only to the next beat, because a moved room's members are already waiting.
    Nearest,
    /// To any of the next [`BEATS_MIN`] beats.
    Shared,
}

impl Beats {
    pub(crate) fn new(origin: Instant) -> Self {
        Self { origin, loads: Mutex::default() }
    }

    /// Assigns a beat to a tick that is next due at `due`. Also returns the delay that puts it there.
    pub(super) fn assign(
        self: &Arc<Self>,
        period: Duration,
        due: Instant,
        choice: BeatChoice,
    ) -> (BeatShare, Duration) {
        let unaligned = Beat { period, phase: remainder(due.saturating_duration_since(self.origin), period) };
        let count = match choice {
            BeatChoice::Nearest => 1,
            BeatChoice::Shared => BEATS_MIN as usize,
        };

        let mut loads = self.loads.lock();
        let rank = |beat: &Beat| match loads.get(beat).copied().unwrap_or(0) {
            // The fullest beat with space comes first, and then the emptiest one.
            load if load > 0 && load + WEIGHT_MIN <= FULL_LOAD => (0, FULL_LOAD - load),
            load => (1, load),
        };
        let (beat, delay) = unaligned
            .upcoming()
            .take(count)
            .min_by_key(|(beat, _)| rank(beat))
            .expect("every beat has a next one");
        *loads.entry(beat).or_default() += WEIGHT_MIN;
        drop(loads);

        let share = BeatShare {
            beats: self.clone(),
            beat,
            weight: WEIGHT_MIN,
            ticks_until_review: REVIEW_TICKS,
            lateness: Duration::MAX,
        };
        (share, delay)
    }
}

impl Beat {
    /// Returns the beats from this phase on, each with the time until then.
    fn upcoming(self) -> impl Iterator<Item = (Self, Duration)> {
        // Rounding down would add a beat that is only nanoseconds from another.
        let rounded_up = self.period.saturating_add(Duration::from_nanos(u64::from(BEATS_MIN - 1)));
        let step = (rounded_up / BEATS_MIN).min(GAP_MAX);

        // A beat starts each period, and the others are counted back from its end.
        let until_step = move |beat: Self| remainder(beat.period.saturating_sub(beat.phase), step);
        let first = if self.phase.is_zero() { Duration::ZERO } else { until_step(self) };
        successors(Some((self.later(first), first)), move |&(beat, delay)| {
            let rest = until_step(beat);
            let gap = if rest.is_zero() { step } else { rest };
            Some((beat.later(gap), delay + gap))
        })
    }

    fn later(self, time: Duration) -> Self {
        Self { phase: remainder(self.phase + time, self.period), ..self }
    }
}

impl BeatShare {
    pub(super) const fn period(&self) -> Duration {
        self.beat.period
    }

    /// Records a tick that has ended `lateness` after its due time. Returns the delay for the next one.
    pub(super) fn handle_tick(&mut self, lateness: Duration, members: impl FnOnce() -> usize) -> Duration {
        self.lateness = self.lateness.min(lateness);
        self.ticks_until_review -= 1;
        if self.ticks_until_review > 0 {
            return Duration::ZERO;
        }

        // A slow room makes its beat crowded as soon as it has company.
        let weight_min = if self.lateness >= LATE_TIME { CROWDED_LOAD } else { WEIGHT_MIN };
        let weight = members().max(weight_min);
        let delay = self.review(weight);
        self.lateness = Duration::MAX;
        self.ticks_until_review = if delay.is_zero() { REVIEW_TICKS } else { 1 };
        delay
    }

    /// Updates the weight, and moves one beat toward a much emptier one if this one is crowded.
    fn review(&mut self, weight: usize) -> Duration {
        let mut loads = self.beats.loads.lock();
        let others = release(&mut loads, self.beat, self.weight);
        let is_crowded = others > 0 && (others + weight > CROWDED_LOAD || self.lateness >= CROWDED_TIME);

        // A smaller gain would keep the rooms of a busy node moving.
        let is_much_emptier = |beat: Beat| loads.get(&beat).is_none_or(|load| load * 2 <= others);
        let mut candidates = self.beat.upcoming().take(BEATS_MIN as usize).skip(1);
        let is_leaving = is_crowded && candidates.any(|(beat, _)| is_much_emptier(beat));

        let (beat, delay) = match self.beat.upcoming().nth(1) {
            Some(next) if is_leaving => next,
            _ => (self.beat, Duration::ZERO),
        };
        *loads.entry(beat).or_default() += weight;
        self.beat = beat;
        self.weight = weight;
        delay
    }
}

impl Drop for BeatShare {
    fn drop(&mut self) {
        release(&mut self.beats.loads.lock(), self.beat, self.weight);
    }
}

/// Subtracts a room's weight from its beat, and returns the remaining load.
fn release(loads: &mut HashMap<Beat, usize>, beat: Beat, weight: usize) -> usize {
    let load = loads.remove(&beat).unwrap_or(0).saturating_sub(weight);
    if load > 0 {
        loads.insert(beat, load);
    }
    load
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(50);

    /// Returns rooms that have opened at scattered times.
    fn open(count: u64, period: Duration) -> (Arc<Beats>, Vec<BeatShare>) {
        let beats = Arc::new(Beats::new(Instant::now()));
        let open_room = |room: u64| {
            let due = beats.origin + Duration::from_micros(room * 7_919) + period;
            let (share, delay) = beats.assign(period, due, BeatChoice::Shared);
            assert!(delay <= period.min(GAP_MAX * BEATS_MIN), "{delay:?}");
            assert_eq!(remainder(due + delay - beats.origin, period), share.beat.phase);
            share
        };
        let rooms = (0..count).map(open_room).collect();
        (beats, rooms)
    }

    fn sorted_loads(beats: &Beats) -> Vec<usize> {
        let mut loads: Vec<_> = beats.loads.lock().values().copied().collect();
        loads.sort_unstable();
        loads
    }

    /// Runs ticks that all end with their beat's last, as on Node. Returns the number of moves.
    fn play(rooms: &mut [BeatShare], members: usize, time_of: impl Fn(usize) -> Duration) -> usize {
        let mut moves = 0;
        for _ in 0..10 * REVIEW_TICKS {
            let mut times = HashMap::<Beat, Duration>::default();
            for (index, room) in rooms.iter().enumerate() {
                *times.entry(room.beat).or_default() += time_of(index);
            }
            for room in &mut *rooms {
                let delay = room.handle_tick(times[&room.beat], || members);
                assert!(delay <= GAP_MAX);
                moves += usize::from(!delay.is_zero());
            }
        }
        moves
    }

    fn company_of(rooms: &[BeatShare], index: usize) -> usize {
        rooms.iter().filter(|room| room.beat == rooms[index].beat).count() - 1
    }

    #[test]
    fn rooms_fill_one_beat_before_the_next_and_spread_evenly_once_all_are_full() {
        for period in [PERIOD, Duration::from_secs_f64(1.0 / 60.0)] {
            for (count, loads) in [(10, vec![100]), (25, vec![50, 100, 100]), (240, vec![240; 10])] {
                let (beats, rooms) = open(count, period);
                assert_eq!(sorted_loads(&beats), loads);

                drop(rooms);
                assert!(beats.loads.lock().is_empty());
            }
        }
    }

    #[test]
    fn a_long_period_delays_a_first_tick_by_no_more_than_ten_beats() {
        assert_eq!(open(500, Duration::from_secs(60)).1.len(), 500);
    }

    #[test]
    fn quick_rooms_never_move_even_if_most_ticks_are_late() {
        for count in [10, 80, 245] {
            let (_beats, mut rooms) = open(count, PERIOD);
            assert_eq!(play(&mut rooms, 10, |_| Duration::from_micros(50)), 0);
        }

        let (_beats, mut rooms) = open(10, PERIOD);
        for tick in 0..10 * REVIEW_TICKS {
            let lateness = if tick % 10 == 0 { Duration::ZERO } else { PERIOD };
            assert!(rooms.iter_mut().all(|room| room.handle_tick(lateness, || 10).is_zero()));
        }
    }

    #[test]
    fn a_slow_room_ends_up_alone_and_gets_no_new_company() {
        for slow in [0, 4, 9] {
            let (beats, mut rooms) = open(10, PERIOD);
            let time_of = |index| if index == slow { 2 * LATE_TIME } else { Duration::from_micros(50) };
            play(&mut rooms, 10, time_of);
            assert_eq!(play(&mut rooms, 10, time_of), 0);

            rooms.extend((0..50).map(|_| beats.assign(PERIOD, beats.origin, BeatChoice::Shared).0));
            assert_eq!(company_of(&rooms, slow), 0);
        }
    }

    #[test]
    fn rooms_that_are_slow_together_spread_until_they_are_on_time() {
        for time in [LATE_TIME * 2 / 5, CROWDED_TIME * 2 / 5] {
            let (_beats, mut rooms) = open(10, PERIOD);
            play(&mut rooms, 10, |_| time);
            assert!((0..10).all(|index| company_of(&rooms, index) <= 1), "{time:?}");
            assert_eq!(play(&mut rooms, 10, |_| time), 0);
        }
    }

    #[test]
    fn rooms_stay_once_no_beat_has_time_to_spare() {
        for count in [35, 80, 120] {
            let (_beats, mut rooms) = open(count, PERIOD);
            play(&mut rooms, 10, |_| CROWDED_TIME / 5);
            assert_eq!(play(&mut rooms, 10, |_| CROWDED_TIME / 5), 0, "{count}");
        }
    }

    #[test]
    fn rooms_that_grow_spread_out_and_then_stay() {
        let (beats, mut rooms) = open(10, PERIOD);
        play(&mut rooms, 500, |_| Duration::ZERO);
        assert_eq!(sorted_loads(&beats), [500; 10]);
        assert_eq!(play(&mut rooms, 500, |_| Duration::ZERO), 0);
    }

    #[test]
    fn an_overloaded_node_keeps_its_rooms_where_they_are() {
        let (_beats, mut rooms) = open(245, PERIOD);
        play(&mut rooms, 10, |_| LATE_TIME);
        assert_eq!(play(&mut rooms, 10, |_| LATE_TIME), 0);
    }
}
