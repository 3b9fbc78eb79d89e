//! Linearizable reads. A read index is the point at which the state machine reflects everything committed
//! before the read.
//!
//! A leader numbers the reads in its term, starting at 1. Its heartbeats carry the latest number, and members
//! echo it back. A response therefore only confirms reads that arrived before its heartbeat was sent, even if
//! requests and responses are delayed or duplicated.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use dunlin_ids::MemberId;
use dunlin_raftpb::{Entry, LogIndex, Message, MessageType};

use crate::limits::READS_MAX;
use crate::quorum::committed;
use crate::{Raft, ReadMode, Role};

/// The result of a [`read_index`](Raft::read_index) request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadState {
    /// The state machine can serve the read once it has applied this index.
    pub index: LogIndex,
    /// The context passed with the request.
    pub context: Bytes,
}

/// A leader's pending reads.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reads {
    /// Reads waiting for a quorum to confirm leadership, in order.
    unconfirmed: VecDeque<Unconfirmed>,
    /// Sequence number of the latest read in this term.
    latest: u64,
    /// The highest sequence number that each peer has echoed in this term.
    returned: BTreeMap<MemberId, u64>,
    /// Reads waiting for the leader to commit an entry in its own term. They are kept if it steps down.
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

    /// Returns the heartbeat context: the latest read's number while any read is unconfirmed, encoded as in
    /// version 3.7 of etcd's library.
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
    /// Requests an index at which a read is linearizable. The result appears in [`Ready::read_states`], but
    /// may never arrive if the leader changes or a message is lost.
    ///
    /// `context` identifies the request and is returned with the result. It must be unique among this
    /// member's requests, because a late response to an older one may still arrive. If the leader runs
    /// etcd's library before 3.7, it must be unique across the group.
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
            self.respond_to_read(request, index);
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

    /// Handles a heartbeat response, which confirms that this member was still the leader when it sent
    /// `context`.
    pub(crate) fn confirm_reads(&mut self, from: MemberId, context: &Bytes) {
        let number = <[u8; 8]>::try_from(&**context).map(u64::from_le_bytes);
        // Ignore contexts that this leader never sent.
        let Ok(number) = number else { return };
        if number > self.reads.latest {
            return;
        }
        let returned = self.reads.returned.entry(from).or_default();
        *returned = number.max(*returned);
        let me = self.id();
        let reads = &self.reads;
        let of = |id| if id == me { reads.latest } else { reads.returned.get(&id).copied().unwrap_or(0) };
        let confirmed = committed(self.configuration.voter_sets(), of);
        // Confirming a read also confirms all those before it.
        let count = reads.unconfirmed.partition_point(|read| read.number <= confirmed);
        for read in self.reads.unconfirmed.drain(..count).collect::<Vec<_>>() {
            self.respond_to_read(read.request, read.index);
        }
    }

    fn respond_to_read(&mut self, Request { from, context }: Request, index: LogIndex) {
        if from == MemberId::NONE || from == self.id() {
            self.outbox.read_states.push(ReadState { index, context });
            return;
        }
        let entries = vec![Entry { data: context, ..Entry::default() }];
        let response = self.message(MessageType::ReadIndexResp, from);
        self.send(Message { index, entries, ..response });
    }

    pub(crate) fn handle_read_response(&mut self, message: Message) {
        if self.role == Role::Follower
            && let Some(entry) = message.entries.into_iter().next()
        {
            self.outbox.read_states.push(ReadState { index: message.index, context: entry.data });
        }
    }
}
