//! Local proposals that haven't been applied yet. Each is either queued until there is a leader, or proposed
//! and awaiting commit.

use std::collections::{BTreeMap, BTreeSet};

use dunlin_rafthttp::raftpb::EntryType;

use super::{Proposal, RequestError, RequestId};

/// Ticks before retrying an idempotent proposal, which may have been lost on its way to the leader.
const REPEAT_TICKS: u64 = 20;

/// Maximum number of times the retry interval doubles. The backoff keeps retries from filling the log when
/// commits are slow.
const REPEAT_DOUBLINGS_MAX: u32 = 4;

/// Approximate size limit of a proposal batch, in bytes. A single append can't carry more.
const PROPOSED_LEN_MAX: usize = 1024 * 1024;

/// Pending proposals.
#[derive(Debug)]
pub(super) struct Proposals {
    pending: BTreeMap<RequestId, Pending>,
    /// Requests in `pending` that still need to be proposed or retried.
    waiting: BTreeSet<RequestId>,
    len: usize,
    ticks: u64,
    count_max: usize,
    len_max: usize,
}

#[derive(Debug)]
struct Pending {
    proposal: Proposal,
    /// Tick of the last attempt, and the number of attempts so far.
    proposed_at: u64,
    times: u32,
}

impl Proposals {
    pub(super) const fn new(count_max: usize, len_max: usize) -> Self {
        Self { pending: BTreeMap::new(), waiting: BTreeSet::new(), len: 0, ticks: 0, count_max, len_max }
    }

    pub(super) fn insert(&mut self, request: RequestId, proposal: Proposal) -> Result<(), RequestError> {
        let len = proposal.data.len();
        if self.pending.len() >= self.count_max || self.len + len > self.len_max {
            return Err(RequestError::Overloaded);
        }

        self.len += len;
        self.pending.insert(request, Pending { proposal, proposed_at: 0, times: 0 });
        self.waiting.insert(request);
        Ok(())
    }

    /// Whether the request is queued, and has never reached the core.
    pub(super) fn is_unproposed(&self, request: RequestId) -> bool {
        self.pending.get(&request).is_some_and(|pending| pending.times == 0)
    }

    pub(super) fn remove(&mut self, request: RequestId) {
        if let Some(pending) = self.pending.remove(&request) {
            self.len -= pending.proposal.data.len();
            self.waiting.remove(&request);
        }
    }

    pub(super) fn waiting_count(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the next batch: either application entries up to [`PROPOSED_LEN_MAX`], or a single membership
    /// change.
    pub(super) fn next_waiting(&self) -> Vec<(RequestId, &Proposal)> {
        let mut next = Vec::new();
        let mut len = 0;
        for request in &self.waiting {
            let Some(pending) = self.pending.get(request) else { continue };
            let is_alone = pending.proposal.entry_type != EntryType::Normal;
            if !next.is_empty() && (is_alone || len >= PROPOSED_LEN_MAX) {
                break;
            }

            len += pending.proposal.data.len();
            next.push((*request, &pending.proposal));
            if is_alone {
                break;
            }
        }
        next
    }

    pub(super) fn handle_proposed(&mut self, requests: &[RequestId]) {
        for request in requests {
            self.waiting.remove(request);
            if let Some(pending) = self.pending.get_mut(request) {
                debug_assert!(
                    pending.times == 0 || pending.proposal.is_repeatable,
                    "request {request} is proposed twice"
                );
                pending.proposed_at = self.ticks;
                pending.times += 1;
            }
        }
    }

    /// Retries idempotent proposals after an election, since the new leader's log may be missing them.
    pub(super) fn handle_leader(&mut self) {
        self.repeat(|_| true);
    }

    pub(super) fn handle_tick(&mut self) {
        self.ticks += 1;
        let ticks = self.ticks;
        self.repeat(|pending| {
            let doublings = pending.times.saturating_sub(1).min(REPEAT_DOUBLINGS_MAX);
            ticks - pending.proposed_at >= REPEAT_TICKS << doublings
        });
    }

    fn repeat(&mut self, is_due: impl Fn(&Pending) -> bool) {
        for (request, pending) in &self.pending {
            if pending.proposal.is_repeatable && is_due(pending) {
                self.waiting.insert(*request);
            }
        }
    }
}
