//! Detects messages proving that a member was started from a stale copy of its directory.
//!
//! Raft assumes that members never forget what they have acknowledged. Two of its guarantees can be checked
//! against a message, and both hold across crashes: a member has every committed entry it has acknowledged,
//! and a leader has every entry committed in or before its term.

use std::fmt;

use dunlin_rafthttp::raftpb::{Entry, EntryType, LogIndex, Message, MessageType, Term};

use super::acknowledged;
use crate::consensus::RaftCore;
use crate::cures::Cures;

/// Why a member must stop voting and following.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OldCopy {
    /// This member's log is missing entries that it has acknowledged.
    Own {
        /// ID of this member.
        id: u64,
        /// Last index of its log.
        last_index: LogIndex,
        /// The member that sent the proof.
        by: u64,
        /// An index that this member previously acknowledged.
        acknowledged: LogIndex,
    },
    /// The leader's log conflicts with this member's committed entries, so the voters that elected it must
    /// have lost entries.
    Diverged {
        /// ID of this member.
        id: u64,
        /// ID of the leader.
        leader: u64,
        /// An index at which the logs conflict.
        index: LogIndex,
    },
}

impl OldCopy {
    /// Describes the problem, and what an operator can do about it.
    #[must_use]
    pub fn explain(&self, cures: &Cures) -> String {
        match *self {
            Self::Own { id, last_index, by, acknowledged } => format!(
                "the directory of voter {id} is an old copy: its log ends at entry {last_index}, but voter \
                 {by} saw it acknowledge entry {acknowledged}; use its current directory, or {}",
                cures.replace(id)
            ),
            Self::Diverged { id, leader, index } => format!(
                "the log of leader {leader} differs at entry {index} from what voter {id} has committed: a \
                 voter was started from an old copy of its directory, and the leader lacks acknowledged \
                 writes; to keep this voter's data, {}; to keep the leader's, {}",
                cures.restore(),
                cures.replace(id)
            ),
        }
    }
}

impl fmt::Display for OldCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.explain(&Cures::default()))
    }
}

impl std::error::Error for OldCopy {}

/// Checks a message for proof of a stale copy.
pub(super) fn proven_by(core: &impl RaftCore, message: &Message) -> Option<OldCopy> {
    let status = core.look();
    // A leader from an older term may have entries that have since been overwritten.
    if message.term < status.term {
        return None;
    }
    let id = message.to;
    let from = message.from;
    let acknowledged = acknowledged::index_in(message);
    if acknowledged > status.last_index {
        return Some(OldCopy::Own { id, last_index: status.last_index, by: from, acknowledged });
    }
    let index = contradiction(core, status.committed, message)?;
    Some(OldCopy::Diverged { id, leader: from, index })
}

/// The first index at which an append or snapshot conflicts with the log up to `committed`.
fn contradiction(core: &impl RaftCore, committed: LogIndex, message: &Message) -> Option<LogIndex> {
    let (first, first_term) = match message.msg_type() {
        Ok(MessageType::App) => (message.index, message.log_term),
        Ok(MessageType::Snap) => (message.snapshot.metadata.index, message.snapshot.metadata.term),
        _ => return None,
    };

    let last_term = core.term_of(committed)?;
    // A leader has all committed entries of earlier terms, so its own term begins after them.
    if let Some(term_start) = acknowledged::term_start_in(message)
        && term_start <= committed
        && last_term < message.term
    {
        return Some(term_start);
    }

    // Terms never decrease within a log, which also bounds the terms of compacted entries.
    let has_other_term = |index: LogIndex, term: Term| match index <= committed {
        true => core.term_of(index).map_or(term > last_term, |own| own != term),
        false => term < last_term,
    };
    if has_other_term(first, first_term) {
        return Some(first);
    }

    // Stale copies can elect a second leader in the same term. Each founding member encodes the initial
    // membership changes independently.
    let has_other_data = |entry: &Entry| {
        entry.entry_type() == Ok(EntryType::Normal)
            && core.entry(entry.index).is_some_and(|own| own.data != entry.data)
    };
    let mut overlap = message.entries.iter().take_while(|entry| entry.index <= committed);
    overlap
        .find(|entry| has_other_term(entry.index, entry.term) || has_other_data(entry))
        .map(|entry| entry.index)
}
