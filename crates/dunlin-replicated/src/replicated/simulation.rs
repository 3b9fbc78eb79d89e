//! Three members follow one log at their own pace, with a state in memory or on disk. A seed decides when
//! they take snapshots, lose power, load each other's snapshots, vote in checks, diverge, and are restored.
//!
//! The Raft host's own simulation shows that they get the same log.

#[path = "../../tests/it/file_store.rs"]
mod file_store;

use std::path::PathBuf;
use std::time::SystemTime;

use dunlin_rafthost::entry::Effect;
use dunlin_rafthost::roster::Member as Listed;
use dunlin_rafthttp::{GroupId, raftpb};
use fastrand::Rng;
use serde::{Deserialize, Serialize};

use self::file_store::{Append, FileStore, Rows, append, cut_power};
use super::*;
use crate::audit::{Audit, Finding};
use crate::backend::Frozen as _;
use crate::store::{OnDisk, Store, StoreResult};

const VOTERS: [u64; 3] = [1, 2, 3];

trait Subject: Replicable<Command = Append, Output = usize> + Sized {
    fn rows(state: &Self::State) -> &Rows;
}

/// It is large and slow to clone, so it gets a twin.
#[derive(Serialize, Deserialize)]
struct Heavy(Rows, String);

impl Default for Heavy {
    fn default() -> Self {
        Self(Rows::new(), "x".repeat(300_000))
    }
}

impl Clone for Heavy {
    fn clone(&self) -> Self {
        std::thread::sleep(Duration::from_millis(3));
        Self(self.0.clone(), self.1.clone())
    }
}

impl StateMachine for Heavy {
    type Command = Append;
    type Output = usize;

    fn apply(&mut self, command: Append, entry: Entry) -> usize {
        append(&mut self.0, command, entry)
    }
}

impl Subject for Heavy {
    fn rows(state: &Self) -> &Rows {
        &state.0
    }
}

impl Subject for OnDisk<FileStore> {
    fn rows(state: &FileStore) -> &Rows {
        &state.rows
    }
}

struct Member<S: Subject> {
    id: u64,
    dir: PathBuf,
    machine: Replicated<S>,
    snapshot: Vec<u8>,
    /// A snapshot and a check that other threads are working on.
    image: Option<Snapshot<FrozenOf<S>>>,
    check: Option<Check<S>>,
    audit: Audit,
    finding: Option<Finding>,
}

struct World<S: Subject> {
    rng: Rng,
    /// The index before the log's first entry.
    base: u64,
    log: Vec<Bytes>,
    members: Vec<Member<S>>,
    model: Rows,
    /// The last sequence number of each of four clients, and the output of each command by its entry.
    sequences: [u64; 4],
    outputs: std::collections::BTreeMap<u64, usize>,
}

fn bytes_of(image: &impl dunlin_rafthost::machine::Image) -> Vec<u8> {
    let mut bytes = Vec::new();
    image.write(&mut bytes).unwrap();
    image.verify(&mut &bytes[..]).unwrap();
    bytes
}

impl<S: Subject> Member<S> {
    /// Loads a snapshot, and replaces it by the member's own.
    fn load(dir: &Path, snapshot: &mut Vec<u8>) -> Replicated<S> {
        let mut machine = Replicated::open(dir, Some(&mut &snapshot[..])).unwrap();
        *snapshot = bytes_of(&machine.image().unwrap());
        machine.remove_unused();
        machine
    }

    fn new(id: u64, dir: PathBuf, mut snapshot: Vec<u8>) -> Self {
        let machine = Self::load(&dir, &mut snapshot);
        Self { id, dir, machine, snapshot, image: None, check: None, audit: Audit::new(id), finding: None }
    }

    fn rows(&self) -> &Rows {
        S::rows(self.machine.view().unwrap())
    }

    /// Its snapshot as a leader sends it.
    fn to_send(&self) -> Vec<u8> {
        let Ok(export) = self.machine.export() else { return self.snapshot.clone() };
        let mut bytes = Vec::new();
        export(&mut &self.snapshot[..], &mut bytes).unwrap();
        bytes
    }
}

