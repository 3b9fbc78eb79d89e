//! The promises of matchmaking.
//!
//! In every run a match starts at most once, with at most two players who have both entered it, and after the
//! faults each contender plays again. In a deployment, in addition, no call fails, no waiting time is lost,
//! and only a player who stays away misses a match.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_matchmaking::{Stage, Status};

use super::ensure;
use crate::contender::CONTENDERS;
use crate::observation::InQueue;
use crate::plan::{Plan, Scenario};
use crate::player::Phase;

pub(super) struct QueueHistory {
    is_deployment: bool,
    /// The last status of each contender in the current stay.
    statuses: BTreeMap<usize, Status>,
    /// The contenders who have tried to enter each match.
    came: BTreeMap<String, BTreeSet<usize>>,
    started: BTreeSet<String>,
    /// The contenders who have not played since the faults.
    unplayed: BTreeSet<usize>,
}

impl QueueHistory {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            is_deployment: plan.scenario == Scenario::Deployment,
            statuses: BTreeMap::new(),
            came: BTreeMap::new(),
            started: BTreeSet::new(),
            unplayed: CONTENDERS.filter(|_| plan.has_queue).collect(),
        }
    }

    pub(super) fn handle(&mut self, phase: Phase, user: usize, seen: &InQueue) -> Result<(), String> {
        match seen {
            InQueue::Entering => drop(self.statuses.remove(&user)),
            InQueue::Seated(Err(error)) | InQueue::Came { starts: Err(error), .. } => {
                ensure!(!self.is_deployment, "a call fails in a deployment: {error}");
            }
            InQueue::Seated(Ok(())) | InQueue::Came { starts: Ok(false), .. } => {}
            InQueue::Came { key, starts: Ok(true) } => {
                ensure!(self.started.insert(key.clone()), "the match {key} has started twice");
            }
            InQueue::Coming(key) => {
                let came = self.came.entry(key.clone()).or_default();
                came.insert(user);
                ensure!(came.len() <= 2, "the match {key} was given to {came:?}");
            }
            InQueue::Status(status) => self.handle_status(phase, user, status)?,
        }
        Ok(())
    }

    fn handle_status(&mut self, phase: Phase, user: usize, status: &Status) -> Result<(), String> {
        let before = self.statuses.insert(user, status.clone()).unwrap_or_default();
        let came = |status: &Status| status.room.as_ref().and_then(|key| self.came.get(key));
        if status.stage == Stage::Started {
            ensure!(came(status).is_some_and(|came| came.len() == 2), "{status:?} lacks a player");
            if phase == Phase::Recovery {
                self.unplayed.remove(&user);
            }
        }
        if self.is_deployment {
            ensure!(
                before.waited_secs <= status.waited_secs,
                "has lost its waiting time: {before:?}, {status:?}"
            );
            let has_come = came(&before).is_some_and(|came| came.contains(&user));
            ensure!(status.stage != Stage::Missed || !has_come, "has missed {before:?} although it came");
        }
        Ok(())
    }

    pub(super) fn all_have_played(&self) -> Result<(), String> {
        ensure!(self.unplayed.is_empty(), "the contenders {:?} get no match after the faults", self.unplayed);
        Ok(())
    }
}
