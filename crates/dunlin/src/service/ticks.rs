//! Runs the ticks of a room or a serial service when they are due. Missed ticks are skipped.

mod beats;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use dunlin_files::chain;
use tokio::time::Instant;

use self::beats::BeatShare;
pub(crate) use self::beats::{BeatChoice, Beats};
use super::Code;
use super::hooks::Hooks;
use super::parts::AppParts;
use super::serial::run_limited;
use crate::error::{Error, Result};

/// Shorter ticks are never logged as slow, because a busy machine can preempt a thread for this long.
const LONG_TICK_MIN: Duration = Duration::from_millis(20);

/// The runtime rounds each due time up by at most this much.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

/// A tick counts as failing after this time and this many periods, so that a transient error doesn't.
const FAILING_TIME_MIN: Duration = Duration::from_secs(1);
const FAILING_PERIODS_MIN: u32 = 3;

/// The tick schedule of one room or serial service.
pub(crate) struct Ticks<H> {
    all: Vec<Tick<H>>,
    /// Set once the ticks are aligned.
    share: Option<Box<BeatShare>>,
}

struct Tick<H> {
    period: Duration,
    due: Instant,
    work: H,
    /// When the first run of the current series of failures was due.
    failed_at: Option<Instant>,
}

impl<H: Clone> Ticks<H> {
    pub(crate) const fn none() -> Self {
        Self { all: Vec::new(), share: None }
    }

    /// Schedules each tick to first run one period from `now`.
    pub(super) fn begin(hooks: &Hooks<H>, now: Instant) -> Self {
        let schedule =
            |(period, work): (Duration, H)| Tick { period, due: now + period, work, failed_at: None };
        Self { all: hooks.ticks.iter().cloned().map(schedule).collect(), share: None }
    }

    /// Restores a schedule from the remaining times that [`waits`](Self::waits) returned.
    pub(crate) fn resume(hooks: &Hooks<H>, waits: &[Duration], now: Instant) -> Self {
        let mut ticks = Self::begin(hooks, now);
        for (tick, wait) in ticks.all.iter_mut().zip(waits) {
            tick.due = now + tick.period.min(*wait);
        }
        ticks
    }

    /// Delays all ticks equally, so that the most frequent one falls on a beat.
    pub(crate) fn align(&mut self, beats: &Arc<Beats>, choice: BeatChoice) {
        let Some(&Tick { period, due, .. }) = self.all.iter().min_by_key(|tick| tick.period) else { return };
        let (share, delay) = beats.assign(period, due, choice);
        self.share = Some(Box::new(share));
        self.postpone(delay);
    }

    /// Moves the ticks to the next beat if theirs has become crowded. Call it after each tick.
    pub(crate) fn rebalance(&mut self, tick: EndedTick, members: impl FnOnce() -> usize) {
        if let Some(share) = &mut self.share
            && share.period() == tick.period
        {
            let lateness = tick.delay.saturating_sub(TIMER_RESOLUTION) + tick.time;
            let delay = share.handle_tick(lateness, members);
            self.postpone(delay);
        }
    }

    fn postpone(&mut self, delay: Duration) {
        for tick in &mut self.all {
            tick.due += delay;
        }
    }

    /// Returns the time until each tick is due.
    pub(crate) fn waits(&self, now: Instant) -> impl Iterator<Item = Duration> {
        self.all.iter().map(move |tick| tick.due.saturating_duration_since(now))
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.all.iter().map(|tick| tick.due).min()
    }

    /// Returns the due time and period of the tick that [`run_next`](Self::run_next) would run.
    pub(crate) fn next(&self, now: Instant) -> Option<(Instant, Duration)> {
        self.all.iter().find(|tick| tick.due <= now).map(|tick| (tick.due, tick.period))
    }

    /// Whether the most frequent tick, which drives a game, keeps failing.
    pub(crate) fn is_failing(&self) -> bool {
        self.has_failed_for(FAILING_TIME_MIN)
    }

    /// Whether the most frequent tick has failed throughout this time, and for a few periods.
    pub(crate) fn has_failed_for(&self, time: Duration) -> bool {
        let Some(tick) = self.all.iter().min_by_key(|tick| tick.period) else { return false };
        let time = time.max(tick.period.saturating_mul(FAILING_PERIODS_MIN));
        tick.failed_at.is_some_and(|since| tick.due - since >= time)
    }

    /// Runs the first tick that is due at `now`, if any. `start` creates the tick's future.
    pub(crate) async fn run_next<F: Future<Output = Result<()>>>(
        &mut self,
        now: Instant,
        owner: TickOwner<'_>,
        start: impl FnOnce(&H) -> F,
    ) -> Option<EndedTick> {
        let tick = self.all.iter_mut().find(|tick| tick.due <= now)?;
        let began = Instant::now();
        let outcome =
            run_limited("tick", Some((Code::Tick, owner.service)), owner.parts, start(&tick.work)).await;
        let ended = EndedTick { period: tick.period, delay: began - tick.due, time: began.elapsed() };
        let outcome = outcome.and_then(|outcome| outcome);
        tick.failed_at = if outcome.is_err() { Some(tick.failed_at.unwrap_or(tick.due)) } else { None };
        tick.due = following(tick.due, tick.period, began + ended.time);
        owner.report(ended.period, ended.time, outcome);
        Some(ended)
    }
}

