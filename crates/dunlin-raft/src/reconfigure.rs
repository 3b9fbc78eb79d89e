//! Applies committed configuration changes.

use dunlin_ids::MemberId;
use dunlin_raftpb::{ConfChangeV2, ConfState};

use crate::configuration::{ChangeError, Changed};
use crate::{Raft, Role};

impl Raft {
    /// Applies a committed configuration change and returns the new configuration.
    ///
    /// Call this for each configuration change entry, in order, before reporting the entry as
    /// [applied](Self::handle_applied). Skip entries up to [`Status::restored`](crate::Status::restored). If
    /// the application's own rules reject the change, it may apply a change with no steps instead, but all
    /// members must make the same decision.
    ///
    /// # Errors
    ///
    /// Returns [`ChangeError`] if the change is invalid for the current configuration, which is left
    /// unchanged.
    pub fn apply_change(&mut self, change: &ConfChangeV2) -> Result<&ConfState, ChangeError> {
        let Changed { configuration, removed } = self.configuration.after(change)?;
        self.members.follow(&configuration, &removed, self.log.last_index());
        self.configuration = configuration;
        if self.role == Role::Leader {
            self.lead_changed_group();
        }
        self.check_invariants();
        Ok(self.conf_state())
    }

    fn lead_changed_group(&mut self) {
        if !self.configuration.is_voter(self.id()) {
            if self.config.steps_down_when_removed {
                self.become_follower(self.term, MemberId::NONE);
            }
            return;
        }

        if self.commit() {
            // A smaller quorum may have committed more entries.
            self.broadcast_append();
        } else {
            // Let new members know about the leader right away.
            self.for_each_other(|raft, to| {
                raft.send_append(to, false);
            });
        }

        if self.transferee != MemberId::NONE && !self.configuration.is_voter(self.transferee) {
            self.transferee = MemberId::NONE;
        }
    }
}