impl<S: Subject> World<S> {
    /// Founds a group from a machine, as a restore does.
    fn found(machine: Replicated<S>, root: &Path, rng: Rng, model: Rows) -> Self {
        let listed = VOTERS.map(|id| Listed { id, ..Listed::default() });
        let roster = Roster::of_new_group(GroupId::new(7).unwrap(), &listed);
        let mut machine = machine.into_new_group(NewGroup { roster, now: SystemTime::now() }).unwrap();

        let first = bytes_of(&machine.full_image().unwrap());
        let members = VOTERS.map(|id| Member::new(id, root.join(id.to_string()), first.clone())).into();
        let log = VOTERS.map(|member| Note::Announcement(Announcement { member, build: 1 }));
        let log = log.map(|note| Envelope::of_note(note).seal((0, 0), 0)).into();
        Self { rng, base: machine.applied(), log, members, model, sequences: [0; 4], outputs: [].into() }
    }

    fn last_index(&self) -> u64 {
        self.base + self.log.len() as u64
    }

    fn note(&mut self, note: Note) {
        self.log.push(Envelope::of_note(note).seal((0, 0), 0));
    }

    /// Appends a command, and sometimes its retry.
    fn propose(&mut self) {
        let client = self.rng.usize(..4);
        let command = (self.rng.u8(..5), vec![self.rng.u8(..); self.rng.usize(1..4)]);
        self.sequences[client] += 1;
        let data = Proposed::new(&command, || true)
            .unwrap()
            .envelope()
            .seal((client as u64 + 1, self.sequences[client]), 1);

        let output = append(&mut self.model, command, Entry::new(0, UNIX_EPOCH));
        for _ in 0..self.rng.u8(1..3) {
            self.log.push(data.clone());
            self.outputs.insert(self.last_index(), output);
        }
    }

    /// Applies a batch. A member that diverges skips the program's part of each command.
    fn apply(&mut self, place: usize, count: usize, diverges: bool) {
        let member = &mut self.members[place];
        let entries =
            (self.base + 1..).zip(&self.log).skip_while(|(index, _)| *index <= member.machine.applied());
        let read = |(index, data): (u64, &Bytes)| {
            let mut envelope: Envelope = prost::Message::decode(data.clone()).unwrap();
            envelope.command.take_if(|_| diverges);
            let data = prost::Message::encode_to_vec(&envelope).into();
            ReadEntry::read(&raftpb::Entry { index, data, ..raftpb::Entry::default() }).unwrap()
        };

        let mut upcoming = entries.take(count).map(read).collect::<Vec<_>>().into_iter();
        while !upcoming.as_slice().is_empty() {
            member.machine.prepare(upcoming.as_mut_slice()).unwrap();
            let effect = upcoming.next().unwrap().apply(&mut member.machine).unwrap();
            if let Effect::Command(Outcome::Output(output)) = effect
                && let Some(expected) = self.outputs.get(&member.machine.applied())
            {
                assert_eq!(output, *expected);
            }
        }

        for notice in member.machine.take_notices() {
            match notice {
                Notice::Check(Some(check)) => member.check = Some(check),
                Notice::Vote(vote, voters) => {
                    member.finding = member.audit.handle_logged(vote, &voters).or(member.finding.take());
                }
                _ => {}
            }
        }
    }

    fn vote(&mut self, place: usize) {
        let member = &mut self.members[place];
        let Some(check) = member.check.take() else { return };
        let vote = Vote::new(check.index, member.id, 1, &check.state.as_ref().unwrap().digest().unwrap());
        member.finding = member.audit.handle_vote(vote, &VOTERS).or(member.finding.take());
        self.note(Note::Vote(vote));
    }

