//! Records in the log itself how much of the committed log each member has acknowledged.
//!
//! A leader only knows this for its own term. The record survives terms and restarts, so any member can prove
//! to another that its directory is a stale copy, even before an election. Heartbeats and vote requests carry
//! the receiver's recorded index in their otherwise unused `reject_hint` field. A record is a command with no
//! operation, so it leaves the state machine unchanged.
//! Snapshots don't include records. A snapshot message uses the same field for the index at which the
//! leader's term began, because its receiver can't compare the entries that the snapshot replaces.
//!
//! Invariant: a recorded index is committed and was durable on its member, so that member's log never ends
//! before it.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{Entry, EntryType, LogIndex, Message, MessageType, Term};
use prost::Message as _;

use crate::consensus::Progress;
use crate::limits::ACKNOWLEDGED_TICKS;

/// A record starts with the key of its only field. Other commands start with a lower-numbered field.
const RECORD_PREFIX: [u8; 2] = [0x82, 0x01];

#[derive(Clone, PartialEq, prost::Message)]
struct Record {
    #[prost(message, repeated, tag = "16")]
    members: Vec<Position>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Position {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

/// The latest record in this member's log.
#[derive(Debug, Default)]
pub(super) struct Acknowledged {
    latest: Record,
    /// Index of the last non-record entry. Recorded indexes are capped at this, so an idle group writes no
    /// records.
    last_other: LogIndex,
    /// Ticks since a record was last considered.
    ticks: u64,
    /// Term of the last entry.
    term: Term,
    /// Index of the first known entry of that term.
    term_start: LogIndex,
}

/// Whether this message type carries the receiver's recorded index.
fn carries_index(message: &Message) -> bool {
    [MessageType::Heartbeat, MessageType::PreVote, MessageType::Vote].iter().any(|kind| message.is(*kind))
}

/// The highest index that the receiver of a message has acknowledged, according to the sender.
pub(super) fn index_in(message: &Message) -> LogIndex {
    let recorded = if carries_index(message) { message.reject_hint } else { 0 };
    // A heartbeat commits only what its receiver has acknowledged.
    if message.is(MessageType::Heartbeat) { recorded.max(message.commit) } else { recorded }
}

/// An index from which all of the sender's entries have the message's term, if the message states one.
pub(super) fn term_start_in(message: &Message) -> Option<LogIndex> {
    let is_stated = message.is(MessageType::Snap) && message.reject_hint != 0;
    is_stated.then_some(message.reject_hint)
}

impl Acknowledged {
    /// Processes a log entry. A record is valid even if its entry is never committed.
    pub(super) fn handle_entry(&mut self, entry: &Entry) {
        if entry.term != self.term {
            self.term = entry.term;
            self.term_start = entry.index;
        }

        if !entry.data.starts_with(&RECORD_PREFIX) || entry.entry_type() != Ok(EntryType::Normal) {
            self.last_other = entry.index;
        } else if let Ok(record) = Record::decode(&*entry.data) {
            self.latest = record;
        }
    }

    /// Counts a leader tick. Returns whether [`next_record`](Self::next_record) is due.
    pub(super) const fn handle_tick(&mut self) -> bool {
        self.ticks = (self.ticks + 1) % ACKNOWLEDGED_TICKS;
        self.ticks == 0
    }

    /// The record to propose, if a member has acknowledged more since the latest one.
    pub(super) fn next_record(&self, progress: &[Progress], committed: LogIndex) -> Option<Bytes> {
        let position = |member: &Progress| {
            let index = member.matched.min(committed).min(self.last_other);
            Position { member: member.id, index: index.max(self.of(member.id)) }
        };
        let record = Record { members: progress.iter().map(position).collect() };
        let is_news = record.members.iter().any(|position| position.index > self.of(position.member));
        is_news.then(|| record.encode_to_vec().into())
    }

    /// Adds the receiver's recorded index, or the start of this member's term, to an outgoing message.
    pub(super) fn add_to(&self, message: &mut Message) {
        if carries_index(message) {
            message.reject_hint = self.of(message.to);
        } else if message.is(MessageType::Snap) && message.term == self.term {
            message.reject_hint = self.term_start;
        }
    }

    fn of(&self, member: u64) -> LogIndex {
        let position = self.latest.members.iter().find(|position| position.member == member);
        position.map_or(0, |position| position.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roster::Claim;

    #[test]
    fn a_record_is_recognised_by_its_prefix_and_is_no_claim() {
        let data = Bytes::from(Record { members: vec![Position { member: 1, index: 9 }] }.encode_to_vec());
        assert!(data.starts_with(&RECORD_PREFIX));
        assert_eq!(*data, [0x82, 0x01, 4, 0x08, 1, 0x10, 9]);
        assert_eq!(Claim::from_entry(&data), None);
        assert!(!Claim::default().to_entry(0).starts_with(&RECORD_PREFIX));
    }
}
