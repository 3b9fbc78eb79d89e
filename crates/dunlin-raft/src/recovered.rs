//! The state that a member reads from disk at startup.

use bytes::{Bytes, BytesMut};
use dunlin_raftpb::{self as raftpb, ConfChange, ConfChangeType, Entry, EntryType, HardState, Snapshot};

use crate::log::{FOUNDING_TERM, is_founder};

/// A member's durable state at startup. The default is an empty member that waits for a leader.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Recovered {
    /// The term, vote and commit index.
    pub hard_state: HardState,
    /// The latest snapshot, with index 0 if there is none. It holds the group's configuration at that point
    /// in the log. The state machine must be restored from it, because the committed entries after it are
    /// handed out again.
    pub snapshot: Snapshot,
    /// The entries after the snapshot, with no gaps.
    pub entries: Vec<Entry>,
}

impl Recovered {
    /// Returns the initial state for a new group, which must be the same on every member. As in etcd, it has
    /// one entry per member, committed in term 1. Each item of `members` is an ID and the context for its
    /// entry.
    ///
    /// Use it only while the member's disk is empty. You don't have to store it, because the member's first
    /// [`Write`](crate::Write) contains it.
    #[must_use]
    pub fn bootstrap(members: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        let entry = |(index, (node_id, context)): (u64, (u64, Bytes))| {
            let change =
                ConfChange { id: index, change_type: ConfChangeType::AddNode.into(), node_id, context };
            let mut data = BytesMut::new();
            raftpb::encode(&change, &mut data);
            Entry {
                entry_type: EntryType::ConfChange.into(),
                term: FOUNDING_TERM,
                index,
                data: data.freeze(),
            }
        };
        let entries: Vec<Entry> = (1..).zip(members).map(entry).collect();
        let commit = entries.len() as u64;
        Self { hard_state: HardState { term: FOUNDING_TERM, vote: 0, commit }, entries, ..Self::default() }
    }

    /// Whether nothing has happened since [`bootstrap`](Self::bootstrap), so that this state may not be on
    /// disk yet.
    pub(crate) fn is_bootstrap(&self) -> bool {
        let commit = self.entries.len() as u64;
        self.hard_state == HardState { term: FOUNDING_TERM, vote: 0, commit }
            && self.snapshot == Snapshot::default()
            && !self.entries.is_empty()
            && self.entries.iter().all(is_founder)
    }

    /// Drops exact copies of founding entries. A store has them if it saved the bootstrap state itself, and
    /// then appended the first write without replacing anything. A snapshot that overtook that write has
    /// them as well.
    pub(crate) fn drop_repeated_founders(&mut self) {
        let count = self.entries.iter().take_while(|entry| is_founder(entry)).count();
        let mut founders = Vec::new();
        for entry in self.entries.iter().take(count) {
            if entry.index > self.snapshot.metadata.index && !founders.contains(entry) {
                founders.push(entry.clone());
            }
        }

        self.entries.splice(..count, founders);
    }
}