    fn step(&mut self) {
        let place = self.rng.usize(..3);
        let count = self.rng.usize(1..12);
        let member = &mut self.members[place];

        match self.rng.u8(..20) {
            0 => self.note(Note::Check(())),
            1 | 2 => self.vote(place),
            3 => match member.image.take() {
                Some(image) => member.snapshot = bytes_of(&image),
                None => member.image = member.machine.image(),
            },
            4 => {
                let Member { id, dir, snapshot, .. } = self.members.remove(place);
                if S::Backend::IS_ON_DISK && self.rng.bool() {
                    cut_power(&dir);
                }
                self.members.insert(place, Member::new(id, dir, snapshot));
            }
            5 => {
                let mut snapshot = self.members[(place + 1) % 3].to_send();
                let member = &mut self.members[place];
                if Replicated::<S>::check_image(&mut &snapshot[..]).unwrap() > member.machine.applied() {
                    member.machine = Member::load(&member.dir, &mut snapshot);
                    member.snapshot = snapshot;
                    member.image = None;
                }
            }
            6..12 => self.apply(place, count, false),
            _ => self.propose(),
        }
    }

    /// Lets all members catch up and finish their work.
    fn drain(&mut self) {
        for _ in 0..2 {
            for place in 0..3 {
                self.apply(place, usize::MAX, false);
                self.members[place].image = None;
                self.vote(place);
            }
        }
    }

    /// Runs a check in which all take part, and returns their findings.
    fn findings(&mut self) -> Vec<Option<Finding>> {
        self.drain();
        self.note(Note::Check(()));
        self.drain();
        self.members.iter().map(|member| member.finding.clone()).collect()
    }

    fn run(&mut self) {
        for _ in 0..150 {
            self.step();
            assert!(self.members.iter().all(|member| matches!(member.finding, None | Some(Finding::Agreed))));
        }
        assert_eq!(self.findings(), vec![Some(Finding::Agreed); 3]);
        assert!(self.members.iter().all(|member| *member.rows() == self.model));
    }
}

fn simulate<S: Subject>(seed: u64) {
    let root = tempfile::tempdir().unwrap();
    let empty = Replicated::<S>::open(&root.path().join("empty"), None::<&mut &[u8]>).unwrap();
    let mut old = World::found(empty, &root.path().join("old"), Rng::with_seed(seed), Rows::new());
    old.run();

    let backup = bytes_of(&old.members[0].machine.full_image().unwrap());
    let model = old.model.clone();
    old.run();

    let restored = Replicated::<S>::open(&root.path().join("restoring"), Some(&mut &backup[..])).unwrap();
    let mut new = World::found(restored, &root.path().join("new"), old.rng.fork(), model);
    assert!(new.base > old.last_index());
    new.run();

    let odd = new.rng.usize(..3);
    new.propose();
    new.apply(odd, usize::MAX, true);
    for (place, finding) in new.findings().into_iter().enumerate() {
        assert!(matches!(
            (place == odd, &finding),
            (true, Some(Finding::Odd(_))) | (false, Some(Finding::Agreed))
        ));
    }
}

fn simulate_all<S: Subject>(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        assert!(std::panic::catch_unwind(|| simulate::<S>(seed)).is_ok(), "seed {seed}");
    }
}

#[test]
fn a_state_in_memory_survives_a_few_seeds() {
    simulate_all::<Heavy>(0..3);
}

#[test]
fn a_store_survives_a_few_seeds() {
    simulate_all::<OnDisk<FileStore>>(0..5);
}

#[test]
#[ignore = "slow: runs in CI"]
fn both_kinds_of_state_survive_many_seeds() {
    simulate_all::<Heavy>(3..20);
    simulate_all::<OnDisk<FileStore>>(5..60);
}

#[test]
fn a_repeated_transfer_with_later_records_replaces_an_unused_import() {
    type Files = OnDisk<FileStore>;
    let root = tempfile::tempdir().unwrap();
    let empty = Replicated::<Files>::open(&root.path().join("empty"), None::<&mut &[u8]>).unwrap();
    let mut world = World::found(empty, root.path(), Rng::with_seed(1), Rows::new());

    // Each import ends like a crash before its snapshot is in use.
    for _ in 0..2 {
        world.propose();
        world.apply(0, usize::MAX, false);
        let sent = world.members[0].to_send();
        let imported = Replicated::<Files>::open(&root.path().join("late"), Some(&mut &sent[..])).unwrap();
        assert_eq!(imported.view().unwrap().rows, world.model);
    }
}
