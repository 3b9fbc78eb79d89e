//! Tests elections, proposals, reads, configuration changes and snapshots on in-memory drivers with a
//! simulated network and disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use dunlin_rafthttp::raftpb::{ConfChangeSingle, ConfChangeType, MessageType};

use super::*;
use crate::consensus::{CoreConfig, MemberCore, Recovered, change_of};

mod forwarded;
mod members;
mod old_copies;
mod reads;
mod stalls;
mod stamps;
mod writes;

/// A member with a disk that never fails. Its state is the list of applied entries.
struct Member {
    driver: Driver<MemberCore>,
    disk: Recovered,
    /// The data of applied entries, except for empty ones.
    applied: Vec<Bytes>,
    reads: Vec<RequestId>,
    snapshots_sent: usize,
    /// Errors from rejected requests and rejected forwarded changes.
    rejected: Vec<(RequestId, ChangeError)>,
    rejected_forwarded: Vec<ForwardedChangeError>,
}

struct Group {
    members: BTreeMap<u64, Member>,
    /// Members that are disconnected from the network.
    cut: BTreeSet<u64>,
    in_flight: Vec<Message>,
}

impl Member {
    fn new(id: u64, disk: Recovered) -> Self {
        let core = MemberCore::new(CoreConfig::new(id, 7), disk.clone()).unwrap();
        let driver = Driver::new(core, &disk.snapshot, id << 32);
        Self {
            driver,
            disk,
            applied: Vec::new(),
            reads: Vec::new(),
            snapshots_sent: 0,
            rejected: Vec::new(),
            rejected_forwarded: Vec::new(),
        }
    }

    /// Receives a message. The state accepts every configuration change.
    fn receive(&mut self, message: Message) {
        self.rejected_forwarded.extend(self.driver.handle_message(message, |_| Ok(())).err());
    }

    /// Performs all pending work at once and returns the messages to send.
    fn perform_steps(&mut self) -> Vec<Message> {
        let mut out = Vec::new();
        while let Some(step) = self.driver.poll() {
            out.extend(step.messages);
            self.snapshots_sent += step.snapshots.len();
            out.extend(step.snapshots);

            let installed = step.persist.snapshot.clone();
            if let Some(snapshot) = installed.clone() {
                self.disk = Recovered { snapshot, ..Recovered::default() };
            }
            if let Some(first) = step.persist.entries.first() {
                self.disk.entries.retain(|entry| entry.index < first.index);
                self.disk.entries.extend(step.persist.entries);
            }
            self.disk.hard_state = step.persist.hard_state.unwrap_or(self.disk.hard_state);

            self.driver.handle_persisted(step.number);
            if let Some(snapshot) = installed {
                self.driver.handle_installed(&snapshot);
            }
            out.extend(step.messages_after);

            self.apply(&step.committed);
            self.reads.extend(step.reads);
            self.rejected.extend(step.rejected);
        }
        out
    }

    fn apply(&mut self, entries: &[Entry]) {
        let mut changes = Vec::new();
        for entry in entries {
            match change_of(entry) {
                Some(change) => {
                    changes.push(AppliedChange { index: entry.index, is_rafts: is_rafts(&change), change });
                }
                None if entry.data.is_empty() => {}
                None => self.applied.push(entry.data.clone()),
            }
        }
        if let Some(last) = entries.last() {
            self.driver.handle_applied(last.index, changes);
        }
    }
}

fn is_rafts(change: &ConfChangeV2) -> bool {
    let updates = |step: &ConfChangeSingle| step.change_type() == Ok(ConfChangeType::UpdateNode);
    change.changes.is_empty() || !change.changes.iter().all(updates)
}

impl Group {
    fn of(count: u64) -> Self {
        let disk = Recovered::bootstrap((1..=count).map(|id| (id, Bytes::new())));
        let members = (1..=count).map(|id| (id, Member::new(id, disk.clone()))).collect();
        Self { members, cut: BTreeSet::new(), in_flight: Vec::new() }
    }

    /// A group with a leader.
    fn led(count: u64) -> (Self, u64) {
        let mut group = Self::of(count);
        let leader = group.wait_for_leader();
        (group, leader)
    }

    fn member(&mut self, id: u64) -> &mut Member {
        self.members.get_mut(&id).unwrap()
    }

