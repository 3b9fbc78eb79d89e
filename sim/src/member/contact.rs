//! Contact of a leader to the others: without a quorum it must step down.

use std::collections::BTreeMap;

use dunlin_rafthttp::raftpb::ConfState;

/// Conditions under which the leader counts its quorum.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Leadership {
    pub(super) term: u64,
    pub(super) configuration: ConfState,
    /// Number of transfers of leadership that have begun or ended. A transfer postpones the next check of the quorum.
    pub(super) transfers: u64,
}

/// Times of received messages, in ticks of the member.
#[derive(Debug, Default)]
pub(super) struct Contact {
    now: u64,
    /// When each other member was in contact last.
    received_at: BTreeMap<u64, u64>,
    leadership: Option<Leadership>,
    /// Begin of the current `leadership`.
    since: u64,
}

impl Contact {
    pub(super) fn receive(&mut self, from: u64) {
        self.received_at.insert(from, self.now);
    }

    /// Handles a tick, after which the member leads or not. Returns whether that is allowed.
    ///
    /// A leader checks its quorum once in each election timeout, so a message just after a check counts until the next but one.
    pub(super) fn tick(&mut self, me: u64, leadership: Option<Leadership>, election_ticks: u64) -> bool {
        self.now += 1;
        if self.leadership != leadership {
            self.leadership = leadership;
            self.since = self.now;
        }
        let Some(Leadership { configuration, .. }) = &self.leadership else { return true };
        let time_max = 2 * election_ticks + 1;
        if self.now - self.since <= time_max {
            return true;
        }
        let is_active =
            |id: &&u64| **id == me || self.received_at.get(id).is_some_and(|at| self.now - at <= time_max);
        let has_quorum =
            |voters: &[u64]| voters.is_empty() || voters.iter().filter(is_active).count() > voters.len() / 2;
        has_quorum(&configuration.voters) && has_quorum(&configuration.voters_outgoing)
    }
}
