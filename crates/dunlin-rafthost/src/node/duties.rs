//! The leader's periodic tasks: promoting learners, and transferring leadership before shutdown.

use bytes::Bytes;
use dunlin_rafthttp::raftpb::ConfChangeType;

use super::run::Runner;
use crate::driver::member_change;
use crate::machine::Machine;
use crate::roster::Member;

/// Bit set in the IDs of the leader's own requests.
const OWN_REQUESTS: u64 = 1 << 63;

impl<M: Machine> Runner<M> {
    /// Promotes the first learner that is marked for promotion and has nearly caught up.
    pub(super) fn promote(&mut self) {
        let waits = |member: &&Member| member.is_learner && member.wants_vote;
        let ids: Vec<u64> =
            self.shared.roster.lock().members().filter(waits).map(|member| member.id).collect();
        for id in ids {
            self.set_time();
            let request = id ^ OWN_REQUESTS;
            let (change, proposal) = member_change(request, ConfChangeType::AddNode, id, Bytes::new());
            if self.driver.handle_change(request, (&change, proposal)).is_ok() {
                self.driver.handle_forgotten(request);
                return;
            }
        }
    }

    /// Transfers leadership to the active voter with the longest matching log.
    pub(super) fn hand_over(&mut self) {
        let me = self.shared.id.0;
        let mut others = self.driver.progress();
        others.retain(|other| other.id != me && other.is_active && !other.is_learner);
        if let Some(best) = others.iter().max_by_key(|other| other.matched) {
            self.driver.handle_transfer(best.id);
        }
    }
}
