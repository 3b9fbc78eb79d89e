//! Reads that wait for a read index, of this member and of others.
//!
//! A read index request covers every read that arrived before it was sent; later reads share the next one, which is sent after the response
//! or a timeout. A leader adds the reads of other members to its own, so that it asks a quorum once for all of them.
//!
//! A late response still answers the reads that its request covers. Otherwise no read would end while a round trip takes longer than the timeout.
//!
//! A request costs the same for one read as for a hundred. The next one is therefore sent when half as many reads wait as the last round
//! had, or after a short delay. One reader alone, or two, are never delayed.

use std::collections::BTreeSet;
use std::mem::take;

use dunlin_rafthttp::raftpb::{Entry, LogIndex, Message, MessageType};

use super::{RequestError, RequestId};
use crate::limits::{READ_OF_OTHERS_LEN_MAX, READS_OF_OTHERS_MAX};

/// Ticks after which an unanswered request is sent again. A leader that has not committed an entry of its term yet drops it.
const REPEAT_TICKS: u64 = 2;

/// Pending reads.
#[derive(Debug)]
pub(super) struct Reads {
    /// Reads that share the next request.
    next: Readers,
    /// Reads that wait for a response, in the order of their first requests.
    asked: Vec<Asked>,
    /// Tick of the latest request.
    asked_at: u64,
    /// Reads with a confirmed index that is not applied yet.
    answered: Vec<(u64, BTreeSet<RequestId>)>,
    /// Number of the latest request.
    questions: u64,
    /// Number of waiting reads from which on the next request is sent without delay.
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

/// A read of another member, which identifies it by the data of the entries.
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
pub(super) struct Answered {
    /// Reads of this member that may be answered now.
    pub(super) ready: Vec<RequestId>,
    /// Responses to other members.
    pub(super) messages: Vec<Message>,
    /// Number of the next request, if one must be sent.
    pub(super) ask: Option<u64>,
}

impl Reads {
    /// Without reads. Requests are numbered from a random number on, so that responses to an earlier process match none.
    pub(super) fn new(count_max: usize, questions: u64) -> Self {
        let (next, asked, answered) = (Readers::default(), Vec::new(), Vec::new());
        Self { next, asked, asked_at: 0, answered, questions, expected: 0, ticks: 0, count_max }
    }

    /// Adds a read of this member. Returns the number of the request to send now, if any.
    pub(super) fn insert(&mut self, request: RequestId) -> Result<Option<u64>, RequestError> {
        let asked: usize = self.asked.iter().map(|asked| asked.readers.requests.len()).sum();
        let answered: usize = self.answered.iter().map(|(_, requests)| requests.len()).sum();
        if self.next.requests.len() + asked + answered >= self.count_max {
            return Err(RequestError::Overloaded);
        }
        self.next.requests.insert(request);
        Ok(self.ask_unless_asked())
    }

    /// Adds a read of another member to those of this leader. Returns the number of the request to send now, if any. Without room the read
    /// is dropped, as if the network had lost it; its member asks again.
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
        for (_, requests) in &mut self.answered {
            requests.remove(&request);
        }
        self.answered.retain(|(_, requests)| !requests.is_empty());
    }

    fn ask_unless_asked(&mut self) -> Option<u64> {
        if self.asked.is_empty() && self.next.len() >= self.expected { self.ask() } else { None }
    }

    /// Whether reads are held back for others that may arrive.
    pub(super) fn is_gathering(&self) -> bool {
        self.asked.is_empty() && !self.next.is_empty()
    }

    /// The delay is over. Returns the number of the request to send now, if any.
    pub(super) fn handle_gathered(&mut self) -> Option<u64> {
        if self.is_gathering() { self.ask() } else { None }
    }

    /// Begins a new request for the reads of the unanswered ones and for all that wait.
    fn ask(&mut self) -> Option<u64> {
        let question = self.questions.wrapping_add(1);
        self.asked.push(Asked { question, readers: take(&mut self.next) });
        self.asked.retain(|asked| !asked.readers.is_empty());
        if self.asked.is_empty() {
            return None;
        }
        (self.questions, self.asked_at) = (question, self.ticks);
        Some(question)
    }

    /// Returns the number of the request to send again, if the last one was not answered in time.
    pub(super) fn handle_tick(&mut self) -> Option<u64> {
        self.ticks += 1;
        let is_late = !self.asked.is_empty() && self.ticks - self.asked_at >= REPEAT_TICKS;
        if is_late { self.ask() } else { self.handle_gathered() }
    }

    /// The term or its leader has changed. Other members send their reads again, to the new leader.
    pub(super) fn forget_forwarded(&mut self) {
        self.next.others.clear();
        for asked in &mut self.asked {
            asked.readers.others.clear();
        }
    }

    /// A new leader was elected. Returns the number of the request to send to it.
    pub(super) fn handle_leader(&mut self) -> Option<u64> {
        self.ask()
    }

    /// Handles a confirmed read index. Reads that arrived after its request was sent keep waiting: the index may be older than writes
    /// that they must see.
    pub(super) fn handle_answer(&mut self, question: u64, index: LogIndex, applied: u64) -> Answered {
        // Numbers wrap around, and one that this process has not sent is older than all of its own.
        let age = |question: u64| self.questions.wrapping_sub(question);
        let count = self.asked.partition_point(|asked| age(asked.question) >= age(question));
        if count == 0 {
            return Answered::default();
        }
        let mut readers = Readers::default();
        self.asked.drain(..count).for_each(|mut asked| readers.append(&mut asked.readers));
        self.expected = usize::midpoint(readers.len(), self.next.len());
        let Readers { requests, others } = readers;
        let ready = if index <= applied {
            requests.into_iter().collect()
        } else {
            self.answered.push((index, requests));
            Vec::new()
        };
        let answer = |ForwardedRead { from, entries }| {
            let msg_type = MessageType::ReadIndexResp.into();
            Message { msg_type, to: from, index, entries, ..Message::default() }
        };
        let messages = others.into_iter().map(answer).collect();
        Answered { ready, messages, ask: self.ask_unless_asked() }
    }

    /// Returns the reads that may be answered now that everything up to `applied` is applied.
    pub(super) fn handle_applied(&mut self, applied: u64) -> Vec<RequestId> {
        let mut ready = Vec::new();
        self.answered.retain_mut(|(index, requests)| {
            let is_ready = *index <= applied;
            if is_ready {
                ready.extend(take(requests));
            }
            !is_ready
        });
        ready
    }
}
