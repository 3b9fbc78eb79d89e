//! Local and forwarded reads waiting for a read index.
//!
//! A read index request covers every read that arrived before it was sent. Later reads share the next
//! request, which goes out after the response or a timeout. The leader batches other members' reads with its
//! own, so one quorum round covers them all.
//!
//! A late response still completes the reads that its request covers. Otherwise no read would finish while
//! round trips take longer than the timeout.
//!
//! A request costs the same for one read as for a hundred, so the next one is held until half as many reads
//! are waiting as in the last round, or until a short delay elapses. One or two readers are never delayed.

use std::collections::BTreeSet;
use std::mem::take;

use dunlin_rafthttp::raftpb::{Entry, LogIndex, Message, MessageType};

use super::{RequestError, RequestId};
use crate::limits::{BEHIND_TICKS, READ_OF_OTHERS_LEN_MAX, READS_OF_OTHERS_MAX};

/// Ticks to wait for a response before retrying. A leader drops the request if it hasn't yet committed an
/// entry in its term.
const REPEAT_TICKS: u64 = 2;

/// Pending reads.
#[derive(Debug)]
pub(super) struct Reads {
    /// Reads that share the next request.
    next: Readers,
    /// Reads awaiting a response, ordered by their first request.
    asked: Vec<Asked>,
    /// Tick of the latest request.
    asked_at: u64,
    /// Reads whose confirmed index hasn't been applied yet.
    confirmed: Vec<(u64, BTreeSet<RequestId>)>,
    /// The oldest confirmed index that hasn't been applied, and the tick of its confirmation. It outlives the
    /// reads that waited for it.
    awaited: Option<(LogIndex, u64)>,
    /// Number of the latest request.
    questions: u64,
    /// The next request is sent without delay once this many reads are waiting.
    expected: usize,
    ticks: u64,
    count_max: usize,
}

/// Reads that share one request.
#[derive(Debug, Default)]
struct Readers {
    requests: BTreeSet<RequestId>,
    others: Vec<ForwardedRead>,
}

impl Readers {
    fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.others.is_empty()
    }

    fn len(&self) -> usize {
        self.requests.len() + self.others.len()
    }

    fn append(&mut self, later: &mut Self) {
        self.requests.append(&mut later.requests);
        self.others.append(&mut later.others);
    }
}

/// A read from another member, which identifies it by the entries' data.
#[derive(Debug)]
struct ForwardedRead {
    from: u64,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Asked {
    /// The first request that covers these reads. All later ones do, too.
    question: u64,
    readers: Readers,
}

/// Result of a confirmed read index.
#[derive(Debug, Default)]
pub(super) struct Confirmed {
    /// Local reads that can now be served.
    pub(super) ready: Vec<RequestId>,
    /// Responses to other members.
    pub(super) messages: Vec<Message>,
    /// Number of the next request, if one must be sent.
    pub(super) ask: Option<u64>,
}

impl Reads {
    /// Creates an empty set. Request numbers start at a random value, so responses meant for a previous
    /// process don't match.
    pub(super) fn new(count_max: usize, questions: u64) -> Self {
        let next = Readers::default();
        let asked = Vec::new();
        let confirmed = Vec::new();
        Self {
            next,
            asked,
            asked_at: 0,
            confirmed,
            awaited: None,
            questions,
            expected: 0,
            ticks: 0,
            count_max,
        }
    }

    /// Adds a local read. Returns the number of the request to send now, if any.
    pub(super) fn insert(&mut self, request: RequestId) -> Result<Option<u64>, RequestError> {
        let asked: usize = self.asked.iter().map(|asked| asked.readers.requests.len()).sum();
        let confirmed: usize = self.confirmed.iter().map(|(_, requests)| requests.len()).sum();
        if self.next.requests.len() + asked + confirmed >= self.count_max {
            return Err(RequestError::Overloaded);
        }
        self.next.requests.insert(request);
        Ok(self.ask_unless_asked())
    }

    /// Adds another member's read to this leader's batch. Returns the number of the request to send now, if
    /// any. If the queue is full, the read is dropped as though the network had lost it, and the sender
    /// retries.
    pub(super) fn insert_forwarded(&mut self, message: Message) -> Option<u64> {
        let Message { from, entries, .. } = message;
        let asked: usize = self.asked.iter().map(|asked| asked.readers.others.len()).sum();
        let len: usize = entries.iter().map(|entry| entry.data.len()).sum();
        if self.next.others.len() + asked < READS_OF_OTHERS_MAX && len <= READ_OF_OTHERS_LEN_MAX {
            self.next.others.push(ForwardedRead { from, entries });
        }
        self.ask_unless_asked()
    }