    fn driver(&mut self, id: u64) -> &mut Driver<MemberCore> {
        &mut self.member(id).driver
    }

    /// Delivers messages until no member sends any.
    fn settle(&mut self) {
        loop {
            for member in self.members.values_mut() {
                self.in_flight.extend(member.perform_steps());
            }

            let messages = std::mem::take(&mut self.in_flight);
            if messages.is_empty() {
                return;
            }

            for message in messages {
                if self.cut.contains(&message.from) || self.cut.contains(&message.to) {
                    continue;
                }
                let Some(member) = self.members.get_mut(&message.to) else { continue };
                let (from, is_snapshot) = (message.from, message.is(MessageType::Snap));
                member.receive(message);

                if is_snapshot {
                    let to = member.driver.status();
                    assert!(to.term > 0);
                    let id = *self.members.iter().find(|(_, other)| other.driver.status() == to).unwrap().0;
                    self.driver(from).handle_snapshot_sent(id, true);
                }
            }
        }
    }

    fn tick(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.members.values_mut().for_each(|member| member.driver.handle_tick());
            self.settle();
        }
    }

    fn leaders(&self) -> Vec<u64> {
        let leads = |(id, member): (&u64, &Member)| leads(&member.driver.status()).then_some(*id);
        self.members.iter().filter_map(leads).filter(|id| !self.cut.contains(id)).collect()
    }

    fn wait_for_leader(&mut self) -> u64 {
        for _ in 0..200 {
            self.tick(1);
            if let [leader] = self.leaders()[..] {
                self.tick(2);
                return leader;
            }
        }
        panic!("no leader was elected");
    }

    fn propose(&mut self, id: u64, request: RequestId, data: &'static str) {
        self.driver(id).handle_proposal(request, proposal(data)).unwrap();
        self.settle();
    }

    fn others(&self, id: u64) -> Vec<u64> {
        self.members.keys().copied().filter(|other| *other != id).collect()
    }
}

fn proposal(data: &'static str) -> Proposal {
    Proposal { entry_type: EntryType::Normal, data: Bytes::from_static(data.as_bytes()), is_repeatable: true }
}

#[test]
fn three_members_elect_a_leader_and_apply_proposals_of_each_member() {
    let (mut group, leader) = Group::led(3);
    let followers = group.others(leader);
    group.propose(leader, 1, "by the leader");
    group.propose(followers[0], 2, "by a follower");
    group.tick(2);
    for member in group.members.values() {
        assert_eq!(member.applied, ["by the leader", "by a follower"]);
        assert_eq!(member.driver.status().leader, leader);
    }
}

#[test]
fn the_same_seed_elects_the_same_member_in_the_same_term() {
    let elected = || {
        let (mut group, leader) = Group::led(5);
        (leader, group.driver(leader).status().term)
    };
    let first = elected();
    assert!((0..5).all(|_| elected() == first));
}

#[test]
fn a_proposal_without_a_leader_waits_for_one() {
    let mut group = Group::of(3);
    group.propose(1, 1, "early");
    assert!(group.members.values().all(|member| member.applied.is_empty()));
    group.wait_for_leader();
    group.tick(2);
    assert!(group.members.values().all(|member| member.applied == ["early"]));
}

#[test]
fn a_disconnected_leader_is_replaced_and_catches_up_later() {
    let (mut group, leader) = Group::led(3);
    group.cut.insert(leader);
    group.propose(leader, 1, "to a minority");
    let next = group.wait_for_leader();
    assert_ne!(next, leader);
    group.propose(next, 1, "without it");
    group.tick(30);
    assert!(!leads(&group.driver(leader).status()), "it has no quorum");
    group.cut.clear();
    group.tick(60);
    // The lost proposal is retried because it is marked as repeatable.
    let applied: BTreeSet<Vec<Bytes>> = group.members.values().map(|member| member.applied.clone()).collect();
    assert_eq!(applied.len(), 1);
    let [applied] = applied.into_iter().collect::<Vec<_>>().try_into().unwrap();
    assert_eq!(applied[0], "without it");
    assert!(applied.contains(&Bytes::from("to a minority")));
}

