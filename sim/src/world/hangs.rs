//! Disks that hang. If that is a run's only fault, writes must resume within seconds, and leadership must
//! move only when it helps.

use fastrand::Rng;

use super::World;
use crate::environment::{Environment, Event, Fault};
use crate::member::Member;
use crate::plan::{TICK, Time, UNIT_MS};

/// When the disks stop. Without other faults, the group has a leader by then.
const BEGIN: Time = 80 * TICK;

/// The longest time without a write while a quorum's disks work.
const RESUMES_WITHIN: Time = 40 * TICK;

/// A hang up to this long must not cause an election.
const TOLERATED: Time = 15 * TICK;

/// The members that a hang affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disks {
    /// The leader's.
    Leader,
    /// One follower's.
    Follower,
    /// Every member's.
    All,
}

/// A period in which some disks finish no write.
#[derive(Debug, Clone, Copy)]
pub struct Hang {
    disks: Disks,
    len: Time,
    is_only_fault: bool,
}

impl Hang {
    /// A hang of `ms` milliseconds in a run without other faults.
    #[must_use]
    pub const fn new(disks: Disks, ms: u64) -> Self {
        Self { disks, len: ms / UNIT_MS, is_only_fault: true }
    }

    /// A quarter of the seeds have a hang, most of them on top of their other faults.
    pub(super) fn of_seed(seed: u64) -> Option<Self> {
        let mut rng = Rng::with_seed(!seed);
        let disks = rng.choice([Disks::Leader, Disks::Follower, Disks::All])?;
        let hang = Self { is_only_fault: seed % 32 == 31, ..Self::new(disks, rng.u64(500..=30_000)) };
        if seed % 32 >= 24 { Some(hang) } else { None }
    }

    /// Adds the hang to a run that hasn't started yet.
    pub(super) fn schedule(self, environment: &mut Environment) {
        if self.is_only_fault {
            environment.plan.remove_faults();
            environment.plan.length = BEGIN + self.len + RESUMES_WITHIN + 5 * TICK;
        }
        // Far fewer than in the registry, so that a few clients reach the limit within seconds.
        environment.waiting_writes_max = 32;
        environment.schedule_at(BEGIN, Event::Fault(Fault::Hang(self)));
    }
}

impl World {
    pub(super) fn begin_hang(&mut self, hang: Hang) {
        let environment = &mut self.environment;
        let until = environment.plan.length.min(BEGIN + hang.len);
        let members = self.members.iter_mut();
        let hung: Vec<&mut Member> = match hang.disks {
            Disks::Leader => members.filter(|member| member.leads()).collect(),
            Disks::Follower => members.filter(|member| !member.leads()).take(1).collect(),
            Disks::All => members.collect(),
        };
        for member in hung {
            member.hung_until = until;
            let id = member.id;
            environment.note(60, [id, until, 0], || format!("the disk of {id} hangs until {until}"));
        }
        if hang.is_only_fault {
            let elections = environment.checker.election_count();
            self.check_hang(hang, elections);
        }
    }

    /// Runs in every tick from the start of the hang until the faults end.
    pub(super) fn check_hang(&mut self, hang: Hang, elections_before: usize) {
        let environment = &mut self.environment;
        let writable_from = if hang.disks == Disks::All { BEGIN + hang.len } else { BEGIN };
        let since = environment.checker.last_done_at().max(writable_from);
        if environment.now > since + RESUMES_WITHIN {
            environment.fail("writes resume", format!("no command was applied since {since}: {hang:?}"));
        }

        if environment.now + TICK < environment.plan.length {
            environment.schedule(TICK, Event::Fault(Fault::CheckHang(hang, elections_before)));
            return;
        }

        let expected = match hang.disks {
            Disks::Leader if hang.len >= RESUMES_WITHIN => 1..=1,
            Disks::Leader if hang.len > TOLERATED => 0..=1,
            Disks::Leader | Disks::Follower | Disks::All => 0..=0,
        };
        let elections = environment.checker.election_count() - elections_before;
        if !expected.contains(&elections) {
            environment.fail("only a hung leader is replaced", format!("{elections} elections: {hang:?}"));
        }
    }
}
