//! The hooks and ticks of one service, shared or serial.

use std::fmt;
use std::time::Duration;

use super::lifecycle::Stage;

/// The minimum tick period, which leaves time for other work.
const PERIOD_MIN: Duration = Duration::from_millis(1);
/// The maximum tick period, which keeps due times from overflowing the clock.
const PERIOD_MAX: Duration = Duration::from_secs(86_400 * 365);

/// Hooks with their stages and ticks with their periods, in definition order.
pub(crate) struct Hooks<H> {
    pub(crate) stages: Vec<(Stage, H)>,
    pub(super) ticks: Vec<(Duration, H)>,
}

impl<H> Hooks<H> {
    pub(crate) fn of(&self, stage: Stage) -> impl Iterator<Item = &H> {
        self.stages.iter().filter(move |(at, _)| *at == stage).map(|(_, hook)| hook)
    }

    pub(crate) fn has_ticks(&self) -> bool {
        !self.ticks.is_empty()
    }

    pub(crate) fn has_tick(&self, period: Duration) -> bool {
        self.ticks.iter().any(|(own, _)| *own == period)
    }

    pub(crate) fn add_tick(&mut self, period: Duration, tick: H) {
        self.ticks.push((period.clamp(PERIOD_MIN, PERIOD_MAX), tick));
    }
}

impl<H> Default for Hooks<H> {
    fn default() -> Self {
        Self { stages: Vec::new(), ticks: Vec::new() }
    }
}

impl<H> fmt::Debug for Hooks<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hooks").field("stages", &self.stages.len()).field("ticks", &self.ticks.len()).finish()
    }
}
