//! One node with its disk and its application. `interop/go-raft/node.go` does the same with etcd's library.

use std::collections::VecDeque;

use bytes::Bytes;
use dunlin_raft::{Config, Raft, ReadMode, Recovered, Role, change_in};
use dunlin_raftpb::{ConfChangeV2, ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata};

use crate::record::Record;
use crate::schedule::Schedule;

/// One member.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) raft: Raft,
    /// What remains after a crash.
    disk: Recovered,
    starts: u64,
    /// State of the application.
    configuration: ConfState,
    applied: u64,
    /// Index of the last snapshot that replaced the log. Changes of members up to there are in its configuration.
    restored: u64,
    /// Whether no change may leave a single voter. That is so in schedules with reads: etcd's library never
    /// serves reads that waited for its first commit before.
    rejects_single_voters: bool,
    /// Work that waits for the disk and the application, with the number of its `Ready`.
    writes: VecDeque<(u64, dunlin_raft::Write)>,
    applies: VecDeque<Vec<Entry>>,
}

impl Node {
    /// Starts a node with what is on its disk.
    pub(crate) fn start(id: u64, mut disk: Recovered, starts: u64, schedule: &Schedule) -> Self {
        let metadata = disk.snapshot.metadata.clone();
        disk.entries.retain(|entry| entry.index > metadata.index);
        let raft =
            Raft::new(config(id, starts, schedule), disk.clone()).expect("a node starts from its own disk");
        Self {
            id,
            raft,
            disk,
            starts,
            configuration: metadata.conf_state,
            applied: metadata.index,
            restored: 0,
            rejects_single_voters: schedule.steps.iter().any(|step| step.verb == "read"),
            writes: VecDeque::new(),
            applies: VecDeque::new(),
        }
    }

    /// Loses everything that is not on the disk, and starts again.
    pub(crate) fn restart(&mut self, schedule: &Schedule) {
        *self = Self::start(self.id, std::mem::take(&mut self.disk), self.starts + 1, schedule);
    }

    /// Takes what the library has ready. Messages that need not wait go to `sent`.
    pub(crate) fn take(&mut self, sent: &mut Vec<Message>, seen: &mut Record) {
        let Some(mut ready) = self.raft.poll() else { return };

        ready.read_states.iter().for_each(|read| seen.read(read));
        seen.committed(&ready.committed);
        if !ready.committed.is_empty() {
            self.applies.push_back(ready.committed);
        }

        for message in &ready.messages {
            seen.message("    send", message);
        }
        sent.append(&mut ready.messages);

        if let Some(mut write) = ready.write {
            // Those of etcd's side do not wait for the disk, so their place among the others is not known.
            write.messages.sort_by_key(|message| !message.is(MessageType::Vote));
            seen.durable(&write);
            if let Some(snapshot) = &write.snapshot {
                self.restored = snapshot.metadata.index;
            }
            self.writes.push_back((ready.number, write));
        }
    }

    /// Finishes the oldest write, and what depends on it happens. Returns whether there was any.
    pub(crate) fn write(&mut self, sent: &mut Vec<Message>) -> bool {
        let Some((number, write)) = self.writes.pop_front() else { return false };
        if let Some(snapshot) = write.snapshot {
            self.configuration.clone_from(&snapshot.metadata.conf_state);
            self.applied = snapshot.metadata.index;
            self.disk.entries.clear();
            self.disk.snapshot = snapshot;
        }
        if let Some(first) = write.entries.first() {
            self.disk.entries.retain(|entry| entry.index < first.index);
            self.disk.entries.extend(write.entries);
        }
        if let Some(hard_state) = write.hard_state {
            self.disk.hard_state = hard_state;
        }
        sent.extend(write.messages);
        self.raft.handle_written(number);
        true
    }

    /// Lets the application apply the oldest entries that wait for it. Returns whether there were any.
    pub(crate) fn apply(&mut self, seen: &mut Record) -> bool {
        let Some(entries) = self.applies.pop_front() else { return false };

        for entry in &entries {
            self.applied = self.applied.max(entry.index);
            if entry.index <= self.restored {
                continue;
            }

            let Some(change) = change_in(entry).expect("our library refuses malformed changes") else {
                continue;
            };
            if self.rejects_single_voters && leaves_single_voter(&self.raft, &change) {
                continue;
            }
            if let Ok(configuration) = self.raft.apply_change(&change) {
                seen.change(configuration);
                self.configuration.clone_from(configuration);
            }
        }

        if let Some(last) = entries.last() {
            self.raft.handle_applied(last.index);
        }
        true
    }

    /// Whether the libraries serve a read the same way. A lone etcd voter responds immediately, one of ours
    /// when an entry of its term is committed.
    pub(crate) fn can_read(&self) -> bool {
        let status = self.raft.status();
        let is_alone = self.configuration.voters.len() == 1 && self.configuration.voters_outgoing.is_empty();
        let is_ready = self.raft.term_of(status.committed) == Some(status.term);
        !is_alone || status.role != Role::Leader || is_ready
    }

    /// Makes a snapshot of what is applied and drops the log before it, up to the entries to keep.
    pub(crate) fn compact(&mut self, keep: u64) {
        let index = self.applied;
        // A node of etcd's must not start again with a snapshot that is newer than the commit index on its disk.
        if self.disk.hard_state.commit < index || index <= self.disk.snapshot.metadata.index {
            return;
        }
        let term = self.disk.entries.iter().find(|entry| entry.index == index).map_or(0, |entry| entry.term);
        let metadata = SnapshotMetadata { conf_state: self.configuration.clone(), index, term };
        let data = Bytes::copy_from_slice(&[index.to_le_bytes()[0], self.id.to_le_bytes()[0]]);
        self.disk.snapshot = Snapshot { data, metadata };
        self.raft.offer_snapshot(self.disk.snapshot.clone());
        if index > keep {
            self.raft.compact(index - keep + 1);
        }
    }
}

fn leaves_single_voter(raft: &Raft, change: &ConfChangeV2) -> bool {
    // Leaving a joint configuration is never rejected.
    *change != ConfChangeV2::default()
        && raft.clone().apply_change(change).is_ok_and(|after| after.voters.len() == 1)
}

fn config(id: u64, starts: u64, schedule: &Schedule) -> Config {
    let is_set = |name| schedule.setting(name, 0) != 0;
    let seed = schedule.setting("seed", 0) ^ (id << 32) ^ (starts << 40);
    let mut config = Config::new(id, seed);

    config.heartbeat_ticks = schedule.setting("heartbeat", 1);
    config.election_ticks = schedule.setting("election", 8).max(config.heartbeat_ticks + 1);
    config.election_spread_ticks = config.election_ticks;

    config.append_len_max = schedule.setting("message-bytes", 1 << 20);
    config.sends_founders_together = false;
    config.committed_len_max = schedule.setting("apply-bytes", 1 << 20);
    config.uncommitted_len_max = schedule.setting("uncommitted-bytes", 1 << 20);
    config.appends_in_flight_max = usize::try_from(schedule.setting("inflight", 256)).unwrap_or(usize::MAX);
    config.bytes_in_flight_max = schedule.setting("inflight-bytes", 1 << 30).max(config.append_len_max);

    config.check_quorum = is_set("check-quorum");
    config.pre_vote = is_set("pre-vote");
    config.read_mode = if is_set("lease") && config.check_quorum { ReadMode::Lease } else { ReadMode::Safe };
    config.forwards_proposals = !is_set("no-forwarding");
    config.steps_down_when_removed = is_set("step-down");
    config
}
