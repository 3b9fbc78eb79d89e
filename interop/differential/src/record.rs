//! The record of everything that was seen of a group, as a digest and, if asked for, as text.
//!
//! `interop/go-raft/record.go` writes the same records of etcd's library: a change here needs the same change there.

use std::fmt;
use std::ops::AddAssign;

use dunlin_raft::{ProgressState, Raft, ReadState, Role, Write};
use dunlin_raftpb::{ConfState, Entry, HardState, Message, Snapshot};

use crate::schedule::Step;

/// Number of message types.
const MESSAGE_TYPES: usize = 24;

/// Numbers of events by kind: evidence that the schedules reach what they are to compare.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) steps: u64,
    /// Messages delivered, by type.
    pub(crate) messages: [u64; MESSAGE_TYPES],
    pub(crate) applied: u64,
    pub(crate) reads: u64,
    pub(crate) changes: u64,
    pub(crate) joint_changes: u64,
    pub(crate) restored: u64,
    /// Schedules that a panic ended.
    pub(crate) panics: u64,
}

/// Everything that was seen of a group.
#[derive(Debug, Default)]
pub(crate) struct Record {
    pub(crate) counts: Counts,
    pub(crate) sum: u64,
    /// Text of the record, for people; `None` if only the digest is needed.
    pub(crate) text: Option<String>,
}

impl Record {
    /// Begins a record of this kind.
    pub(crate) fn line(&mut self, name: &str) {
        self.mix(name.len() as u64);
        if let Some(text) = &mut self.text {
            text.push('\n');
            text.push_str(name);
        }
    }

    /// Adds a step to the text. The digest does without: both sides have the same schedule.
    pub(crate) fn comment(&mut self, step: &Step) {
        self.counts.steps += 1;
        self.write(format_args!("\n{step}"));
    }

    /// Adds a number. The text leaves zeros out.
    fn number(&mut self, name: &str, value: u64) {
        self.mix(value);
        if value != 0 {
            self.write(format_args!(" {name}={value}"));
        }
    }

    /// Adds a value that has a name of its own in the text.
    fn named(&mut self, name: &str, number: u64, value: impl fmt::Debug) {
        self.mix(number);
        self.write(format_args!(" {name}={value:?}"));
    }

    fn flag(&mut self, name: &str, value: bool) {
        self.number(name, u64::from(value));
    }

    fn numbers(&mut self, name: &str, values: &[u64]) {
        self.mix(values.len() as u64);
        for value in values {
            self.number(name, *value);
        }
    }

    fn bytes(&mut self, name: &str, value: &[u8]) {
        self.mix(value.len() as u64);
        if value.is_empty() {
            return;
        }
        // FNV-1a.
        let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        self.mix(value.iter().fold(0xcbf2_9ce4_8422_2325, add));
        if let Some(text) = &mut self.text {
            text.push_str(&format!(" {name}="));
            text.extend(value.iter().map(|byte| format!("{byte:02x}")));
        }
    }

    pub(crate) fn mix(&mut self, value: u64) {
        self.sum = (self.sum.rotate_left(5) ^ value).wrapping_mul(0x517c_c1b7_2722_0a95);
    }

    /// Adds to the text alone.
    pub(crate) fn write(&mut self, written: fmt::Arguments<'_>) {
        if let Some(text) = &mut self.text {
            fmt::Write::write_fmt(text, written).expect("a string takes any text");
        }
    }

    pub(crate) fn message(&mut self, name: &str, message: &Message) {
        self.line(name);
        self.route(message);
        self.number("term", message.term);
        self.number("log_term", message.log_term);
        self.number("index", message.index);
        self.number("commit", message.commit);
        self.flag("reject", message.reject);
        self.number("reject_hint", message.reject_hint);
        self.bytes("context", &message.context);
        self.snapshot(&message.snapshot);
        self.entries("entry", &message.entries);
    }

    pub(crate) fn delivery(&mut self, message: &Message) {
        self.line("  deliver");
        self.route(message);
        let count =
            usize::try_from(message.msg_type).ok().and_then(|place| self.counts.messages.get_mut(place));
        *count.expect("our library sends known types") += 1;
    }

    /// Type, sender and receiver of a message.
    fn route(&mut self, message: &Message) {
        let msg_type = message.msg_type().expect("our library sends known types");
        self.named("type", msg_type as u64, msg_type);
        self.number("from", message.from);
        self.number("to", message.to);
    }

