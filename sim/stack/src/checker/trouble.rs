//! The promises for a run in which one part is slow or half broken:
//!
//! - A probe that does not use the broken part succeeds in time. If the cluster can replace that part, then
//!   probes no longer use it after [`ADAPTATION`]. [`RECOVERY`] after the end of the trouble all succeed.
//! - When a probe is late or fails, a metric or a node's readiness shows it. None does before the trouble.
//! - A subscription that gets no items is not live.

use std::time::Duration;

use super::{Totals, ensure};
use crate::observation::{Failure, Observation, Probe, Probed};
use crate::plan::{Fault, Plan};

/// Timeout for a probe, excluding time spent in the store.
const IN_TIME: Duration = Duration::from_millis(1_500);

/// Time in which the cluster finds a node unfit, and gives its work to others.
const ADAPTATION: Duration = Duration::from_secs(20);

/// Time after the end of a trouble in which calls succeed again: `request_timeout`.
pub(crate) const RECOVERY: Duration = Duration::from_secs(10);

/// Further time for which calls of the mill succeed late, behind those that were made during [`RECOVERY`].
const BACKLOG_TIME: Duration = Duration::from_secs(4);

/// Time that may lie between a probe that was harmed and the nearest alarm.
const ALARM_DISTANCE: Duration = Duration::from_secs(10);

/// Delay of the store up to which its calls succeed, so that a node keeps its stored rooms and channels.
const STORE_DELAY_MAX: Duration = Duration::from_secs(2);

pub(super) struct TroubleHistory {
    trouble: Fault,
    store_latency: Duration,
    has_equal_nodes: bool,
    began: Option<Duration>,
    /// Times of the alarms.
    alarms: Vec<Duration>,
    /// Probes that were late or have failed, each with the time of its end.
    harmed: Vec<(Duration, Probed)>,
}

impl TroubleHistory {
    pub(super) fn new(plan: &Plan) -> Option<Self> {
        Some(Self {
            trouble: plan.trouble?,
            store_latency: plan.store_latency,
            has_equal_nodes: plan.nodes[0].is_backend,
            began: None,
            alarms: Vec::new(),
            harmed: Vec::new(),
        })
    }

