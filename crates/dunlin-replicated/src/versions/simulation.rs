//! Three members follow one log at their own pace. A seed decides when they go down, return, are upgraded or
//! rolled back, and which commands they propose. No member may ever meet a command that it can't read.

use bytes::Bytes;
use dunlin_rafthost::entry::ReadEntry;
use dunlin_rafthost::machine::Machine as _;
use dunlin_rafthttp::raftpb;
use fastrand::Rng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::*;
use crate::replicated::{Announcement, Envelope, Note, Notice, Replicated};
use crate::state_machine::{Entry, StateMachine};

const OLD: u64 = 10;
const NEW: u64 = 20;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
enum Before {
    #[default]
    Reset,
    Add {
        amount: u8,
    },
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
enum After {
    #[default]
    Reset,
    Add {
        amount: i64,
        fee: Option<u8>,
    },
    Undo,
}

/// The last command.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Last<C>(C);

impl<C: Clone + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static> StateMachine
    for Last<C>
{
    type Command = C;
    type Output = ();

    fn apply(&mut self, command: C, _: Entry) {
        self.0 = command;
    }
}

/// A command that waits for its verdict.
struct Pending {
    command: Proposed,
    needs_upgrade: bool,
}

/// A running member of either build.
trait Process {
    /// Applies some more entries, and returns its replies to the probes among them.
    fn advance(&mut self, log: &[Bytes], count: usize, readers: &mut Readers) -> Vec<Reply>;
}

impl<S: StateMachine> Process for (u64, Replicated<S>) {
    fn advance(&mut self, log: &[Bytes], count: usize, readers: &mut Readers) -> Vec<Reply> {
        let (build, machine) = self;
        let applied = machine.applied();
        for (index, data) in (1..).zip(log).skip_while(|(index, _)| *index <= applied).take(count) {
            let entry = raftpb::Entry { index, data: data.clone(), ..raftpb::Entry::default() };
            let mut read = [ReadEntry::read(&entry).expect("every member can read every entry")];
            machine.prepare(&mut read).unwrap();
            let [read] = read;
            read.apply(machine).unwrap();
        }

        let mut replies = Vec::new();
        for notice in machine.take_notices() {
            match notice {
                Notice::Versions(versions) => readers.handle_versions(versions),
                Notice::Reply(reply) => readers.handle_reply(reply),
                Notice::Probe(probe) => {
                    let mut reply = Reply { build: *build, ..Reply::default() };
                    match probe.rejection::<S::Command>() {
                        None => reply.readable.push(probe.key),
                        Some(reason) => drop(reply.refusals.insert(probe.key, reason)),
                    }
                    replies.push(reply);
                }
                _ => {}
            }
        }
        replies
    }
}

struct Member {
    build: u64,
    is_up: bool,
    process: Box<dyn Process>,
    readers: Readers,
    pending: Option<Pending>,
}

impl Member {
    fn new(build: u64) -> Self {
        let process: Box<dyn Process> = match build {
            OLD => Box::new((build, Replicated::<Last<Before>>::default())),
            _ => Box::new((build, Replicated::<Last<After>>::default())),
        };
        Self { build, is_up: true, process, readers: Readers::default(), pending: None }
    }
}

#[derive(Default)]
struct Counts {
    accepted: usize,
    /// Accepted commands that the old build can't read.
    new: usize,
    rejected: usize,
    rollbacks: usize,
}

struct World<'a> {
    rng: Rng,
    now: Instant,
    log: Vec<Bytes>,
    members: [Member; 3],
    can_roll_back: bool,
    counts: &'a mut Counts,
}

