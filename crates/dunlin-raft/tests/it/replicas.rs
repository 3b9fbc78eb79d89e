//! A `Replica` calls its application in a safe order, and takes the snapshots that the group needs.

use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use dunlin_raft::{Application, ChangeError, Config, Raft, Recovered, Replica, Status, Write};
use dunlin_raftpb::{
    ConfChangeTransition, ConfChangeV2, ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata,
};

use crate::group::change;

type Error = Box<dyn std::error::Error>;

#[derive(Default)]
struct Text {
    text: Vec<u8>,
    outbox: Vec<Message>,
    /// The text that each read saw.
    reads: Vec<Vec<u8>>,
    snapshot_count: usize,
    is_disk_full: bool,
}

impl Application for Text {
    type Error = Error;

    fn persist(&mut self, _: &Write) -> Result<(), Error> {
        if self.is_disk_full { Err("disk full".into()) } else { Ok(()) }
    }

    fn send(&mut self, messages: Vec<Message>, _: &Status) {
        self.outbox.extend(messages);
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Error> {
        self.text.extend(&entry.data);
        Ok(())
    }

    fn change_members(
        &mut self,
        _: &ConfChangeV2,
        outcome: Result<&ConfState, ChangeError>,
    ) -> Result<(), Error> {
        outcome?;
        Ok(())
    }

    fn snapshot(&mut self, _: &SnapshotMetadata) -> Result<Bytes, Error> {
        self.snapshot_count += 1;
        Ok(self.text.clone().into())
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        self.text = snapshot.data.to_vec();
        Ok(())
    }

    fn read(&mut self, _: Bytes) {
        self.reads.push(self.text.clone());
    }
}

fn start(id: u64, disk: Recovered) -> Replica<Text> {
    let replica = Replica::new(Raft::new(Config::new(id, id), disk).unwrap(), Text::default());
    replica.unwrap().with_snapshot_interval(NonZeroU64::new(10).unwrap())
}

/// Returns three replicas, of which the first leads.
fn group() -> Vec<Replica<Text>> {
    let founders = Recovered::bootstrap((1..=3).map(|id| (id, Bytes::new())));
    let mut group: Vec<_> = (1..=3).map(|id| start(id, founders.clone())).collect();
    group[0].advance().unwrap();
    group[0].raft_mut().campaign();
    run(&mut group, |_| true);
    group
}

/// Runs the group for three heartbeats.
fn run(group: &mut [Replica<Text>], arrives: impl Fn(&Message) -> bool) {
    for _ in 0..3 {
        group[0].raft_mut().handle_tick();
        loop {
            let mut messages = Vec::new();
            for replica in &mut *group {
                replica.advance().unwrap();
                messages.append(&mut replica.application_mut().outbox);
            }
            if messages.is_empty() {
                break;
            }

            for message in messages.into_iter().filter(&arrives) {
                group[message.to as usize - 1].raft_mut().handle_message(message).unwrap();
            }
        }
    }
}

#[test]
fn a_member_that_is_added_after_a_snapshot_catches_up_in_an_idle_group() {
    let mut group = group();
    for _ in 0..10 {
        group[0].raft_mut().propose(Bytes::from_static(b"a")).unwrap();
    }
    run(&mut group, |_| true);
    assert_eq!(group[0].application().snapshot_count, 1);
    assert_eq!(group[0].raft().entries().len(), 5);

    group.push(start(4, Recovered::default()));
    group[0].raft_mut().propose_change(&change(ConfChangeTransition::Auto, "v4")).unwrap();
    run(&mut group, |_| true);
    assert_eq!(group[3].application().text, b"aaaaaaaaaa");

    group[0].raft_mut().propose(Bytes::from_static(b"b")).unwrap();
    run(&mut group, |_| true);
    assert_eq!(group[0].application().snapshot_count, 2, "one more snapshot was enough");
}

#[test]
fn a_read_on_a_lagging_follower_waits_for_the_entries_before_it() {
    let mut group = group();
    let starve_third = |message: &Message| message.to != 3 || !message.is(MessageType::App);
    group[0].raft_mut().propose(Bytes::from_static(b"a")).unwrap();
    run(&mut group, starve_third);

    group[2].raft_mut().read_index(Bytes::from_static(b"read"));
    run(&mut group, starve_third);
    assert!(group[2].application().reads.is_empty());

    run(&mut group, |_| true);
    assert_eq!(group[2].application().reads, [b"a"]);
}

#[test]
fn a_failed_write_is_never_acknowledged() {
    let mut group = group();
    group[0].raft_mut().propose(Bytes::from_static(b"a")).unwrap();
    group[0].advance().unwrap();
    let append = group[0].application().outbox.iter().find(|message| message.to == 2).unwrap().clone();

    let follower = &mut group[1];
    follower.application_mut().is_disk_full = true;
    follower.raft_mut().handle_message(append).unwrap();
    assert!(follower.advance().is_err());

    follower.application_mut().is_disk_full = false;
    assert!(catch_unwind(AssertUnwindSafe(|| follower.advance())).is_err());
    assert_eq!(follower.application().outbox, []);
}