/// The service or room that a tick belongs to.
#[derive(Clone, Copy)]
pub(crate) struct TickOwner<'a> {
    pub(crate) parts: &'a AppParts,
    pub(crate) service: &'a str,
    /// Set only for rooms.
    pub(crate) key: Option<&'a str>,
    /// Whether the tick runs in another process, where it may have waited for any other room.
    pub(crate) is_external: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct EndedTick {
    pub(crate) period: Duration,
    /// How long after its due time the tick started.
    pub(crate) delay: Duration,
    pub(crate) time: Duration,
}

impl EndedTick {
    /// How many ticks became due before this one had ended.
    pub(crate) fn skipped(&self) -> u64 {
        self.periods_in(self.delay + self.time)
    }

    /// How many of those it would not have skipped if it had started on time.
    pub(crate) fn skipped_by_delay(&self) -> u64 {
        self.skipped() - self.periods_in(self.time)
    }

    fn periods_in(&self, time: Duration) -> u64 {
        if time < self.period { 0 } else { (time.as_nanos() / self.period.as_nanos()) as u64 }
    }
}

impl TickOwner<'_> {
    /// Logs a tick that overran its period, or that failed, since it has no caller to report to.
    pub(super) fn report(self, period: Duration, time: Duration, outcome: Result<()>) {
        let Self { parts, service, key, is_external } = self;
        let has_timed_out = outcome.as_ref().is_err_and(|error| error.code() == Error::TIMEOUT);
        if has_timed_out && time >= parts.call_timeout && self.is_to_blame(time) {
            return self.report_stuck();
        }

        if let Err(error) = outcome {
            let cause = error.cause().map_or_else(|| error.message().to_owned(), |cause| chain(cause));
            if let Some(left_out) = parts.failed_ticks.admit(service, &cause) {
                tracing::error!(service, key, error = %chain(&error), left_out, "a tick failed");
            }
        }

        if time <= period.max(LONG_TICK_MIN) || !self.is_to_blame(time) {
            return;
        }
        let Some(left_out) = parts.long_ticks.admit() else { return };
        let took_ms = time.as_millis();
        let period_ms = period.as_millis();
        if is_external {
            let hint = "a slow handler has its own line; without one, the process is overloaded";
            tracing::warn!(
                service,
                took_ms,
                period_ms,
                hint,
                left_out,
                "the rooms' process is late, so ticks are skipped"
            );
        } else {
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

    /// Whether the application's code is why a tick took this long. Other causes have their own lines:
    /// built-in services wait for a store or other nodes, and the whole process may have been suspended.
    pub(super) fn is_to_blame(self, time: Duration) -> bool {
        !self.service.starts_with('$') && !self.parts.suspensions.overlaps(std::time::Instant::now(), time)
    }

    /// Logs a tick that has been pending for the whole call timeout.
    pub(super) fn report_stuck(self) {
        let Self { parts, service, key, .. } = self;
        let Some(left_out) = parts.failed_ticks.admit(service, "stuck") else { return };
        tracing::error!(
            service,
            key,
            waited_ms = parts.call_timeout.as_millis(),
            left_out,
            "a tick is stuck at an `await`; give what it awaits a timeout, or move it out of the tick"
        );
    }
}

/// Hands tokio's timer driver to another worker thread before this one starts potentially long work.
///
/// Only one tokio worker waits on timers and sockets. If they wake a single task, that worker runs it while
/// all the others keep sleeping. A task that wakes itself is offered to them, unlike with `yield_now`.
///
/// This also empties the thread's LIFO slot, which no other thread can steal from. It contains the task that
/// this thread woke last, such as a room whose tick is due.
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

/// Returns the first instant after `now` that is a whole number of periods after `due`.
pub(crate) fn following(due: Instant, period: Duration, now: Instant) -> Instant {
    now + period.saturating_sub(remainder(now.saturating_duration_since(due), period))
}

fn remainder(time: Duration, step: Duration) -> Duration {
    let nanos = time.as_nanos().checked_rem(step.as_nanos()).unwrap_or(0);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the aligned ticks of a room that opens at `now`.
    fn aligned(periods: &[Duration], origin: Instant, now: Instant) -> Ticks<()> {
        let mut hooks = Hooks::default();
        periods.iter().for_each(|period| hooks.add_tick(*period, ()));
        let mut ticks = Ticks::begin(&hooks, now);
        ticks.align(&Arc::new(Beats::new(origin)), BeatChoice::Nearest);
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
