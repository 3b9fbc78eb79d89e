//! Runs the ticks of a room or a serial service when they are due. Missed ticks are skipped.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use dunlin_files::chain;
use tokio::time::Instant;

use super::Code;
use super::hooks::Hooks;
use super::parts::AppParts;
use super::serial::run_limited;
use crate::error::Result;

/// Least number of beats in the period of a tick.
const BEATS_MIN: u32 = 10;
/// Longest time between two beats. The first tick of a room is delayed by less than that.
const BEAT_MAX: Duration = Duration::from_millis(5);
/// Shorter ticks are not logged, whatever their period: on a busy machine a thread can wait that long for a core.
const LONG_TICK_MIN: Duration = Duration::from_millis(20);

/// The ticks of one value, each with its method.
pub(crate) struct Ticks<H>(Vec<Tick<H>>);

struct Tick<H> {
    period: Duration,
    due: Instant,
    work: H,
}

impl<H: Clone> Ticks<H> {
    /// No ticks.
    pub(crate) const fn none() -> Self {
        Self(Vec::new())
    }

    /// Starts the ticks of a service. The first ones are due after one period.
    pub(super) fn begin(hooks: &Hooks<H>, now: Instant) -> Self {
        Self(
            hooks
                .ticks
                .iter()
                .cloned()
                .map(|(period, work)| Tick { period, due: now + period, work })
                .collect(),
        )
    }

    /// Continues the ticks of a service, each after the time in `waits`.
    pub(crate) fn resume(hooks: &Hooks<H>, waits: &[Duration], now: Instant) -> Self {
        let mut ticks = Self::begin(hooks, now);
        for (tick, wait) in ticks.0.iter_mut().zip(waits) {
            tick.due = now + tick.period.min(*wait);
        }
        ticks
    }

    /// Delays all ticks equally, so that the most frequent one falls on a beat. The beats divide each of its periods since `origin`.
    ///
    /// Rooms on the same beat tick together, and share the wake-ups of their threads and of the shards. Those cost more than a usual tick.
    pub(crate) fn align(&mut self, origin: Instant) {
        let Some(&Tick { period, due, .. }) = self.0.iter().min_by_key(|tick| tick.period) else { return };
        let until_period_ends = following(origin, period, due) - due;
        let delay = remainder(until_period_ends, (period / BEATS_MIN).min(BEAT_MAX));
        self.0.iter_mut().for_each(|tick| tick.due += delay);
    }

    /// The time until each tick is due.
    pub(crate) fn waits(&self, now: Instant) -> impl Iterator<Item = Duration> {
        self.0.iter().map(move |tick| tick.due.saturating_duration_since(now))
    }

    /// Time at which the next tick is due.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.0.iter().map(|tick| tick.due).min()
    }

    /// Due time and period of the tick that [`run_next`](Self::run_next) runs.
    pub(crate) fn next(&self, now: Instant) -> Option<(Instant, Duration)> {
        self.0.iter().find(|tick| tick.due <= now).map(|tick| (tick.due, tick.period))
    }

    /// Runs the first tick that was due at `now`, if there is one. `start` makes the future of its method.
    pub(crate) async fn run_next<F: Future<Output = Result<()>>>(
        &mut self,
        now: Instant,
        owner: TickOwner<'_>,
        start: impl FnOnce(&H) -> F,
    ) -> Option<EndedTick> {
        let tick = self.0.iter_mut().find(|tick| tick.due <= now)?;
        let began = Instant::now();
        let outcome =
            run_limited("tick", Some((Code::Tick, owner.service)), owner.parts, start(&tick.work)).await;
        let ended = EndedTick { period: tick.period, time: began.elapsed() };
        tick.due = following(tick.due, tick.period, began + ended.time);
        owner.report(ended, outcome.and_then(|outcome| outcome));
        Some(ended)
    }
}

/// The service or room of a tick.
#[derive(Clone, Copy)]
pub(crate) struct TickOwner<'a> {
    pub(crate) parts: &'a AppParts,
    pub(crate) service: &'a str,
    /// Only rooms have one.
    pub(crate) key: Option<&'a str>,
}

