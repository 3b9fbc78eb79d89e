//! Tracks a node's pending claims.
//!
//! If there is no owner, or the owner can't decide yet, the claim is retried after [`CLAIM_PAUSE`].

use std::collections::BTreeMap;

use dunlin_ids::NodeId;

use super::limits::{CLAIM_PAUSE, CLAIM_TIMEOUT};
use super::message::CallKey;
use crate::Time;

/// This node's pending claims on keys.
#[derive(Debug, Default)]
pub(super) struct Claims {
    by_id: BTreeMap<u64, Claim>,
    last: u64,
    /// Time of the next retry, if any claims are pending.
    next: Option<Time>,
}

#[derive(Debug)]
struct Claim {
    key: CallKey,
    until: Time,
    /// The owner it was sent to, or `None` if it needs resending.
    owner: Option<NodeId>,
}

impl Claims {
    /// Adds a claim and returns its ID.
    pub(super) fn add(&mut self, now: Time, key: CallKey) -> u64 {
        self.last += 1;
        self.by_id.insert(self.last, Claim { key, until: now + CLAIM_TIMEOUT, owner: None });
        self.next.get_or_insert(now + CLAIM_PAUSE);
        self.last
    }

    /// Completes a claim. Returns `false` if it was already complete.
    pub(super) fn end(&mut self, id: u64) -> bool {
        self.by_id.remove(&id).is_some()
    }

    pub(super) fn key(&self, id: u64) -> Option<CallKey> {
        self.by_id.get(&id).map(|claim| claim.key)
    }

    /// Records which owner a claim was sent to. `None` marks it for resending.
    pub(super) fn set_owner(&mut self, id: u64, owner: Option<NodeId>) {
        if let Some(claim) = self.by_id.get_mut(&id) {
            claim.owner = owner;
        }
    }

    /// Marks the claims sent to the matching owners for resending.
    pub(super) fn repeat_where(&mut self, is_meant: impl Fn(NodeId) -> bool) {
        for claim in self.by_id.values_mut() {
            if claim.owner.is_some_and(&is_meant) {
                claim.owner = None;
            }
        }
    }

    /// Returns the expired claims and the claims to resend.
    pub(super) fn handle_timeout(&mut self, now: Time) -> (Vec<u64>, Vec<u64>) {
        if self.next.is_none_or(|next| next > now) {
            return (Vec::new(), Vec::new());
        }

        let late = self.by_id.iter().filter(|(_, claim)| claim.until <= now).map(|(id, _)| *id);
        let late: Vec<u64> = late.collect();
        self.by_id.retain(|_, claim| claim.until > now);
        self.next = if self.by_id.is_empty() { None } else { Some(now + CLAIM_PAUSE) };
        (late, self.by_id.iter().filter(|(_, claim)| claim.owner.is_none()).map(|(id, _)| *id).collect())
    }

    pub(super) const fn next_timeout(&self) -> Option<Time> {
        self.next
    }
}
