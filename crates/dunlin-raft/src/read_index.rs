//! Linearizable reads: at which index the state machine has everything that was committed before the read.
//!
//! A leader numbers the reads of its term from 1 on. Its heartbeats carry the number of the latest one, and members return it unchanged. A response
//! therefore confirms only reads that arrived before its heartbeat was sent, however late or often requests and responses are delivered.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use dunlin_ids::MemberId;
use dunlin_raftpb::{Entry, LogIndex, Message, MessageType};

use crate::limits::READS_MAX;
use crate::quorum::committed;
use crate::{Raft, ReadMode, Role};

/// Answer to a [`read_index`](Raft::read_index).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadState {
    /// Index at which the state machine answers the read, as soon as it has applied that much.
    pub index: LogIndex,
    /// Context of the request.
    pub context: Bytes,
}

/// Reads that wait at a leader.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reads {
    /// Reads for which a quorum has not confirmed the leader yet, in order.
    unconfirmed: VecDeque<Unconfirmed>,
    /// Number of the latest read of this term.
    latest: u64,
    /// The highest number that each other member has returned in this term.
    returned: BTreeMap<MemberId, u64>,
    /// Reads that wait until something of the leader's own term is committed. They outlive its leadership.
    postponed: Vec<Request>,
}

#[derive(Debug, Clone)]
struct Request {
    from: MemberId,
    context: Bytes,
}

#[derive(Debug, Clone)]
struct Unconfirmed {
    request: Request,
    index: LogIndex,
    number: u64,
}

impl Reads {
    pub(crate) fn forget_unconfirmed(&mut self) {
        *self = Self { postponed: std::mem::take(&mut self.postponed), ..Self::default() };
    }

    /// Context of heartbeats: the number of the latest read while any is unconfirmed, in the encoding of etcd's library 3.7.
    pub(crate) fn heartbeat_context(&self) -> Bytes {
        let latest = self.unconfirmed.back().map(|read| read.number.to_le_bytes());
        latest.map(|latest| Bytes::copy_from_slice(&latest)).unwrap_or_default()
    }

    fn postpone(&mut self, request: Request) {
        if self.postponed.len() < READS_MAX {
            self.postponed.push(request);
        }
    }

    fn add(&mut self, request: Request, index: LogIndex) {
        if self.unconfirmed.len() < READS_MAX {
            self.latest += 1;
            self.unconfirmed.push_back(Unconfirmed { request, index, number: self.latest });
        }
    }
}

impl Raft {
    /// Asks for an index at which a read is linearizable. The answer is in [`Ready::read_states`]; it may never come, if the leader
    /// changes or a message is lost.
    ///
    /// `context` identifies the request and is returned with the answer. Each request of a member needs its own, because a late answer to an
    /// earlier one may still arrive. Leaders of earlier versions, and of etcd's library before 3.7, need it to be unique in the group.
    ///
    /// [`Ready::read_states`]: crate::Ready::read_states
    pub fn read_index(&mut self, context: Bytes) {
        self.handle_read(Request { from: self.id(), context });
        self.check_invariants();
    }

    pub(crate) fn handle_read_request(&mut self, message: Message) {
        let from = MemberId(message.from);
        if let Some(entry) = message.entries.into_iter().next() {
            self.handle_read(Request { from, context: entry.data });
        }
    }

    fn handle_read(&mut self, request: Request) {
        match self.role {
            Role::Leader if self.log.term(self.log.committed()) != Some(self.term) => {
                // The leader does not know yet whether its predecessor has committed more.
                self.reads.postpone(request);
            }
            Role::Leader => self.confirm_leadership_for(request),
            Role::Follower if self.leader != MemberId::NONE => {
                let Request { from, context } = request;
                let entries = vec![Entry { data: context, ..Entry::default() }];
                let question = self.message(MessageType::ReadIndex, self.leader);
                self.send(Message { from: from.0, term: 0, entries, ..question });
            }
            _ => {}
        }
    }

    fn confirm_leadership_for(&mut self, request: Request) {
        let index = self.log.committed();
        // A leader that was removed may have left one voter behind, and has to ask it.
        let decides_alone = self.configuration.has_one_voter() && self.configuration.is_voter(self.id());
        if decides_alone || self.config.read_mode == ReadMode::Lease {
            self.answer_read(request, index);
            return;
        }
        self.reads.add(request, index);
        self.broadcast_heartbeat();
    }

    pub(crate) fn release_postponed_reads(&mut self) {
        for request in std::mem::take(&mut self.reads.postponed) {
            self.confirm_leadership_for(request);
        }
    }

    /// A member has answered the heartbeat with this context, so this member still led when it sent it.
    pub(crate) fn confirm_reads(&mut self, from: MemberId, context: &Bytes) {
        let number = <[u8; 8]>::try_from(&**context).map(u64::from_le_bytes);
        // This leader has sent no other contexts.
        let Some(number) = number.ok().filter(|number| *number <= self.reads.latest) else { return };
        let returned = self.reads.returned.entry(from).or_default();
        *returned = number.max(*returned);
        let (me, reads) = (self.id(), &self.reads);
        let of = |id| if id == me { reads.latest } else { reads.returned.get(&id).copied().unwrap_or(0) };
        let confirmed = committed(self.configuration.voter_sets(), of);
        // A leader at a later read led at all earlier ones.
        let count = reads.unconfirmed.partition_point(|read| read.number <= confirmed);
        for read in self.reads.unconfirmed.drain(..count).collect::<Vec<_>>() {
            self.answer_read(read.request, read.index);
        }
    }

    fn answer_read(&mut self, Request { from, context }: Request, index: LogIndex) {
        if from == MemberId::NONE || from == self.id() {
            self.outbox.read_states.push(ReadState { index, context });
            return;
        }
        let entries = vec![Entry { data: context, ..Entry::default() }];
        let answer = self.message(MessageType::ReadIndexResp, from);
        self.send(Message { index, entries, ..answer });
    }

    pub(crate) fn handle_read_response(&mut self, message: Message) {
        if self.role == Role::Follower
            && let Some(entry) = message.entries.into_iter().next()
        {
            self.outbox.read_states.push(ReadState { index: message.index, context: entry.data });
        }
    }
}
