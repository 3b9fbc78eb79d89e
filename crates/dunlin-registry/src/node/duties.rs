//! The leader's periodic tasks: revoking expired leases, promoting learners, and transferring leadership
//! before shutdown.

use std::time::Instant;

use bytes::Bytes;
use dunlin_rafthttp::raftpb::ConfChangeType;
use prost::Message as _;

use super::run::Runner;
use crate::driver::member_change;
use crate::store::{Command, LeaseRevoke, Member, Operation};

/// Bit set in the IDs of the leader's own requests.
const OWN_REQUESTS: u64 = 1 << 63;

impl Runner {
    /// Proposes revoking the expired leases. The store rejects duplicate revocations.
    pub(super) fn expire_leases(&mut self) {
        let over = self.clock.expired(Instant::now(), self.shared.mirror.lock().leases());
        for look in over {
            let revoke = LeaseRevoke { lease: look.lease, if_renewed_at: Some(look.renewed_at) };
            let command = Command { operation: Some(Operation::LeaseRevoke(revoke)), ..Command::default() };
            // A lost proposal is retried on a later tick.
            self.driver.handle_unattended(command.encode_to_vec().into());
        }
    }

    /// Promotes the first learner that is marked for promotion and has nearly caught up.
    pub(super) fn promote(&mut self) {
        let waits = |member: &&Member| member.is_learner && member.wants_vote;
        let ids: Vec<u64> =
            self.shared.mirror.lock().group().members().filter(waits).map(|member| member.id).collect();
        for id in ids {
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
