//! The promises about numbered inputs.
//!
//! In every run a state has the effects of exactly the confirmed inputs, each once and in order, and inputs
//! are confirmed again after the faults. In a deployment, in addition, no confirmed input is lost.

use super::ensure;
use crate::observation::OnTrack;
use crate::plan::{Plan, Scenario};
use crate::player::Phase;

pub(super) struct TrackHistory {
    is_deployment: bool,
    applied: u64,
    /// Whether the run has a runner that has not advanced since the faults.
    is_stuck: bool,
}

impl TrackHistory {
    pub(super) fn new(plan: &Plan) -> Self {
        Self { is_deployment: plan.scenario == Scenario::Deployment, applied: 0, is_stuck: plan.has_kiosk }
    }

    pub(super) fn handle(&mut self, phase: Phase, seen: OnTrack) -> Result<(), String> {
        let OnTrack { applied, count, last } = seen;
        ensure!((count, last) == (applied, applied), "a state has other inputs than it confirms: {seen:?}");
        let before = std::mem::replace(&mut self.applied, applied);
        ensure!(applied >= before || !self.is_deployment, "the track has lost the input {before}: {seen:?}");
        self.is_stuck &= phase != Phase::Recovery || applied <= before;
        Ok(())
    }

    pub(super) fn has_advanced(&self) -> Result<(), String> {
        ensure!(!self.is_stuck, "the track confirms no input after the faults");
        Ok(())
    }
}