#[test]
fn proposals_that_are_not_repeatable_are_proposed_once() {
    let (mut group, leader) = Group::led(3);
    let follower = group.others(leader)[0];
    let once = Proposal { is_repeatable: false, ..proposal("once") };
    group.driver(follower).handle_proposal(1, once).unwrap();
    group.settle();
    group.cut.insert(leader);
    group.wait_for_leader();
    group.tick(100);
    let applied = &group.members[&follower].applied;
    assert_eq!(applied.iter().filter(|data| **data == "once").count(), 1);
}

#[test]
fn a_lost_proposal_is_repeated() {
    let (mut group, leader) = Group::led(3);
    let follower = group.others(leader)[0];
    group.driver(follower).handle_proposal(1, proposal("lost")).unwrap();
    // Drop all of its messages.
    group.member(follower).perform_steps();
    group.tick(19);
    assert!(group.members[&follower].applied.is_empty());
    group.tick(3);
    assert_eq!(group.members[&follower].applied, ["lost"]);
    group.driver(follower).handle_forgotten(1);
    group.tick(60);
    assert_eq!(group.members[&leader].applied, ["lost"], "no request waits for it any more");
}

#[test]
fn with_slow_commits_proposals_are_repeated_at_growing_intervals() {
    let (mut group, leader) = Group::led(3);
    // The other members respond to heartbeats but accept no entries.
    let before = group.driver(leader).status().last_index;
    group.cut.extend(group.others(leader));
    group.driver(leader).handle_proposal(1, proposal("slow")).unwrap();

    let (mut proposed, mut ticks) = (Vec::new(), 0);
    while ticks < 700 && leads(&group.driver(leader).status()) {
        group.member(leader).perform_steps();
        // The heartbeat responses keep it from stepping down.
        for from in group.others(leader) {
            let term = group.driver(leader).status().term;
            let response = MessageType::HeartbeatResp.into();
            let alive = Message { msg_type: response, from, to: leader, term, ..Message::default() };
            group.member(leader).receive(alive);
        }

        let last = group.driver(leader).status().last_index;
        if last > before + proposed.len() as u64 {
            proposed.push(ticks);
        }

        group.driver(leader).handle_tick();
        ticks += 1;
    }

    assert_eq!(proposed, [0, 20, 60, 140, 300, 620]);
}

#[test]
fn leader_and_followers_serve_reads_and_a_minority_does_not() {
    let (mut group, leader) = Group::led(3);
    for id in [1, 2, 3] {
        for request in [10, 11, 12] {
            group.driver(id).handle_read(request).unwrap();
        }
    }
    group.settle();
    assert!(group.members.values().all(|member| BTreeSet::from_iter(&member.reads).len() == 3));
    group.cut.insert(leader);
    group.driver(leader).handle_read(13).unwrap();
    group.tick(40);
    assert_eq!(group.members[&leader].reads.len(), 3, "it has lost its quorum");
    group.cut.clear();
    group.tick(40);
    assert_eq!(group.members[&leader].reads.last(), Some(&13), "it answers when it is connected again");
}

#[test]
fn a_read_waits_until_earlier_commits_are_applied() {
    let (mut group, leader) = Group::led(3);
    let follower = group.others(leader)[0];
    group.propose(leader, 1, "before");
    group.driver(follower).handle_read(5).unwrap();
    let asked = group.member(follower).perform_steps();
    group.in_flight.extend(asked);

    for _ in 0..3 {
        // The follower receives everything but applies nothing.
        let ids = group.others(follower);
        for id in ids {
            let sent = group.member(id).perform_steps();
            group.in_flight.extend(sent);
        }
        for message in std::mem::take(&mut group.in_flight) {
            group.member(message.to).receive(message);
        }
    }

    let driver = group.driver(follower);
    let applied_before = driver.applied();
    while let Some(step) = driver.poll() {
        driver.handle_persisted(step.number);
        assert!(step.reads.is_empty(), "applied up to {applied_before}");
        if let Some(last) = step.committed.last() {
            driver.handle_applied(last.index, Vec::new());
            assert_eq!(driver.poll().unwrap().reads, [5]);
            return;
        }
    }

    // All of it was applied before the request.
    assert_eq!(applied_before, driver.status().committed);
}

