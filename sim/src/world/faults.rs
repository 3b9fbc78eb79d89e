//! The faults of a run: their times, their effects, and their ends.

use std::collections::BTreeSet;

use dunlin_rafthttp::raftpb::ConfChangeType;

use super::World;
use crate::environment::{Environment, Event, Fault};
use crate::member::{Member, MemberEvent};
use crate::plan::{Spells, TICK, Time};

/// Time from the last fault to the command that must be completed.
const PROBE_AFTER: Time = 15 * TICK;

/// Time between two requests to add a member to the group.
const JOIN_PAUSE: Time = 5 * TICK;

/// Free bytes on a full disk at most: less than a segment, so that writes fail at any position.
const LEFT_LEN_MAX: u64 = 2_000;

impl World {
    /// Crashes a member that is marked for it, and schedules its restart.
    pub(super) fn bury(&mut self, id: u64) {
        let Some(member) = self.members.iter_mut().find(|member| member.place == id) else { return };
        if !member.is_doomed {
            return;
        }
        member.crash(&mut self.environment);
        let delay = self.environment.rng.u64(1..=self.environment.plan.crashes.len_max);
        self.environment.schedule(delay, Event::Fault(Fault::Restart(id)));
    }

    pub(super) fn handle_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Restart(id) => {
                let member = self.members.iter_mut().find(|member| member.place == id && member.is_down());
                if let Some(member) = member {
                    member.start(&mut self.environment);
                }
            }
            Fault::Join(id) => self.join(id),
            _ if self.environment.is_calm => {}
            Fault::Cut => {
                self.environment.cut();
                schedule_next(self.environment.plan.partitions, fault, &mut self.environment);
            }
            Fault::CutOff(id) => self.environment.separate(&BTreeSet::from([id]), false),
            Fault::Heal if self.environment.now < self.environment.cut_until => {}
            Fault::Heal => self.environment.heal(),
            Fault::OperatorError => {
                self.make_operator_error();
                schedule_next(self.environment.plan.operator_errors, fault, &mut self.environment);
            }
            Fault::Correct(place) => {
                if self.correction.as_ref().is_some_and(|correction| correction.place == place) {
                    self.correct();
                }
            }
            Fault::Free(place) => {
                if let Some(member) = self.members.iter_mut().find(|member| member.place == place) {
                    member.fill(None, &mut self.environment);
                }
            }
            Fault::Hang(hang) => self.begin_hang(hang),
            Fault::CheckHang(hang, elections) => self.check_hang(hang, elections),
            Fault::PauseClient => {
                self.pause_client();
                schedule_next(self.environment.plan.client_pauses, fault, &mut self.environment);
            }
            Fault::Pause | Fault::Crash | Fault::Fill | Fault::Transfer | Fault::Change => {
                let place = self.environment.rng.usize(0..self.members.len());
                self.strike(place, fault);
            }
        }
    }

    pub(super) fn end_later(&mut self, spells: Spells, end: Fault) {
        let lasts = self.environment.rng.u64(1..=spells.len_max);
        self.environment.schedule(lasts, Event::Fault(end));
    }

    /// A fault of one member.
    fn strike(&mut self, place: usize, fault: Fault) {
        let environment = &mut self.environment;
        let Some(member) = self.members.get_mut(place) else { return };
        let id = member.id;
        let place = member.place;

        let spells = match fault {
            Fault::Pause => {
                let lasts = environment.rng.u64(1..=environment.plan.pauses.len_max);
                member.paused_until = environment.now + lasts;
                environment.note(12, [id, lasts, 0], || format!("{id} stands still for {lasts}"));
                environment.plan.pauses
            }
            Fault::Crash => {
                member.is_doomed = member.runs();
                self.bury(place);
                self.environment.plan.crashes
            }
            Fault::Fill => {
                let left_len = environment.rng.u64(0..=LEFT_LEN_MAX);
                member.fill(Some(left_len), environment);
                self.end_later(self.environment.plan.fills, Fault::Free(place));
                self.environment.plan.fills
            }
            Fault::Transfer => {
                let to = environment.rng.u64(1..=environment.plan.members);
                environment.schedule(0, Event::Member(member.place, member.life, MemberEvent::Transfer(to)));
                environment.plan.transfers
            }
            _ => {
                self.change(id);
                self.environment.plan.changes
            }
        };

        schedule_next(spells, fault, &mut self.environment);
    }

    fn pause_client(&mut self) {
        let environment = &mut self.environment;
        let place = environment.rng.usize(0..self.clients.len());
        let lasts = environment.rng.u64(1..=environment.plan.client_pauses.len_max);
        if let Some(client) = self.clients.get_mut(place) {
            client.paused_until = environment.now + lasts;
        }
        environment.note(19, [0, lasts, 0], || format!("client {place} stands still for {lasts}"));
    }

    /// Requests a change of a member from the leaders, or in half of the cases from any member.
    fn change(&mut self, id: u64) {
        let environment = &mut self.environment;
        let steps = if environment.happens(environment.plan.joint_changes) {
            let other = environment.rng.u64(1..=environment.plan.members);
            vec![(ConfChangeType::AddLearnerNode, id), (ConfChangeType::AddNode, other)]
        } else if environment.rng.bool() {
            vec![(ConfChangeType::AddNode, id)]
        } else {
            vec![(ConfChangeType::AddLearnerNode, id)]
        };

        let any =
            if environment.rng.bool() { Some(environment.rng.usize(0..self.members.len())) } else { None };
        let members = self.members.iter().enumerate();
        let is_asked =
            |(place, member): &(usize, &Member)| any.map_or_else(|| member.leads(), |any| *place == any);
        for (_, member) in members.filter(is_asked) {
            let event = MemberEvent::Change(steps.clone());
            environment.schedule(0, Event::Member(member.place, member.life, event));
        }
    }

    /// Requests from every leader to add a member, until the group has it.
    fn join(&mut self, id: u64) {
        let environment = &mut self.environment;
        let leaders = || self.members.iter().filter(|member| member.leads());
        let is_member =
            |member: &Member| member.store().is_some_and(|store| store.roster().member(id).is_some());
        if leaders().any(is_member) {
            return;
        }
        for member in leaders() {
            let event = MemberEvent::Change(vec![(ConfChangeType::AddLearnerNode, id)]);
            environment.schedule(0, Event::Member(member.place, member.life, event));
        }
        environment.schedule(JOIN_PAUSE, Event::Fault(Fault::Join(id)));
    }

    /// Ends the faults: the network works, and every member runs.
    pub(super) fn calm_down(&mut self) {
        let environment = &mut self.environment;
        environment.plan.calm_down();
        environment.is_calm = true;
        environment.heal();
        self.correct();
        let environment = &mut self.environment;
        self.clients.iter_mut().for_each(|client| client.paused_until = 0);
        for member in &mut self.members {
            member.paused_until = 0;
            member.fill(None, environment);
            if member.is_down() {
                member.start(environment);
            }
        }
        environment.schedule(PROBE_AFTER, Event::Probe);
    }
}

/// Schedules the next fault of a kind.
pub(super) fn schedule_next(spells: Spells, fault: Fault, environment: &mut Environment) {
    if spells.pause > 0 {
        let delay = environment.rng.u64(1..=2 * spells.pause);
        environment.schedule(delay, Event::Fault(fault));
    }
}