    /// The response to a read.
    pub(crate) fn read(&mut self, read: &ReadState) {
        self.counts.reads += 1;
        self.line("    read");
        self.number("index", read.index);
        self.bytes("context", &read.context);
    }

    /// Committed entries.
    pub(crate) fn committed(&mut self, entries: &[Entry]) {
        self.counts.applied += entries.len() as u64;
        self.entries("apply", entries);
    }

    /// What has to be made durable, and the messages that wait for it.
    pub(crate) fn durable(&mut self, write: &Write) {
        self.line("    write");
        self.flag("must_sync", write.must_sync);
        self.hard_state(&write.hard_state.unwrap_or_default());
        if let Some(snapshot) = &write.snapshot {
            self.snapshot(snapshot);
            self.counts.restored += 1;
        }
        self.entries("write", &write.entries);
        for message in &write.messages {
            self.message("      then", message);
        }
    }

    fn entries(&mut self, name: &str, entries: &[Entry]) {
        for entry in entries {
            self.line("    ");
            self.write(format_args!("{name}"));
            self.number("type", u64::from(entry.entry_type.unsigned_abs()));
            self.number("term", entry.term);
            self.number("index", entry.index);
            self.bytes("data", &entry.data);
        }
    }

    fn snapshot(&mut self, snapshot: &Snapshot) {
        if snapshot.metadata.index == 0 {
            return;
        }
        self.line("    snapshot");
        self.number("index", snapshot.metadata.index);
        self.number("term", snapshot.metadata.term);
        self.bytes("data", &snapshot.data);
        self.configuration(&snapshot.metadata.conf_state);
    }

    /// The configuration after a change.
    pub(crate) fn change(&mut self, configuration: &ConfState) {
        self.configuration(configuration);
        self.counts.changes += 1;
        self.counts.joint_changes += u64::from(!configuration.voters_outgoing.is_empty());
    }

    fn configuration(&mut self, configuration: &ConfState) {
        self.line("    configuration");
        self.numbers("voter", &configuration.voters);
        self.numbers("learner", &configuration.learners);
        self.numbers("outgoing", &configuration.voters_outgoing);
        self.numbers("next_learner", &configuration.learners_next);
        self.flag("auto_leave", configuration.auto_leave);
    }

    fn hard_state(&mut self, state: &HardState) {
        self.number("term", state.term);
        self.number("vote", state.vote);
        self.number("commit", state.commit);
    }

    pub(crate) fn status(&mut self, raft: &Raft) {
        let status = raft.status();

        self.line("  node");
        self.number("id", status.id);
        let role = match status.role {
            Role::Follower => 0,
            Role::Candidate => 1,
            Role::Leader => 2,
            _ => 3,
        };
        self.named("role", role, status.role);
        self.number("leader", status.leader);
        self.hard_state(&HardState { term: status.term, vote: status.vote, commit: status.committed });
        self.number("applied", status.applied);
        self.number("transferee", status.transferee);

        for peer in raft.progress() {
            self.line("    peer");
            self.number("id", peer.id);

            let (state, snapshot) = match peer.state {
                ProgressState::Probe => ((0, "Probe"), 0),
                ProgressState::Replicate => ((1, "Replicate"), 0),
                ProgressState::Snapshot { index } => ((2, "Snapshot"), index),
                _ => ((u64::MAX, "unknown"), 0),
            };

            self.named("state", state.0, format_args!("{}", state.1));
            self.number("match", peer.matched);
            self.number("next", peer.next);
            self.number("snapshot", snapshot);
            self.flag("active", peer.is_active);
            self.flag("paused", peer.is_paused);
            self.flag("learner", peer.is_learner);
        }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.steps += other.steps;
        self.messages.iter_mut().zip(other.messages).for_each(|(sum, count)| *sum += count);
        self.applied += other.applied;
        self.reads += other.reads;
        self.changes += other.changes;
        self.joint_changes += other.joint_changes;
        self.restored += other.restored;
        self.panics += other.panics;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { steps, applied, reads, changes, joint_changes, restored, panics, .. } = self;
        let messages: u64 = self.messages.iter().sum();
        write!(
            f,
            "{steps} steps, {messages} messages, {applied} entries applied, {reads} reads, {changes} changes of members ({joint_changes} \
             joint), {restored} snapshots restored, {panics} panics"
        )
    }
}