#[test]
fn requests_over_the_limit_are_rejected_until_others_have_ended() {
    let mut group = Group::of(3);
    let driver = group.driver(1);
    for request in 0..PROPOSALS_MAX as u64 {
        driver.handle_proposal(request, proposal("x")).unwrap();
    }
    assert_eq!(driver.handle_proposal(1 << 40, proposal("x")), Err(RequestError::Overloaded));
    driver.handle_forgotten(7);
    assert_eq!(driver.handle_proposal(1 << 40, proposal("x")), Ok(()));
    for request in 0..READS_MAX as u64 {
        driver.handle_read(request).unwrap();
    }
    assert_eq!(driver.handle_read(1 << 40), Err(RequestError::Overloaded));
    driver.handle_forgotten(9);
    assert_eq!(driver.handle_read(1 << 40), Ok(()));
}

#[test]
fn leadership_can_be_transferred_through_any_member() {
    let (mut group, mut leader) = Group::led(3);
    for asked in [0, 1, 2] {
        let next = group.others(leader)[1];
        let asked = [leader, group.others(leader)[0], next][asked];
        group.driver(asked).handle_transfer(next);
        group.tick(3);
        assert_eq!(group.leaders(), [next]);
        leader = next;
    }
}

#[test]
fn a_restarted_member_continues_from_its_disk() {
    let (mut group, leader) = Group::led(3);
    let follower = group.others(leader)[0];
    group.propose(leader, 1, "one");
    let disk = group.members[&follower].disk.clone();
    group.members.insert(follower, Member::new(follower, disk));
    group.propose(leader, 2, "two");
    group.tick(3);
    assert_eq!(group.members[&follower].applied, ["one", "two"], "applied again from the beginning");
}

#[test]
fn a_follower_that_needs_compacted_entries_gets_a_snapshot() {
    let (mut group, leader) = Group::led(3);
    let behind = group.others(leader)[0];
    group.cut.insert(behind);
    for data in ["a", "b", "c", "d"] {
        group.propose(leader, 1, data);
        group.driver(leader).handle_forgotten(1);
    }

    let index = group.driver(leader).applied();
    let snapshot = group.driver(leader).snapshot_at(index).unwrap();
    assert_eq!(snapshot.conf_state.voters, [1, 2, 3]);
    group.driver(leader).handle_snapshot_taken(snapshot.clone(), 1);

    group.cut.clear();
    group.tick(20);
    assert_eq!(group.members[&leader].snapshots_sent, 1);
    assert_eq!(group.members[&behind].disk.snapshot, snapshot);

    group.propose(leader, 2, "after");
    group.tick(2);
    assert_eq!(group.members[&behind].applied, ["after"], "the rest is in the snapshot");
}

#[test]
fn a_single_voter_sends_no_message_of_a_term_that_is_not_durable() {
    let mut disk = Recovered::bootstrap([(1, Bytes::new())]);
    let (change, proposal) = members::change_entry(ConfChangeType::AddLearnerNode, 2);
    let learner = Entry { entry_type: proposal.entry_type.into(), term: 1, index: 2, data: proposal.data };
    disk.entries.push(learner);
    disk.hard_state.commit = 2;
    let mut member = Member::new(1, disk);
    member.perform_steps();
    assert_eq!((member.driver.conf_state().learners, change.changes.len()), (vec![2], 1));

    // The disk completes one write per tick.
    let (mut writes, mut written, mut sent) = (VecDeque::new(), 1, Vec::new());

    for _ in 0..60 {
        member.driver.handle_tick();
        while let Some(step) = member.driver.poll() {
            let is_written = |message: &Message| message.term <= written;
            assert!(step.messages.iter().all(is_written), "{:?}", step.messages);
            sent.extend(step.messages);
            if step.number > 0 {
                let term = step.persist.hard_state.map_or(0, |hard_state| hard_state.term);
                writes.push_back((step.number, term, step.messages_after));
            }
        }

        if let Some((number, term, messages_after)) = writes.pop_front() {
            written = written.max(term);
            sent.extend(messages_after);
            member.driver.handle_persisted(number);
        }
    }

    let look = member.driver.status();
    assert!(leads(&look) && look.term > 1);
    assert!(sent.iter().any(|message| message.is(MessageType::App) && message.term == look.term));
}
