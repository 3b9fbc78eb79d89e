//! Passes the results of the writer thread and the applier thread to the driver.

use dunlin_files::chain;
use dunlin_rafthttp::MemberId;

use super::{End, Runner};
use crate::machine::{Machine, Observer as _};
use crate::node::applier::Applied;
use crate::node::snapshotting::SnapshotPhase;
use crate::node::state::Health;
use crate::node::writer::Written;
use crate::roster::Member;

impl<M: Machine> Runner<M> {
    pub(super) fn handle_written(&mut self, written: Written) -> Result<(), End> {
        match written {
            Written::Persisted { number, took, log_len } => {
                self.log_len = log_len;
                if let Some(took) = took {
                    self.sync_took = took;
                    self.shared.observer.handle_sync(took);
                }

                self.driver.handle_persisted(number);
                self.finish_writes(number);
            }
            Written::Marked(snapshot) => {
                let index = snapshot.index;
                self.driver.handle_snapshot_taken(snapshot, self.snapshot_tail);
                self.snapshot_phase = SnapshotPhase::Idle;
                self.purge_snapshots(index);
            }
            Written::Full(why) => self.handle_full_disk(why),
            Written::Fits => {
                tracing::info!(member = %self.shared.id.0, "the disk has free space again; writes resumed");
                self.health = Health::Running;
                self.publish_state();
            }
            Written::Failed(error) => return Err(End::Failed(chain(&error))),
        }
        Ok(())
    }

    fn handle_full_disk(&mut self, why: String) {
        let why = match &self.snapshot_failure {
            Some(failure) => format!("{why}; the log cannot be compacted: {failure}"),
            None => why,
        };
        tracing::error!(member = %self.shared.id.0, why, "the disk is full: writes are suspended until there is free space");

        self.health = Health::DiskFull(why);
        self.publish_state();
    }

    pub(super) fn handle_applied(&mut self, applied: Applied<M::Image>) -> Result<(), End> {
        match applied {
            Applied::Entries { index, changes, applied, state_len } => {
                self.unapplied_len -= applied.len;
                self.schedule.handle_applied(applied, state_len);
                self.snapshot_if_due(false);

                let is_changed = !changes.is_empty();
                self.driver.handle_applied(index, changes);
                self.take_forwarded_changes();
                if is_changed {
                    self.follow_members()?;
                }
            }
            Applied::Image(Some(image)) => self.write_snapshot(image),
            // The snapshot stays due.
            Applied::Image(None) => self.snapshot_phase = SnapshotPhase::Idle,
            Applied::Installed(snapshot) => {
                let member = self.shared.id.0;
                tracing::info!(%member, index = snapshot.index, "caught up by loading the leader's snapshot");

                self.is_loading_learner = false;
                self.driver.handle_installed(&snapshot);
                self.purge_snapshots(snapshot.index);
                self.take_forwarded_changes();
                self.follow_members()?;
            }
            Applied::Failed(error) => return Err(End::Failed(chain(&error))),
        }
        Ok(())
    }

    /// Updates the transport's peers to match the roster.
    fn follow_members(&self) -> Result<(), End> {
        let roster = self.shared.roster.lock();
        if roster.is_removed(self.shared.id.0) {
            return Err(End::Removed("this member was removed from its group".to_owned()));
        }

        let members: Vec<Member> = roster.members().cloned().collect();
        let removed: Vec<u64> = roster.removed_members().collect();
        drop(roster);

        for id in removed {
            self.transport.remove_peer(MemberId(id));
        }
        for member in members.iter().filter(|member| member.id != self.shared.id.0) {
            let urls = || member.urls.iter().map(String::as_str);
            let id = MemberId(member.id);
            let added =
                self.transport.add_peer(id, urls()).and_then(|()| self.transport.update_peer(id, urls()));
            if let Err(error) = added {
                tracing::error!(member = %id.0, %error, "cannot connect to a member: invalid URLs");
            }
        }
        Ok(())
    }
}
