//! The promises of matchmaking.
//!
//! In every run a match starts at most once, with at most two players who have both entered it, and after the
//! faults each contender plays again. In a deployment, in addition, no call fails, no waiting time is lost,
//! and only a player who stays away misses a match.
//!
//! An exclusive queue starts no match for a user whose previous one still runs. That holds through stops and
//! crashes. With other faults a match can run on a node that the cluster has given up. In a deployment, a
//! declined match frees the other player within two ticks; a fault can lose the decline.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_matchmaking::{Stage, Status};

use super::{MatchTotals, ensure};
use crate::contender::CONTENDERS;
use crate::observation::InQueue;
use crate::plan::{Fault, Plan, Scenario};
use crate::player::Phase;

/// Ticks after a decline that may still hold a player: the queue gives up a match that it has missed twice.
const HELD_TICKS_MAX: u32 = 2;

pub(super) struct QueueHistory {
    is_deployment: bool,
    /// Whether each match that runs is known to the cluster.
    reaches_all_matches: bool,
    /// The match that each contender has started last, until it ends.
    running: BTreeMap<usize, String>,
    /// The match that each contender has declined, until the queue has noticed that.
    declining: BTreeMap<usize, String>,
    /// The matches that were declined, each with whether the queue has noticed that.
    declined: BTreeMap<String, bool>,
    /// The ticks in which a contender was held for a match after that.
    held: BTreeMap<(usize, String), u32>,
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
        let is_deployment = plan.scenario == Scenario::Deployment;
        let only_ends_nodes =
            plan.faults.iter().all(|(_, fault)| matches!(fault, Fault::Stop(..) | Fault::Kill(..)));
        Self {
            is_deployment,
            reaches_all_matches: is_deployment || only_ends_nodes,
            running: BTreeMap::new(),
            declining: BTreeMap::new(),
            declined: BTreeMap::new(),
            held: BTreeMap::new(),
            statuses: BTreeMap::new(),
            came: BTreeMap::new(),
            started: BTreeSet::new(),
            unplayed: CONTENDERS.filter(|_| plan.has_queue).collect(),
        }
    }

    pub(super) fn handle(
        &mut self,
        phase: Phase,
        user: usize,
        seen: &InQueue,
        totals: &mut MatchTotals,
    ) -> Result<(), String> {
        match seen {
            InQueue::Entering => {
                self.statuses.remove(&user);
                let is_playing = self.reaches_all_matches && self.running.contains_key(&user);
                totals.second_searches += u64::from(is_playing);
            }
            // The other player's decline has cancelled the match.
            InQueue::Came { key, starts: Err(_) } if self.declined.contains_key(key) => {}
            InQueue::Seated(Err(error)) | InQueue::Came { starts: Err(error), .. } => {
                ensure!(!self.is_deployment, "a call fails in a deployment: {error}");
            }
            InQueue::Seated(Ok(())) | InQueue::Came { starts: Ok(false), .. } => {}
            InQueue::Came { key, starts: Ok(true) } => {
                ensure!(self.started.insert(key.clone()), "the match {key} has started twice");
            }
            InQueue::Coming(key) => {
                self.declining.remove(&user);
                let came = self.came.entry(key.clone()).or_default();
                came.insert(user);
                ensure!(came.len() <= 2, "the match {key} was given to {came:?}");
            }
            InQueue::Status(status) => self.handle_status(phase, user, status)?,
            InQueue::Declining(key) => {
                self.declining.insert(user, key.clone());
                self.declined.entry(key.clone()).or_default();
            }
            InQueue::Released => {
                let declined = self.declining.remove(&user);
                if self.is_deployment
                    && let Some(key) = declined
                {
                    totals.declines += 1;
                    self.declined.insert(key, true);
                }
            }
            InQueue::Held(key) if self.declined.get(key) == Some(&true) => {
                let ticks = self.held.entry((user, key.clone())).or_default();
                *ticks += 1;
                ensure!(*ticks <= HELD_TICKS_MAX, "is still held for the declined match {key}");
            }
            InQueue::Held(_) => {}
            InQueue::Running(key) => {
                self.running.insert(user, key.clone());
            }
            // A match that is lost reports no end, so only its end proves that it ran until now.
            InQueue::Over(key) => {
                let latest = self.running.remove(&user);
                let is_only = latest.as_ref() == Some(key) || !self.reaches_all_matches;
                ensure!(is_only, "is in two running matches: {key} and {latest:?}");
            }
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
