//! When the ticks of a service with a task of its own are due. Missed ticks are skipped.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;

use super::hooks::Hooks;

/// The ticks of one value, each with its method.
pub(crate) struct Ticks<H>(Vec<Tick<H>>);

struct Tick<H> {
    period: Duration,
    due: Instant,
    work: H,
}

impl<H: Copy> Ticks<H> {
    /// No ticks.
    pub(crate) const fn none() -> Self {
        Self(Vec::new())
    }

    /// Starts the ticks of a service. The first ones are due after one period.
    pub(super) fn begin(hooks: &Hooks<H>, now: Instant) -> Self {
        Self(hooks.ticks.iter().map(|&(period, work)| Tick { period, due: now + period, work }).collect())
    }

    /// Continues the ticks of a service, each after the time in `waits`.
    pub(crate) fn resume(hooks: &Hooks<H>, waits: &[Duration], now: Instant) -> Self {
        let mut ticks = Self::begin(hooks, now);
        for (tick, wait) in ticks.0.iter_mut().zip(waits) {
            tick.due = now + tick.period.min(*wait);
        }
        ticks
    }

    /// The time until each tick is due.
    pub(crate) fn waits(&self, now: Instant) -> impl Iterator<Item = Duration> {
        self.0.iter().map(move |tick| tick.due.saturating_duration_since(now))
    }

    /// Time at which the next tick is due.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.0.iter().map(|tick| tick.due).min()
    }

    /// A tick that is due, with its index for [`done`](Self::done).
    pub(crate) fn next_due(&self, now: Instant) -> Option<(usize, H)> {
        let (index, tick) = self.0.iter().enumerate().find(|(_, tick)| tick.due <= now)?;
        Some((index, tick.work))
    }

    /// The period of a tick.
    pub(crate) fn period(&self, index: usize) -> Option<Duration> {
        self.0.get(index).map(|tick| tick.period)
    }

    /// A tick has finished.
    pub(crate) fn done(&mut self, index: usize, now: Instant) {
        if let Some(tick) = self.0.get_mut(index) {
            tick.due = following(tick.due, tick.period, now);
        }
    }
}

/// Lets another thread of the runtime wait for its timers, before this one does work that may take long.
///
/// Only one thread of tokio waits for timers and sockets. If it runs the one task that they have woken, all others sleep meanwhile. A task that
/// wakes itself is offered to them, which `yield_now` does not do.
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
fn following(due: Instant, period: Duration, now: Instant) -> Instant {
    let late = now.saturating_duration_since(due).as_nanos();
    let into_period = late.checked_rem(period.as_nanos()).unwrap_or(0);
    now + period.saturating_sub(Duration::from_nanos(u64::try_from(into_period).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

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
