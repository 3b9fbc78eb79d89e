//! Errors of operators: a voter is started with an empty directory, with that of another voter, with a wrong configuration, or twice.
//!
//! There is one error at a time. It is corrected later, unless the voter could start with it.

use std::collections::BTreeMap;

use super::World;
use crate::directory::Directory;
use crate::environment::{Environment, Event, Fault};
use crate::member::{Config, Member};

/// First number of a machine with a copy, and first address that no voter had before.
const FIRST_OTHER: u64 = 100;

/// Correction of an error with the voter on a machine.
#[derive(Debug)]
pub(super) struct Correction {
    pub(super) place: u64,
    /// Number of starts of the voter before the error.
    life: u64,
    what: Undo,
}

#[derive(Debug)]
enum Undo {
    /// Restore its own directory.
    Directory(Box<Directory>),
    /// Restore the directories of both voters.
    Exchange(u64),
    /// Restore its configuration.
    Config(Config),
    /// Stop the copy.
    Copy,
}

impl Undo {
    const fn text(&self) -> &'static str {
        match self {
            Self::Directory(_) => "its directory is lost",
            Self::Exchange(_) => "it has the directory of another voter",
            Self::Config(_) => "its configuration is another one",
            Self::Copy => "a copy of its directory is started",
        }
    }
}

impl World {
    pub(super) fn make_operator_error(&mut self) {
        // A group with one voter cannot detect these errors.
        if self.correction.is_some() || self.environment.plan.first_members == 1 {
            return;
        }

        let place = self.environment.rng.usize(0..self.members.len());
        let kind = self.environment.rng.u8(0..6);
        let next = self.environment.rng.u64(FIRST_OTHER..2 * FIRST_OTHER);
        let members = self.members.len();
        let is_known = self.is_known(place);
        let has_log =
            |place| self.members.get(place).is_some_and(|member: &Member| member.directory.has_log());
        let have_logs = has_log(place) && has_log((place + 1) % members);

        let Some(member) = self.members.get_mut(place) else { return };
        let place = member.place;
        let life = member.life;
        let config = member.config.clone();
        let what = match kind {
            0 | 1 if !is_known => return,
            // Voters that were started with empty directories keep them.
            2 if !have_logs => return,
            0 | 1 => {
                member.crash(&mut self.environment);
                Undo::Directory(Box::new(std::mem::take(&mut member.directory)))
            }
            2 => {
                let other = 1 + place % u64::try_from(members).unwrap_or(1);
                self.exchange(place, other);
                Undo::Exchange(other)
            }
            3 => {
                let directory = member.directory.copy();
                let mut config = Config { address: next, has_moved: false, ..config };
                // In half of the cases its table of voters has the new address, too.
                if self.environment.rng.bool() {
                    config.voters.insert(config.id, next);
                }
                self.members.push(Member::new(next, config, directory));
                Undo::Copy
            }
            4 => {
                member.crash(&mut self.environment);
                member.config.voters.extend((next..).take(members + 1).map(|id| (id, id)));
                Undo::Config(config)
            }
            // A new address that the table contains is no error.
            _ => {
                member.crash(&mut self.environment);
                member.config = moved(config.clone(), next, self.environment.rng.bool());
                Undo::Config(config)
            }
        };

        self.environment.note(42, [place, u64::from(kind), 0], || {
            format!("an error of an operator with {place}: {}", what.text())
        });

        let started = if matches!(what, Undo::Copy) { next } else { place };
        let delay = self.environment.rng.u64(1..=20);
        self.environment.schedule(delay, Event::Fault(Fault::Restart(started)));
        if let Undo::Exchange(other) = what {
            self.environment.schedule(delay, Event::Fault(Fault::Restart(other)));
        }
        self.correction = Some(Correction { place: started, life, what });
        self.end_later(self.environment.plan.operator_errors, Fault::Correct(started));
    }

    /// Whether every other member can detect an earlier start of this one: its directory is recorded, or it has sent something. Before that, and when the others
    /// have restarted since, a lost directory cannot be distinguished from a new one.
    fn is_known(&self, place: usize) -> bool {
        let Some(lost) = self.members.get(place) else { return false };
        let mut others = self.members.iter().filter(|other| other.place != lost.place);
        others.all(|other| other.knows_start_of(lost.id))
    }

