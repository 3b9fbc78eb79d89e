//! The nodes of one schedule and the network between them. `interop/go-raft/group.go` does the same with etcd's library.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Bytes, BytesMut};
use dunlin_raft::{GroupCheck, Recovered, StepError};
use dunlin_raftpb::{
    self as raftpb, ConfChange, ConfChangeSingle, ConfChangeV2, ConfState, Entry, EntryType, HardState,
    Message, MessageType, Snapshot, SnapshotMetadata,
};

use crate::node::Node;
use crate::record::Record;
use crate::schedule::{Schedule, Step};

/// How many nodes there are, members or not. Their IDs begin with 1.
pub(crate) const NODE_COUNT: u64 = 5;

/// In a step `change`: the older form of a change, for one member.
pub(crate) const OLDER_CHANGE: u64 = 3;

/// How many messages the network holds; of more the oldest is lost.
const IN_FLIGHT_MAX: usize = 100;

/// How many entries a leader keeps that takes a snapshot for a follower.
const KEPT_ENTRIES: u64 = 5;

struct Group<'a> {
    schedule: &'a Schedule,
    nodes: Vec<Node>,
    network: Vec<Message>,
    /// A bit for each node on one side of a cut network.
    apart: u64,
    /// Number of proposals and reads, so that all of them differ.
    proposals: u64,
    check: GroupCheck,
    record: &'a mut Record,
}

/// Runs a schedule and adds what was seen to the record. A panic of the library ends the schedule.
pub(crate) fn run(schedule: &Schedule, record: &mut Record) {
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let mut group = Group::new(schedule, record);
        for step in &schedule.steps {
            group.record.comment(step);
            group.step(step);
        }
    }));
    if let Err(reason) = ran {
        record.counts.panics += 1;
        record.line("panic");
        let texts = (reason.downcast_ref::<String>(), reason.downcast_ref::<&str>());
        let text = texts.0.map(String::as_str).or(texts.1.copied()).unwrap_or("unknown reason");
        record.write(format_args!("\n# {text}"));
    }
}

impl<'a> Group<'a> {
    fn new(schedule: &'a Schedule, record: &'a mut Record) -> Self {
        let voters: Vec<u64> = (1..=NODE_COUNT.min(schedule.setting("voters", 3))).collect();
        let nodes = (1..=NODE_COUNT).map(|id| {
            let mut disk = Recovered::default();
            if voters.contains(&id) {
                let conf_state = ConfState { voters: voters.clone(), ..ConfState::default() };
                let metadata = SnapshotMetadata { conf_state, index: 1, term: 1 };
                disk.snapshot = Snapshot { metadata, ..Snapshot::default() };
                disk.hard_state = HardState { term: 1, vote: 0, commit: 1 };
            }
            Node::start(id, disk, 1, schedule)
        });
        let nodes = nodes.collect();
        let (network, check) = (Vec::new(), GroupCheck::default());
        Self { schedule, nodes, network, apart: 0, proposals: 0, check, record }
    }

    fn step(&mut self, step: &Step) {
        match step.verb {
            "deliver" | "drop" | "repeat" => self.handle_one_message(step),
            "cut" => self.apart = step.arg(0),
            "run" => (0..step.arg(0)).for_each(|_| self.round()),
            "slow" => (0..step.arg(0)).for_each(|_| self.slow_round()),
            "tick-all" => {
                for _ in 0..step.arg(0) {
                    self.nodes.iter_mut().for_each(|node| node.raft.handle_tick());
                }
                (0..self.nodes.len()).for_each(|place| self.look(place));
            }
            _ => {
                if let Some(place) = self.place(step.arg(0)) {
                    self.input(place, step);
                    self.look(place);
                }
            }
        }
    }