/// A tick that has ended.
#[derive(Clone, Copy)]
pub(crate) struct EndedTick {
    pub(crate) period: Duration,
    pub(crate) time: Duration,
}

impl TickOwner<'_> {
    /// Logs a tick that has failed, because it has no caller, and one that took longer than its period.
    pub(super) fn report(self, EndedTick { period, time }: EndedTick, outcome: Result<()>) {
        let Self { parts, service, key } = self;
        if let Err(error) = outcome {
            tracing::error!(service, key, error = %chain(&error), "a tick failed");
        }
        // The ticks of built-in services wait for a store or for other nodes, which have their own lines.
        if time > period.max(LONG_TICK_MIN)
            && !service.starts_with('$')
            && let Some(left_out) = parts.long_ticks.admit()
        {
            let (took_ms, period_ms) = (time.as_millis(), period.as_millis());
            tracing::warn!(
                service,
                key,
                took_ms,
                period_ms,
                left_out,
                "a tick took longer than its period, so ticks are skipped"
            );
        }
    }
}

/// Lets another thread of the runtime wait for its timers, before this one does work that may take long.
///
/// Only one thread of tokio waits for timers and sockets. If it runs the one task that they have woken, all others sleep meanwhile. A task that
/// wakes itself is offered to them, which `yield_now` does not do.
///
/// It also empties this thread's LIFO slot. That holds the task which the thread has woken last, such as a room
/// whose tick is due, and no other thread can steal it.
pub(crate) fn hand_over_timers() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(move |context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

/// The first time after `now` that is a whole number of periods after `due`.
pub(crate) fn following(due: Instant, period: Duration, now: Instant) -> Instant {
    now + period.saturating_sub(remainder(now.saturating_duration_since(due), period))
}

/// What is left of `time` after a whole number of steps.
fn remainder(time: Duration, step: Duration) -> Duration {
    let nanos = time.as_nanos().checked_rem(step.as_nanos()).unwrap_or(0);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The aligned ticks with these periods of a room that begins at `now`.
    fn aligned(periods: &[Duration], origin: Instant, now: Instant) -> Ticks<()> {
        let mut hooks = Hooks::default();
        periods.iter().for_each(|period| hooks.add_tick(*period, ()));
        let mut ticks = Ticks::begin(&hooks, now);
        ticks.align(origin);
        ticks
    }

    #[test]
    fn rooms_that_begin_at_any_time_tick_on_a_few_beats_and_are_less_than_a_beat_late() {
        let origin = Instant::now();
        for (period_us, beat_us, beats) in [(50_000, 5_000, 10), (16_000, 1_600, 10), (102_000, 5_000, 21)] {
            let (period, beat) = (Duration::from_micros(period_us), Duration::from_micros(beat_us));
            let phase = |room: u64| {
                let now = origin + Duration::from_micros(room * 7_919);
                let due = aligned(&[period], origin, now).due().unwrap();
                assert!((period..period + beat).contains(&(due - now)), "{:?} of {period:?}", due - now);
                remainder(due - origin, period)
            };
            assert_eq!((0..2_000).map(phase).collect::<BTreeSet<_>>().len(), beats, "{period:?}");
        }
    }

    #[test]
    fn the_ticks_of_one_room_keep_their_distances() {
        let origin = Instant::now();
        let now = origin + Duration::from_millis(1);
        let ticks = aligned(&[Duration::from_secs(1), Duration::from_millis(20)], origin, now);
        assert_eq!(ticks.waits(now).collect::<Vec<_>>(), [1_001, 21].map(Duration::from_millis));
    }

    #[test]
    fn a_late_tick_keeps_its_rhythm_and_skips_missed_ticks() {
        let due = Instant::now();
        let period = Duration::from_millis(50);
        let after = |late| following(due, period, due + Duration::from_millis(late)) - due;
        assert_eq!(after(0), Duration::from_millis(50));
        assert_eq!(after(49), Duration::from_millis(50));
        assert_eq!(after(120), Duration::from_millis(150));
    }
}