    pub(super) fn handle(
        &mut self,
        now: Duration,
        observation: &Observation,
        totals: &mut Totals,
    ) -> Result<(), String> {
        match observation {
            Observation::Trouble => self.began = Some(now),
            Observation::Alarm(name) => {
                ensure!(self.began.is_some(), "`{name}` raises an alarm before the trouble");
                self.alarms.push(now);
            }
            Observation::Probed(probed) => {
                let duty = self.duty(now, probed);
                totals.probes += u64::from(duty.is_some());
                if probed.outcome.is_err() || probed.time > self.time_max(probed.probe) {
                    ensure!(probed.outcome != Err(Failure::LiveWithoutItems), "{probed:?}");
                    if let Some(duty) = duty {
                        return Err(format!("{probed:?} {duty}"));
                    }
                    self.harmed.push((now, probed.clone()));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn time_max(&self, probe: Probe) -> Duration {
        match probe {
            // A room loads, waits for its period, and saves. A channel ends a poll, polls again, and reads.
            Probe::StoredRoom | Probe::StoredChannel => IN_TIME + 4 * self.store_latency,
            Probe::Echo | Probe::Login | Probe::NewRoom | Probe::Sidebar | Probe::Mill => IN_TIME,
        }
    }

    /// Why a probe that has ended now had to succeed in time; `None` if the trouble may harm it.
    fn duty(&self, now: Duration, probed: &Probed) -> Option<&'static str> {
        let Some(began) = self.began else { return Some("before the trouble") };
        let probe_began = now.saturating_sub(probed.time);
        let may_queue = probed.probe == Probe::Mill && probed.outcome.is_ok();
        let recovery = if may_queue { RECOVERY + BACKLOG_TIME } else { RECOVERY };
        if probe_began >= began + self.trouble.time() + recovery {
            return Some("after the trouble");
        }
        let spared_after = self.spared_after(probed.probe, probed.gate)?;
        let is_spared = spared_after.is_zero() || probe_began >= began + spared_after;
        if is_spared { Some("does not use the broken part") } else { None }
    }

    /// Time of the trouble after which a probe at a gate does not use the broken part; `None` for never.
    fn spared_after(&self, probe: Probe, gate: usize) -> Option<Duration> {
        let is_stored = matches!(probe, Probe::StoredRoom | Probe::StoredChannel);
        match self.trouble {
            Fault::OneWay(from, to, _) if gate == from || gate == to => None,
            Fault::OneWay(..) => Some(ADAPTATION),
            Fault::WrongAddress(node, _) if gate == node => None,
            // Each gate handles this call itself.
            Fault::WrongAddress(..) if self.has_equal_nodes && probe == Probe::Echo => Some(Duration::ZERO),
            Fault::WrongAddress(..) => Some(ADAPTATION),
            Fault::StoreSlow { delay, .. } if is_stored && delay <= STORE_DELAY_MAX => None,
            Fault::StoreAway(..) | Fault::StoreSlow { .. } if is_stored => Some(ADAPTATION),
            // Checks overlap, so a sidebar needs little more than a few of them.
            Fault::SlowChecks { delay, .. } if probe == Probe::Sidebar && 5 * delay > IN_TIME => None,
            Fault::SlowHandler { .. } | Fault::Burst(_) if probe == Probe::Mill => None,
            _ => Some(Duration::ZERO),
        }
    }

    pub(super) fn all_harm_is_shown(&self) -> Result<(), String> {
        for (end, probed) in &self.harmed {
            let near = end.saturating_sub(probed.time + ALARM_DISTANCE)..=*end + ALARM_DISTANCE;
            let is_shown = self.alarms.iter().any(|at| near.contains(at));
            ensure!(is_shown, "no metric and no readiness shows {probed:?} at {end:?}");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A history in which node 0 has lost the store at second 10, for 30 s.
    fn history() -> TroubleHistory {
        let trouble = Some(Fault::StoreAway(0, Duration::from_secs(30)));
        let plan = Plan { trouble, ..Plan::new(&mut fastrand::Rng::with_seed(0)) };
        let mut history = TroubleHistory::new(&plan).unwrap();
        observe(&mut history, 10, &Observation::Trouble).unwrap();
        history
    }

    fn observe(history: &mut TroubleHistory, second: u64, seen: &Observation) -> Result<(), String> {
        history.handle(Duration::from_secs(second), seen, &mut Totals::default())
    }

    fn late(probe: Probe) -> Observation {
        Observation::Probed(Probed { probe, gate: 0, time: Duration::from_secs(4), outcome: Ok(()) })
    }

    #[test]
    fn a_probe_may_be_late_only_while_it_uses_the_broken_part() {
        let at = |second, probe| observe(&mut history(), second, &late(probe));
        assert!(at(15, Probe::Echo).unwrap_err().contains("does not use the broken part"));
        assert_eq!(at(33, Probe::StoredRoom), Ok(()));
        assert!(at(34, Probe::StoredRoom).unwrap_err().contains("does not use the broken part"));
        assert!(at(54, Probe::StoredRoom).unwrap_err().contains("after the trouble"));
    }

    #[test]
    fn harm_needs_an_alarm_near_it() {
        let shown = |alarm_second| {
            let mut history = history();
            observe(&mut history, 15, &late(Probe::StoredRoom)).unwrap();
            observe(&mut history, alarm_second, &Observation::Alarm("dunlin_ready")).unwrap();
            history.all_harm_is_shown()
        };
        assert_eq!(shown(25), Ok(()));
        assert!(shown(26).unwrap_err().contains("no metric and no readiness"));
    }
}