    pub(super) fn remove(&mut self, request: RequestId) {
        self.next.requests.remove(&request);
        for asked in &mut self.asked {
            asked.readers.requests.remove(&request);
        }
        for (_, requests) in &mut self.confirmed {
            requests.remove(&request);
        }
        self.confirmed.retain(|(_, requests)| !requests.is_empty());
    }

    fn ask_unless_asked(&mut self) -> Option<u64> {
        if self.asked.is_empty() && self.next.len() >= self.expected { self.ask() } else { None }
    }

    /// Whether reads are being held back in case more arrive.
    pub(super) fn is_gathering(&self) -> bool {
        self.asked.is_empty() && !self.next.is_empty()
    }

    /// Ends the batching delay. Returns the number of the request to send now, if any.
    pub(super) fn handle_gathered(&mut self) -> Option<u64> {
        if self.is_gathering() { self.ask() } else { None }
    }

    /// Starts a new request that covers all in-flight and waiting reads.
    fn ask(&mut self) -> Option<u64> {
        let question = self.questions.wrapping_add(1);
        self.asked.push(Asked { question, readers: take(&mut self.next) });
        self.asked.retain(|asked| !asked.readers.is_empty());
        if self.asked.is_empty() {
            return None;
        }
        self.questions = question;
        self.asked_at = self.ticks;
        Some(question)
    }

    /// Returns the request number to retry with, if the last request has timed out.
    pub(super) fn handle_tick(&mut self) -> Option<u64> {
        self.ticks += 1;
        let is_late = !self.asked.is_empty() && self.ticks - self.asked_at >= REPEAT_TICKS;
        if is_late { self.ask() } else { self.handle_gathered() }
    }

    /// Drops forwarded reads after a term or leader change. Their senders retry with the new leader.
    pub(super) fn forget_forwarded(&mut self) {
        self.next.others.clear();
        for asked in &mut self.asked {
            asked.readers.others.clear();
        }
    }

    /// Returns the number of the request to send to a newly elected leader.
    pub(super) fn handle_leader(&mut self) -> Option<u64> {
        self.ask()
    }

    /// Handles a confirmed read index. Reads that arrived after its request was sent keep waiting: the index
    /// may be older than writes that they must see.
    pub(super) fn handle_confirmed(&mut self, question: u64, index: LogIndex, applied: u64) -> Confirmed {
        // Numbers wrap around, so one that this process never sent counts as older than all of its own.
        let age = |question: u64| self.questions.wrapping_sub(question);
        let count = self.asked.partition_point(|asked| age(asked.question) >= age(question));
        if count == 0 {
            return Confirmed::default();
        }

        let mut readers = Readers::default();
        self.asked.drain(..count).for_each(|mut asked| readers.append(&mut asked.readers));
        self.expected = usize::midpoint(readers.len(), self.next.len());
        let Readers { requests, others } = readers;

        let ready = if index <= applied {
            requests.into_iter().collect()
        } else {
            self.confirmed.push((index, requests));
            self.awaited.get_or_insert((index, self.ticks));
            Vec::new()
        };

        let response = |ForwardedRead { from, entries }| {
            let msg_type = MessageType::ReadIndexResp.into();
            Message { msg_type, to: from, index, entries, ..Message::default() }
        };
        let messages = others.into_iter().map(response).collect();
        Confirmed { ready, messages, ask: self.ask_unless_asked() }
    }

    /// A confirmed index that this member has failed to apply for a long time.
    pub(super) fn overdue(&self) -> Option<LogIndex> {
        self.awaited.filter(|(_, since)| self.ticks - since >= BEHIND_TICKS).map(|(index, _)| index)
    }

    /// Returns the reads that can be served now that everything up to `applied` has been applied.
    pub(super) fn handle_applied(&mut self, applied: u64) -> Vec<RequestId> {
        self.awaited.take_if(|(index, _)| *index <= applied);
        let mut ready = Vec::new();
        self.confirmed.retain_mut(|(index, requests)| {
            let is_ready = *index <= applied;
            if is_ready {
                ready.extend(take(requests));
            }
            !is_ready
        });
        ready
    }
}
