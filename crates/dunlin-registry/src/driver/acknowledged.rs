//! How much of the committed log each member has acknowledged, as a record in the log itself.
//!
//! A leader knows this only for its own term. The record outlives terms and restarts, so that any member can show another one that its directory is an old
//! copy, even before an election: heartbeats and requests for votes carry the recorded index of their receiver in the field `reject_hint`, which they do not
//! use otherwise. A record is a command without an operation, so it changes no store, and earlier versions ignore both. Snapshots do not contain records.
//!
//! Invariant: a recorded index is committed, and was durable on its member; so that member's log never ends before it.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::{Entry, EntryType, LogIndex, Message, MessageType};
use prost::Message as _;

use crate::consensus::Progress;
use crate::limits::ACKNOWLEDGED_TICKS;

/// The first bytes of a record: the key of its only field. Other commands begin with a lower field.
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

/// The latest record in the log of this member.
#[derive(Debug, Default)]
pub(super) struct Acknowledged {
    latest: Record,
    /// Index of the last entry that is not a record. Records go no further, so an idle group writes none.
    last_other: LogIndex,
    /// Ticks since a record was last considered.
    ticks: u64,
}

/// Whether messages of this type carry the recorded index of their receiver.
fn carries_index(message: &Message) -> bool {
    [MessageType::Heartbeat, MessageType::PreVote, MessageType::Vote].iter().any(|kind| message.is(*kind))
}

/// The highest index that the receiver of a message has acknowledged, according to the sender.
pub(super) fn index_in(message: &Message) -> LogIndex {
    let recorded = if carries_index(message) { message.reject_hint } else { 0 };
    // A heartbeat commits only what its receiver has acknowledged.
    if message.is(MessageType::Heartbeat) { recorded.max(message.commit) } else { recorded }
}

impl Acknowledged {
    /// Takes an entry of the log. A record is true even if its entry is never committed.
    pub(super) fn handle_entry(&mut self, entry: &Entry) {
        if !entry.data.starts_with(&RECORD_PREFIX) || entry.entry_type() != Ok(EntryType::Normal) {
            self.last_other = entry.index;
        } else if let Ok(record) = Record::decode(&*entry.data) {
            self.latest = record;
        }
    }

    /// One tick of a leader has passed. Returns whether it is time for [`next_record`](Self::next_record).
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

    /// Adds the recorded index of its receiver to a message that this member sends.
    pub(super) fn add_to(&self, message: &mut Message) {
        if carries_index(message) {
            message.reject_hint = self.of(message.to);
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
    use crate::store::{Claim, Command};

    #[test]
    fn a_record_is_recognised_by_its_prefix_and_is_an_empty_command_for_earlier_versions() {
        let data = Bytes::from(Record { members: vec![Position { member: 1, index: 9 }] }.encode_to_vec());
        assert!(data.starts_with(&RECORD_PREFIX));
        assert_eq!(
            (Command::decode(data.clone()).unwrap(), Claim::from_entry(&data)),
            (Command::default(), None)
        );
        assert!(!Claim::default().to_entry(0).starts_with(&RECORD_PREFIX));
    }
}