impl World<'_> {
    fn note(&mut self, note: Note) {
        self.log.push(Envelope::of_note(note).seal((0, 0), 0));
    }

    /// A member proposes only once it has caught up.
    fn start(&mut self, place: usize, build: u64) {
        self.members[place] = Member::new(build);
        self.note(Note::Announcement(Announcement { member: place as u64 + 1, build }));
        self.advance(place, usize::MAX);
    }

    fn advance(&mut self, place: usize, count: usize) {
        let member = &mut self.members[place];
        for reply in member.process.advance(&self.log, count, &mut member.readers) {
            self.note(Note::Reply(reply));
        }
    }

    /// A rollback is safe once the others have learned of it. Upgrades need no such pause.
    fn restart_old(&mut self, place: usize) {
        self.start(place, OLD);
        (0..3).for_each(|other| self.advance(other, usize::MAX));
    }

    fn draw(&mut self, build: u64) -> Pending {
        if build == OLD {
            let command =
                if self.rng.bool() { Before::Reset } else { Before::Add { amount: self.rng.u8(..) } };
            return Pending { command: Proposed::new(&command, || true).unwrap(), needs_upgrade: false };
        }

        let (command, needs_upgrade) = match self.rng.u8(..9) {
            0 => (After::Undo, true),
            1 => (After::Add { amount: 1, fee: Some(0) }, true),
            2 => (After::Add { amount: self.rng.i64(256..70_000), fee: None }, true),
            3 => (After::Add { amount: -1, fee: None }, true),
            4 => (After::Reset, false),
            _ => (After::Add { amount: self.rng.i64(0..256), fee: None }, false),
        };
        Pending { command: Proposed::new(&command, || true).unwrap(), needs_upgrade }
    }

    /// Takes a member's command one step further, as `group/admission.rs` does.
    fn propose(&mut self, place: usize) {
        let build = self.members[place].build;
        let pending = self.members[place].pending.take().unwrap_or_else(|| self.draw(build));
        let contact = |id: u64| match self.members[usize::try_from(id).unwrap() - 1].is_up {
            _ if id == place as u64 + 1 => Contact::Needless,
            true => Contact::Connected,
            false => Contact::Disconnected,
        };

        match self.members[place].readers.judge(build, &pending.command, contact, || vec![1, 2, 3]) {
            Verdict::Readable => {
                let features = self.members[place].readers.versions.news_in(build, &pending.command.shape);
                self.log.push(Envelope { features, ..pending.command.envelope() }.seal((0, 0), 0));
                self.counts.accepted += 1;
                self.counts.new += usize::from(pending.needs_upgrade);
                self.can_roll_back &= !pending.needs_upgrade;
            }
            Verdict::Rejected { .. } => {
                assert!(pending.needs_upgrade, "a command that all can read was rejected");
                self.counts.rejected += 1;
            }
            Verdict::Awaited(_) => {
                self.note(pending.command.probe(build));
                self.advance(place, usize::MAX);
                self.now += PROBE_TIME / 2;
                self.members[place].readers.handle_probed(build, pending.command.key(), self.now);
                self.members[place].pending = Some(pending);
            }
        }
    }

    fn step(&mut self) {
        let place = self.rng.usize(..3);
        let Member { build, is_up, .. } = self.members[place];

        match self.rng.u8(..60) {
            0 => self.start(place, NEW),
            1 | 2 => self.members[place].is_up = false,
            3..9 if !is_up => self.start(place, build),
            // Once all members have had the new build, its numbers count as usual in any size.
            9 if self.can_roll_back
                && build == NEW
                && self.members.iter().any(|other| other.build == OLD) =>
            {
                self.counts.rollbacks += 1;
                self.restart_old(place);
            }
            _ if !is_up => {}
            10..35 => self.propose(place),
            _ => {
                let count = self.rng.usize(1..10);
                self.advance(place, count);
            }
        }
    }
}

#[test]
fn no_rollout_stops_a_member() {
    let mut counts = Counts::default();
    for seed in 0..100 {
        println!("seed {seed}");
        let members = [OLD; 3].map(Member::new);
        let mut world = World {
            rng: Rng::with_seed(seed),
            now: Instant::now(),
            log: Vec::new(),
            members,
            can_roll_back: true,
            counts: &mut counts,
        };
        (0..3).for_each(|place| world.restart_old(place));

        (0..500).for_each(|_| world.step());
        (0..3).for_each(|place| world.advance(place, usize::MAX));
    }

    let Counts { accepted, new, rejected, rollbacks } = counts;
    assert!(
        accepted > 1_000 && new.min(rejected).min(rollbacks) > 50,
        "{accepted} {new} {rejected} {rollbacks}"
    );
}
