//! Publishes the member's state and its stalls, for handles, observers and the log.

use super::Runner;
use crate::driver::Stall;
use crate::machine::{Machine, Observer as _};
use crate::node::state::{Health, State};

impl<M: Machine> Runner<M> {
    /// Reports the start or end of a stall to the log and to the served watches.
    pub(super) fn publish_stall(&mut self) {
        let stall = self.driver.stall();
        let previous = std::mem::replace(&mut self.stall, stall);
        if stall == previous {
            return;
        }

        let member = self.shared.id.0;
        let dir = self.shared.dir.display();
        if stall == Some(Stall::Disk) {
            tracing::warn!(%member, %dir, "the disk is stalled: a write to the Raft log is not finishing");
        } else if previous == Some(Stall::Disk) {
            tracing::info!(%member, %dir, "the stalled write to the Raft log finished");
        }

        let cause = stall.map(|stall| match (stall, &self.health) {
            (Stall::Disk, Health::DiskFull(_)) => format!("the disk of voter {member} is full"),
            (Stall::Disk, _) => format!("the disk of voter {member} is stalled"),
            (Stall::NoLeader, _) => format!("voter {member} has no contact with a leader"),
        });
        self.shared.stall.send_replace(cause);
    }

    pub(in crate::node) fn publish_state(&self) {
        let status = self.driver.status();
        let mut state = State {
            health: self.health.clone(),
            role: status.role,
            term: status.term,
            leader: status.leader,
            is_voter: status.is_voter,
            committed: status.committed,
            applied: self.driver.applied(),
            overdue_index: self.driver.overdue_index(),
            sync_took: self.sync_took.max(self.ticks.period().saturating_mul(self.driver.write_ticks())),
            log_len: self.log_len,
            progress: self.driver.progress(),
            last_contacts: self.transport.last_contacts().into_iter().map(|(id, at)| (id.0, at)).collect(),
            received_from: self.transport.received_from().into_iter().map(|id| id.0).collect(),
            snapshot_failure: self.snapshot_failure.clone(),
        };

        self.shared.state.send_if_modified(|known| {
            // The applier thread may be ahead of the driver.
            state.applied = state.applied.max(known.applied);
            state.committed = state.committed.max(state.applied);

            let has_applied_more = self.announced_applied.replace(state.applied) != state.applied;
            let is_news = has_applied_more || *known != state;
            if is_news {
                self.shared.observer.handle_state(&state);
            }
            *known = state;
            is_news
        });
    }
}