    /// Heartbeats of the connections from a member to all others.
    pub(super) fn send_heartbeats(&mut self, place: u64) {
        let sends = |member: &&Member| member.place == place && member.runs();
        let Some(id) = self.members.iter().find(sends).map(|member| member.id) else { return };
        for other in self.members.iter_mut().filter(|other| other.place != place) {
            if self.environment.connects(id, other.id) && other.paused_until <= self.environment.now {
                other.handle_heartbeat(id);
            }
        }
    }

    /// Stops two voters, and exchanges their directories.
    fn exchange(&mut self, one: u64, other: u64) {
        let mut directories = BTreeMap::new();
        for member in self.members.iter_mut().filter(|member| [one, other].contains(&member.place)) {
            member.crash(&mut self.environment);
            directories.insert(member.place, std::mem::take(&mut member.directory));
        }
        for member in &mut self.members {
            let from = if member.place == one { other } else { one };
            if [one, other].contains(&member.place)
                && let Some(directory) = directories.remove(&from)
            {
                member.directory = directory;
            }
        }
    }

    /// Corrects the last error, and starts the voters that did not start because of it.
    pub(super) fn correct(&mut self) {
        let Some(correction) = self.correction.take() else { return };
        self.undo(correction);
        for member in self.members.iter_mut().filter(|member| member.rejected.is_some()) {
            member.start(&mut self.environment);
        }
    }

    fn undo(&mut self, Correction { place, life, what }: Correction) {
        let runs = self.members.iter().any(|member| member.place == place && member.runs());
        // The group may have recorded its new address, even if the voter has crashed since.
        let has_moved = |member: &Member| member.config.has_moved && member.is_down() && member.life > life;
        let has_moved = self.members.iter().any(|member| member.place == place && has_moved(member));
        self.environment
            .note(43, [place, u64::from(runs), 0], || format!("the error with {place} is corrected"));

        let mut started = vec![place];
        match what {
            Undo::Exchange(other) => {
                self.exchange(place, other);
                started.push(other);
            }
            Undo::Copy => {
                self.members.retain(|member| member.place != place);
                return;
            }
            // It counts as a new voter.
            Undo::Directory(_) if runs => return,
            // It has a new address, or its log was too short to detect the error. It would detect it at a later start.
            Undo::Config(config) if runs => {
                self.with(place, |member, _| {
                    if !member.config.has_moved {
                        member.config = config;
                    }
                });
                return;
            }
            Undo::Config(_) if has_moved => return,
            Undo::Directory(directory) => {
                self.with(place, |member, environment| {
                    member.crash(environment);
                    member.directory = *directory;
                });
            }
            Undo::Config(config) => self.with(place, |member, _| member.config = config),
        }

        for place in started {
            self.with(place, |member, environment| {
                member.crash(environment);
                member.start(environment);
            });
        }
    }

    fn with(&mut self, place: u64, what: impl FnOnce(&mut Member, &mut Environment)) {
        if let Some(member) = self.members.iter_mut().find(|member| member.place == place) {
            what(member, &mut self.environment);
        }
    }

    /// Handles the request of a voter with an empty directory.
    pub(super) fn ask_voters(&mut self, place: u64, life: u64) {
        let asks = |member: &&Member| member.place == place && member.life == life;
        let Some(asking) = self.members.iter().find(asks) else { return };
        let id = asking.id;
        let asked = asking.asked();

        let has_lost = |correction: &Correction| {
            correction.place == place && matches!(correction.what, Undo::Directory(_))
        };
        let forgets = |other: &Member| other.place != place && other.runs() && !other.knows_start_of(id);
        if self.correction.as_ref().is_some_and(has_lost) && self.members.iter().any(forgets) {
            // Another member has restarted before the directory was recorded there.
            self.correct();
            return;
        }

        let environment = &mut self.environment;
        let mut responses = Vec::new();
        for other in self.members.iter().filter(|other| other.place != place && asked.contains(&other.id)) {
            let responds_now = environment.connects(id, other.id) && other.paused_until <= environment.now;
            if responds_now && !environment.happens(environment.plan.drop) {
                responses.extend(other.status().map(|status| (other.id, status)));
            }
        }
        self.with(place, |member, environment| member.handle_responses(responses, environment));
    }
}

fn moved(mut config: Config, address: u64, has_moved: bool) -> Config {
    config.voters.insert(config.id, address);
    Config { address, has_moved, ..config }
}