    fn place(&self, id: u64) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id)
    }

    /// Records the state of a node, and checks the guarantees of Raft in debug builds.
    fn look(&mut self, place: usize) {
        let raft = &self.nodes[place].raft;
        self.record.status(raft);
        if cfg!(debug_assertions) {
            self.check.check(raft).expect("the guarantees of Raft hold");
        }
    }

    fn handle_one_message(&mut self, step: &Step) {
        if self.network.is_empty() {
            return;
        }
        let place = usize::try_from(step.arg(0) % self.network.len() as u64).unwrap_or(0);
        match step.verb {
            "repeat" => self.deliver(self.network[place].clone()),
            "drop" => drop(self.network.remove(place)),
            _ => {
                let message = self.network.remove(place);
                self.deliver(message);
            }
        }
    }

    /// Gives one node an input; the first number of the step is its ID.
    fn input(&mut self, place: usize, step: &Step) {
        let (node, seen) = (&mut self.nodes[place], &mut *self.record);
        let mut sent = Vec::new();

        match step.verb {
            "tick" => (0..step.arg(1)).for_each(|_| node.raft.handle_tick()),
            "campaign" => node.raft.campaign(),
            "propose" => self.propose(place, step),
            "change" => self.change(place, step),
            "read" => {
                self.proposals += 1;
                if node.can_read() {
                    let context = Bytes::copy_from_slice(&self.proposals.to_le_bytes()[..2]);
                    node.raft.read_index(context);
                }
            }
            "transfer" => node.raft.transfer_leader(step.arg(1)),
            "forget" => node.raft.forget_leader(),
            "unreachable" => node.raft.handle_unreachable(step.arg(1)),
            "snapshot-sent" => {
                (1..=NODE_COUNT).for_each(|id| node.raft.handle_snapshot_sent(id, step.arg(1) == 0));
            }
            "take" => node.take(&mut sent, seen),
            "write" => drop(node.write(&mut sent)),
            "apply" => drop(node.apply(seen)),
            "compact" => node.compact(step.arg(1)),
            "restart" => node.restart(self.schedule),
            _ => unreachable!("the schedule has known words only"),
        }

        self.send(sent);
    }

    /// Proposes some entries of one size at once.
    fn propose(&mut self, place: usize, step: &Step) {
        let len = usize::try_from(step.arg(2)).unwrap_or(0);
        let mut entry = || {
            self.proposals += 1;
            let data = vec![self.proposals.to_le_bytes()[0]; len].into();
            Entry { data, ..Entry::default() }
        };
        let entries = (0..step.arg(1).max(1)).map(|_| entry()).collect();
        let result = self.nodes[place].raft.propose_all(entries);
        self.result(result);
    }

    /// Proposes a change of members: how it goes about, then the kind and the ID of each member.
    fn change(&mut self, place: usize, step: &Step) {
        let number = |value: &u64| i32::try_from(*value).unwrap_or(i32::MAX);
        let changes: Vec<ConfChangeSingle> = step
            .args
            .get(2..)
            .unwrap_or_default()
            .as_chunks::<2>()
            .0
            .iter()
            .map(|pair| ConfChangeSingle { change_type: number(&pair[0]), node_id: pair[1] })
            .collect();

        let mut data = BytesMut::new();
        let entry_type = match changes.first() {
            Some(ConfChangeSingle { change_type, node_id }) if step.arg(1) == OLDER_CHANGE => {
                let (change_type, node_id) = (*change_type, *node_id);
                raftpb::encode(&ConfChange { change_type, node_id, ..ConfChange::default() }, &mut data);
                EntryType::ConfChange
            }
            _ => {
                let transition = number(&(step.arg(1) % OLDER_CHANGE));
                raftpb::encode(&ConfChangeV2 { transition, changes, ..ConfChangeV2::default() }, &mut data);
                EntryType::ConfChangeV2
            }
        };

        let entry = Entry { entry_type: entry_type.into(), data: data.freeze(), ..Entry::default() };
        let result = self.nodes[place].raft.propose_all(vec![entry]);
        self.result(result);
    }

    /// Lets each node do all that it has to do, and delivers what was sent.
    fn round(&mut self) {
        for place in 0..self.nodes.len() {
            let (node, mut sent) = (&mut self.nodes[place], Vec::new());
            node.take(&mut sent, self.record);
            while node.write(&mut sent) {}
            while node.apply(self.record) {}
            if node.raft.take_snapshot_wanted() {
                node.compact(KEPT_ENTRIES);
            }
            self.send(sent);
            self.look(place);
        }
        for message in std::mem::take(&mut self.network) {
            self.deliver(message);
        }
    }

    /// A round in which the disk and the application finish what was begun in an earlier one, and half of the messages arrive.
    fn slow_round(&mut self) {
        for place in 0..self.nodes.len() {
            let (node, mut sent) = (&mut self.nodes[place], Vec::new());
            node.write(&mut sent);
            node.apply(self.record);
            node.take(&mut sent, self.record);
            self.send(sent);
            self.look(place);
        }
        let half = self.network.len().div_ceil(2);
        let arriving: Vec<Message> = self.network.drain(..half).collect();
        arriving.into_iter().for_each(|message| self.deliver(message));
    }

    fn send(&mut self, messages: Vec<Message>) {
        self.network.extend(messages);
        let lost = self.network.len().saturating_sub(IN_FLIGHT_MAX);
        self.network.drain(..lost);
    }

    /// Gives a message to its receiver, unless the network is cut between the two.
    fn deliver(&mut self, message: Message) {
        if (self.apart >> message.from) & 1 != (self.apart >> message.to) & 1 {
            return;
        }
        let Some(place) = self.place(message.to) else { return };
        if message.is(MessageType::ReadIndex) && !self.nodes[place].can_read() {
            return;
        }

        self.record.delivery(&message);
        let is_snapshot = message.is(MessageType::Snap);
        let result = self.nodes[place].raft.handle_message(message);
        self.result(result);

        if is_snapshot {
            // The application must know of a new configuration before it applies further changes of members.
            let mut sent = Vec::new();
            self.nodes[place].take(&mut sent, self.record);
            self.send(sent);
        }

        self.look(place);
    }

    /// Records the library's result for an input. Inputs that etcd's library panics over are errors of ours.
    #[expect(clippy::panic, reason = "it ends the schedule, as a panic of etcd's library does")]
    fn result(&mut self, result: Result<(), StepError>) {
        match result {
            Ok(()) => self.record.mix(0),
            Err(StepError::ProposalDropped) => self.record.line("  proposal dropped"),
            Err(StepError::UnknownMember { .. }) => self.record.line("  unknown peer"),
            Err(StepError::LocalMessage) => self.record.line("  local message"),
            Err(error) => panic!("{error}"),
        }
    }
}
